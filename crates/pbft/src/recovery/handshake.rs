//! The startup handshake. Before a replica votes again, its peers send back statements that the
//! replica signed earlier. The replica then checks whether its log has lost any of these statements
//! (D6, L1).

use crate::outbox::{Outbox, Report, ViewChangeReason};
use crate::replica::Replica;
use crate::timers::Timer;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::Signer;
use quorate_types::probes::hit;
use quorate_types::{
    Hello, HelloReply, Message, Notice, Now, ReplicaId, SignedStatement, Statement, StatementKind, View,
};
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// The progress of the startup handshake, in which the replica sends HELLO to its peers and
/// collects their answers (D6).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct StartupHandshake {
    nonce: [u8; 32],
    pub(crate) complete: bool,
    replies: BTreeSet<ReplicaId>,
    /// True if this replica had not yet voted in this epoch when it started. A primary may then
    /// stay in its view. Otherwise a restarted primary must start a view change, unless it is the
    /// only member (V11) or leads a pair (P5).
    pub(crate) first_start: bool,
}

impl StartupHandshake {
    pub(crate) fn new(nonce: [u8; 32]) -> Self {
        Self { nonce, complete: false, replies: BTreeSet::new(), first_start: false }
    }

    /// The members that have answered.
    pub(crate) fn answered(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.replies.iter().copied()
    }

    pub(crate) fn hello(&self) -> Hello {
        Hello { nonce: self.nonce }
    }
}

impl<S: Signer> Replica<S> {
    /// D6: sends the first HELLO. In a one-member cluster, the replica needs no answer.
    pub(crate) fn start_handshake(&mut self, now: Now, out: &mut Outbox) {
        self.timers.set(Timer::Status, now.monotonic.plus(self.config.tuning.status_busy));
        self.last_change.1 = now.monotonic;
        self.ask_durable(out);
        if self.hello_missing() == 0 {
            self.complete_handshake(now, out);
        } else {
            self.on_hello_timer(now, out);
        }
    }

    /// How many answers to HELLO are still missing: q−1 other members must answer (D6). A pair's
    /// primary misses its standby's until it has also seen a STATUS, or goes on alone (P5).
    pub(crate) fn hello_missing(&self) -> u16 {
        if self.awaits_standby() {
            return 1;
        }
        let needed = self.quorums().strong().saturating_sub(1);
        u16::try_from(needed.saturating_sub(self.handshake.replies.len())).unwrap_or(u16::MAX)
    }

    /// Whether an answer to HELLO is still of use. A pair's primary that went on alone checks its
    /// log against a late one (P5).
    pub(crate) fn expects_hello_reply(&self) -> bool {
        let is_late = self.role.primary().is_some() && self.handshake.replies.is_empty();
        (!self.handshake.complete || is_late) && !self.learner
    }

    /// L1: makes this replica a learner, because its log lacks votes that it has sent.
    pub(crate) fn lose_votes(&mut self, out: &mut Outbox) {
        self.learner = true;
        hit("a replica finds out that it forgot");
        self.timers.cancel(Timer::Hello);
        out.report(Report::Amnesia);
    }

    pub(crate) fn on_hello_timer(&mut self, now: Now, out: &mut Outbox) {
        if !self.handshake.complete && !self.learner {
            out.broadcast(Message::Notice(Notice::Hello(self.handshake.hello())));
            self.timers.set(Timer::Hello, now.monotonic.plus(self.config.tuning.hello));
        }
    }

    /// D6: answers HELLO with statements that the peer `from` has signed. The answer contains the
    /// peer's highest VIEW-CHANGE or NEW-VIEW, its highest vote and its latest COMMITs.
    pub(crate) fn on_hello(&mut self, from: ReplicaId, hello: &Hello, out: &mut Outbox) -> Verdict {
        let reply = HelloReply {
            nonce: hello.nonce,
            view: self.peers.highest_view.get(&from).cloned(),
            vote: self.peers.highest_vote.get(&from).cloned(),
            commits: self.commits_of(from),
        };
        out.send(from, Message::Notice(Notice::HelloReply(Box::new(reply))));
        Verdict::Accepted
    }

    /// D6: returns the latest COMMITs from `peer`. The window size limits their number.
    fn commits_of(&self, peer: ReplicaId) -> Vec<SignedStatement> {
        let window = usize::try_from(self.config.parameters.window).unwrap_or(usize::MAX);
        let epoch = self.epoch();
        let held = self.slots.iter().filter_map(|(seq, slot)| Some((*seq, slot.commits.get(&peer)?)));
        let statement = |view, seq, digest| Statement::Commit { view, seq, digest };
        let mut commits: Vec<SignedStatement> = held
            .map(|(seq, vote)| SignedStatement {
                epoch,
                signer: peer,
                statement: statement(vote.view, seq, vote.digest),
                signature: vote.signature,
            })
            .collect();
        commits.drain(..commits.len().saturating_sub(window));
        commits
    }

    /// D6: checks the log against `reply`, in which a peer returns this replica's own statements.
    pub(crate) fn on_hello_reply(
        &mut self,
        now: Now,
        from: ReplicaId,
        reply: &HelloReply,
        out: &mut Outbox,
    ) -> Verdict {
        if reply.nonce != self.handshake.nonce || !self.expects_hello_reply() {
            return Verdict::Ignored(Ignored::Unasked);
        }
        let shown = || reply.view.iter().chain(&reply.vote).chain(&reply.commits);
        if shown().any(|signed| signed.signer != self.me()) {
            return Verdict::Ignored(Ignored::Invalid);
        }
        if shown().any(|signed| self.has_forgotten(signed)) {
            self.lose_votes(out);
            return Verdict::Accepted;
        }
        self.handshake.replies.insert(from);
        if self.hello_missing() == 0 && !self.handshake.complete {
            self.complete_handshake(now, out);
        }
        Verdict::Accepted
    }

    /// D6: a peer has returned `signed`, a statement that this replica once signed. Returns whether
    /// the statement proves that this replica has lost part of its log. A statement from a later
    /// epoch or a higher view always proves a loss. A vote of the current view proves a loss if it
    /// is missing from the log, with two exceptions. First, a reservation (D7) may have allowed the
    /// replica to send the vote before logging it. Second, the replica deliberately drops its votes
    /// for slots up to [`Self::settled`] or `given_up()` (F11).
    fn has_forgotten(&self, signed: &SignedStatement) -> bool {
        match signed.epoch.cmp(&self.epoch()) {
            Ordering::Greater => return true,
            // Statements of an earlier epoch do not matter in this one.
            Ordering::Less => return false,
            Ordering::Equal => {}
        }
        let view = signed.statement.view().unwrap_or(View::ZERO);
        match signed.statement.seq() {
            None => view > self.view.number(),
            Some(seq) => {
                let forgotten = || {
                    seq > self.settled().max(self.given_up())
                        && !self.safety.holds(&signed.statement)
                        && !self.safety.may_lack(signed)
                };
                view > self.view.number() || (view == self.view.number() && forgotten())
            }
        }
    }

    /// D6: ends the handshake. Called once enough peers have answered. After the handshake, this
    /// replica may sign statements.
    pub(crate) fn complete_handshake(&mut self, now: Now, out: &mut Outbox) {
        self.handshake.complete = true;
        self.timers.cancel(Timer::Hello);
        out.report(Report::HelloComplete);
        self.attest_recovered(out);
        self.send_due_checkpoints(out);
        if self.is_primary()
            && self.view.is_active()
            && !self.handshake.first_start
            && self.n() > 1
            && !self.role.is_pair()
        {
            // V11: a primary that has restarted gives up its role by starting a view change. The
            // next primary will re-propose the uncommitted batches.
            self.start_view_change(now, self.view.number().next(), ViewChangeReason::Abdication, out);
            return;
        }
        self.resend_own(out);
        self.advance_all(now, out);
    }

    /// D2: sends this replica's VIEW-CHANGE or votes again, for peers that missed them before the
    /// restart. Each message is an exact copy of the original.
    fn resend_own(&self, out: &mut Outbox) {
        if !self.view.is_active() {
            if let Some(own) = self.view.own_view_change() {
                out.broadcast(Message::ViewChange(own.clone()));
            }
            return;
        }
        for (seq, slot) in self.slots.range(self.progress.executed().next()..) {
            if slot.committed.is_some() {
                continue;
            }
            for kind in [StatementKind::Prepare, StatementKind::Commit] {
                if let Some(own) = self.safety.vote(*seq, kind)
                    && own.statement.view() == Some(self.view.number())
                {
                    hit("a vote is sent again after a restart");
                    out.broadcast(Message::Vote(own.clone()));
                }
            }
        }
    }

    /// Remembers each peer's highest vote. When the peer restarts and sends HELLO, this replica
    /// sends the vote back, so that the peer can check whether its log has lost the vote.
    pub(crate) fn note_vote(&mut self, signed: &SignedStatement) {
        let key = |signed: &SignedStatement| (signed.epoch, signed.statement.view(), signed.statement.seq());
        let known = self.peers.highest_vote.get(&signed.signer);
        if signed.signer != self.me() && known.is_none_or(|known| key(known) < key(signed)) {
            self.peers.highest_vote.insert(signed.signer, signed.clone());
        }
    }

    /// Remembers each peer's highest VIEW-CHANGE or NEW-VIEW. When the peer restarts and sends
    /// HELLO, this replica sends the statement back, so that the peer can check its log for losses.
    pub(crate) fn note_view_statement(&mut self, signed: &SignedStatement) {
        let key = |signed: &SignedStatement| (signed.epoch, signed.statement.view());
        let known = self.peers.highest_view.get(&signed.signer);
        if signed.signer != self.me() && known.is_none_or(|known| key(known) < key(signed)) {
            self.peers.highest_view.insert(signed.signer, signed.clone());
        }
    }
}
