//! Takes the client's steps for a proposed raise of the rules, and tells the user about them.

use super::standing::{approver_name, of_all_members};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::outcome::with_progress;
use crate::output::time;
use quorate_client::Client;
use quorate_client::governance::{ChangeError, Held, PATIENT_TRIES, Raised, Raises, Step};
use quorate_client::raises::{RaisePlan, RaiseProposal};
use quorate_custody::SigningKey;
use quorate_types::{ErrorCode, TransactionId, raise};

/// Reads through `client`, and through those members that it lacks.
pub(crate) async fn read(context: &Context, client: Client) -> Result<Raises> {
    Ok(Raises::read(of_all_members(context, client).await).await?)
}

/// Like [`read`], but returns `None` if there are no proposals, as is usual.
pub(crate) async fn if_any(context: &Context, client: &Client) -> Result<Option<Raises>> {
    if Raises::are_none(client).await? { Ok(None) } else { read(context, client.clone()).await.map(Some) }
}

/// See [`Raises::approve`].
pub(crate) async fn approve(
    raises: &mut Raises,
    proposal: RaiseProposal,
    key: &SigningKey,
) -> Result<RaiseProposal> {
    let held = raises.approve(proposal, key).await?;
    check_held(&held, "this command again")?;
    Ok(held.proposal)
}

/// Withdraws the proposal `id`, which is among `raises`.
pub(crate) async fn withdraw(
    context: &Context,
    mut raises: Raises,
    id: TransactionId,
    key: &SigningKey,
) -> Result {
    let proposal = raises.get(id).expect("the proposal is among these").clone();
    let held = raises.withdraw(proposal, key).await.map_err(|error| match error {
        ChangeError::NotTheProposer(key) => Failure::from(error)
            .why(format!("{} has proposed this raise", approver_name(&raises.standing, &key)))
            .fix("sign with the proposer's key, or let the proposal expire"),
        other => other.into(),
    })?;
    // The first digits of an id find only a pending proposal.
    check_held(&held, &format!("quorate proposal withdraw {id}"))?;
    let until = time(held.proposal.plan().until.0);
    context.output.note(format!("the approvals that were given stay valid signatures until {until}"));
    Ok(())
}

fn check_held(held: &Held, again: &str) -> Result {
    let Some(holders) = held.only_by else { return Ok(()) };
    Err(Failure::new(ErrorCode::NoQuorum)
        .what("other operators may not see this")
        .why(format!("only {holders} of the members took it, and it needs f + 1"))
        .fix(format!("when more members answer, run {again}"))
        .fix("to see which do: quorate status"))
}

/// Carries out `steps`, which have enough approvals.
pub(crate) async fn climb(context: &Context, raises: &Raises, steps: &[Step]) -> Result<Raised> {
    with_progress(context, raises.client.access().climb(steps, PATIENT_TRIES)).await
}

/// Carries out `proposal`, which has enough approvals.
pub(crate) async fn carry_out(
    context: &Context,
    raises: &Raises,
    proposal: &RaiseProposal,
) -> Result<Raised> {
    with_progress(context, raises.carry_out(proposal)).await.map_err(|failure| match failure.code {
        ErrorCode::RulesNotRaised => failure.fix(format!(
            "the members keep the approvals; to try again, any operator runs: quorate proposal approve {}",
            proposal.id()
        )),
        _ => failure,
    })
}

pub(crate) fn raised_text(raised: &Raised) -> String {
    let subject = raise::subject(&raised.application);
    let step = |(version, height): &(u32, u64)| {
        format!("{subject} follows version {version} of its rules from block {} on", height + 1)
    };
    let mut lines: Vec<String> = raised.steps.iter().map(step).collect();
    if raised.steps.last().is_none_or(|(version, _)| *version < raised.version) {
        lines.push(format!("{subject} follows version {} of its rules", raised.version));
    }
    lines.join("\n")
}

/// Names the change that `plan` makes.
pub(crate) fn in_words(plan: &RaisePlan) -> String {
    format!("raise the rules of {} to version {}", raise::subject(&plan.application), plan.last)
}
