//! When a pair's primary signs the header of a block (P4, P5, P7).
//!
//! Nothing here decides what a block contains. Holding back a signature only decides on how many
//! disks a block is when its clients get their receipts.

use crate::diagnostics::status::{PairStanding, PairState};
use crate::outbox::{Outbox, Report};
use crate::replica::Replica;
use crate::timers::Timer;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::Signer;
use quorate_types::probes::hit;
use quorate_types::{Digest, Message, Monotonic, Notice, Now, ReplicaId, Seq, StatementKind};
use std::collections::BTreeMap;

/// What a pair's primary knows about its standby.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Primary {
    mode: Mode,
    /// The standby holds the primary's blocks up to this height.
    stored: Seq,
    /// STOREDs that are not compared yet. The standby may execute a block before the primary does.
    claims: BTreeMap<Seq, Digest>,
    /// P4: the headers up to this height may be signed.
    released: Seq,
    /// An earlier run may have signed the headers up to this height.
    inherited: Seq,
    /// When each block above `released` was executed, or became the lowest of them.
    held: BTreeMap<Seq, Monotonic>,
    /// When the last STORED came, or else when the primary began to listen for one.
    heard: Monotonic,
    /// When the primary last went back to waiting after a block had waited in vain.
    forgave: Option<Monotonic>,
    /// P7: whether the host has ruled out that another store is the next pair's primary.
    stays: bool,
    /// P5: whether the standby is in a later epoch.
    pub(super) is_superseded: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Mode {
    /// P5: the primary awaits the standby. `reported` is the height in the standby's STATUS.
    Starting { reported: Option<Seq> },
    /// P4: each header waits for STORED.
    Waiting,
    /// P4: headers are signed at once.
    Alone {
        /// Whether a block waited in vain, which has cost its clients a view timeout.
        stalled: bool,
        /// A block and when it was the newest, to measure by how much time the standby lags.
        sample: Option<(Seq, Monotonic)>,
    },
}

impl Default for Mode {
    fn default() -> Self {
        Self::Starting { reported: None }
    }
}

impl Primary {
    /// How many entries the largest collection has.
    pub(crate) fn size(&self) -> usize {
        self.claims.len().max(self.held.len())
    }

    fn go_alone(&mut self, stalled: bool, out: &mut Outbox) {
        self.mode = Mode::Alone { stalled, sample: None };
        out.report(Report::Alone { stored: self.stored });
    }
}

impl<S: Signer> Replica<S> {
    /// P5: begins to wait for the standby. Called once the log is replayed.
    pub(crate) fn start_pair(&mut self, now: Now) {
        let (inherited, timeout) = (self.end_of_log(), self.view.timeout());
        if let Some(primary) = self.role.primary_mut() {
            (primary.inherited, primary.heard) = (inherited, now.monotonic);
            self.timers.set(Timer::Pair, now.monotonic.plus(timeout));
        }
    }

    /// P5: whether this replica is a pair's primary that has just started and awaits its standby.
    pub(crate) fn awaits_standby(&self) -> bool {
        self.role.primary().is_some_and(|primary| matches!(primary.mode, Mode::Starting { .. }))
    }

    /// P5: notes the height in the standby's STATUS. A standby that was away at the start gets its
    /// HELLO now, since a late answer can still show that votes are lost.
    pub(crate) fn note_standby_status(&mut self, from: ReplicaId, executed: Seq, out: &mut Outbox) {
        let Some(primary) = self.role.primary_mut() else { return };
        if let Mode::Starting { reported } = &mut primary.mode {
            *reported = Some(executed);
        } else if self.expects_hello_reply() {
            out.send(from, Message::Notice(Notice::Hello(self.handshake.hello())));
        }
    }

    /// P3: handles STORED. It replaces what the standby said before, since a standby can lose its
    /// disk.
    pub(crate) fn on_stored(&mut self, now: Now, height: Seq, header: Digest, out: &mut Outbox) -> Verdict {
        let end = self.end_of_log();
        let Some(primary) = self.role.primary_mut() else { return Verdict::Ignored(Ignored::WrongSender) };
        if height > end {
            return Verdict::Ignored(Ignored::TooFarAhead);
        }
        if !matches!(primary.mode, Mode::Starting { .. }) {
            primary.heard = now.monotonic;
        }
        primary.stored = primary.stored.min(height);
        primary.claims.retain(|claimed, _| *claimed < height);
        // Execution is at most a window behind, unless the primary still fetches its first state.
        if primary.claims.len() as u64 >= self.config.parameters.window {
            primary.claims.pop_last();
        }
        primary.claims.insert(height, header);
        self.compare_claims();
        self.consider_waiting(now, out);
        Verdict::Accepted
    }

    /// P7: the host has found that no other store is the next pair's primary.
    pub(crate) fn on_stays_primary(&mut self) -> Verdict {
        let Some(primary) = self.role.primary_mut() else { return Verdict::Ignored(Ignored::Unasked) };
        primary.stays = true;
        Verdict::Accepted
    }

    /// P3: believes each STORED whose hash matches the primary's own header. A STORED below the
    /// oldest header in memory is believed unseen: all those blocks are certified, so it releases
    /// no signature, and the standby compares its blocks with the certificates itself (K4).
    fn compare_claims(&mut self) {
        let executed = self.progress.executed();
        let Some(primary) = self.role.primary_mut() else { return };
        while let Some(claim) = primary.claims.first_entry().filter(|claim| *claim.key() <= executed) {
            let (height, header) = claim.remove_entry();
            if self.headers.get(&height).is_none_or(|own| *own == header) {
                primary.stored = height;
            } else {
                primary.stored = primary.stored.min(height.minus(1));
            }
        }
    }

    /// P4: goes back to waiting if the standby keeps up again.
    ///
    /// Being within `depth` blocks shows that. But a busy primary makes more blocks than that in
    /// one round trip of a slow link, so it also suffices to lag by half a view timeout at most.
    fn consider_waiting(&mut self, now: Now, out: &mut Outbox) {
        let (executed, allowed) = (self.progress.executed(), self.view.timeout() / 2);
        let parameters = &self.config.parameters;
        let Some(primary) = self.role.primary_mut() else { return };
        let Mode::Alone { stalled, sample } = primary.mode else { return };
        let sample = sample.filter(|(_, at)| now.monotonic.since(*at) <= allowed);
        let keeps_up = primary.stored.plus(parameters.depth) >= executed
            || sample.is_some_and(|(seq, _)| primary.stored >= seq);
        let is_too_soon = stalled
            && primary.forgave.is_some_and(|at| now.monotonic.since(at) < parameters.view_timeout_max());
        if !keeps_up || is_too_soon {
            if keeps_up {
                hit("pair: the primary stays alone for a while");
            }
            primary.mode = Mode::Alone { stalled, sample: sample.or(Some((executed, now.monotonic))) };
            return;
        }
        hit("pair: the primary waits for its standby again");
        primary.mode = Mode::Waiting;
        primary.forgave = if stalled { Some(now.monotonic) } else { primary.forgave };
        out.report(Report::AwaitsStandby { stored: primary.stored });
    }

    pub(super) fn settle_primary(&mut self, now: Now, out: &mut Outbox) {
        self.compare_claims();
        self.end_start(now, out);
        self.release_headers(now, out);
        if self.pair_deadline().is_some_and(|at| at <= now.monotonic)
            && let Some(primary) = self.role.primary_mut()
        {
            let stalled = !primary.held.is_empty();
            if stalled {
                hit("pair: a block waits in vain")
            } else {
                hit("pair: the standby falls silent")
            }
            primary.go_alone(stalled, out);
            self.release_headers(now, out);
        }
        match self.pair_deadline() {
            Some(at) => self.timers.set(Timer::Pair, at),
            None => self.timers.cancel(Timer::Pair),
        }
    }

    /// When the primary gives up waiting for its standby, if it waits.
    fn pair_deadline(&self) -> Option<Monotonic> {
        let primary = self.role.primary().filter(|_| !self.learner)?;
        match primary.mode {
            Mode::Starting { .. } => Some(primary.heard.plus(self.view.timeout())),
            Mode::Waiting => {
                let block = primary.held.values().next().map(|at| at.plus(self.view.timeout()));
                block.into_iter().chain([self.away_at(primary.heard)]).min()
            }
            Mode::Alone { .. } => None,
        }
    }

    /// P5: ends the start once the standby has sent its STATUS and answered HELLO, or once the
    /// time for that is over.
    fn end_start(&mut self, now: Now, out: &mut Outbox) {
        let is_over = self.pair_deadline().is_some_and(|at| at <= now.monotonic);
        let has_answered = self.handshake.answered().next().is_some();
        let near = self.attestations.certified().minus(self.config.parameters.window);
        let Some(primary) = self.role.primary_mut().filter(|_| !self.learner) else { return };
        let Mode::Starting { reported } = primary.mode else { return };
        match reported.filter(|_| has_answered) {
            None if !is_over => return,
            Some(height) if height >= near => primary.mode = Mode::Waiting,
            // Waiting for a standby that is far behind would only cost another view timeout.
            _ => {
                hit("pair: the primary starts alone");
                primary.go_alone(false, out);
            }
        }
        primary.heard = now.monotonic;
        self.complete_handshake(now, out);
    }

    /// P4: signs the headers that need wait no longer, and notes since when the others wait.
    fn release_headers(&mut self, now: Now, out: &mut Outbox) {
        let (executed, can_vote) = (self.progress.executed(), self.can_vote());
        let Some(primary) = self.role.primary_mut() else { return };
        if !can_vote {
            return primary.held.clear();
        }
        let waits = primary.mode == Mode::Waiting;
        let first = primary.released.max(self.attestations.certified()).next();
        let before = primary.released;
        primary.released = before.max(if waits { primary.stored.min(executed) } else { executed });
        let released = primary.released;
        primary.held.retain(|seq, _| *seq > released);
        // A block is not late while the link carries the ones before it.
        if let Some(since) = primary.held.values_mut().next().filter(|_| released > before) {
            *since = now.monotonic;
        }
        let noted = primary.held.keys().next_back().copied().unwrap_or(released);
        for (seq, _) in self.headers.range(noted.max(self.progress.stable_checkpoint()).next()..) {
            primary.held.insert(*seq, now.monotonic);
        }
        let due = self.headers.range(first..).take_while(|(seq, _)| **seq <= released);
        let due: Vec<(Seq, Digest)> = due.map(|(seq, header)| (*seq, *header)).collect();
        for (seq, header) in due {
            if self.safety.vote(seq, StatementKind::Attest).is_none() {
                self.attest(seq, header, out);
            }
        }
        if released > before || self.closes == Some(executed) {
            self.send_due_checkpoints(out);
        }
    }

    /// P4: whether this replica's ATTEST and CHECKPOINT for block `seq` must wait for a standby.
    pub(crate) fn holds_header(&self, seq: Seq) -> bool {
        self.role.primary().is_some_and(|primary| seq > primary.released)
    }

    /// P7: whether the CHECKPOINT for `seq` would hand the ledger to a member that may lack blocks.
    pub(crate) fn holds_handover(&self, seq: Seq) -> bool {
        let lacks = |primary: &Primary| !primary.stays && primary.stored < seq;
        let holds = self.closes == Some(seq) && self.role.primary().is_some_and(lacks);
        if holds {
            hit("pair: a handover waits for the standby");
        }
        holds
    }

    pub(super) fn primary_standing(&self, primary: &Primary) -> PairStanding {
        let signed = primary.released.max(primary.inherited).min(self.closes.unwrap_or(Seq::MAX));
        let is_copied = primary.stored >= signed;
        let state = if self.closes == Some(self.progress.executed()) && !primary.stays && !self.learner {
            PairState::HandingOver
        } else if primary.mode == Mode::Waiting && is_copied && !self.learner && !self.halted {
            PairState::InStep
        } else {
            PairState::Alone
        };
        PairStanding { state, stored: primary.stored }
    }
}
