//! Checks the safety and liveness properties during a run. The "Properties" section of
//! `docs/internals/assurance.md` maps each property to its protocol clause.

mod agreement;
mod amnesia;
mod auditor;
pub(crate) mod domains;
pub(crate) mod durability;
pub(crate) mod encoding;
mod epochs;
mod exactly_once;
mod leases;
pub(crate) mod memory;
mod monotone;
mod new_views;
mod outcomes;
pub(crate) mod pairs;
pub(crate) mod progress;
mod read_index;
mod reference;
mod reopening;
pub(crate) mod repairs;

use crate::expected_log::LostRecords;
use agreement::Agreement;
use amnesia::Amnesia;
use auditor::Auditor;
use exactly_once::ExactlyOnce;
use leases::Leases;
use monotone::Monotone;
use new_views::NewViews;
use outcomes::Outcomes;
use quorate_crypto::{Malformed, transaction_id};
use quorate_engine::Answer;
use quorate_ledger::{ExecutedBlock, State};
use quorate_pbft::{ReplicaStatus, Report};
use quorate_types::{
    BlockCertificate, Epoch, Genesis, Header, HelloReply, LedgerTime, Members, Message, NewView, Parameters,
    PublicKey, Record, ReplicaId, Seq, SignedStatement, SignedTransaction, TransactionId,
};
use read_index::ReadIndex;
use reference::Reference;
pub(crate) use reference::{Contracts, Market, Roles};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The signed statement that a message carries.
fn signed(message: &Message) -> Option<&SignedStatement> {
    match message {
        Message::Vote(signed) => Some(signed),
        Message::Proposal(proposal) => Some(&proposal.pre_prepare),
        Message::ViewChange(view_change) => Some(&view_change.statement),
        Message::NewView(new_view) => Some(&new_view.statement),
        _ => None,
    }
}

/// The statement in `message`, if the sender `from` signed it. Retransmissions and certificates
/// also carry other members' statements. The sender is not responsible for those.
fn own_statement(from: ReplicaId, message: &Message) -> Option<&SignedStatement> {
    signed(message).filter(|signed| signed.signer == from)
}

/// A violated property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of the property, as in `docs/internals/assurance.md`.
    pub property: &'static str,
    pub what: String,
}

/// All of the simulator's checkers. The simulated cluster reports each event to them, and they look
/// for violations of the protocol's guarantees.
#[derive(Debug)]
pub struct Checkers {
    members: Members,
    /// The members of each epoch that has begun.
    sets: BTreeMap<Epoch, Members>,
    parameters: Parameters,
    /// Members that may be faulty. Their statements never count as property violations.
    pub faulty: BTreeSet<ReplicaId>,
    pub agreement: Agreement,
    /// One auditor for each epoch, because statements from different epochs cannot conflict (M1).
    auditors: BTreeMap<Epoch, Auditor>,
    amnesia: Amnesia,
    new_views: BTreeMap<Epoch, NewViews>,
    monotone: Monotone,
    exactly_once: ExactlyOnce,
    reference: Reference,
    outcomes: Outcomes,
    read_index: ReadIndex,
    pub(crate) leases: Leases,
    /// The virtual time at which each transaction was first submitted.
    submitted: BTreeMap<TransactionId, Duration>,
    /// Whether more than `f` members are Byzantine. The ledger may then fork. After a fork, signed
    /// statements must prove that more than `f` members are faulty (S19).
    too_many_faults: bool,
    pub violations: Vec<Violation>,
}

impl Checkers {
    pub(crate) fn new(members: &Members, genesis: &Genesis) -> Self {
        Self {
            members: members.clone(),
            sets: [(members.epoch(), members.clone())].into(),
            parameters: genesis.parameters.clone(),
            faulty: BTreeSet::new(),
            agreement: Agreement::default(),
            auditors: BTreeMap::new(),
            amnesia: Amnesia::default(),
            new_views: BTreeMap::new(),
            monotone: Monotone::default(),
            reference: Reference::of(genesis),
            exactly_once: ExactlyOnce::default(),
            outcomes: Outcomes::default(),
            read_index: ReadIndex::default(),
            leases: Leases::default(),
            submitted: BTreeMap::new(),
            too_many_faults: false,
            violations: Vec::new(),
        }
    }

    /// Checks `members` when a replica enters an epoch. All replicas must agree on each epoch's
    /// members.
    pub(crate) fn epoch(&mut self, members: &Members) {
        let known = self.sets.entry(members.epoch()).or_insert_with(|| members.clone());
        // The comparison leaves out the certificate that closes the previous epoch, because its
        // signatures may differ between replicas.
        let agreed = |members: &Members| {
            let each: Vec<_> = members.iter().map(|(_, member)| member.clone()).collect();
            (members.after(), members.after_header(), members.quorums(), each)
        };
        if agreed(known) != agreed(members) {
            let what = format!("two replicas disagree on the members of epoch {}", members.epoch());
            self.note(Err(Violation { property: "S20 epochs", what }));
        }
        let end =
            members.epoch().get().checked_sub(1).and_then(|before| self.reference.end(Epoch::new(before)));
        let checked = epochs::begins(&self.sets, members, end);
        self.note(checked);
        let checked = epochs::have_keys_of_their_own(&self.sets);
        self.note(checked);
    }

    /// The epoch that all members should reach. Each membership change begins a new epoch (property
    /// L4).
    pub(crate) fn latest_epoch(&self) -> Epoch {
        self.reference.latest_epoch()
    }

    /// The members of `epoch`, if it has begun.
    pub(crate) fn members_of(&self, epoch: Epoch) -> Option<&Members> {
        self.sets.get(&epoch)
    }

    /// Whether `epoch` has begun after block `height`.
    pub(crate) fn begins_after(&self, epoch: Option<Epoch>, height: Seq) -> bool {
        epoch.and_then(|epoch| self.members_of(epoch)).is_some_and(|members| members.after() == height)
    }

    /// The members of the last epoch that has begun.
    pub(crate) fn latest_members(&self) -> &Members {
        self.sets.values().next_back().unwrap_or(&self.members)
    }

    /// The version of the ledger's rules after the last agreed block.
    pub(crate) fn rules_version(&self) -> u32 {
        self.reference.access.version
    }

    /// Whether `key` may send transactions at `time`, according to the state after the last agreed
    /// block.
    pub(crate) fn may_send(&self, key: &PublicKey, time: LedgerTime) -> bool {
        self.reference.may_send(key, time)
    }

    /// The contracts after the last agreed block.
    pub(crate) fn contracts(&self) -> &Contracts {
        &self.reference.access.contracts
    }

    /// The balances and deals after the last agreed block.
    pub(crate) fn market(&self) -> &Market {
        &self.reference.market
    }

    /// The roles after the last agreed block.
    pub(crate) fn roles(&self) -> &Roles {
        &self.reference.access.roles
    }

    /// A16: whether a gateway may refuse `sender` for its budget. `offered` has the bytes that each
    /// key has offered to this gateway's pool.
    pub(crate) fn may_be_refused(
        &self,
        sender: PublicKey,
        offered: impl Iterator<Item = (PublicKey, u64)>,
    ) -> bool {
        self.reference.may_be_refused(sender, offered)
    }

    /// The entries of [`crate::seed::roles::REACHED`] that the agreed blocks have reached.
    pub(crate) fn reached(&self) -> impl Iterator<Item = &'static str> {
        self.reference.reached.union(&self.reference.access.reached).copied()
    }

    /// The governance proposals that are awaiting approval. Each would change the clients,
    /// operators or members.
    pub(crate) fn waiting_proposals(&self) -> impl Iterator<Item = TransactionId> {
        self.reference.access.waiting()
    }

    /// The last block of the epoch in which `message` was signed. Returns the largest possible
    /// `Seq` if the end of that epoch is not known yet.
    pub(crate) fn end_of_epoch_of(&self, message: &Message) -> Seq {
        let end = signed(message).and_then(|signed| self.reference.end(signed.epoch));
        end.unwrap_or(Seq::MAX)
    }

    /// Tells the checkers that more than `f` members are Byzantine.
    pub(crate) fn expect_too_many_faults(&mut self) {
        self.too_many_faults = true;
    }

    /// Records a violation, unless more than `f` members are Byzantine.
    pub(crate) fn note(&mut self, result: Result<(), Violation>) {
        let Err(violation) = result else { return };
        if !self.too_many_faults {
            self.violations.push(violation);
        }
    }

    /// Records a fork, that is, a violation of property S1 or S2. If more than `f` members are
    /// Byzantine, a fork is allowed, but signed statements must then prove that more than `f`
    /// members are faulty (S19).
    fn note_agreement(&mut self, result: Result<(), Violation>) {
        let Err(violation) = result else { return };
        let offenders = self.offenders();
        if !self.too_many_faults {
            self.violations.push(violation);
        } else if offenders.len() < self.members.quorums().weak() {
            let what =
                format!("{}, but signed statements prove only {offenders:?} to be faulty", violation.what);
            self.violations.push(Violation { property: "S19 offenders", what });
        }
    }

    /// Records the virtual time at which a client first submits a transaction.
    pub(crate) fn submitted(&mut self, transaction: &SignedTransaction, now: Duration) {
        self.submitted.entry(transaction_id(&transaction.transaction)).or_insert(now);
    }

    /// Checks a block that a member executes at the virtual time `now`. `state` is the member's
    /// state after the block.
    pub(crate) fn executed(
        &mut self,
        member: ReplicaId,
        block: &ExecutedBlock,
        state: &State,
        now: Duration,
    ) {
        if self.faulty.contains(&member) {
            return;
        }
        let (checked, first) = self.agreement.executed(member, block);
        self.note_agreement(checked);
        if first && !self.too_many_faults {
            let checked = self.exactly_once.block(block, &self.submitted);
            self.note(checked);
            let checked = self.reference.block(block, state, &self.parameters);
            self.note(checked);
            let ended = std::mem::take(&mut self.reference.ended_leases);
            let skew = Duration::from_millis(self.parameters.max_clock_skew_ms);
            let checked = self.leases.block((block, &ended), &self.submitted, now, skew);
            self.note(checked);
            self.outcomes.block(block);
        }
        if !self.too_many_faults {
            let checked = self.reference.without_removed_clients(block);
            self.note(checked);
        }
    }

    /// Checks a state that a member has fetched and installed.
    pub(crate) fn installed(&mut self, member: ReplicaId, header: &Header, state: &State) {
        if self.faulty.contains(&member) {
            return;
        }
        let checked = self.agreement.installed(member, header, self.too_many_faults);
        self.note_agreement(checked);
        if state.root() != header.state_root || state.height() != header.height {
            let what = format!("the state of {member} after {} does not match the header", header.height);
            self.note(Err(Violation { property: "S5 state", what }));
        }
    }

    /// Records that a member cannot read its store. This is a violation if the member is correct.
    pub(crate) fn unreadable(&mut self, member: ReplicaId, error: &dyn std::fmt::Display) {
        if !self.faulty.contains(&member) {
            let what = format!("{member} cannot read its store: {error}");
            self.note(Err(Violation { property: "D4 stored data is readable", what }));
        }
    }

    pub(crate) fn out_of_order(&mut self, member: ReplicaId, seq: Seq, height: Seq) {
        if self.faulty.contains(&member) {
            return;
        }
        let what = format!("the core of {member} wants to execute block {seq} directly after block {height}");
        self.note(Err(Violation { property: "S2 order", what }));
    }

    pub(crate) fn certified(&mut self, certificate: &BlockCertificate) {
        let checked = outcomes::certificate(&self.sets, certificate);
        self.note(checked);
        self.read_index.certified(certificate);
    }

    /// Checks that a linearizable read would be safe at this moment. `members` holds the status of
    /// every running member.
    pub(crate) fn seen_together(&mut self, members: &[ReplicaStatus]) {
        let checked =
            self.read_index.seen(&self.sets, &self.faulty, members, |epoch| self.reference.end(epoch));
        self.note(checked);
    }

    /// Checks a message that a member sends. `records` are the durable records in its log.
    pub(crate) fn sent(&mut self, from: ReplicaId, message: &Message, records: &[Record]) {
        if self.faulty.contains(&from) {
            self.lied(from, message);
        } else {
            if let Some(signed) = own_statement(from, message) {
                let checked = self.auditors.entry(signed.epoch).or_default().sent(from, message);
                self.note(checked);
            }
            self.counted(from, message);
            let checked = durability::holds(from, message, records);
            self.note(checked);
        }
    }

    /// Records an answer to a member's HELLO (D6).
    pub(crate) fn hello_answered(
        &mut self,
        from: ReplicaId,
        start: (ReplicaId, u64),
        status: &ReplicaStatus,
        reply: &HelloReply,
    ) {
        self.amnesia.hello_answered(from, start, status, reply);
    }

    /// Checks that the sender of `message` may sign (S16). A replica must stop signing once the
    /// replies to its HELLO show that its log has lost votes. `start` holds the sender's id and how
    /// many times the sender has started.
    pub(crate) fn remembers(&mut self, start: (ReplicaId, u64), message: &Message) {
        let checked = self.amnesia.sent(start, message, self.members.quorums().strong());
        self.note(checked);
    }

    /// Records a message that a faulty member sends.
    pub(crate) fn lied(&mut self, from: ReplicaId, message: &Message) {
        if let Some(signed) = own_statement(from, message) {
            self.auditors.entry(signed.epoch).or_default().lied(from, message);
        }
        self.counted(from, message);
    }

    /// Passes a message to the NEW-VIEW checker, if the sender signed the message itself. That
    /// checker counts the COMMITs of all members, correct or faulty.
    fn counted(&mut self, from: ReplicaId, message: &Message) {
        let Some(signed) = own_statement(from, message) else { return };
        let strong = self.members_of(signed.epoch).unwrap_or(&self.members).quorums().strong();
        let checked = self.new_views.entry(signed.epoch).or_default().sent(from, message, strong);
        self.note(checked);
    }

    /// Checks a NEW-VIEW that a member has accepted and recorded.
    pub(crate) fn accepted(&mut self, member: ReplicaId, new_view: &NewView) {
        if !self.faulty.contains(&member) {
            let of_epoch = self.new_views.entry(new_view.statement.epoch).or_default();
            let checked = of_epoch.accepted(new_view, &self.parameters);
            self.note(checked);
        }
    }

    /// Checks a member's `status` and the sizes of its collections. Each item of `sizes` is (name,
    /// size, bound).
    pub(crate) fn seen(
        &mut self,
        incarnation: u64,
        status: &ReplicaStatus,
        sizes: impl IntoIterator<Item = (&'static str, usize, usize)>,
    ) {
        if !self.faulty.contains(&status.me) {
            let checked = self.monotone.seen(incarnation, status);
            self.note(checked);
        }
        let checked = memory::within(status, sizes);
        self.violations.extend(checked.err());
    }

    /// Records that a receiver rejects a message. This is a violation if the sender is correct.
    pub(crate) fn refused(&mut self, from: ReplicaId, why: &Malformed) {
        // A rejection is no violation if the receiver is in another epoch. That receiver does not
        // know the sender's keys, so it rejects even correct messages.
        let elsewhere = self.sets.len() > 1 && *why == Malformed::OtherEpoch;
        if !self.faulty.contains(&from) && !elsewhere {
            let what = format!("a message from {from} is rejected: {why}");
            self.note(Err(Violation { property: "S18 correct messages verify", what }));
        }
    }

    /// Called when `member` reopens its log and records are missing. A faulty member may lose
    /// synced records, but a correct member must not. If the log failed to detect damage, that is a
    /// violation even for a faulty member.
    pub(crate) fn lost_records(&mut self, member: ReplicaId, lost: LostRecords) {
        let (property, what) = match lost {
            LostRecords::Damaged(what) => ("D4 damage is no torn tail", what),
            LostRecords::Synced(_) if self.faulty.contains(&member) => return,
            LostRecords::Synced(what) => ("D4 the log keeps what was synced", what),
        };
        let what = format!("{member}: {what}");
        self.note(Err(Violation { property, what }));
    }

    /// Checks an event that a member reports. It is a violation if a correct member reports that it
    /// has halted. That can happen only if more than f members are faulty, or if the code has a
    /// defect (N9, K4).
    pub(crate) fn reported(&mut self, member: ReplicaId, report: &Report) {
        let stops =
            matches!(report, Report::Contradiction { .. } | Report::Diverged { .. } | Report::ViewsExhausted);
        if stops && !self.faulty.contains(&member) {
            let what = format!("{member}: {report:?}");
            self.note(Err(Violation { property: "N9 no correct replica halts", what }));
        }
        // With at most f faulty members, a correct member never sees two different results for one
        // block. So within that limit, it is a violation if a correct member reports `TwoResults`.
        let fewest = self.sets.values().map(|members| members.quorums().weak()).min().unwrap_or_default();
        let alarm = matches!(report, Report::TwoResults(_));
        if alarm && !self.faulty.contains(&member) && self.faulty.len() < fewest {
            let what = format!("{member}: {report:?}");
            self.note(Err(Violation { property: "K4 no false alarm", what }));
        }
    }

    /// Checks an answer that a client receives.
    pub fn answered(&mut self, transaction: &SignedTransaction, answer: &Answer) {
        let checked = self.outcomes.answered(&self.sets, transaction, answer);
        self.note(checked);
    }

    /// Members whose own signed statements prove that they are faulty.
    pub fn offenders(&self) -> BTreeSet<ReplicaId> {
        self.auditors.values().flat_map(|auditor| auditor.offenders()).copied().collect()
    }

    /// Members that contradicted one of their own logged statements. Replicas log every kind of
    /// statement except ATTEST.
    pub fn against_log(&self) -> BTreeSet<ReplicaId> {
        self.auditors.values().flat_map(|auditor| auditor.against_log()).copied().collect()
    }

    /// The highest block that any correct member has executed.
    pub fn height(&self) -> u64 {
        self.agreement.height()
    }
}

#[cfg(test)]
mod tests;
