//! Finds out what became of a proposal that is no longer pending.
//!
//! The state keeps no record of it. A proposal ends in one of five ways: a last approval carries it
//! out or refuses its module, its proposer withdraws it, its proposer is removed, or it expires. Certified
//! blocks show the approvals and the withdrawal, and the state shows the other two causes.

use super::details;
use super::proposal::{Proposal, RETRY_PAUSE, Sight};
use super::voters::Voters;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::outcome::look_up;
use crate::output::time;
use quorate_client::governance::Raises;
use quorate_client::{Client, ClientError, Outcome, TransactionResult};
use quorate_types::contracts::ContractRefusal;
use quorate_types::{ErrorCode, Governance, TransactionId, governance};
use std::time::Duration;

/// How long a command reads blocks to find the end of a proposal.
const SEARCH_LIMIT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// The last approval is in this block.
    CarriedOut(u64),
    /// The last approval, in this block, has found that the module is bad (W3).
    Refused(u64, ContractRefusal),
    Withdrawn(u64),
    /// A raise of the rules, which is withdrawn in no block.
    RaiseWithdrawn,
    /// This block removed the proposer's key (A5).
    Cancelled(u64),
    Expired,
    /// The blocks are out of reach, or allow more than one answer.
    Unclear {
        /// Whether the state is as the proposal would have left it.
        is_in_force: bool,
        /// The block that removed the proposer's key, if any.
        proposer_left: Option<u64>,
    },
}

/// A proposal that is no longer pending, with the approvals that are known of it.
pub(crate) struct Ended {
    pub(crate) proposal: Proposal,
    pub(crate) fate: Fate,
    /// A block by which the proposal had ended.
    pub(crate) height: u64,
}

impl Ended {
    /// The block that made the change, or a later one. `None` if the change was not made.
    pub(crate) fn made_by(&self) -> Option<u64> {
        match self.fate {
            Fate::CarriedOut(height) => Some(height),
            Fate::Unclear { is_in_force: true, .. } => Some(self.height),
            _ => None,
        }
    }

    /// The name of the fate in JSON documents.
    pub(crate) fn state(&self) -> &'static str {
        match self.fate {
            Fate::CarriedOut(_) => "carried-out",
            Fate::Refused(..) => "refused",
            Fate::Withdrawn(_) | Fate::RaiseWithdrawn => "withdrawn",
            Fate::Cancelled(_) => "cancelled",
            Fate::Expired => "expired",
            Fate::Unclear { .. } => "ended",
        }
    }

    /// Completes the sentence "the proposal ...".
    pub(crate) fn text(&self) -> String {
        let until = time(self.proposal.until.0);
        match self.fate {
            Fate::CarriedOut(height) => format!("was carried out in block {height}"),
            Fate::Refused(height, why) => format!("was refused in block {height}: {why}"),
            Fate::Withdrawn(height) => format!("was withdrawn by its proposer in block {height}"),
            Fate::RaiseWithdrawn => "was withdrawn by its proposer".to_owned(),
            Fate::Cancelled(height) => format!("was cancelled, because block {height} removed its proposer"),
            Fate::Expired => format!("expired on {until}"),
            Fate::Unclear { is_in_force: true, .. } => "has ended, and its changes are in force".to_owned(),
            Fate::Unclear { proposer_left: Some(height), .. } => format!(
                "has ended, and its changes are not in force; block {height} removed its proposer, whose \
                 pending proposals were then cancelled"
            ),
            Fate::Unclear { .. } => {
                format!("has ended, and its changes are not in force; it was due to expire on {until}")
            }
        }
    }

    /// The error of a command that needs the proposal to be pending, or to take effect.
    pub(crate) fn failure(&self, what: String) -> Failure {
        let id = self.proposal.id;
        let failure =
            Failure::new(ErrorCode::ChangeRefused).what(what).why(format!("it {}", self.text())).txid(id);
        match self.made_by() {
            Some(_) => failure.fix(format!("see what it changed: quorate proposal show {id}")),
            None => failure.fix("if the change is still wanted, propose it again"),
        }
    }
}

/// Looks for the raise `id` among `raises`. Returns it, and how it has ended if it is not pending.
pub(crate) fn of_raise(raises: &Raises, id: TransactionId) -> Option<(Proposal, Option<Ended>)> {
    let (held, height) = (raises.get(id)?, raises.standing.height);
    let proposal = Proposal::of_raise(held);
    let is_done = raises.reached(held).is_ok_and(|raised| raised.is_some());
    let fate = match held.is_withdrawn() {
        true => Some(Fate::RaiseWithdrawn),
        false => is_done.then_some(Fate::Unclear { is_in_force: true, proposer_left: None }),
    };
    let ended = fate.map(|fate| Ended { proposal: proposal.clone(), fate, height });
    Some((proposal, ended))
}

/// Finds out what became of `id`, which is not pending in `now`. Fails with
/// [`ErrorCode::NotFound`] if the gateways know no such proposal.
pub(crate) async fn of_id(
    context: &Context,
    client: &Client,
    id: TransactionId,
    now: &Sight,
) -> Result<Ended> {
    if let Some(proposal) = now.stored.clone() {
        return Ok(Ended { proposal, fate: Fate::Expired, height: now.height });
    }
    let missing = Failure::new(ErrorCode::NotFound)
        .what(format!("there is no proposal {id}"))
        .fix("list the pending proposals: quorate proposal list");
    let done = match look_up(context, client, id, Duration::ZERO).await? {
        Outcome::Committed(done) => done,
        Outcome::Failed(done) => {
            let reason = done.refusal().map(|refusal| format!(": {refusal}")).unwrap_or_default();
            return Err(
                missing.why(format!("this transaction failed in block {}{reason}", done.verified.height))
            );
        }
        _ => {
            return Err(missing
                .why("it was never made, or it has ended and the gateways have pruned its block")
                .fix("the nodes forget a raise of the rules at its deadline: quorate rules show"));
        }
    };
    let Some(proposal) = Proposal::made_by(&done) else {
        return Err(missing.why("this is the id of a transaction that proposes nothing"));
    };
    let height = done.verified.height.get();
    if height > now.height {
        let why = "the gateways that answered first had not reached its block";
        return Err(Failure::new(ErrorCode::TooOld)
            .what(format!("the proposal {id} is too new"))
            .why(why)
            .fix("try again"));
    }
    search(context, client, proposal, (height, Some(height)), now).await
}

/// Finds out what became of `proposal`, which was pending after block `height`, and is not in `now`.
pub(crate) async fn since(
    context: &Context,
    client: &Client,
    (proposal, height): (Proposal, u64),
    now: &Sight,
) -> Result<Ended> {
    match now.stored.clone() {
        Some(proposal) => Ok(Ended { proposal, fate: Fate::Expired, height: now.height }),
        None => search(context, client, proposal, (height + 1, None), now).await,
    }
}

/// Reads the blocks from `first` on. `approved` is the last block so far whose approval may have
/// carried `proposal` out.
async fn search(
    context: &Context,
    client: &Client,
    mut proposal: Proposal,
    (first, mut approved): (u64, Option<u64>),
    now: &Sight,
) -> Result<Ended> {
    let (mut withdrawn, mut refused) = (None, None);
    let read = async {
        let mut blocks = client.blocks(first);
        loop {
            let block = match blocks.next().await {
                Ok(block) => block,
                Err(ClientError::Unreachable(_)) => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                    continue;
                }
                Err(_) => return false,
            };
            let height = block.header.height.get();
            for (_, signed, result) in &block.transactions {
                let sent = &signed.transaction;
                let (governance::APP, TransactionResult::Committed { output }) = (&*sent.app, result) else {
                    continue;
                };
                match Governance::from_payload(&sent.payload) {
                    Ok(Governance::Approve { proposal: id, .. }) if id == proposal.id => {
                        proposal.approvals.push(sent.sender);
                        approved = Some(height);
                        refused = output
                            .first()
                            .and_then(|code| ContractRefusal::from_code(*code))
                            .map(|why| Fate::Refused(height, why));
                    }
                    Ok(Governance::Withdraw { proposal: id }) if id == proposal.id => {
                        withdrawn = Some(height)
                    }
                    _ => {}
                }
            }
            if withdrawn.is_some() || height >= now.height || block.header.time > proposal.until {
                return true;
            }
        }
    };
    let is_complete = tokio::time::timeout(context.global.timeout.max(SEARCH_LIMIT), read).await == Ok(true);
    let access = client.access().since(now.height);
    let rights = access.rights_of(&[proposal.proposer]).await?.pop();
    let proposer_left = rights.and_then(|rights| rights.operator_record?.left).map(|height| height.get());
    let seen = Seen { withdrawn, approved, proposer_left, is_late: now.time > proposal.until, is_complete };
    let fate = match refused.or(seen.fate()) {
        Some(fate) => fate,
        None => {
            let voters = Voters::proven(client, access, std::slice::from_ref(&proposal)).await?;
            let details = details::of((client, now.height), &voters, &proposal, false).await?;
            Fate::Unclear { is_in_force: details.iter().all(|detail| detail.holds), proposer_left }
        }
    };
    Ok(Ended { proposal, fate, height: now.height })
}

/// The evidence about a proposal that has left the state.
#[derive(Clone, Copy, Default)]
struct Seen {
    withdrawn: Option<u64>,
    approved: Option<u64>,
    proposer_left: Option<u64>,
    /// Whether the proposal would have expired by now.
    is_late: bool,
    /// Whether all blocks in question were read.
    is_complete: bool,
}

impl Seen {
    /// Returns the only fate that fits, if there is one.
    fn fate(self) -> Option<Fate> {
        match (self.withdrawn, self.approved, self.proposer_left, self.is_late) {
            (Some(height), ..) => Some(Fate::Withdrawn(height)),
            _ if !self.is_complete => None,
            (_, Some(height), None, false) => Some(Fate::CarriedOut(height)),
            (_, None, Some(height), false) => Some(Fate::Cancelled(height)),
            (_, None, _, true) => Some(Fate::Expired),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Fate, Seen};

    #[test]
    fn a_fate_is_named_only_if_no_other_fits() {
        let all = Seen { is_complete: true, ..Seen::default() };
        let approved = Seen { approved: Some(5), ..all };
        assert_eq!(approved.fate(), Some(Fate::CarriedOut(5)));
        assert_eq!(Seen { withdrawn: Some(6), ..approved }.fate(), Some(Fate::Withdrawn(6)));
        assert_eq!(Seen { proposer_left: Some(7), ..all }.fate(), Some(Fate::Cancelled(7)));
        assert_eq!(Seen { is_late: true, ..all }.fate(), Some(Fate::Expired));
        // The approval may not have been the last that was needed.
        assert_eq!(Seen { proposer_left: Some(7), ..approved }.fate(), None);
        assert_eq!(Seen { is_late: true, ..approved }.fate(), None);
        // A block that was not read may hold the withdrawal.
        assert_eq!(Seen { is_complete: false, ..approved }.fate(), None);
    }
}
