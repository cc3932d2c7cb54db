//! Byzantine replicas. Each one runs the same code as a correct replica, called its *honest
//! engine*, and so takes part in the whole protocol. Its misbehaviour comes from *behaviours*,
//! which replace, delay or re-sign the engine's messages, or send additional messages.
//!
//! Each behaviour has a number and its own file, which begins with a description. Behaviour 30 has
//! two files. Some behaviours are implemented outside this module; docs/internals/assurance.md lists them. If
//! a replica has several behaviours, they form a chain: each behaviour changes the messages that
//! the previous behaviour returned.

mod b01_equivocal_proposal;
mod b02_prepare_as_primary;
mod b03_prepare_for_both;
mod b04_commit_unprepared;
mod b05_commit_for_both;
mod b06_forged_signer;
mod b07_replay;
mod b08_other_ledger;
mod b10_batch_to_few;
mod b11_skipped_slots;
mod b12_end_of_window;
mod b13_outside_window;
mod b14_doubled_request;
mod b15_old_requests;
mod b16_censor;
mod b17_slow_primary;
mod b18_own_clients;
mod b19_silent_to_one;
mod b20_empty_prepared;
mod b21_two_view_changes;
mod b22_wrong_stable_checkpoint;
mod b23_bad_entries;
mod b24_view_change_storm;
mod b25_split_new_view;
mod b26_wrong_senders;
mod b27_wrong_reproposals;
mod b28_mute_after_new_view;
mod b29_wrong_checkpoint;
mod b30_wrong_blocks;
mod b30_wrong_states;
mod b31_wrong_batch;
mod b32_status_lies;
mod b33_hello_lies;
mod b34_wrong_attest;
mod b37_retired_key;
mod b40_other_encoding;
mod b41_lying_lengths;
mod b48_second_ledger;
mod b55_old_times;
mod b57_one_signer;
mod b58_dropped_requests;
mod mutation;

use crate::random::Random;
use quorate_crypto::{HashedBatch, Signer};
use quorate_types::{
    Batch, Digest, LedgerId, Members, Message, Parameters, Proposal, ReplicaId, Seq, SignedStatement,
    SignedTransaction, Statement, StatementKind,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// How many of its own messages a Byzantine replica remembers.
const REMEMBERED_MESSAGES: usize = 128;
/// The number of refused requests that a Byzantine replica remembers.
const REMEMBERED_REQUESTS: usize = 32;

/// A message and its delay in microseconds.
pub type Held = (u64, Message);

/// One Byzantine behaviour.
pub(crate) trait Behaviour: std::fmt::Debug + Send {
    /// Returns the messages to send to member `to` in place of `message`.
    fn instead(&mut self, liar: &mut Liar, to: ReplicaId, message: Message) -> Vec<Held>;

    /// Returns the bytes to send in place of `bytes`, an encoded message.
    fn bytes(&mut self, _liar: &mut Liar, bytes: Vec<u8>) -> Vec<u8> {
        bytes
    }

    /// Returns extra messages to send, which a correct replica would not send. The simulator calls
    /// this method every few milliseconds.
    fn unsolicited(&mut self, _liar: &mut Liar) -> Vec<(ReplicaId, Message)> {
        Vec::new()
    }
}

type Make = fn() -> Box<dyn Behaviour>;

/// Every behaviour with its number. Behaviour 0 is a fuzzer: it makes small random changes to
/// messages.
pub(crate) const BEHAVIOURS: [(u16, Make); 41] = [
    (1, || Box::new(b01_equivocal_proposal::EquivocalProposal)),
    (2, || Box::new(b02_prepare_as_primary::PrepareAsPrimary)),
    (3, || Box::new(b03_prepare_for_both::PrepareForBoth)),
    (4, || Box::new(b04_commit_unprepared::CommitUnprepared)),
    (5, || Box::new(b05_commit_for_both::CommitForBoth)),
    (6, || Box::new(b06_forged_signer::ForgedSigner)),
    (7, || Box::new(b07_replay::Replay)),
    (8, || Box::new(b08_other_ledger::OtherLedger)),
    (10, || Box::new(b10_batch_to_few::BatchToFew)),
    (11, || Box::new(b11_skipped_slots::SkippedSlots)),
    (12, || Box::new(b12_end_of_window::EndOfWindow)),
    (13, || Box::new(b13_outside_window::OutsideWindow)),
    (14, || Box::new(b14_doubled_request::DoubledRequest)),
    (15, || Box::new(b15_old_requests::OldRequests::default())),
    (16, || Box::new(b16_censor::Censor)),
    (17, || Box::new(b17_slow_primary::SlowPrimary)),
    (18, || Box::new(b18_own_clients::OwnClients::default())),
    (19, || Box::new(b19_silent_to_one::SilentToOne)),
    (20, || Box::new(b20_empty_prepared::EmptyPrepared)),
    (21, || Box::new(b21_two_view_changes::TwoViewChanges)),
    (22, || Box::new(b22_wrong_stable_checkpoint::WrongStableCheckpoint::default())),
    (23, || Box::new(b23_bad_entries::BadEntries)),
    (24, || Box::new(b24_view_change_storm::ViewChangeStorm)),
    (25, || Box::new(b25_split_new_view::SplitNewView)),
    (26, || Box::new(b26_wrong_senders::WrongSenders)),
    (27, || Box::new(b27_wrong_reproposals::WrongReproposals)),
    (28, || Box::new(b28_mute_after_new_view::MuteAfterNewView::default())),
    (29, || Box::new(b29_wrong_checkpoint::WrongCheckpoint)),
    (30, || Box::new(b30_wrong_blocks::WrongBlocks::default())),
    (31, || Box::new(b31_wrong_batch::WrongBatch)),
    (32, || Box::new(b32_status_lies::StatusLies)),
    (33, || Box::new(b33_hello_lies::HelloLies)),
    (34, || Box::new(b34_wrong_attest::WrongAttest)),
    (37, || Box::new(b37_retired_key::RetiredKey)),
    (40, || Box::new(b40_other_encoding::OtherEncoding)),
    (41, || Box::new(b41_lying_lengths::LyingLengths)),
    (48, || Box::new(b48_second_ledger::SecondLedger)),
    (55, || Box::new(b55_old_times::OldTimes)),
    (57, || Box::new(b57_one_signer::OneSigner)),
    (58, || Box::new(b58_dropped_requests::DroppedRequests::default())),
    (0, || Box::new(mutation::Mutation)),
];

/// The numbers that identify the Byzantine behaviours which the simulator implements.
pub fn numbers() -> impl Iterator<Item = u16> {
    BEHAVIOURS.iter().map(|(number, _)| *number)
}

/// The table through which Byzantine replicas collude to fork the ledger (behaviour 48). Their
/// primary makes two proposals for each slot, an honest one and an altered one. The table maps the
/// digest of the honest proposal to the digest of the altered one.
#[derive(Clone, Debug, Default)]
pub struct Agreed(Arc<Mutex<BTreeMap<Digest, Digest>>>);

impl Agreed {
    pub(crate) fn lock(&self) -> MutexGuard<'_, BTreeMap<Digest, Digest>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The vote key of a Byzantine replica. The simulator uses a test key, and the Byzantine node
/// program `quorate-byz` uses a real key.
pub type Key = Box<dyn Signer + Send>;

/// What a Byzantine replica knows, and its keys.
pub(crate) struct Liar {
    pub(crate) me: ReplicaId,
    key: Key,
    /// The vote key that the replica used before its last key change.
    former_key: Option<Key>,
    pub(crate) members: Members,
    pub(crate) parameters: Parameters,
    pub(crate) random: Random,
    /// The current time in microseconds.
    pub(crate) now: u64,
    /// Maps the digest of each honest proposal to the digest of its altered copy. Replicas that
    /// collude to fork the ledger (behaviour 48) share this table.
    pub(crate) agreed: Agreed,
    /// The most recent messages from the replica's honest engine, that is, the messages that a
    /// correct replica would have sent.
    pub(crate) recent: VecDeque<Message>,
    /// Recent transactions that the replica's honest engine refused because their senders are not
    /// authorized.
    pub(crate) dropped: VecDeque<SignedTransaction>,
}

impl std::fmt::Debug for Liar {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Liar").field("me", &self.me).field("now", &self.now).finish_non_exhaustive()
    }
}

impl Liar {
    /// Signs a statement with the current key.
    pub(crate) fn sign(&self, statement: Statement) -> SignedStatement {
        self.sign_for(*self.members.ledger(), statement)
    }

    pub(crate) fn sign_for(&self, ledger: LedgerId, statement: Statement) -> SignedStatement {
        self.sign_with(&self.key, ledger, statement)
    }

    /// Signs a statement with the vote key that the replica had before its last key change. Returns
    /// `None` if its key has never changed.
    pub(crate) fn sign_as_before(&self, statement: Statement) -> Option<SignedStatement> {
        self.former_key.as_ref().map(|key| self.sign_with(key, *self.members.ledger(), statement))
    }

    fn sign_with(&self, key: &Key, ledger: LedgerId, statement: Statement) -> SignedStatement {
        let epoch = self.members.epoch();
        let signature = key.sign(&statement.signed_bytes(&ledger, epoch));
        SignedStatement { epoch, signer: self.me, statement, signature }
    }

    pub(crate) fn others(&self) -> Vec<ReplicaId> {
        ReplicaId::all(self.members.count()).filter(|other| *other != self.me).collect()
    }

    /// Whether `to` belongs to the half of the members that this replica deceives.
    pub(crate) fn deceives(&self, to: ReplicaId) -> bool {
        to.get() % 2 == 1
    }

    /// Returns a signed copy of the vote in `message` with a different digest. Returns `None` if
    /// `message` is not a vote of the given `kind`.
    pub(crate) fn contradiction(&self, message: &Message, kind: StatementKind) -> Option<Message> {
        let Message::Vote(vote) = message else { return None };
        (vote.statement.kind() == kind)
            .then(|| Message::Vote(self.sign(with_flipped_digest(&vote.statement))))
    }

    /// A signed copy of `proposal`, but for another slot. `place` maps the old slot to the new one.
    pub(crate) fn propose_at(&self, proposal: &Proposal, place: impl FnOnce(Seq) -> Seq) -> Message {
        let Statement::PrePrepare { view, seq, digest } = proposal.pre_prepare.statement else {
            return Message::Proposal(proposal.clone());
        };
        let pre_prepare = self.sign(Statement::PrePrepare { view, seq: place(seq), digest });
        Message::Proposal(Proposal { pre_prepare, batch: proposal.batch.clone() })
    }

    /// The proposal in `message`, if this replica is the proposer.
    pub(crate) fn own_proposal<'m>(&self, message: &'m Message) -> Option<&'m Proposal> {
        let Message::Proposal(proposal) = message else { return None };
        (proposal.pre_prepare.signer == self.me).then_some(proposal)
    }

    /// A re-signed copy of `proposal` that proposes `batch` instead.
    pub(crate) fn propose_instead(&self, proposal: &Proposal, batch: Batch) -> Message {
        let batch = Arc::new(batch);
        let digest = HashedBatch::new(batch.clone()).digest();
        let Statement::PrePrepare { view, seq, .. } = proposal.pre_prepare.statement else {
            return Message::Proposal(proposal.clone());
        };
        let pre_prepare = self.sign(Statement::PrePrepare { view, seq, digest });
        Message::Proposal(Proposal { pre_prepare, batch })
    }
}

/// Returns a digest that differs from `digest`. The result is deterministic, so all Byzantine
/// replicas choose the same wrong digest.
pub(crate) fn flipped(digest: Digest) -> Digest {
    let mut other = digest;
    other.0[0] ^= 0xff;
    other
}

/// A copy of `statement` with a different digest.
pub(crate) fn with_flipped_digest(statement: &Statement) -> Statement {
    match statement.clone() {
        Statement::PrePrepare { view, seq, digest } => {
            Statement::PrePrepare { view, seq, digest: flipped(digest) }
        }
        Statement::Prepare { view, seq, digest } => Statement::Prepare { view, seq, digest: flipped(digest) },
        Statement::Commit { view, seq, digest } => Statement::Commit { view, seq, digest: flipped(digest) },
        Statement::Attest { seq, header } => Statement::Attest { seq, header: flipped(header) },
        Statement::Checkpoint { seq, header } => Statement::Checkpoint { seq, header: flipped(header) },
        other => other,
    }
}

/// A single message without delay.
pub(crate) fn at_once(message: Message) -> Vec<Held> {
    vec![(0, message)]
}

/// A Byzantine replica with its behaviours.
#[derive(Debug)]
pub struct Adversary {
    liar: Liar,
    behaviours: Vec<(u16, Box<dyn Behaviour>)>,
    /// For each behaviour, by number: how many times it changed a message.
    pub changes: BTreeMap<u16, u64>,
}

impl Adversary {
    /// A Byzantine replica that signs with `key` and has the behaviours listed in `numbers`.
    /// Unknown numbers are ignored. `seed` determines its random choices.
    pub fn new(
        (me, key): (ReplicaId, Key),
        members: &Members,
        parameters: &Parameters,
        seed: u64,
        numbers: &[u16],
        agreed: &Agreed,
    ) -> Self {
        let liar = Liar {
            me,
            key,
            former_key: None,
            members: members.clone(),
            parameters: parameters.clone(),
            random: Random::new(seed),
            now: 0,
            agreed: agreed.clone(),
            recent: VecDeque::new(),
            dropped: VecDeque::new(),
        };
        let chosen = BEHAVIOURS.iter().filter(|(number, _)| numbers.contains(number));
        let behaviours = chosen.map(|(number, make)| (*number, make())).collect();
        Self { liar, behaviours, changes: BTreeMap::new() }
    }

    /// Moves the replica to a new epoch with the given `members`. The replica then votes with
    /// `key`.
    pub fn enter(&mut self, members: &Members, key: Key) {
        self.liar.members = members.clone();
        if key.public_key() != self.liar.key.public_key() {
            self.liar.former_key = Some(std::mem::replace(&mut self.liar.key, key));
        }
    }

    /// Remembers `request`, which the honest engine refused because its sender is not authorized.
    pub fn drops(&mut self, request: &SignedTransaction) {
        self.liar.dropped.push_back(request.clone());
        if self.liar.dropped.len() > REMEMBERED_REQUESTS {
            self.liar.dropped.pop_front();
        }
    }

    /// The messages that `to` receives instead of the honest `message`. `now` is in microseconds.
    pub fn instead(&mut self, now: u64, to: ReplicaId, message: &Message) -> Vec<Held> {
        self.liar.now = now;
        let mut held = vec![(0, message.clone())];
        for (number, behaviour) in &mut self.behaviours {
            let mut next = Vec::new();
            for (delay, before) in held {
                let made = behaviour.instead(&mut self.liar, to, before.clone());
                if made.len() != 1 || made[0].0 != 0 || made[0].1 != before {
                    *self.changes.entry(*number).or_default() += 1;
                }
                next.extend(made.into_iter().map(|(more, message)| (delay + more, message)));
            }
            held = next;
        }
        self.liar.recent.push_back(message.clone());
        while self.liar.recent.len() > REMEMBERED_MESSAGES {
            self.liar.recent.pop_front();
        }
        held
    }

    /// Returns the bytes to send in place of `honest`, an encoded message.
    pub fn bytes(&mut self, honest: Vec<u8>) -> Vec<u8> {
        let mut bytes = honest;
        for (number, behaviour) in &mut self.behaviours {
            let before = bytes.clone();
            bytes = behaviour.bytes(&mut self.liar, bytes);
            if bytes != before {
                *self.changes.entry(*number).or_default() += 1;
            }
        }
        bytes
    }

    /// Returns extra messages to send, which a correct replica would not send. Call this method
    /// every few milliseconds. `now` is in microseconds.
    pub fn unsolicited(&mut self, now: u64) -> Vec<(ReplicaId, Message)> {
        self.liar.now = now;
        let mut messages = Vec::new();
        for (number, behaviour) in &mut self.behaviours {
            let added = behaviour.unsolicited(&mut self.liar);
            if !added.is_empty() {
                *self.changes.entry(*number).or_default() += 1;
            }
            messages.extend(added);
        }
        messages
    }
}
