//! A proposal of any kind, and how commands find it in a proven state.

use super::raising::proposals::{if_any, in_words};
use super::{seats, words};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::key_names::KeyNames;
use quorate_client::governance::Raises;
use quorate_client::raises::{RaisePlan, RaiseProposal};
use quorate_client::{
    Access, ChangeProposal, Client, Freshness, Membership, OperatorKey, ProvenOutcome, ProvenRead,
};
use quorate_system::wall_ms;
use quorate_types::roles::{LedgerChange, PendingChanges};
use quorate_types::{
    Change, ErrorCode, Governance, LedgerTime, Pending, PublicKey, StateKey, TransactionId, governance, rules,
};
use std::time::Duration;

/// The hex digits of a whole id.
const ID_DIGITS: usize = 64;
/// The shortest prefix that is safe to approve. A proposer chooses the content of its transactions,
/// so it can make two ids that share n digits with about 4^n attempts.
const SAFE_DIGITS: usize = 32;
/// How often a read is tried, and the pause between two tries. All nodes close their connections at
/// the end of an epoch, so a read can fail on a healthy ledger.
const TRIES: usize = 3;
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(400);

/// What a proposal would change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Matter {
    /// Clients, operators, settings, addresses, applications or roles.
    Access(Vec<LedgerChange>),
    /// The members, their keys, and f.
    Members(Change),
    /// The version of the rules. The nodes hold such a proposal beside the state.
    Raise(RaisePlan),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Proposal {
    pub(crate) id: TransactionId,
    pub(crate) matter: Matter,
    pub(crate) proposer: PublicKey,
    /// The keys that have approved, including the proposer's and those that were removed since.
    pub(crate) approvals: Vec<PublicKey>,
    /// The last time at which an operator can approve.
    pub(crate) until: LedgerTime,
}

impl Proposal {
    pub(crate) fn of_members(id: TransactionId, pending: Pending) -> Self {
        let Pending { change, proposer, until, approvals } = pending;
        Self { id, matter: Matter::Members(change), proposer, approvals, until }
    }

    pub(crate) fn of_access(id: TransactionId, pending: PendingChanges) -> Self {
        let PendingChanges { changes, proposer, until, approvals } = pending;
        Self { id, matter: Matter::Access(changes), proposer, approvals, until }
    }

    pub(crate) fn of_raise(held: &RaiseProposal) -> Self {
        let (matter, until) = (Matter::Raise(held.plan().clone()), held.plan().until);
        Self { id: held.id(), matter, proposer: held.proposer(), approvals: held.approvers(), until }
    }

    /// The proposal as the transaction `done` made it. `None` if that transaction proposes nothing.
    pub(crate) fn made_by(done: &ProvenOutcome) -> Option<Self> {
        let sent = Some(&done.receipt.transaction.transaction).filter(|sent| sent.app == governance::APP)?;
        let matter =
            match (LedgerChange::from_payload(&sent.payload), Governance::from_payload(&sent.payload)) {
                (Ok(changes), _) => Matter::Access(changes),
                (_, Ok(Governance::Propose { change, .. })) => Matter::Members(change),
                _ => return None,
            };
        let until = done.verified.time.plus_millis(rules::newest().proposal_lasts_ms);
        Some(Self {
            id: done.verified.id,
            matter,
            proposer: sent.sender,
            approvals: vec![sent.sender],
            until,
        })
    }

    /// The name of the proposal's kind in JSON documents.
    pub(crate) fn kind(&self) -> &'static str {
        match self.matter {
            Matter::Access(_) => "access",
            Matter::Members(_) => "members",
            Matter::Raise(_) => "rules",
        }
    }

    /// The keys that a description of the proposal shows with their owners' names.
    pub(crate) fn keys(&self) -> Vec<PublicKey> {
        let mut keys = [&[self.proposer], &self.approvals[..]].concat();
        if let Matter::Access(changes) = &self.matter {
            keys.extend(words::keys_in(changes));
        }
        keys
    }

    /// Says in one line what the proposal would change.
    pub(crate) fn words(&self, names: &KeyNames, operators: &[OperatorKey]) -> String {
        match &self.matter {
            Matter::Access(changes) => words::changes(changes, names, operators),
            Matter::Members(change) => seats::in_words(change),
            Matter::Raise(plan) => in_words(plan),
        }
    }

    /// Whether the deadline has passed. An idle ledger makes no blocks, so its state alone does not
    /// tell. A single gateway can set the clock ahead, so its time only ever delays the answer.
    pub(crate) fn has_expired(&self, client: &Client) -> bool {
        wall_ms().saturating_add_signed(client.clock_ahead_ms().min(0)) > self.until.0
    }
}

impl From<ChangeProposal> for Proposal {
    fn from(found: ChangeProposal) -> Self {
        Self::of_access(found.id, found.pending)
    }
}

/// Returns the proposals of every kind that wait for approvals, the oldest first.
pub(crate) async fn pending(context: &Context, client: &Client, access: Access<'_>) -> Result<Vec<Proposal>> {
    let (of_access, known) = tokio::try_join!(access.proposals(), access.membership())?;
    with_other_kinds(context, (client, access), of_access, &known).await
}

/// Like [`pending`], for a caller that has read the proposals `of_access` and the members.
pub(crate) async fn with_other_kinds(
    context: &Context,
    (client, access): (&Client, Access<'_>),
    of_access: Vec<ChangeProposal>,
    known: &Membership,
) -> Result<Vec<Proposal>> {
    let of_members = known.proposals.iter().map(|(id, pending)| Proposal::of_members(*id, pending.clone()));
    let mut all: Vec<Proposal> = of_access.into_iter().map(Proposal::from).chain(of_members).collect();
    let raises = match if_any(context, client).await {
        // Raises are checked against proofs, which a local list must do without.
        Err(_) if !access.unproven().is_empty() => None,
        raises => raises?,
    };
    all.extend(raises.iter().flat_map(Raises::open).map(Proposal::of_raise));
    all.retain(|proposal| !proposal.has_expired(client));
    all.sort_by_key(|proposal| proposal.until);
    Ok(all)
}

/// What the state after one block holds under an id.
pub(crate) struct Sight {
    pub(crate) height: u64,
    pub(crate) time: LedgerTime,
    /// The ledger removes an expired proposal only later, so this one may have expired.
    pub(crate) stored: Option<Proposal>,
}

impl Sight {
    /// The proposal, if it waits for approvals.
    pub(crate) fn pending(&self, client: &Client) -> Option<&Proposal> {
        self.stored.as_ref().filter(|stored| self.time <= stored.until && !stored.has_expired(client))
    }
}

/// Looks `id` up in a proven state whose block is at `height` or later.
pub(crate) async fn look(client: &Client, id: TransactionId, height: u64) -> Result<Sight> {
    if height == 0 {
        return Ok(Sight { height, time: client.trust().genesis().created, stored: None });
    }
    let read = prove(client, &[StateKey::AccessProposal(id), StateKey::Proposal(id)], height).await?;
    let stored = match (read.leaf(0), read.leaf(1)) {
        (Some(leaf), _) => PendingChanges::from_bytes(leaf).map(|found| Some(Proposal::of_access(id, found))),
        (_, Some(leaf)) => Pending::from_bytes(leaf).map(|found| Some(Proposal::of_members(id, found))),
        (None, None) => Ok(None),
    };
    let stored = stored.map_err(|error| {
        Failure::new(ErrorCode::AnswerInvalid)
            .what(format!("this program cannot read the proposal {id}"))
            .why(error.to_string())
            .fix("install the version of the program that the members run")
    })?;
    Ok(Sight { height: read.state.header.height.get(), time: read.state.header.time, stored })
}

/// Reads `keys` from a proven state whose block is at `height` or later.
pub(super) async fn prove(client: &Client, keys: &[StateKey<'_>], height: u64) -> Result<ProvenRead> {
    let read = || client.read_proven(keys, Freshness { height, max_age: None });
    for _ in 1..TRIES {
        if let Ok(read) = read().await {
            return Ok(read);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    Ok(read().await?)
}

/// A proposal's id as the user gave it: whole, or its first digits.
#[derive(Debug)]
pub(crate) struct Prefix(String);

impl Prefix {
    /// Reads `text`. Ignores the punctuation that follows an id in this program's output.
    pub(crate) fn read(text: &str) -> Result<Self> {
        let digits = text.trim().trim_end_matches([':', '.', '…']).to_ascii_lowercase();
        if (1..=ID_DIGITS).contains(&digits.len()) && digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Ok(Self(digits));
        }
        Err(Failure::input(format!("{text:?} is not the id of a proposal"), "an id has 64 hex digits")
            .fix("copy the id from: quorate proposal list"))
    }

    /// Like [`Prefix::read`], but refuses a prefix that two proposals could share on purpose.
    pub(crate) fn read_to_approve(text: &str) -> Result<Self> {
        let prefix = Self::read(text)?;
        if prefix.0.len() >= SAFE_DIGITS {
            return Ok(prefix);
        }
        Err(Failure::input(
            format!("an approval needs at least {SAFE_DIGITS} digits of the id, and {} has fewer", prefix.0),
            "a proposer can make two proposals whose ids share a short prefix, and swap them after you \
             have read one",
        )
        .fix(format!("read the proposal, and copy its whole id: quorate proposal show {}", prefix.0)))
    }

    /// Returns the whole id. A prefix must match exactly one pending proposal.
    pub(crate) async fn resolve(
        &self,
        context: &Context,
        client: &Client,
        access: Access<'_>,
    ) -> Result<TransactionId> {
        match self.0.parse() {
            Ok(id) => Ok(id),
            Err(_) => self.among(pending(context, client, access).await?.iter().map(|proposal| proposal.id)),
        }
    }

    fn among(&self, ids: impl Iterator<Item = TransactionId>) -> Result<TransactionId> {
        let prefix = &self.0;
        let found: Vec<TransactionId> = ids.filter(|id| id.to_string().starts_with(prefix)).collect();
        match found[..] {
            [id] => Ok(id),
            [] => Err(Failure::new(ErrorCode::NotFound)
                .what(format!("no pending proposal has an id that begins with {prefix}"))
                .why("the proposal has taken effect, was withdrawn, has expired, or was never made")
                .fix("list the pending proposals: quorate proposal list")
                .fix("to see what became of an earlier one, give its whole id: quorate proposal show ID")),
            [one, other, ..] => Err(Failure::input(
                format!("{} proposals have an id that begins with {prefix}", found.len()),
                format!("two of them are {one} and {other}"),
            )
            .fix("give more digits")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_must_match_exactly_one_proposal() {
        let mut twin = TransactionId([0xab; 32]);
        twin.0[2] = 0;
        let ids = [TransactionId([0xab; 32]), twin];
        let find = |text: &str| Prefix::read(text)?.among(ids.into_iter());
        assert_eq!(find("abab0").expect("unique"), twin);
        assert_eq!(find(" ABABA…: ").expect("as pasted"), ids[0]);
        assert!(find("abab").expect_err("two").sentence().starts_with("2 proposals have"));
        assert_eq!(find("b").expect_err("none").code, ErrorCode::NotFound);
        for bad in ["", "…", "0xab", "ab ab", &"a".repeat(65)] {
            assert_eq!(find(bad).expect_err(bad).code, ErrorCode::BadInput);
        }
    }

    #[test]
    fn an_approval_needs_half_of_the_id() {
        assert!(Prefix::read_to_approve(&"a".repeat(32)).is_ok());
        let refused = Prefix::read_to_approve(&"a".repeat(31)).expect_err("short").sentence();
        assert!(
            refused.contains("at least 32 digits") && refused.contains("share a short prefix"),
            "{refused}"
        );
    }
}
