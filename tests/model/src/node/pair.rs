//! What differs if the replicas are a primary and a standby (section P of the protocol).

use super::{Context, Node, Turn, Violation};
use crate::rows::Row;
use quorate_crypto::HashedBatch;
use quorate_pbft::Input;
use quorate_types::{Message, Notice, Proposal, Record, ReplicaId, Seq, Statement, Status};

const PRIMARY: ReplicaId = ReplicaId::new(0);
const STANDBY: ReplicaId = ReplicaId::new(1);

/// What a member of a pair has done, across restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct PairHistory {
    /// How many requests the primary has received.
    pub(super) requests: u64,
    /// Whether the primary has ever reported that it goes on alone.
    pub(super) was_alone: bool,
    /// The highest STORED that the primary has received, or that the standby has sent.
    stored: Seq,
}

impl Node {
    /// The primary can receive the next request, and once run out of patience with its standby.
    pub(super) fn pair_stimuli(&self, row: &Row) -> [Option<Turn>; 2] {
        let leads = self.me == PRIMARY;
        [
            (leads && self.history.pair.requests < row.slots).then_some(Turn::Request),
            (leads && self.expiries == 0).then_some(Turn::Expire),
        ]
    }

    /// P5: gives a starting primary the standby's STATUS, after which it waits for STORED.
    pub(super) fn greet_primary(&mut self, context: &mut Context) {
        if self.me == PRIMARY {
            let (executed, certified) = (Seq::ZERO, Seq::ZERO);
            let status = Status { suspicion: None, executed, certified, ..self.suspicious_status() };
            let message = context.verified(Message::Notice(Notice::Status(status)));
            self.turn(context, Input::Message { from: STANDBY, message });
        }
    }

    /// Notes the height of `message`, if it is a STORED.
    pub(super) fn note_stored(&mut self, message: &Message) {
        if let Message::Notice(Notice::Stored { height, .. }) = message {
            self.history.pair.stored = self.history.pair.stored.max(*height);
        }
    }

    /// Checks a message that this member sends. A standby signs nothing (P3), and a primary that
    /// was never alone attests only blocks that the standby has stored (P4).
    pub(super) fn check_pair_message(&mut self, message: &Message) {
        self.note_stored(message);
        let Message::Vote(signed) = message else { return };
        let PairHistory { was_alone, stored, .. } = self.history.pair;
        let is_early =
            matches!(signed.statement, Statement::Attest { seq, .. } if seq > stored && !was_alone);
        if signed.signer == STANDBY || is_early {
            self.history.violations.insert(Violation::Unreplicated);
        }
    }

    /// P3: after a crash, the standby's log has the batch and a certificate of every block that it
    /// has called stored. A reopening needs no more than these (O2).
    pub(super) fn check_stored_blocks(&mut self) {
        let Some(disk) = self.disk.as_ref().filter(|_| self.me == STANDBY) else { return };
        let is_logged = |slot: Seq| {
            let has_batch = |record: &Record| match record {
                Record::Proposal(Proposal { batch, .. }) | Record::Batch(batch) => {
                    let digest = HashedBatch::new(batch.clone()).digest();
                    self.history.executed.get(&slot) == Some(&digest)
                }
                _ => false,
            };
            let decides = |record: &Record| match record {
                Record::Prepared(certificate) => certificate.seq == slot,
                Record::Committed(certificate) => certificate.seq == slot,
                _ => false,
            };
            disk.durable.iter().any(has_batch) && disk.durable.iter().any(decides)
        };
        if !(1..=self.history.pair.stored.get()).map(Seq::new).all(is_logged) {
            self.history.violations.insert(Violation::NotDurable);
        }
    }
}
