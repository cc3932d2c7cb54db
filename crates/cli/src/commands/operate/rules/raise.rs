//! `quorate rules raise` and `quorate rules propose`. Both add the user's approval, and carry the
//! raise out if it then has enough. They differ in what they call a success.

use super::documents::{Proposed, RULES_PROPOSE, RULES_RAISE, RaiseState, Reached};
use super::files::{self, Raising};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::proposal::Proposal;
use crate::governance::raising::proposals::{self, in_words, raised_text};
use crate::governance::raising::reports::option_for;
use crate::governance::raising::standing::{BY_MEMBERS, steps_in_words};
use crate::governance::voters::Voters;
use crate::governance::wait::conclude_raise;
use crate::governance::{as_operator, what_next};
use crate::output::time;
use crate::schema::Hash;
use quorate_client::governance::{
    Raised, Raises, Step, approve_steps, approving_keys, known_by_all, unapproved,
};
use quorate_client::raises::{RaisePlan, RaiseProposal};
use quorate_custody::SigningKey;
use quorate_types::{ErrorCode, TransactionId};

pub(super) async fn run(context: &Context, arguments: &[String], raising: &Raising) -> Result {
    let (context, given) = (&as_operator(context), files::read(arguments)?);
    let own = context.own_key()?;
    let mut raises = proposals::read(context, context.client(None).await?).await?;
    let (plan, steps, proposal) = if given.is_empty() {
        let Some(plan) = raising.plan(&raises.standing)? else {
            return report(
                context,
                &raises,
                &Raised::already(&raises.standing, raising.application())?,
                raising,
            );
        };
        // Without `--to`, a proposal that goes less far is what the operators are working on.
        let proposal =
            joined(&raises, raising, |last| last == plan.last || (raising.to.is_none() && last < plan.last));
        (plan.clone(), unapproved(&plan), proposal.filter(|_| raises.standing.needed > 1))
    } else {
        let (plan, steps) = files::given((&raises.client, &raises.standing), given, raising)?;
        (plan, steps, None)
    };
    let raised = match proposal {
        _ if steps.is_empty() => Raised::already(&raises.standing, &plan.application)?,
        Some(proposal) => by_proposal(context, &mut raises, proposal, &own).await?,
        None => by_steps(context, &mut raises, (&plan, steps), &own).await?,
    };
    report(context, &raises, &raised, raising)
}

/// The open proposal that a command joins, among those whose last version `fits`. A user who
/// chooses a deadline gets a proposal of their own.
fn joined(raises: &Raises, raising: &Raising, fits: impl Fn(u32) -> bool) -> Option<RaiseProposal> {
    let fits = |plan: &RaisePlan| plan.application == raising.application() && fits(plan.last);
    raises.best(fits).filter(|_| raising.valid_for.is_none())
}

/// Approves `steps`, and takes those that then have enough approvals. Proposes the others.
async fn by_steps(
    context: &Context,
    raises: &mut Raises,
    (plan, mut steps): (&RaisePlan, Vec<Step>),
    own: &SigningKey,
) -> Result<Raised> {
    let standing = &raises.standing;
    own.signing(|own| approve_steps(&mut steps, &raises.client.trust().ledger(), own))?;
    let is_approved = |(_, approvals): &&Step| standing.counting(approvals).len() == standing.needed;
    let (approved, rest) = steps.split_at(steps.iter().take_while(is_approved).count());
    let Some((next, approvals)) = rest.first() else {
        return proposals::climb(context, raises, approved).await;
    };
    let mut taken = Vec::new();
    if !approved.is_empty() {
        let raised = proposals::climb(context, raises, approved).await?;
        context.output.note(raised_text(&raised));
        taken = raised.steps;
    }
    if !standing.has_operators {
        return Err(
            Failure::from(standing.too_few(next.version, &approving_keys(approvals))).only_fix(BY_MEMBERS)
        );
    }
    let rest_plan = RaisePlan::new(&plan.application, next.version, plan.last, plan.until);
    let proposal =
        own.signing(|own| raises.draft(&rest_plan.expect("a part of a plan is a plan"), rest, own))?;
    let mut raised = by_proposal(context, raises, proposal, own).await?;
    raised.steps.splice(..0, taken);
    Ok(raised)
}

/// Approves `proposal`, and carries it out. Fails if approvals are missing, unless the user waits.
async fn by_proposal(
    context: &Context,
    raises: &mut Raises,
    mut proposal: RaiseProposal,
    own: &SigningKey,
) -> Result<Raised> {
    let plan = proposal.plan().clone();
    let too_few = |raises: &Raises, held: &RaiseProposal| {
        Failure::from(raises.standing.too_few(plan.last, &held.approvers()))
    };
    // Any key may send a raise that has its approvals.
    if raises.standing.approver(&own.public_key()).is_some() {
        proposal = proposals::approve(raises, proposal, own).await?;
    } else if !raises.is_complete(&proposal) {
        return Err(too_few(raises, &proposal)
            .only_fix("this key is not an operator's; sign with one that is: --key FILE"));
    }
    if let Some(raised) = conclude(context, raises, &proposal).await? {
        return Ok(raised);
    }
    Err(too_few(raises, &proposal).only_fix(format!(
        "the raise is proposed until {}; the next operator runs: quorate proposal approve {} --key FILE",
        time(plan.until.0),
        proposal.id()
    )))
}

pub(super) async fn propose(context: &Context, raising: &Raising) -> Result {
    let context = &as_operator(context);
    let own = context.own_key()?;
    let mut raises = proposals::read(context, context.client(None).await?).await?;
    let needed = raises.standing.needed;
    let done = |raised: Raised, id: Option<TransactionId>| {
        let document = RULES_PROPOSE.of(&Proposed {
            proposal: id.map(Hash::of),
            approvals_needed: needed,
            effective_from: Some(raised.height + 1),
            raise: RaiseState::Reached(Reached::of(&raised)),
        });
        context.output.data(&document, || raised_text(&raised));
        Ok(())
    };
    let Some(plan) = raising.plan(&raises.standing)? else {
        return done(Raised::already(&raises.standing, raising.application())?, None);
    };
    if !raises.standing.has_operators {
        return Err(Failure::new(ErrorCode::RulesNotRaised)
            .what("this ledger has no operators who could propose a raise")
            .why("its members approve a raise, each with its vote key")
            .fix(BY_MEMBERS));
    }
    let draft = || own.signing(|own| raises.draft(&plan, &[], own));
    let proposal = joined(&raises, raising, |last| last == plan.last).map_or_else(draft, Ok)?;
    let proposal = proposals::approve(&mut raises, proposal, &own).await?;
    if let Some(raised) = conclude(context, &raises, &proposal).await? {
        return done(raised, Some(proposal.id()));
    }
    let document = RULES_PROPOSE.of(&Proposed {
        proposal: Some(Hash::of(proposal.id())),
        approvals_needed: needed,
        effective_from: None,
        raise: RaiseState::Pending {
            application: plan.application.clone(),
            version: plan.last,
            until_ms: proposal.plan().until.0,
            approvals: raises.count(&proposal),
        },
    });
    let text = pending(&raises, &proposal).await?;
    context.output.data(&document, || text);
    Ok(())
}

/// Like [`conclude_raise`], but tells a user who is about to wait what the others must run.
async fn conclude(context: &Context, raises: &Raises, proposal: &RaiseProposal) -> Result<Option<Raised>> {
    if context.global.waits && !raises.is_complete(proposal) {
        context.output.note(pending(raises, proposal).await?);
    }
    conclude_raise(context, raises, proposal).await
}

/// Describes a proposal that needs more approvals.
async fn pending(raises: &Raises, proposal: &RaiseProposal) -> Result<String> {
    let (plan, id, standing) = (proposal.plan(), proposal.id(), &raises.standing);
    let mut lines = vec![format!("proposed {id}: {}", in_words(plan))];
    lines.extend(steps_in_words(standing, plan));
    let (proposal, access) = (Proposal::of_raise(proposal), raises.client.access().since(standing.height));
    let voters = Voters::proven(&raises.client, access, std::slice::from_ref(&proposal)).await?;
    Ok(lines.join("\n  ") + &what_next(&[id], &proposal, &voters))
}

fn report(context: &Context, raises: &Raises, raised: &Raised, raising: &Raising) -> Result {
    context.output.data(&RULES_RAISE.of(&Reached::of(raised)), || raised_text(raised));
    let newest = known_by_all(raises.standing.report(&raised.application)?, 1);
    if newest > raised.version && raising.to.is_none() {
        let option = option_for(&raised.application);
        context
            .output
            .note(format!("the members know version {newest}; to reach it: quorate rules raise{option}"));
    } else if raised.steps.is_empty() {
        context.output.note("nothing is left to raise");
    }
    Ok(())
}
