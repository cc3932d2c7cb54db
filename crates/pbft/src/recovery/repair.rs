//! Retransmission of lost messages (R1). Each replica reports what it holds in a STATUS, and its
//! peers resend what is missing. They take turns with what any of them could send (R5).

use crate::facts::facts;
use crate::flow::copies::{LARGE_BYTES, STATEMENT_BYTES};
use crate::flow::responders::{Lack, Turn};
use crate::flow::signal::Signal;
use crate::flow::weight::crossing_time;
use crate::normal::slot::{Slot, Vote, bit, bitmap};
use crate::outbox::{Effect, Outbox};
use crate::replica::Replica;
use crate::timers::Timer;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::Signer;
use quorate_types::{
    CheckpointProof, Digest, Message, NewView, Notice, Now, Proposal, ReplicaId, Seq, Signature,
    SignedStatement, SlotStatus, Statement, StatementKind, Status, View, limits,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of ATTESTs or certificates that a replica sends in answer to one STATUS. A
/// peer that is missing more catches up by fetching certified blocks instead.
const ATTESTS_PER_STATUS: usize = 16;

/// The minimum interval between two rounds of retransmission to the same peer.
const REPAIR_INTERVAL: Duration = Duration::from_millis(20);

impl<S: Signer> Replica<S> {
    pub(crate) fn status_message(&self) -> Message {
        Message::Notice(Notice::Status(self.own_status()))
    }

    /// R1: builds this replica's STATUS, which reports its progress and the messages that it holds
    /// for the next slots.
    pub(crate) fn own_status(&self) -> Status {
        let end = self.progress.executed().next().plus(limits::STATUS_SLOTS as u64);
        let open =
            |(seq, slot): &(&Seq, &Slot)| **seq > self.progress.executed() || self.owes_commit(**seq, slot);
        let mut seqs = BTreeSet::from_iter(self.slots.range(..end).filter(open).map(|(seq, _)| *seq));
        seqs.extend(
            (self.progress.executed().next().get()..end.get())
                .map(Seq::new)
                .filter(|seq| self.flow.is_coming(&self.facts(), *seq)),
        );
        let status = |seq| self.slot_status(seq, self.slots.get(&seq).unwrap_or(&Slot::default()));
        let slots = seqs.into_iter().take(limits::STATUS_SLOTS).map(status).collect();
        let next_checkpoint = self.checkpoints.tallies.values().next();
        let next_attest = self.attestations.tallies.get(&self.attestations.certified().next());
        Status {
            epoch: self.epoch(),
            view: self.view.number(),
            active: self.view.is_active(),
            suspicion: self.suspicion(),
            stable_checkpoint: self.progress.stable_checkpoint(),
            local_checkpoint: self.progress.local_checkpoint(),
            executed: self.progress.executed(),
            certified: self.attestations.certified(),
            view_changes: self.view_change_bits(),
            slots,
            checkpoints: next_checkpoint.map_or(0, |tally| bitmap(tally.keys().copied())),
            attests: next_attest.map_or(0, |tally| bitmap(tally.keys().copied())),
        }
    }

    /// N9: whether this replica has yet to send a COMMIT in the current view for slot `seq`, which
    /// it has already executed. If the NEW-VIEW re-proposed the slot, other members may need that
    /// COMMIT to execute it. This replica can send the COMMIT only once it has collected enough
    /// PREPAREs in this view.
    fn owes_commit(&self, seq: Seq, slot: &Slot) -> bool {
        let prepared =
            slot.prepared.as_ref().is_some_and(|certificate| certificate.view == self.view.number());
        self.view.is_active() && !prepared && self.facts().is_reproposed(seq)
    }

    fn slot_status(&self, seq: Seq, slot: &Slot) -> SlotStatus {
        let current = |votes: &BTreeMap<ReplicaId, Vote>| {
            bitmap(
                votes.iter().filter(|(_, vote)| vote.view == self.view.number()).map(|(sender, _)| *sender),
            )
        };
        let proposed = slot.pre_prepares.iter().find(|proposed| proposed.view == self.view.number());
        SlotStatus {
            seq,
            proposal: self.flow.is_coming(&self.facts(), seq)
                || proposed.is_some_and(|proposed| slot.holds_batch(&proposed.digest)),
            committed: slot.committed.is_some(),
            wants_batch: slot
                .missing_batch(self.view.number(), self.quorums().strong())
                .filter(|_| !self.flow.is_coming(&self.facts(), seq)),
            prepares: current(&slot.prepares),
            commits: current(&slot.commits),
        }
    }

    /// R1: broadcasts STATUS, and asks again for batches that have not arrived.
    pub(crate) fn on_status_timer(&mut self, now: Now, out: &mut Outbox) {
        self.attestations.close_gaps(now.monotonic, self.view.timeout());
        self.send_stored(out);
        out.broadcast(self.status_message());
        let tuning = &self.config.tuning;
        let next = if self.something_missing(now) { tuning.status_busy } else { tuning.status_idle };
        self.timers.set(Timer::Status, now.monotonic.plus(next));
        // Forget which batches were requested, so that the missing ones are requested again.
        self.peers.requested_batches.clear();
        self.view.forget_missing_batches();
        self.reconsider_proposals(now, out);
        self.try_new_view(now, out);
    }

    /// R1: whether this replica probably lacks messages. If so, it sends STATUS more often.
    pub(crate) fn something_missing(&self, now: Now) -> bool {
        if !self.handshake.complete || !self.view.is_active() || self.catching_up || self.doubts_primary() {
            return true;
        }
        if now.monotonic.since(self.last_change.1) < self.config.tuning.stall {
            return false;
        }
        self.progress.executed() < self.facts().highest_proposed().max(self.flow.announced(&self.facts()))
            || self.slots.range(..=self.progress.executed()).any(|(seq, slot)| self.owes_commit(*seq, slot))
            || self.flow.pool.len() > 0
            || self.attestations.certified() < self.progress.executed()
            || !self.checkpoints.tallies.is_empty()
            || self.standby_lags()
    }

    pub(crate) fn on_notice(
        &mut self,
        now: Now,
        from: ReplicaId,
        notice: Notice,
        out: &mut Outbox,
    ) -> Verdict {
        match notice {
            Notice::Status(status) => self.on_status(now, from, status, out),
            Notice::Fetch(fetch) => self.on_fetch(now, from, &fetch, out),
            Notice::Hello(hello) => self.on_hello(from, &hello, out),
            Notice::HelloReply(reply) => self.on_hello_reply(now, from, &reply, out),
            Notice::Pruned { first } => self.on_pruned(from, first),
            Notice::Stored { height, header, .. } => self.on_stored(now, height, header, out),
            // The host answers a PING.
            Notice::Ping { .. } => Verdict::Ignored(Ignored::Unasked),
            Notice::Pong { number } => {
                match Signal::of(number) {
                    Some(Signal::Coming { view, seq, bytes }) => self.flow.announce(from, view, seq, bytes),
                    Some(barrier) => self.flow.copies().answered(from, barrier, now.monotonic),
                    None => return Verdict::Ignored(Ignored::Unasked),
                }
                Verdict::Accepted
            }
        }
    }

    /// R1, D6: sends STATUS to a newly connected peer, and HELLO if the handshake is not complete.
    pub(crate) fn on_peer_connected(&mut self, now: Now, peer: ReplicaId, out: &mut Outbox) -> Verdict {
        if peer.index() >= usize::from(self.n()) || peer == self.me() {
            return Verdict::Ignored(Ignored::WrongSender);
        }
        if !self.handshake.complete {
            out.send(peer, Message::Notice(Notice::Hello(self.handshake.hello())));
        }
        self.send_stored(out);
        let lost = self.flow.reconnected(&facts!(self), peer);
        out.send(peer, self.status_message());
        if peer == self.primary() && self.view.is_active() {
            let crossing = crossing_time(self.flow.pool.ready_weight().bytes + lost, self.view.timeout());
            self.monitor.resent(now.monotonic, crossing);
            self.flow.forward_again(&facts!(self), peer, now, out);
        }
        if self.is_primary() && self.view.is_active() && self.can_vote() {
            self.announce_again(peer, now, out);
        }
        Verdict::Accepted
    }

    /// R4: sends the large uncommitted proposals on a new connection. As repairs they would travel without an
    /// announcement, and the backup would take the primary for idle.
    fn announce_again(&mut self, to: ReplicaId, now: Now, out: &mut Outbox) {
        let (view, mut answers) = (Signal::lowest_byte(self.view.number()), Outbox::new());
        for (&seq, slot) in self.slots.range(self.progress.committed().next()..) {
            if let Some(proposal) = self.proposal_of(to, seq, slot)
                && let bytes @ LARGE_BYTES.. = proposal.batch.size()
            {
                answers.send(to, Signal::Coming { view, seq, bytes }.message());
                answers.send(to, Message::Proposal(proposal));
            }
        }
        out.answer(answers, self.flow.copies(), now.monotonic);
    }

    /// R1: stores the STATUS of peer `from` and sends the peer what it lacks, at most once per
    /// [`REPAIR_INTERVAL`].
    fn on_status(&mut self, now: Now, from: ReplicaId, status: Status, out: &mut Outbox) -> Verdict {
        if status.slots.len() > limits::STATUS_SLOTS {
            return Verdict::Ignored(Ignored::Invalid);
        }
        self.note_standby_status(from, status.executed, out);
        if status.epoch != self.epoch() {
            return self.on_status_of_other_epoch(now, from, &status, out);
        }
        self.peers.status.insert(from, status.clone());
        // Repair needs commit certificates, which a restart loses (N7), or votes in an active view.
        let is_stalled = now.monotonic.since(self.last_change.1) >= self.config.tuning.status_idle
            && !self.flow.is_coming(&self.facts(), self.progress.committed().next());
        if status.local_checkpoint > self.progress.executed()
            || (is_stalled && status.certified > self.progress.committed())
            || status.certified > self.attestations.certified().plus(ATTESTS_PER_STATUS as u64)
        {
            self.peers.fetch.is_wanted = true;
        }
        if !self.may_repair(from, now) {
            return Verdict::Accepted;
        }
        let (mut turn, mut answers) =
            (self.flow.begin_turn(&facts!(self), from, now.monotonic), Outbox::new());
        self.repair_view(&mut turn, &status, &mut answers);
        self.repair_checkpoint(&mut turn, &status, &mut answers);
        self.repair_slots(now, &mut turn, &status, &mut answers);
        out.answer(answers, self.flow.copies(), now.monotonic);
        self.repair_attests(now, &mut turn, &status, out);
        self.flow.end_turn(turn);
        Verdict::Accepted
    }

    /// Whether at least [`REPAIR_INTERVAL`] has passed since this replica last resent messages to
    /// `peer`. If so, starts a new interval.
    pub(crate) fn may_repair(&mut self, peer: ReplicaId, now: Now) -> bool {
        let last = self.peers.repaired.get(&peer).copied();
        if last.is_some_and(|last| now.monotonic.since(last) < REPAIR_INTERVAL) {
            return false;
        }
        self.peers.repaired.insert(peer, now.monotonic);
        true
    }

    fn repair_view(&self, turn: &mut Turn, status: &Status, out: &mut Outbox) {
        let to = turn.to;
        let waiting = status.view == self.view.number() && !status.active;
        if self.view.is_active() {
            if (status.view < self.view.number() || waiting)
                && let Some(accepted) = self.view.new_view()
                && (turn.sends(Lack::NewView(accepted.view())) || self.is_primary())
            {
                let left_out = match turn.owes_view_changes(accepted.view()) {
                    None => u128::MAX,
                    Some(owed) if owed < self.view.timeout() => held_for(accepted, status),
                    // What its STATUS lacks has not helped the peer for a whole timeout.
                    Some(_) => 0,
                };
                out.send(to, Message::NewView(without(accepted, left_out)));
            }
            return;
        }
        let lacks_mine = status.view_changes & bit(self.me()) == 0;
        // L1: `can_vote` is false if this replica's log has lost votes. The replica must then not
        // resend any vote, not even a VIEW-CHANGE that is still in its log.
        if (status.view < self.view.number() || (waiting && lacks_mine))
            && self.can_vote()
            && let Some(own) = self.view.own_view_change().filter(|own| own.view() == self.view.number())
        {
            out.send(to, Message::ViewChange(own.clone()));
        }
    }

    fn repair_checkpoint(&self, turn: &mut Turn, status: &Status, out: &mut Outbox) {
        let to = turn.to;
        if status.stable_checkpoint < self.progress.stable_checkpoint()
            && let CheckpointProof::Checkpoint(certificate) = self.progress.stable_proof()
            && turn.sends(Lack::Checkpoint)
        {
            out.send(to, Message::BlockCertificate(certificate.clone()));
            return;
        }
        if let Some(seq) = self.checkpoints.tallies.keys().next()
            && status.stable_checkpoint < *seq
            && status.checkpoints & bit(self.me()) == 0
            && self.can_vote()
            && let Some(own) = self.safety.vote(*seq, StatementKind::Checkpoint)
        {
            out.send(to, Message::Vote(own.clone()));
        }
    }

    /// Sends the asker what it still needs to execute its next slots: certificates, batches and
    /// this replica's own statements. Once `repair_bytes` bytes have been sent, finishes the
    /// current slot and stops.
    fn repair_slots(&self, now: Now, turn: &mut Turn, status: &Status, out: &mut Outbox) {
        let mut budget = self.config.tuning.repair_bytes;
        let first = status.executed.next();
        let end = first.plus(limits::STATUS_SLOTS as u64);
        let owed = status.slots.iter().map(|held| held.seq).filter(|seq| *seq < first);
        let owed = owed.filter_map(|seq| self.slots.get_key_value(&seq));
        for (seq, slot) in owed.chain(self.slots.range(first..end)) {
            let held = status.slots.iter().find(|held| held.seq == *seq);
            // The STATUS may be older than the announcement of a proposal that has just arrived.
            if held.is_none_or(|held| !held.proposal)
                && self.flow.has_just_arrived(&self.facts(), *seq, now.monotonic)
            {
                continue;
            }
            let spent = self.repair_slot(turn, status, *seq, slot, held, out);
            if spent >= budget {
                return;
            }
            budget = budget.saturating_sub(spent);
        }
    }

    fn repair_slot(
        &self,
        turn: &mut Turn,
        status: &Status,
        seq: Seq,
        slot: &Slot,
        held: Option<&SlotStatus>,
        out: &mut Outbox,
    ) -> usize {
        let to = turn.to;
        let same_view =
            status.view == self.view.number() && status.active && self.view.is_active() && self.can_vote();
        if let Some(held) = held.filter(|held| held.committed) {
            // The peer has committed the slot, but perhaps in an earlier view. To commit the slot
            // in the current view, other members may need a new COMMIT from the peer. The peer can
            // send that COMMIT only after it has collected PREPAREs of the current view. So this
            // replica resends its votes until the peer has enough PREPAREs.
            let enough = held.prepares.count_ones() as usize >= self.quorums().strong();
            return if enough || !same_view { 0 } else { self.resend_votes(to, seq, slot, Some(held), out) };
        }
        let has_proposal = held.is_some_and(|held| held.proposal);
        let wanted = held.and_then(|held| held.wants_batch);
        // R4: all peers get this STATUS, so a large batch goes out only for a FETCH.
        let small =
            |digest: &Digest| slot.batches.get(digest).filter(|batch| batch.batch().size() < LARGE_BYTES);
        let certificate = slot.commit_certificate.as_ref().filter(|_| slot.committed.is_some());
        if (certificate.is_some() || slot.block.is_some()) && !turn.sends(Lack::Slot(seq)) {
            // The peers before this one may lack the certificate, and the asker only this replica's votes.
            return if has_proposal && same_view { self.resend_votes(to, seq, slot, held, out) } else { 0 };
        }
        let mut spent = 0;
        if let Some(certificate) = certificate {
            spent += STATEMENT_BYTES * certificate.commits.len();
            out.send(to, Message::CommitCertificate(certificate.clone()));
            let lacks = wanted == Some(certificate.digest) || !has_proposal;
            if let Some(batch) = small(&certificate.digest).filter(|_| lacks) {
                spent += batch.batch().size();
                out.send(to, Message::Batch(batch.batch().clone()));
            }
            return spent;
        }
        if let Some(block) = &slot.block {
            let block = block.to_certified_block();
            spent += STATEMENT_BYTES * (1 + block.links.len() + block.certificate.signatures.len());
            spent += block.block.batch.as_ref().map_or(0, |batch| batch.size());
            out.send(to, Message::Block(Arc::new(block)));
            return spent;
        }
        if let Some(batch) = wanted.as_ref().and_then(small)
            && turn.sends(Lack::Slot(seq))
        {
            spent += batch.batch().size();
            out.send(to, Message::Batch(batch.batch().clone()));
        }
        if same_view {
            spent += self.resend_votes(to, seq, slot, held, out);
        }
        spent
    }

    /// N10: resends the proposal and this replica's votes, provided that they belong to the current
    /// view. Votes from older views are only ever sent inside certificates.
    fn resend_votes(
        &self,
        to: ReplicaId,
        seq: Seq,
        slot: &Slot,
        held: Option<&SlotStatus>,
        out: &mut Outbox,
    ) -> usize {
        let mut spent = 0;
        let has_proposal = held.is_some_and(|held| held.proposal);
        if !has_proposal && let Some(proposal) = self.proposal_of(to, seq, slot) {
            spent += proposal.batch.size();
            out.send(to, Message::Proposal(proposal));
        }
        for (kind, bits) in [
            (StatementKind::Prepare, held.map_or(0, |held| held.prepares)),
            (StatementKind::Commit, held.map_or(0, |held| held.commits)),
        ] {
            if bits & bit(self.me()) == 0
                && let Some(own) = self.safety.vote(seq, kind)
                && own.statement.view() == Some(self.view.number())
            {
                spent += STATEMENT_BYTES;
                out.send(to, Message::Vote(own.clone()));
            }
        }
        spent
    }

    /// Whether this member is responsible for resending the proposal for slot `seq` to peer `to`.
    /// For each slot, a blocking set of members other than `to` has this duty. So one of them is
    /// correct and runs, while the ledger can commit at all.
    fn relays(&self, to: ReplicaId, seq: Seq) -> bool {
        is_relay(self.me(), to, seq, self.n(), self.quorums().blocking())
    }

    /// Chooses the PRE-PREPARE that this replica resends to `to` for slot `seq`. The first case
    /// that applies decides:
    /// - The primary resends its own PRE-PREPARE.
    /// - A replica that has executed the slot resends the PRE-PREPARE from its prepared
    ///   certificate. After a restart of all members, such certificates may hold the only copies of
    ///   a dead primary's PRE-PREPARE.
    /// - The members that [`is_relay`] selects resend the PRE-PREPARE that they accepted. If
    ///   no backup forwarded it, a faulty primary could withhold its proposal from f correct
    ///   members.
    fn proposal_of(&self, to: ReplicaId, seq: Seq, slot: &Slot) -> Option<Proposal> {
        if self.facts().is_reproposed(seq) {
            return None;
        }
        let of_primary = |view: View, digest: Digest, signature: Signature| SignedStatement {
            epoch: self.epoch(),
            signer: self.config.members.primary(view),
            statement: Statement::PrePrepare { view, seq, digest },
            signature,
        };
        let own = self.safety.vote(seq, StatementKind::PrePrepare).filter(|_| self.is_primary()).cloned();
        let certified = || {
            let certificate = slot.prepared.as_ref().filter(|_| seq <= self.progress.executed())?;
            Some(of_primary(certificate.view, certificate.digest, certificate.proposal))
        };
        let accepted = || {
            let [proposed] = &slot.pre_prepares[..] else { return None };
            let relays = self.relays(to, seq) && proposed.view == self.view.number();
            relays.then(|| of_primary(proposed.view, proposed.digest, proposed.signature))
        };
        let pre_prepare = own.or_else(certified).or_else(accepted)?;
        let Statement::PrePrepare { view, digest, .. } = pre_prepare.statement else { return None };
        let batch = slot.batches.get(&digest).filter(|_| view == self.view.number())?;
        Some(Proposal { pre_prepare, batch: batch.batch().clone() })
    }

    /// M8: sends a peer the block certificates that it lacks. If this replica has no certificate
    /// for one of those blocks either, or it is not its turn, it sends its own ATTEST instead.
    fn repair_attests(&mut self, now: Now, turn: &mut Turn, status: &Status, out: &mut Outbox) {
        let (to, mut seq) = (turn.to, status.certified.next());
        let in_memory = self.attestations.certificates.contains_key(&seq)
            || self.safety.vote(seq, StatementKind::Attest).is_some();
        if !in_memory && seq <= self.attestations.certified() && seq <= status.executed {
            if turn.sends(Lack::Certificate(seq)) {
                self.supply_certificates(now, to, seq, out);
            }
            return;
        }
        for _ in 0..ATTESTS_PER_STATUS {
            if seq > status.executed || seq > self.progress.executed() {
                return;
            }
            if let Some(certificate) = self.attestations.certificates.get(&seq)
                && turn.sends(Lack::Certificate(seq))
            {
                out.send(to, Message::BlockCertificate(certificate.clone()));
            } else if let Some(own) = self.safety.vote(seq, StatementKind::Attest)
                && (seq != status.certified.next() || status.attests & bit(self.me()) == 0)
            {
                out.send(to, Message::Vote(own.clone()));
            }
            seq = seq.next();
        }
    }

    /// Asks the host to read blocks and their certificates from the block store and send them to
    /// peer `to`. The core cannot send these certificates itself: it keeps none in memory for
    /// blocks that are old or were certified before a restart.
    fn supply_certificates(&mut self, now: Now, to: ReplicaId, from: Seq, out: &mut Outbox) {
        const CERTIFICATES_INTERVAL: Duration = Duration::from_millis(500);
        let last = self.peers.supplied.get(&to).copied();
        if last.is_none_or(|last| now.monotonic.since(last) >= CERTIFICATES_INTERVAL) {
            self.peers.supplied.insert(to, now.monotonic);
            out.push(Effect::SupplyBlocks { to, from });
        }
    }
}

/// The members whose VIEW-CHANGEs for `new_view` the sender of `status` has.
pub(super) fn held_for(new_view: &NewView, status: &Status) -> u128 {
    if status.view == new_view.view() { status.view_changes } else { 0 }
}

/// `new_view` without the VIEW-CHANGEs of the `members` in a bitmap.
pub(super) fn without(new_view: &NewView, members: u128) -> Arc<NewView> {
    let mut part = new_view.clone();
    part.view_changes.retain(|one| members & bit(one.statement.signer) == 0);
    Arc::new(part)
}

/// Whether `me` is one of the `count` members that resend the proposal for slot `seq` to peer `to`.
/// These members change from slot to slot, so that all members share the work.
fn is_relay(me: ReplicaId, to: ReplicaId, seq: Seq, n: u16, count: usize) -> bool {
    let (n, me, to) = (u64::from(n), u64::from(me.get()), u64::from(to.get()));
    if me == to {
        return false;
    }
    // The index of `me` among the members other than `to`, from 0 to n - 2. The member after `to`
    // has index 0.
    let place = (me + n - to - 1) % n;
    (place + seq.get() % (n - 1)) % (n - 1) < count as u64
}

#[cfg(test)]
mod tests;
