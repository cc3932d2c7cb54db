//! Executes requests that change clients, operators, settings, applications and roles (section A of
//! `docs/internals/protocol.md`).
//!
//! The state before a block determines who may send transactions in that block. So granting or
//! revoking the right to send takes effect in the next block. An operator's request, by contrast,
//! is checked against the latest state, which includes the changes made earlier in the same block.

mod draft;

use crate::application::Execution;
use crate::governance::{GovernanceCall, Refused, decisions, failed};
use crate::namespace::BlockState;
use crate::registry::{approvals, person};
pub(super) use draft::Draft;
use quorate_crypto::{Claim, Rule};
use quorate_state::tree::Changes;
use quorate_types::decisions::Subject;
use quorate_types::roles::{LedgerChange, PendingChanges};
use quorate_types::rules::AccessRules;
use quorate_types::{FailReason, KeyRecord, PublicKey, Refusal, Signature, StateKey, TransactionId, access};
use std::sync::Arc;

impl GovernanceCall<'_> {
    /// How many operators must approve a change, according to `state` (A4).
    pub(crate) fn needed_approvals(&self, state: &BlockState<'_>) -> usize {
        approvals(state.get(&StateKey::Approvals.to_bytes()).as_deref(), self.config).into()
    }

    /// Counts the valid entries in `approvals` (A4). Only approvals by current operators count, and
    /// a person with several keys counts once. Under versions 1 and 2 of the rules, operators never
    /// change, so all approvals count.
    pub(crate) fn counted_approvals(&self, approvals: &[PublicKey], state: &BlockState<'_>) -> usize {
        if self.active.access.is_none() {
            return approvals.len();
        }
        let person_of = |key: &PublicKey| is_operator(key, state).then(|| self.person(*key, state));
        access::counted_approvals(approvals, person_of).len()
    }

    /// Whether `approvals` falls short of the required number.
    pub(crate) fn needs_more(&self, approvals: &[PublicKey], state: &BlockState<'_>) -> bool {
        let needed = self.needed_approvals(state);
        approvals.len() < needed || self.counted_approvals(approvals, state) < needed
    }

    /// Refuses the sender's approval if the same person has already approved with any of their keys
    /// (A4). An approval from a removed key does not count, so its owner can approve again with
    /// another key.
    pub(crate) fn need_new_approval(
        &self,
        approvals: &[PublicKey],
        state: &BlockState<'_>,
    ) -> Result<(), Refusal> {
        let person = self.person(self.sender, state);
        let is_same = |key: &PublicKey| self.person(*key, state) == person && is_operator(key, state);
        if approvals.binary_search(&self.sender).is_ok() || approvals.iter().any(is_same) {
            return Err(Refusal::AlreadyApproved);
        }
        Ok(())
    }

    /// Returns the first key of the person who owns the key `operator`. An operator can have
    /// several keys, so the first key serves as the person's identity.
    fn person(&self, operator: PublicKey, state: &BlockState<'_>) -> PublicKey {
        person(state.get(&StateKey::OperatorRecord(operator).to_bytes()).as_deref(), operator)
    }

    /// Refuses a new proposal if the person sending it already has too many pending proposals (A5).
    /// A proposal that needs no further approvals is exempt.
    pub(crate) fn need_room(&self, state: &BlockState<'_>) -> Result<(), Refusal> {
        let Some(rules) = self.active.access.filter(|_| self.needs_more(&[self.sender], state)) else {
            return Ok(());
        };
        let person = self.person(self.sender, state);
        let own = own_proposals(person, |key| state.get(key));
        let own = own.iter().filter(|id| self.pending_access(id, state).is_some()).count();
        let members = self.waiting_proposals(state).0;
        let members = members.iter().filter(|proposer| self.person(**proposer, state) == person).count();
        if own + members >= rules.max_proposals_each { Err(Refusal::TooManyOwnProposals) } else { Ok(()) }
    }

    /// Executes a proposal of `changes`.
    pub(crate) fn change_access(&self, changes: Vec<LedgerChange>, state: &mut BlockState<'_>) -> Execution {
        // If the active rules do not define a change, fail the request as malformed, before any
        // other check. A replica that runs an older program cannot decode the request, so it also
        // records the request as malformed. Old and new replicas therefore compute the same result.
        let are_known = changes.iter().all(|change| change.is_known_to(self.active.last_change_kind));
        let Some(rules) = self.active.access.filter(|_| are_known) else {
            return failed(FailReason::Malformed);
        };
        if changes.len() > rules.max_changes {
            return failed(FailReason::LimitExceeded);
        }
        self.conclude(self.propose_access(changes, rules, state), state)
    }

    /// Executes the sender's request to replace its key with `new`.
    pub(crate) fn change_key(
        &self,
        new: PublicKey,
        how: (&Signature, bool),
        state: &mut BlockState<'_>,
    ) -> Execution {
        let Some(rules) = self.active.access else { return failed(FailReason::Malformed) };
        // Verifying the new key's signature is the most expensive part of this request, so each
        // client is limited to one key rotation per block.
        let changes = match state.begins_rotation(self.sender) {
            true => self.rotate(new, how, rules, state),
            false => Err(Refusal::RotatedTooOften),
        };
        self.conclude(changes.map_err(Refused::from), state)
    }

    fn propose_access(
        &self,
        changes: Vec<LedgerChange>,
        rules: AccessRules,
        state: &BlockState<'_>,
    ) -> Result<Changes, Refused> {
        self.need_operator(state)?;
        if changes.is_empty() {
            return Err(Refusal::Empty.into());
        }
        self.need_room(state)?;
        // Check the changes even if the proposal needs more approvals. The ledger then refuses an
        // impossible change at once, instead of when the last approval arrives.
        let made = self.make(&changes, rules, state)?;
        if !self.needs_more(&[self.sender], state) {
            self.check_module(&changes, state)?;
            return Ok(made);
        }
        let until = self.time.plus_millis(self.active.proposal_lasts_ms);
        let pending = PendingChanges { changes, proposer: self.sender, until, approvals: vec![self.sender] };
        Ok(self.keep_proposal(&pending, state))
    }

    /// Stores `pending`, a proposal that needs more approvals. Also removes the proposer's finished
    /// and expired proposals.
    fn keep_proposal(&self, pending: &PendingChanges, state: &BlockState<'_>) -> Changes {
        let person = self.person(self.sender, state);
        let (mut own, ended): (Vec<_>, Vec<_>) = own_proposals(person, |key| state.get(key))
            .into_iter()
            .partition(|id| self.pending_access(id, state).is_some());
        own.push(self.id);
        let own: Vec<u8> = own.iter().flat_map(|id| id.0).collect();
        let mut changes: Changes =
            ended.into_iter().map(|id| (StateKey::AccessProposal(id).to_bytes(), None)).collect();
        changes.insert(StateKey::AccessProposal(self.id).to_bytes(), Some(Arc::from(pending.to_bytes())));
        changes.insert(StateKey::OwnProposals(person).to_bytes(), Some(Arc::from(own)));
        changes
    }

    /// Reads a pending access proposal without decoding its list of changes. `None` if the proposal
    /// is unknown or has expired.
    pub(crate) fn pending_access(
        &self,
        proposal: &TransactionId,
        state: &BlockState<'_>,
    ) -> Option<PendingChanges> {
        let leaf = state.get(&StateKey::AccessProposal(*proposal).to_bytes())?;
        PendingChanges::without_changes(&leaf).ok().filter(|pending| self.time <= pending.until)
    }

    /// Adds the sender's approval to the access proposal with the id `proposal`. If the proposal
    /// then has enough approvals, makes the proposed changes. `approvals` lists the operators who
    /// have approved so far.
    pub(crate) fn approve_access(
        &self,
        proposal: TransactionId,
        mut approvals: Vec<PublicKey>,
        state: &BlockState<'_>,
    ) -> Result<Changes, Refused> {
        let rules = self.active.access.ok_or(Refusal::NoSuchProposal)?;
        let key = StateKey::AccessProposal(proposal).to_bytes();
        let leaf = state.get(&key).ok_or(Refusal::NoSuchProposal)?;
        self.need_new_approval(&approvals, state)?;
        approvals.push(self.sender);
        approvals.sort_unstable();
        let pending = || PendingChanges::from_bytes(&leaf).map_err(unreadable);
        if self.needs_more(&approvals, state) {
            let pending = PendingChanges { approvals, ..pending()? };
            return Ok([(key, Some(Arc::from(pending.to_bytes())))].into());
        }
        let mut changes = state.make_approved(proposal, || {
            let changes = pending()?.changes;
            decisions::need_up_to_date(&proposal, Subject::behind(&changes), state)?;
            let made = self.make(&changes, rules, state)?;
            self.check_module(&changes, state)?;
            Ok(made)
        })?;
        changes.insert(key, None);
        Ok(changes)
    }

    /// Applies `changes`, in the given order, to a draft of the state. Returns the resulting
    /// changes to the leaves of the state tree.
    fn make(
        &self,
        changes: &[LedgerChange],
        rules: AccessRules,
        state: &BlockState<'_>,
    ) -> Result<Changes, Refused> {
        let mut draft = Draft::new(self, rules, state);
        for change in changes {
            draft.change(change)?;
        }
        let mut made = draft.finish()?;
        made.extend(self.decided(Subject::set_by(changes), self.height));
        Ok(made)
    }

    /// A7: replaces the sender's key with `new`.
    fn rotate(
        &self,
        new: PublicKey,
        (proof, at_once): (&Signature, bool),
        rules: AccessRules,
        state: &BlockState<'_>,
    ) -> Result<Changes, Refusal> {
        let mut draft = Draft::new(self, rules, state);
        let name = draft.get(&StateKey::Client(self.sender)).ok_or(Refusal::NoSuchClient)?;
        let old = draft.record(self.sender);
        if old.removed || old.frozen {
            return Err(Refusal::NoSuchClient);
        }
        if old.ends.is_some() {
            return Err(Refusal::NotNewestKey);
        }
        // The genesis can list one key as both a client and an operator. Refuse to rotate a key
        // that has both roles. Rotating the client's key would make the old key expire, and the
        // operator could then no longer approve anything with it. Yet the ledger would still count
        // that operator as an available approver.
        if is_operator(&self.sender, state) {
            return Err(Refusal::StillOperator);
        }
        if old.previous.is_some() && self.time < old.since.plus_millis(rules.rotation_interval_ms) {
            return Err(Refusal::RotatedTooOften);
        }
        draft.need_new_key(&new)?;
        let message = access::rotation_bytes(&self.config.ledger, &self.sender, &new);
        if self.verifier.verify(&[Claim::new(new, message, *proof, Rule::Strict)]) != [true] {
            return Err(Refusal::BadProof);
        }
        let record = KeyRecord {
            first: old.first,
            previous: Some(self.sender),
            since: self.time,
            changed: self.height,
            name: old.name.clone(),
            ..KeyRecord::of_first(new)
        };
        draft.set_record(new, &record);
        draft.set(&StateKey::Client(new), Some(name.to_vec()));
        let ends = self.time.plus_millis(if at_once { 0 } else { rules.replaced_key_lasts_ms });
        if at_once {
            draft.set(&StateKey::Client(self.sender), None);
        } else {
            draft.set(&StateKey::KeyEnd(ends, self.sender), Some(Vec::new()));
        }
        let first = old.first;
        draft.set_record(self.sender, &KeyRecord { ends: Some(ends), changed: self.height, ..old });
        let first_record = KeyRecord { newest: new, ..draft.record(first) };
        draft.set_record(first, &first_record);
        draft.finish()
    }
}

/// The refusal for a proposal that cannot be decoded. The ledger itself encoded every stored
/// proposal, so a decoding error means a bug. Even then execution stays deterministic, because all
/// replicas return this same refusal.
fn unreadable(_: quorate_types::layout::LayoutError) -> Refusal {
    Refusal::NoSuchProposal
}

fn is_operator(key: &PublicKey, state: &BlockState<'_>) -> bool {
    state.get(&StateKey::Operator(*key).to_bytes()).is_some()
}

/// The ids of the proposals for access changes that the operator `person` has made. The list may
/// include proposals that are no longer pending.
fn own_proposals(person: PublicKey, get: impl Fn(&[u8]) -> Option<Arc<[u8]>>) -> Vec<TransactionId> {
    let leaf = get(&StateKey::OwnProposals(person).to_bytes()).unwrap_or_default();
    leaf.as_chunks::<32>().0.iter().map(|id| TransactionId(*id)).collect()
}

#[cfg(test)]
mod tests;
