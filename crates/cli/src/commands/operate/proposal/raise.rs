//! `quorate proposal approve`, for a raise of the rules.

use crate::context::Context;
use crate::failure::Result;
use crate::governance::progress::{Approval, More, Progress};
use crate::governance::proposal::Proposal;
use crate::governance::raising::proposals::{self, in_words, raised_text};
use crate::governance::voters::Voters;
use crate::governance::{as_operator, wait, what_next};
use quorate_client::governance::Raises;
use quorate_types::TransactionId;

/// Approves the raise `id`, and carries it out if it then has enough approvals. An operator who has
/// approved before may do so again, to try once more.
pub(super) async fn approve(
    context: &Context,
    (mut raises, id): (Raises, TransactionId),
    voters: &Voters,
    approval: Approval,
) -> Result {
    let proposal = raises.get(id).expect("the proposal was found among these").clone();
    let words = in_words(proposal.plan());
    let held = proposals::approve(&mut raises, proposal, &as_operator(context).own_key()?).await?;
    let raised = wait::conclude_raise(context, &raises, &held).await?;
    let progress = Progress {
        change: words.clone(),
        height: raised.as_ref().map_or(raises.standing.height, |raised| raised.height),
        approvals: raised.is_none().then(|| raises.count(&held)),
        approvals_needed: raises.standing.needed,
        effective_from: raised.as_ref().map(|raised| raised.height + 1),
    };
    let document = progress.of_access(id, Some(More::Approval(approval)));
    context.output.data(&document, || match raised {
        Some(raised) => raised_text(&raised),
        None => format!("approved {id}: {words}{}", what_next(&[id], &Proposal::of_raise(&held), voters)),
    });
    Ok(())
}
