//! Crashes a replica, restarts it from its disk, and checks that it cannot contradict its votes.

use super::disk::RecordingLog;
use super::{Context, Crash, DISTANT_VIEW, Node, Turn, Violation, now};
use crate::fixtures::{N, key, sign};
use crate::rows::Row;
use quorate_crypto::verify_all;
use quorate_pbft::{Effect, Input, Outbox, Phase, Recovered, Replica, release};
use quorate_test_signer::{TestSigner, TestVerifier};
use quorate_types::{
    Digest, HelloReply, LedgerTime, Message, NewView, Notice, PendingWork, ReplicaId, Seq, SignedStatement,
    Statement,
};
use std::sync::Arc;

impl Node {
    /// Lists the ways in which the replica can crash while it is not handling an input.
    pub(crate) fn crashes(&self, row: &Row) -> Vec<Crash> {
        if self.disk.is_none() || self.crashes >= row.crashes {
            return Vec::new();
        }
        let mut ways = Vec::new();
        for blocks_lost in [false, true] {
            for peers_know in [false, true] {
                if (!blocks_lost || !self.blocks.is_empty()) && (!peers_know || !self.sent.is_empty()) {
                    ways.push(Crash { blocks_lost, peers_know });
                }
            }
        }
        ways
    }

    /// Lets the replica handle the inputs of `turn`, but crashes it before its log is synced. Only
    /// the first `kept` of the new log records reach the disk. The replica sends only the messages
    /// that may leave before the sync (D7).
    pub(super) fn crash_within(&mut self, context: &mut Context, turn: Turn, kept: usize) {
        let inputs = self.inputs(context, turn);
        let mut out = Outbox::new();
        for input in inputs {
            let _ = self.replica.handle(now(self.me, self.expiries), input, &mut out);
        }
        for effect in out.leave_early(self.reserved) {
            if let Effect::Broadcast(message) = effect {
                self.send(context, message);
            }
        }
        let mut whole = self.disk.clone().unwrap_or_default();
        let mut log = RecordingLog { disk: &mut whole, written: Vec::new() };
        let Ok(_) = release(&mut log, vec![out]);
        let written = log.written;
        if let Some(disk) = &mut self.disk {
            let earlier = std::mem::take(&mut disk.unsynced);
            disk.durable.extend(earlier.into_iter().filter(|_| kept > 0));
            disk.durable.extend(written.into_iter().take(kept));
        }
    }

    pub(super) fn crash(&mut self, context: &mut Context, crash: Crash) {
        self.crashes += 1;
        self.reserved = None;
        if let Some(disk) = &mut self.disk {
            disk.unsynced.clear();
        }
        if crash.blocks_lost {
            self.blocks.clear();
        }
        let mut out = Outbox::new();
        self.replica = self.restarted(context, &mut out);
        self.release(context, out);
        self.deliver_evidence(context);
        self.answer_hello(context, crash.peers_know);
        self.recorded_new_view = None;
        self.check_durability(context);
        self.check_stored_blocks();
    }

    /// The replica that would result from restarting with the disk's current contents.
    pub(super) fn restarted(&self, context: &Context, out: &mut Outbox) -> Replica<TestSigner> {
        let durable = self.disk.as_ref().map(|disk| disk.durable.clone()).unwrap_or_default();
        let records = verify_all(&context.members, &TestVerifier, &context.cache, durable);
        let last = self.blocks.last();
        let recovered = Recovered {
            records: records
                .into_iter()
                .map(|record| record.expect("a replica can verify its own log"))
                .collect(),
            executed: last.map_or((Seq::ZERO, Digest::ZERO, LedgerTime(0)), |(header, hash)| {
                (header.height, *hash, header.time)
            }),
            batches: self.blocks.iter().map(|(header, _)| (header.height, header.batch_digest)).collect(),
            certified: Seq::ZERO,
            headers: self.blocks.iter().map(|(header, hash)| (header.height, *hash)).collect(),
            pending_work: PendingWork::default(),
            disputed: Seq::ZERO,
        };
        let config = Self::config(context, self.me, self.crashes);
        Replica::start(config, key(self.me), recovered, now(self.me, self.expiries), out)
    }

    /// Performs the HELLO exchange (D6) in one step. Two members answer. If `peers_know` is true,
    /// they return the highest statements that this replica ever sent. If it is false, they return
    /// none.
    pub(super) fn answer_hello(&mut self, context: &mut Context, peers_know: bool) {
        let sent = self.sent.iter().flat_map(|envelope| &context.envelopes.get(*envelope).statements);
        let (votes, views): (Vec<&Statement>, Vec<&Statement>) =
            sent.partition(|statement| statement.seq().is_some());
        let place = |statement: &&&Statement| (statement.view(), statement.seq(), statement.kind());
        let highest = |statements: &[&Statement]| -> Option<SignedStatement> {
            let highest = statements.iter().max_by_key(place).filter(|_| peers_know)?;
            Some(sign(self.me, (*highest).clone()))
        };
        let reply = HelloReply {
            nonce: [self.crashes; 32],
            view: highest(&views),
            vote: highest(&votes),
            commits: Vec::new(),
        };
        let message = context.verified(Message::Notice(Notice::HelloReply(Box::new(reply))));
        let me = self.me;
        for from in ReplicaId::all(context.members.count()).filter(|other| *other != me).take(2) {
            self.turn(context, Input::Message { from, message: message.clone() });
        }
        if context.row.pair {
            return self.greet_primary(context);
        }
        assert!(self.replica.status().phase != Phase::Starting, "q−1 = 2 replies are enough");
        self.fill_peer_table(context);
    }

    /// Gives the replica a fixed piece of evidence against the Byzantine member before voting
    /// begins, to reduce the number of states. A replica keeps only the first evidence against each
    /// member. Without the fixed evidence, the model would explore many states that differ only in
    /// which evidence came first. The model still explores the same view changes: if the Byzantine
    /// member later contradicts itself as primary, the replica suspects it as usual (V1).
    pub(super) fn deliver_evidence(&mut self, context: &mut Context) {
        let Some(liar) = context.row.liar.map(ReplicaId::new) else { return };
        let commit = |digest| Statement::Commit { view: DISTANT_VIEW, seq: Seq::new(1), digest };
        let pair = (sign(liar, commit(Digest::ZERO)), sign(liar, commit(Digest([1; 32]))));
        let message = context.verified(Message::Evidence(Box::new(pair)));
        self.turn(context, Input::Message { from: liar, message });
    }

    /// Keeps the replica's peer table from changing, to reduce the number of states. The table
    /// holds each peer's highest statements, and the replica uses it only to answer HELLOs. The
    /// model delivers no HELLOs, so states that differ only in this table behave alike. This
    /// function fills the table with votes and NEW-VIEWs from a view so high that no later message
    /// replaces them.
    pub(super) fn fill_peer_table(&mut self, context: &mut Context) {
        let me = self.me;
        for from in ReplicaId::all(N).filter(|other| *other != me) {
            let vote = Statement::Commit { view: DISTANT_VIEW, seq: Seq::new(1), digest: Digest::ZERO };
            // Pick a view in which the sender is not the primary. The replica then records the
            // sender's NEW-VIEW in its peer table, but does not switch to that view.
            let view = if context.members.primary(DISTANT_VIEW) == from {
                DISTANT_VIEW.next()
            } else {
                DISTANT_VIEW
            };
            let chosen = ReplicaId::all(N).take(3).map(|sender| (sender, Digest::ZERO)).collect();
            let statement = Statement::NewView { view, chosen, min: Seq::ZERO, proposals: Vec::new() };
            let statement = sign(from, statement);
            let new_view = NewView { statement, proposals: Vec::new(), view_changes: Vec::new() };
            for message in [Message::Vote(sign(from, vote)), Message::NewView(Arc::new(new_view))] {
                let message = context.verified(message);
                self.turn(context, Input::Message { from, message });
            }
        }
    }

    /// Checks the protocol's durability clauses (those labelled D). If this replica restarted now,
    /// with only the log records that have reached the disk, it must refuse to contradict any
    /// statement that it has sent.
    pub(super) fn check_durability(&mut self, context: &Context) {
        let mut out = Outbox::new();
        let mut shadow = self.clone();
        if let Some(disk) = &mut shadow.disk {
            disk.unsynced.clear();
        }
        let replica = shadow.restarted(context, &mut out);
        let sent = self.sent.iter().flat_map(|envelope| &context.envelopes.get(*envelope).statements);
        let covered = sent.map(contradiction_of).all(|statement| replica.violation(&statement).is_some());
        if !covered {
            self.history.violations.insert(Violation::NotDurable);
        }
    }
}

/// A statement that contradicts `statement`.
fn contradiction_of(statement: &Statement) -> Statement {
    let other = Digest([0xEE; 32]);
    match statement.clone() {
        Statement::PrePrepare { view, seq, .. } => Statement::PrePrepare { view, seq, digest: other },
        Statement::Prepare { view, seq, .. } => Statement::Prepare { view, seq, digest: other },
        Statement::Commit { view, seq, .. } => Statement::Commit { view, seq, digest: other },
        Statement::Attest { seq, .. } => Statement::Attest { seq, header: other },
        Statement::Checkpoint { seq, .. } => Statement::Checkpoint { seq, header: other },
        Statement::ViewChange { view, stable_checkpoint, checkpoint_proof, .. } => {
            Statement::ViewChange { view, stable_checkpoint, checkpoint_proof, prepared: other }
        }
        Statement::NewView { view, chosen, min, .. } => {
            Statement::NewView { view, chosen, min, proposals: vec![other] }
        }
    }
}
