//! Fetches a certified state from peers, part by part. A replica needs such a transfer when its
//! peers have removed the blocks that led to the state (T1, T2). This file decides which peer to
//! ask for which part, and processes the answers.

use quorate_crypto::CheckedMessage;
use quorate_ledger::{Assembly, Fetched, PartLeaves, TransferRecord};
use quorate_types::probes::hit;
use quorate_types::{
    BlockCertificate, Fetch, Header, Message, Monotonic, Notice, ReplicaId, Seq, StateLeaves, StateParts,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a peer may take to answer before the host asks another one. This time doubles after
/// each round without answers, because the network may be slow.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_ANSWER_TIMEOUT: Duration = Duration::from_secs(32);
/// How many parts the host may request at the same time, from all peers together.
const MAX_PARALLEL_PARTS: usize = 8;

/// What the transfer did with an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Taken {
    Used,
    /// The replica did not ask for this answer, or the answer came too late.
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
    /// The peer that sent the list of parts. `None` if the list came before a restart.
    source: Option<ReplicaId>,
    /// The peers other than `source` whose leaves contradicted the list of parts.
    others: BTreeSet<ReplicaId>,
}

/// The transfer under way, if any.
#[derive(Debug, Default)]
pub(crate) struct Transfer {
    target: Option<Target>,
    /// The peer that was asked for the list of parts, and when.
    parts_asked: Option<(ReplicaId, Monotonic)>,
    /// For each part, the peer that was asked for its leaves, and when.
    leaves_asked: BTreeMap<usize, (ReplicaId, Monotonic)>,
    /// Peers that sent something false.
    liars: BTreeSet<ReplicaId>,
    /// Peers that did not answer in time. They may have moved on to a later state.
    silent: BTreeSet<ReplicaId>,
    /// The search for the next peer to ask begins at this id.
    next: u16,
    /// `overdue` counts the overdue answers, minus one for each answer that arrived. `peers` is the
    /// number of peers. The two numbers determine the timeout for answers.
    overdue: usize,
    peers: usize,
    /// f + 1, the smallest number of members that is sure to include a correct one.
    weak: usize,
    /// New records that are waiting for the host to collect and store them.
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
        (self.peers, self.weak) = (peers.len(), weak);
        self.expire(now);
        let above = self.target.as_ref().map_or(committed, |target| target.assembly.height());
        let mut asking = Vec::new();
        if self.target.is_some() {
            self.ask_for_leaves(now, peers, &mut asking);
        }
        // Asks for a new list of parts if no request for leaves is outstanding, or if most peers
        // did not answer requests for parts of the state being fetched. A single silent peer is no
        // reason to ask for a new list. If it were, one faulty peer could make the transfer start
        // again and again.
        if (self.leaves_asked.is_empty() || 2 * self.silent.len() > peers.len())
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
        let open: Vec<usize> =
            target.assembly.missing().filter(|index| !self.leaves_asked.contains_key(index)).collect();
        for index in open {
            if self.leaves_asked.len() >= MAX_PARALLEL_PARTS {
                return;
            }
            let silent = self.silent.clone();
            let Some(peer) = self.next_peer(peers, &silent) else { return };
            self.leaves_asked.insert(index, (peer, now));
            let number = u32::try_from(index).unwrap_or(u32::MAX);
            asking.push((peer, fetch(Fetch::StateLeaves { height, index: number })));
        }
    }

    /// The next peer that has sent nothing false and is not in `but`.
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
        let answer_timeout = self.answer_timeout();
        let late = |asked: Monotonic| now >= asked.plus(answer_timeout);
        let asked = self.leaves_asked.values().chain(&self.parts_asked);
        let late_peers: BTreeSet<ReplicaId> =
            asked.filter(|(_, asked)| late(*asked)).map(|(peer, _)| *peer).collect();
        self.overdue += late_peers.len();
        if self.parts_asked.is_some_and(|(_, asked)| late(asked)) {
            self.parts_asked = None;
            // The peers may have been unreachable only temporarily, so give the silent ones another
            // chance.
            self.silent.clear();
        }
        let overdue = self.leaves_asked.values().filter(|(_, asked)| late(*asked)).map(|(peer, _)| *peer);
        self.silent.extend(overdue);
        self.leaves_asked.retain(|_, (_, asked)| !late(*asked));
    }

    /// Handles a list of parts sent by `from`. The caller has already verified the certificate and
    /// checked that the parts hash to the certified root.
    pub(crate) fn take_parts(&mut self, from: ReplicaId, parts: StateParts) -> Taken {
        if self.parts_asked.is_none_or(|(peer, _)| peer != from) {
            return Taken::Unasked;
        }
        let StateParts { header, certificate, parts } = parts;
        let assembly = match self.target.take() {
            // Keeps the leaves of parts that are the same in the later state.
            Some(Target { mut assembly, .. }) if header.height > assembly.height() => {
                hit("a transfer goes on with a later state");
                assembly.retarget(&header, parts).map(|()| assembly)
            }
            // The peer offers an older state than the one that is being fetched. The host lets the
            // request time out, and then asks the next peer.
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
        self.silent.clear();
        let target = Target { header, certificate, assembly, source: Some(from), others: BTreeSet::new() };
        self.records.push(TransferRecord::Begin(target.messages()));
        self.target = Some(target);
        Taken::Used
    }

    /// Handles the leaves of one part, sent by `from`.
    pub(crate) fn take_leaves(&mut self, from: ReplicaId, leaves: StateLeaves) -> Taken {
        let StateLeaves { height, index, leaves } = leaves;
        let index = usize::try_from(index).unwrap_or(usize::MAX);
        let Some(target) = self.target.as_mut().filter(|target| target.assembly.height() == height) else {
            return Taken::Unasked;
        };
        if self.leaves_asked.get(&index).is_none_or(|(peer, _)| *peer != from) {
            return Taken::Unasked;
        }
        self.leaves_asked.remove(&index);
        if target.assembly.accept(index, leaves.clone()).is_ok() {
            self.overdue = self.overdue.saturating_sub(1);
            self.records.push(TransferRecord::Add(leaves_message(height, index, leaves)));
            return Taken::Used;
        }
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

    /// Drops the list of parts after f + 1 peers have contradicted it. At least one of these peers
    /// is correct. So the sender of the list lied: the parts hash to the right root, but no correct
    /// member divides the state like that.
    fn reject_source(&mut self) {
        let Some(Target { source, others, .. }) = self.target.take() else { return };
        self.liars.retain(|peer| !others.contains(peer));
        self.liars.extend(source);
        self.leaves_asked.clear();
        self.silent.clear();
        self.records.push(TransferRecord::End);
    }

    /// If all parts have arrived, ends the transfer and returns the complete state.
    pub(crate) fn finish(&mut self) -> Option<Fetched> {
        let target = self.target.take()?;
        match target.assembly.finish() {
            Ok(state) => {
                // The host keeps the records of the transfer until the state is installed.
                *self = Self { records: std::mem::take(&mut self.records), ..Self::default() };
                Some(Fetched { header: target.header, certificate: target.certificate, state })
            }
            Err(assembly) => {
                self.target = Some(Target { assembly, ..target });
                None
            }
        }
    }

    /// Continues a transfer from the records that a host kept before a restart. Stored leaves can
    /// be used only if the list of parts was stored too.
    pub(crate) fn resume(&mut self, kept: Vec<CheckedMessage>) {
        let mut leaves = Vec::new();
        for message in kept {
            match message {
                CheckedMessage::StateParts(parts) => {
                    let StateParts { header, certificate, parts } = *parts;
                    let Ok(assembly) = Assembly::new(&header, parts) else { continue };
                    let (source, others) = (None, BTreeSet::new());
                    self.target = Some(Target { header, certificate, assembly, source, others });
                }
                CheckedMessage::StateLeaves(part) => leaves.push(part.leaves),
                _ => {}
            }
        }
        if let Some(target) = &mut self.target {
            hit("a transfer goes on after a restart");
            target.assembly.accept_all(leaves);
        }
    }

    /// Ends the transfer if this replica has committed all blocks up to the fetched state, and so
    /// does not need the state any more.
    pub(crate) fn drop_superseded(&mut self, committed: Seq) {
        if self.target.as_ref().is_some_and(|target| target.assembly.height() <= committed) {
            self.over();
        }
    }

    /// Ends the transfer and tells the host to remove the transfer's records.
    pub(crate) fn over(&mut self) {
        *self = Self { records: vec![TransferRecord::End], ..Self::default() };
    }

    /// The new records for the host to keep.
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
    /// The messages from which a host can restore this target.
    fn messages(&self) -> Vec<Message> {
        let parts = StateParts {
            header: self.header.clone(),
            certificate: self.certificate.clone(),
            parts: self.assembly.parts().to_vec(),
        };
        let height = self.header.height;
        let held = self.assembly.held();
        let leaves = held.map(|(index, leaves)| leaves_message(height, index, leaves.clone()));
        std::iter::once(Message::StateParts(Box::new(parts))).chain(leaves).collect()
    }
}

fn leaves_message(height: Seq, index: usize, leaves: PartLeaves) -> Message {
    let index = u32::try_from(index).unwrap_or(u32::MAX);
    Message::StateLeaves(Box::new(StateLeaves { height, index, leaves }))
}

fn fetch(fetch: Fetch) -> Message {
    Message::Notice(Notice::Fetch(fetch))
}

#[cfg(test)]
mod tests;
