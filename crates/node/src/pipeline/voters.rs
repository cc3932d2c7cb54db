//! Counts the members that vote, for the status, the readiness check and the metrics.
//!
//! A link does not show whether its peer votes, and an idle ledger has no votes to count. So each member tells its
//! peers. A faulty one can only lie about itself.

use crate::pipeline::channel::lock;
use crate::pipeline::shared::{Published, Shared};
use quorate_network::{Network, Stream};
use quorate_pbft::Phase;
use quorate_types::ReplicaId;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

const VOTES: &[u8] = b"VOT+";
const ABSTAINS: &[u8] = b"VOT-";
/// A shorter pause in a member's voting is not worth telling.
const LEAST_PAUSE: Duration = Duration::from_secs(1);
/// How often a member looks whether its signer has gone or returned, and repeats what it has told. A full queue
/// may have dropped that.
const INTERVAL: Duration = Duration::from_secs(1);

/// What the peers say about themselves.
#[derive(Default)]
pub(crate) struct Voters {
    /// Whether each connected peer abstains.
    abstains: Mutex<BTreeMap<ReplicaId, bool>>,
    /// There is a new peer to tell, or a new phase to tell of.
    pub(super) news: Notify,
}

impl Voters {
    pub(crate) fn connected(&self, peer: ReplicaId) {
        lock(&self.abstains).insert(peer, false);
        self.news.notify_one();
    }

    pub(crate) fn disconnected(&self, peer: ReplicaId) {
        lock(&self.abstains).remove(&peer);
    }

    /// Takes a frame from `peer` if it says whether the peer votes, and returns whether it does so.
    pub(crate) fn receive(&self, peer: ReplicaId, frame: &[u8]) -> bool {
        let is_known = frame == VOTES || frame == ABSTAINS;
        if is_known {
            lock(&self.abstains).insert(peer, frame == ABSTAINS);
        }
        is_known
    }

    pub(crate) fn abstains(&self, peer: ReplicaId) -> bool {
        lock(&self.abstains).get(&peer) == Some(&true)
    }
}

impl Published {
    /// Whether `peer` is connected and alive. The link to a dead member stays open for 10 s.
    pub(crate) fn hears(&self, peer: ReplicaId) -> bool {
        self.rtts.contains_key(&peer) && !self.silent.contains(&peer)
    }
}

impl Shared {
    /// Whether this member votes. A standby that follows its primary does its part too.
    fn votes(&self, phase: Phase) -> bool {
        let does_its_part = match self.is_standby() {
            true => matches!(phase, Phase::Normal | Phase::Learner),
            false => phase == Phase::Normal && self.signer.why_away().is_none(),
        };
        does_its_part && !self.is_sealed
    }

    /// How many members vote, among this one and those that it hears.
    pub(crate) fn voting(&self, published: &Published) -> usize {
        let peers =
            self.other_members().filter(|peer| published.hears(*peer) && !self.voters.abstains(*peer));
        match (peers.count(), self.votes(published.shown().phase)) {
            // Without its primary, a standby must not pass for a quorum of one.
            (0, _) if self.is_standby() => 0,
            (peers, own) => peers + usize::from(own),
        }
    }
}

/// Tells the peers whether this member votes, until the future is dropped.
pub(crate) async fn tell(shared: &Shared, network: &Network) {
    let mut paused = None;
    loop {
        let _ = timeout(INTERVAL, shared.voters.news.notified()).await;
        let published = shared.published();
        paused = paused.or(Some(Instant::now())).filter(|_| !shared.votes(published.status.phase));
        let has_lasted = paused.is_some_and(|since| since.elapsed() >= LEAST_PAUSE);
        let frame = if has_lasted && !shared.votes(published.shown().phase) { ABSTAINS } else { VOTES };
        let peers = Vec::from_iter(lock(&shared.voters.abstains).keys().copied());
        for peer in peers {
            network.send(peer, Stream::Votes, frame.to_vec().into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_abstains_only_while_it_says_so() {
        let (voters, peer) = (Voters::default(), ReplicaId::new(1));
        voters.connected(peer);
        assert!(!voters.abstains(peer) && !voters.receive(peer, b"VOT-?"));
        assert!(voters.receive(peer, ABSTAINS) && voters.abstains(peer));
        assert!(voters.receive(peer, VOTES) && !voters.abstains(peer));
        voters.receive(peer, ABSTAINS);
        voters.connected(peer);
        assert!(!voters.abstains(peer), "what a peer has said ends with its link");
    }
}
