//! Fetches a certified state from peers, part by part. A replica needs such a transfer when it has
//! fallen behind and its peers have pruned the blocks that it would need to catch up (T1, T2). This
//! file decides which peer to ask for which part, and processes the answers.

use quorate_ledger::{Assembly, ResumedTransfer, StateProof, TransferRecord};
use quorate_types::limits::MAX_PARALLEL_PARTS;
use quorate_types::probes::hit;
use quorate_types::{
    BlockCertificate, Fetch, Header, Message, Monotonic, Notice, ReplicaId, Seq, StateLeaves, StateParts,
    StateSlice,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a peer may take to answer before the host asks another one. The network may just be
/// slow, so this timeout doubles after each round in which no peer answered.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_ANSWER_TIMEOUT: Duration = Duration::from_secs(32);

/// What the transfer did with an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Taken {
    Used,
    /// The replica did not ask for this answer, or has the part already.
    Unasked,
    /// The answer contradicts the certified header. The replica sends no further requests to the
    /// peer that answered.
    Lie,
}

#[derive(Debug)]
struct Target {
    header: Header,
    certificate: BlockCertificate,
    assembly: Assembly,
    /// The peer that sent the list of parts. `None` if this replica has restarted since it received
    /// the list.
    source: Option<ReplicaId>,
    /// The peers, apart from `source`, that sent a part whose contents did not match the list. If
    /// f + 1 peers do so, the list itself must be false.
    others: BTreeSet<ReplicaId>,
}

/// The progress of fetching a state from peers. The default value means that no transfer is
/// running.
#[derive(Debug, Default)]
pub(crate) struct Transfer {
    target: Option<Target>,
    /// The peer that was asked for the list of parts, and when.
    parts_asked: Option<(ReplicaId, Monotonic)>,
    /// For each requested part of the state: which peer this replica asked for the part's leaves,
    /// and when.
    leaves_asked: BTreeMap<usize, (ReplicaId, Monotonic)>,
    /// For each requested part, the peer that is assigned to send it, and the time of the
    /// assignment. The assignment ends after one answer timeout, even if the peer keeps answering.
    /// A peer therefore cannot stall a part by trickling out tiny slices.
    turns: BTreeMap<usize, (ReplicaId, Monotonic)>,
    /// The requests that have timed out. Their answers still count, since they have crossed the link.
    late: BTreeSet<(usize, ReplicaId)>,
    /// Peers that are known to support sending a part in slices. Other peers may reject a slice
    /// request as invalid.
    slicing: BTreeSet<ReplicaId>,
    /// Peers that sent something false.
    liars: BTreeSet<ReplicaId>,
    /// Peers that did not answer in time. Such a peer may have advanced to a later state and no
    /// longer have the requested one.
    silent: BTreeSet<ReplicaId>,
    /// The replica asks its peers in round-robin order. This is the id at which it looks for the
    /// next one.
    next: u16,
    /// Controls the backoff of the answer timeout. This counter goes up by one when a peer times
    /// out, and down by one for an answer that half the timeout would easily have allowed. The timeout
    /// doubles `overdue / peers` times, up to its maximum.
    overdue: usize,
    /// When the parts were requested that have arrived since the last call of `ask`.
    answered: Vec<Monotonic>,
    /// The most peers that were connected at once. With the present number instead, the timeout would
    /// leap whenever a peer left.
    peers: usize,
    /// f + 1, the smallest number of members that is sure to include a correct one.
    weak: usize,
    /// Progress records that the host has not collected yet. The host stores them on disk, so that
    /// the transfer can resume after a restart.
    records: Vec<TransferRecord>,
}

impl Transfer {
    /// Returns the requests that are due, each with its destination peer. The requests fetch a
    /// state whose height is above `committed`.
    pub(crate) fn ask(
        &mut self,
        now: Monotonic,
        committed: Seq,
        (peers, weak): (&[ReplicaId], usize),
    ) -> Vec<(ReplicaId, Message)> {
        (self.peers, self.weak) = (self.peers.max(peers.len()), weak);
        self.expire(now);
        let are_most_silent = 2 * self.silent.len() > peers.len();
        // With no other peer to turn to, ask the silent one again at once. It answers the request
        // for a later state only if it has one; waiting for that would triple the delay.
        if peers.len() == 1 {
            self.silent.clear();
        }
        let above = self.target.as_ref().map_or(committed, |target| target.assembly.height());
        let mut asking = Vec::new();
        if self.target.is_some() {
            self.ask_for_leaves(now, peers, &mut asking);
        }
        // Ask for a new list of parts if no request for leaves is outstanding, or if most peers
        // have stopped answering. A single silent peer must not trigger this request. Otherwise a
        // faulty peer could restart the transfer again and again by staying silent.
        if (self.leaves_asked.is_empty() || are_most_silent)
            && self.parts_asked.is_none()
            && let Some(peer) = self.next_peer(peers, &BTreeSet::new())
        {
            self.parts_asked = Some((peer, now));
            asking.push((peer, fetch(Fetch::StateParts { above })));
        }
        asking
    }

    fn ask_for_leaves(
        &mut self,
        now: Monotonic,
        peers: &[ReplicaId],
        asking: &mut Vec<(ReplicaId, Message)>,
    ) {
        let Some(target) = &self.target else { return };
        let height = target.assembly.height();
        let open = target.assembly.missing().filter(|(index, _)| !self.leaves_asked.contains_key(index));
        let open: Vec<_> = open.take(MAX_PARALLEL_PARTS - self.leaves_asked.len()).collect();
        for (index, from) in open {
            let Some(peer) = self.peer_for(index, now, peers) else { return };
            self.leaves_asked.insert(index, (peer, now));
            let index = u32::try_from(index).unwrap_or(u32::MAX);
            let request = if self.slicing.contains(&peer) {
                Fetch::StateSlice { height, index, from }
            } else {
                Fetch::StateLeaves { height, index }
            };
            asking.push((peer, fetch(request)));
        }
    }

    /// Returns the peer to ask for part `index`. Once chosen, a peer normally stays assigned to
    /// that part for one answer timeout (see `turns`).
    fn peer_for(&mut self, index: usize, now: Monotonic, peers: &[ReplicaId]) -> Option<ReplicaId> {
        if let Some((peer, began)) = self.turns.get(&index)
            && now < began.plus(self.answer_timeout())
            && peers.contains(peer)
            && !self.liars.contains(peer)
            && !self.silent.contains(peer)
        {
            return Some(*peer);
        }
        let peer = self.next_peer(peers, &self.silent.clone())?;
        self.turns.insert(index, (peer, now));
        Some(peer)
    }

    /// Forgets whether `peer` supports slice requests. The peer may have restarted with a different
    /// software version.
    pub(crate) fn reconnected(&mut self, peer: ReplicaId) {
        self.slicing.remove(&peer);
    }

    /// Picks the next peer in round-robin order. Skips known liars and the peers listed in `but`.
    fn next_peer(&mut self, peers: &[ReplicaId], but: &BTreeSet<ReplicaId>) -> Option<ReplicaId> {
        let usable = |peer: &&ReplicaId| !self.liars.contains(*peer) && !but.contains(*peer);
        let later = peers.iter().filter(|peer| peer.get() >= self.next);
        let peer = *later.chain(peers).find(usable)?;
        self.next = peer.get() + 1;
        Some(peer)
    }

    fn answer_timeout(&self) -> Duration {
        let rounds = self.overdue / self.peers.max(1);
        ANSWER_TIMEOUT.saturating_mul(1 << rounds.min(5)).min(MAX_ANSWER_TIMEOUT)
    }

    fn expire(&mut self, now: Monotonic) {
        for asked in std::mem::take(&mut self.answered) {
            let is_quick = now.since(asked) < self.answer_timeout() / 3;
            self.overdue = self.overdue.saturating_sub(is_quick.into());
        }
        let answer_timeout = self.answer_timeout();
        let late = |asked: Monotonic| now >= asked.plus(answer_timeout);
        let asked = self.leaves_asked.values().chain(&self.parts_asked);
        let late_peers: BTreeSet<ReplicaId> =
            asked.filter(|(_, asked)| late(*asked)).map(|(peer, _)| *peer).collect();
        self.overdue += late_peers.len();
        if self.parts_asked.is_some_and(|(_, asked)| late(asked)) {
            self.parts_asked = None;
            // Peers that timed out earlier may be reachable again, so allow asking them again.
            self.silent.clear();
        }
        let overdue = self.leaves_asked.values().filter(|(_, asked)| late(*asked)).map(|(peer, _)| *peer);
        self.silent.extend(overdue);
        let overdue = self.leaves_asked.iter().filter(|(_, (_, asked))| late(*asked));
        self.late.extend(overdue.map(|(index, (peer, _))| (*index, *peer)));
        self.leaves_asked.retain(|_, (_, asked)| !late(*asked));
    }

    /// Handles the answer in which the peer `from` lists the parts of a state. The caller has
    /// already verified the certificate and checked that the parts hash to the certified root.
    pub(crate) fn take_parts(&mut self, from: ReplicaId, parts: StateParts) -> Taken {
        if self.parts_asked.is_none_or(|(peer, _)| peer != from) {
            return Taken::Unasked;
        }
        let StateParts { header, certificate, parts } = parts;
        let assembly = match self.target.take() {
            // The peer offers a newer state. Keep the fetched parts that have not changed.
            Some(Target { mut assembly, .. }) if header.height > assembly.height() => {
                hit("a transfer goes on with a later state");
                assembly.retarget(&header, parts).map(|()| assembly)
            }
            // The offered state is no newer than the one being fetched. The host lets the request
            // time out, and then asks the next peer.
            Some(former) => {
                self.target = Some(former);
                return Taken::Unasked;
            }
            None => Assembly::new(&header, parts),
        };
        self.parts_asked = None;
        let Ok(assembly) = assembly else {
            self.liars.insert(from);
            return Taken::Lie;
        };
        self.overdue = self.overdue.saturating_sub(1);
        self.leaves_asked.clear();
        self.turns.clear();
        self.silent.clear();
        let target = Target { header, certificate, assembly, source: Some(from), others: BTreeSet::new() };
        self.records.push(target.beginning());
        self.target = Some(target);
        Taken::Used
    }

    /// Handles the leaves of one part, sent by `from`.
    pub(crate) fn take_leaves(&mut self, from: ReplicaId, leaves: StateLeaves) -> Taken {
        let too_large = leaves.too_large_part();
        let index = too_large.unwrap_or(leaves.index) as usize;
        let Some(assembly) = self.awaiting(from, leaves.height, index) else { return Taken::Unasked };
        if too_large.is_some() {
            self.slicing.insert(from);
            self.leaves_asked.remove(&index);
            return Taken::Used;
        }
        match assembly.accept(index, &leaves.leaves) {
            Ok(()) => self.keep(from, index, Message::StateLeaves(Box::new(leaves))),
            Err(_) => self.reject(from),
        }
    }

    /// Handles a slice of one part, sent by `from`.
    pub(crate) fn take_slice(&mut self, from: ReplicaId, slice: StateSlice) -> Taken {
        let index = slice.index as usize;
        let Some(assembly) = self.awaiting(from, slice.height, index) else { return Taken::Unasked };
        // Ignore a slice that does not start where the received data of this part ends. Do not
        // treat the slice as a lie, because it may be a correct peer's late answer to an earlier
        // request.
        if assembly.cursor(index) != Some(slice.from) {
            return Taken::Unasked;
        }
        if assembly.accept_slice(&slice).is_err() {
            return self.reject(from);
        }
        hit("a part of a state comes in slices");
        self.keep(from, index, Message::StateSlice(Box::new(slice)))
    }

    /// Checks that an answer is expected: this replica must be fetching the state at `height`, and
    /// must have asked the peer `from` for part `index`. If so, returns the partly assembled state.
    fn awaiting(&mut self, from: ReplicaId, height: Seq, index: usize) -> Option<&mut Assembly> {
        let is_asked = self.leaves_asked.get(&index).is_some_and(|(asked, _)| *asked == from);
        let is_late = self.late.remove(&(index, from)) && !self.liars.contains(&from);
        let assembly = &mut self.target.as_mut()?.assembly;
        let is_open = || assembly.missing().any(|(other, _)| other == index);
        ((is_asked || (is_late && is_open())) && assembly.height() == height).then_some(assembly)
    }

    /// Records a verified answer for part `index`.
    fn keep(&mut self, from: ReplicaId, index: usize, answer: Message) -> Taken {
        // A late answer shows a slow link, so the timeout stays long, and the peer is not silent.
        let asked = self.leaves_asked.remove(&index).filter(|(peer, _)| *peer == from);
        self.answered.extend(asked.map(|(_, at)| at));
        self.silent.remove(&from);
        self.records.push(TransferRecord::Add(answer));
        Taken::Used
    }

    /// Marks the peer `from` as a liar, because it sent a part of the state whose contents do not
    /// match the list of parts.
    fn reject(&mut self, from: ReplicaId) -> Taken {
        let Some(target) = &mut self.target else { return Taken::Unasked };
        hit("a part of a state is a lie");
        self.liars.insert(from);
        self.leaves_asked.retain(|_, (peer, _)| *peer != from);
        if target.source != Some(from) {
            target.others.insert(from);
        }
        if target.others.len() >= self.weak {
            self.reject_source();
        }
        Taken::Lie
    }

    /// Drops the list of parts after f + 1 peers have sent leaves that contradict it. At least one
    /// of these peers is correct, so the sender of the list lied. The earlier check against the
    /// certified root cannot catch every such lie: a false list may hash to the right root, yet
    /// split the state differently than correct members do.
    fn reject_source(&mut self) {
        let Some(Target { source, others, .. }) = self.target.take() else { return };
        self.liars.retain(|peer| !others.contains(peer));
        self.liars.extend(source);
        self.leaves_asked.clear();
        self.turns.clear();
        self.silent.clear();
        self.records.push(TransferRecord::End);
    }

    /// If all parts have arrived, ends the transfer and returns the proof of the state.
    pub(crate) fn finish(&mut self) -> Option<StateProof> {
        let target = self.target.take_if(|target| target.assembly.is_complete())?;
        // The source may have offered an old state, so another peer offers the next one.
        let next = target.source.map_or(0, |source| source.get() + 1);
        // Reset the transfer, but do not tell the host to delete the parts that it has stored on
        // disk. The host needs those parts until it has installed the state.
        *self = Self { records: std::mem::take(&mut self.records), next, ..Self::default() };
        Some(StateProof { header: target.header, certificate: target.certificate })
    }

    /// Resumes a transfer from `kept`, the progress that was stored before a restart.
    pub(crate) fn resume(&mut self, kept: ResumedTransfer) {
        hit("a transfer goes on after a restart");
        let ResumedTransfer { header, certificate, assembly } = kept;
        self.target = Some(Target { header, certificate, assembly, source: None, others: BTreeSet::new() });
    }

    /// Ends the transfer if `committed` has reached the height of the state being fetched. The
    /// replica then has no use for that state.
    pub(crate) fn drop_superseded(&mut self, committed: Seq) {
        if self.target.as_ref().is_some_and(|target| target.assembly.height() <= committed) {
            self.over();
        }
    }

    /// Ends the transfer and tells the host to delete the progress that it has stored on disk.
    pub(crate) fn over(&mut self) {
        *self = Self { records: vec![TransferRecord::End], next: self.next, ..Self::default() };
    }

    /// Removes and returns the new records, which the host must store.
    pub(crate) fn take_records(&mut self) -> impl Iterator<Item = TransferRecord> {
        std::mem::take(&mut self.records).into_iter()
    }

    /// The time at which the next outstanding request times out.
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        let asked = self.leaves_asked.values().chain(&self.parts_asked).map(|(_, asked)| *asked);
        asked.min().map(|asked| asked.plus(self.answer_timeout()))
    }

    /// The height of the state that is being fetched, the number of parts that have arrived, and
    /// the total number of parts.
    pub(crate) fn progress(&self) -> Option<(Seq, usize, usize)> {
        let assembly = &self.target.as_ref()?.assembly;
        let (held, all) = assembly.progress();
        Some((assembly.height(), held, all))
    }
}

impl Target {
    /// Builds the record that marks the start of this transfer on disk. The record identifies the
    /// state, lists its parts, and says which parts the replica already has.
    fn beginning(&self) -> TransferRecord {
        let parts = StateParts {
            header: self.header.clone(),
            certificate: self.certificate.clone(),
            parts: self.assembly.parts().to_vec(),
        };
        TransferRecord::Begin { parts: Box::new(parts), kept: self.assembly.held().clone() }
    }
}

fn fetch(fetch: Fetch) -> Message {
    Message::Notice(Notice::Fetch(fetch))
}

#[cfg(test)]
mod tests;
