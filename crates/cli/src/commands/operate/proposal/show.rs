//! `quorate proposal list` and `quorate proposal show`.

use crate::context::Context;
use crate::failure::Result;
use crate::governance::details::{self, Detail};
use crate::governance::documents::{
    ChangeDocument, PROPOSAL_LIST, PROPOSAL_SHOW, ProposalEntry, ProposalList, ProposalShown,
};
use crate::governance::fate::{self, Ended, Fate};
use crate::governance::proposal::{Matter, Prefix, Proposal, look, with_other_kinds};
use crate::governance::raising::proposals;
use crate::governance::voters::Voters;
use crate::governance::words::is_abbreviated;
use crate::governance::{as_operator, note_source, unproven_of, wait};
use crate::output::time;
use crate::pages::Consistency;
use quorate_client::governance::Raises;
use quorate_client::{Client, Membership};
use quorate_types::{PublicKey, TransactionId};
use serde_json::Value;

/// `list` cuts the description of a proposal after this many characters.
const MAX_LINE: usize = 300;

/// Whether `proposal` lacks the approval of the owner of `own`. `None` if that is no operator.
fn needs(own: Option<PublicKey>, proposal: &Proposal, voters: &Voters) -> Option<bool> {
    Some(!voters.has_approved(&own?, proposal)?)
}

pub(super) async fn list(context: &Context, consistency: &Consistency) -> Result {
    let context = &as_operator(context);
    let client = context.client(None).await?;
    let (own, access) = (client.public_key(), consistency.access(&client));
    let (of_access, height) = access.proposal_listing().await.map_err(|error| consistency.failure(error))?;
    let access = access.since(height);
    let known = access.membership().await?;
    let proposals = with_other_kinds(context, (&client, access), of_access, &known).await?;
    let voters = Voters::proven(&client, access, &proposals).await?;
    let entry =
        |one| ProposalEntry { needs_your_approval: Some(needs(own, one, &voters)), ..voters.describe(one) };
    let entries = proposals.iter().map(entry).collect();
    let document = PROPOSAL_LIST.of(&ProposalList {
        height,
        approvals_needed: voters.need,
        proposals: entries,
        unproven: note_source(context, consistency, height).or(unproven_of(&known)).or(voters.unproven()),
    });
    let row = |one: &Proposal| {
        let yours = match needs(own, one, &voters) {
            Some(true) => "needs your approval",
            Some(false) => "you approved",
            None => "-",
        };
        let stuck = if voters.is_stuck(one) { ", stuck" } else { "" };
        let approvals = format!("{} of {} needed{stuck}", voters.count(one), voters.need);
        let (by, until) = (voters.author(&one.proposer), time(one.until.0));
        vec![one.id.to_string(), approvals, yours.to_owned(), by, until, line(one, &voters, &known)]
    };
    let columns = ["ID", "APPROVALS", "YOU", "PROPOSER", "EXPIRES", "CHANGE"];
    context.output.table(&document, "proposals", &columns, &proposals.iter().map(row).collect::<Vec<_>>());
    if !context.output.is_json() {
        context.output.note(match proposals.first().map(|one| needs(own, one, &voters)) {
            None => "no proposal waits for approvals",
            Some(None) => "to see which proposals lack your approval, give an operator's key: --key FILE",
            Some(_) => "read a proposal before you approve it: quorate proposal show ID",
        });
    }
    Ok(())
}

fn line(proposal: &Proposal, voters: &Voters, known: &Membership) -> String {
    let (text, faults) = (voters.words(proposal), known.newest().faults);
    match (&proposal.matter, text.char_indices().nth(MAX_LINE)) {
        (Matter::Members(change), _) if change.faults != faults => {
            format!("{text}, and f goes from {faults} to {}", change.faults)
        }
        (_, Some((end, _))) => format!("{}... and more: see proposal show", &text[..end]),
        (Matter::Access(all), _) if is_abbreviated(all) => format!("{text}: see proposal show"),
        _ => text,
    }
}

pub(super) async fn one(context: &Context, id: &str) -> Result {
    let prefix = Prefix::read(id)?;
    let context = &as_operator(context);
    let client = context.client(None).await?;
    let read = async || {
        let height = client.access().newest().await?.height;
        let id = prefix.resolve(context, &client, client.access().since(height)).await?;
        Ok((id, Shown::read(context, &client, id, height).await?))
    };
    let (id, mut shown) = wait::across_epochs(context, read).await?;
    if !context.global.waits {
        context.output.data(&shown.document(), || shown.text());
        return Ok(());
    }
    if !context.output.is_json() {
        context.output.data(&Value::Null, || shown.text());
    }
    let words = shown.voters.words(&shown.proposal);
    if let Some((raises, held)) = shown.raises.as_ref().and_then(|raises| Some((raises, raises.get(id)?))) {
        let raised = wait::for_raise(context, &raises.client, held).await?;
        (shown.height, shown.effective_from) = (raised.height, Some(raised.height + 1));
        let (proposal, fate) = (shown.proposal.clone(), Fate::CarriedOut(raised.height));
        shown.ended = Some(Ended { proposal, fate, height: raised.height });
        context.output.data(&shown.document(), || proposals::raised_text(&raised));
        return Ok(());
    }
    let from = wait::for_proposals(context, &client, &[id], shown.height).await?;
    if context.output.is_json() {
        shown =
            wait::across_epochs(context, async || Shown::read(context, &client, id, from - 1).await).await?;
    }
    context.output.data(&shown.document(), || format!("{words} (from block {from} on)"));
    Ok(())
}

/// All that `show` says about a proposal.
struct Shown {
    own: Option<PublicKey>,
    height: u64,
    proposal: Proposal,
    voters: Voters,
    details: Vec<Detail>,
    /// `None` while the proposal is pending.
    ended: Option<Ended>,
    /// The first block in which the change is in force, if the blocks show it.
    effective_from: Option<u64>,
    /// The raises of the rules, if the state has no such proposal.
    raises: Option<Raises>,
}

impl Shown {
    async fn read(context: &Context, client: &Client, id: TransactionId, height: u64) -> Result<Self> {
        let now = look(client, id, height).await?;
        let raises = if now.stored.is_none() { proposals::if_any(context, client).await? } else { None };
        let raise = raises.as_ref().and_then(|raises| fate::of_raise(raises, id));
        let (proposal, ended) = match now.pending(client).map(|proposal| (proposal.clone(), None)).or(raise) {
            Some(found) => found,
            None => {
                let ended = fate::of_id(context, client, id, &now).await?;
                (ended.proposal.clone(), Some(ended))
            }
        };
        let (height, access) = (now.height, client.access().since(now.height));
        let voters = Voters::proven(client, access, std::slice::from_ref(&proposal)).await?;
        let details = details::of((client, height), &voters, &proposal, ended.is_none()).await?;
        let effective_from = match (ended.as_ref().map(|ended| ended.fate), &proposal.matter) {
            (Some(Fate::CarriedOut(made)), Matter::Members(_)) => {
                Some(client.access().effective_from(&access.membership().await?, made))
            }
            (Some(Fate::CarriedOut(made)), _) => Some(made + 1),
            _ => None,
        };
        Ok(Self {
            own: client.public_key(),
            height,
            proposal,
            voters,
            details,
            ended,
            effective_from,
            raises,
        })
    }

    fn obstacles(&self) -> Vec<String> {
        let pending = self.details.iter().filter(|_| self.ended.is_none());
        pending.filter_map(|detail| detail.obstacle.clone()).collect()
    }

    fn document(&self) -> Value {
        let is_made = self.ended.as_ref().and_then(Ended::made_by).is_some();
        let mut summary = self.voters.describe(&self.proposal).summary;
        if self.ended.is_some() {
            (summary.stuck, summary.not_approved) = (false, Vec::new());
        }
        let shown = ProposalShown {
            summary,
            height: self.height,
            state: self.ended.as_ref().map_or("pending", Ended::state),
            changes: documents(&self.details),
            obstacles: self.obstacles(),
            needs_your_approval: needs(self.own, &self.proposal, &self.voters)
                .map(|needs| needs && self.ended.is_none()),
            in_force: is_made && self.effective_from.is_none_or(|from| from <= self.height + 1),
            effective_from: self.effective_from,
            unproven: self.voters.unproven(),
        };
        PROPOSAL_SHOW.of(&shown)
    }

    fn text(&self) -> String {
        let Self { proposal, voters, .. } = self;
        let state = match (&self.ended, self.effective_from) {
            (None, _) => format!("has {}", voters.progress(proposal)),
            (Some(ended), None) => ended.text(),
            (Some(ended), Some(from)) => format!("{}, with effect from block {from} on", ended.text()),
        };
        let mut lines = vec![format!("proposal {} {state}", proposal.id), changes(&self.details)];
        let mut field = |what: &str, values: Vec<String>| {
            let labels = std::iter::once(what).chain(std::iter::repeat(""));
            lines.extend(labels.zip(values).map(|(label, value)| format!("{label:<13} {value}")));
        };
        let approver = |key: &PublicKey| match (voters.person(key), &self.ended) {
            (None, None) => format!("{}, which does not count: the key was removed", voters.named(key)),
            _ => voters.named(key),
        };
        let mut approvers: Vec<String> = proposal.approvals.iter().map(approver).collect();
        approvers.sort();
        if matches!(self.ended, Some(Ended { fate: Fate::Unclear { .. }, .. })) {
            approvers.push("and perhaps others, whom only the blocks name".to_owned());
        }
        field("proposed by", vec![voters.named(&proposal.proposer)]);
        field("approved by", approvers);
        if self.ended.is_none() {
            field("not yet by", voters.missing(proposal).iter().map(|key| voters.named(key)).collect());
            field("expires on", vec![time(proposal.until.0)]);
        }
        let signed =
            if let Matter::Raise(_) = proposal.matter { "the operators' signatures, and " } else { "" };
        field("proven by", vec![format!("{signed}the state after block {}", self.height)]);
        if self.ended.is_none() {
            match details::warning(&self.details) {
                Some(warning) => lines.extend([warning, voters.way_out(proposal)]),
                None => lines.extend(voters.next_steps(proposal)),
            }
        }
        lines.join("\n")
    }
}

/// Formats `details` as an indented block.
pub(super) fn changes(details: &[Detail]) -> String {
    let lines = details.iter().flat_map(|detail| detail.text.lines());
    lines.map(|line| format!("  {line}")).collect::<Vec<_>>().join("\n")
}

pub(super) fn documents(details: &[Detail]) -> Vec<ChangeDocument> {
    details.iter().map(|detail| detail.document.clone()).collect()
}
