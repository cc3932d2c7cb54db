//! Tracks problems with the links to other members, so that the log, `quorate status` and
//! `quorate why` can report them.

use crate::pipeline::channel::lock;
use quorate_types::ReplicaId;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Two nodes that use the same member's keys keep taking over each other's connections. After this
/// long without a takeover, this node assumes that one of the two has stopped.
const RIVALS_LIMIT: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct PeerFaults {
    /// The members that this node dials but cannot reach. Each entry holds the reason for the
    /// failure.
    unreachable: Mutex<BTreeMap<ReplicaId, String>>,
    /// The members whose keys are in use on two nodes. Each entry holds both nodes' addresses and
    /// the time when they last competed for the connection.
    rivals: Mutex<BTreeMap<ReplicaId, (Vec<String>, Instant)>>,
}

impl PeerFaults {
    /// Records why `peer` is unreachable. Returns true only for the first failure since `peer` was
    /// last connected, so that the caller logs the fault only once.
    pub(crate) fn unreachable(&self, peer: ReplicaId, reason: String) -> bool {
        lock(&self.unreachable).insert(peer, reason).is_none()
    }

    /// Records that `peer` has connected.
    pub(crate) fn connected(&self, peer: ReplicaId) {
        lock(&self.unreachable).remove(&peer);
    }

    /// Why this node cannot connect to `peer`. Empty if this node can connect, or if `peer` has
    /// the lower index.
    pub(crate) fn why_unreachable(&self, peer: ReplicaId) -> String {
        lock(&self.unreachable).get(&peer).cloned().unwrap_or_default()
    }

    /// Records that two nodes use the keys of `member`. Returns whether the conflict is new, so
    /// that the caller logs it only once.
    pub(crate) fn compete(&self, member: ReplicaId, mut addresses: Vec<String>, now: Instant) -> bool {
        addresses.sort();
        let previous = lock(&self.rivals).insert(member, (addresses, now));
        previous.is_none_or(|(_, at)| now.duration_since(at) > RIVALS_LIMIT)
    }

    /// Whether two nodes use the keys of `member`.
    pub(crate) fn has_rivals(&self, member: ReplicaId, now: Instant) -> bool {
        lock(&self.rivals).get(&member).is_some_and(|(_, at)| now.duration_since(*at) <= RIVALS_LIMIT)
    }

    /// The addresses of the two nodes that use the keys of `member`. Empty if only one node uses
    /// them. Also empty if `member` is this node itself: a node never learns the address of the
    /// other node that uses its keys.
    pub(crate) fn rivals(&self, member: ReplicaId, now: Instant) -> Vec<String> {
        let rivals = lock(&self.rivals);
        let present = rivals.get(&member).filter(|(_, at)| now.duration_since(*at) <= RIVALS_LIMIT);
        present.map(|(addresses, _)| addresses.clone()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_names_an_unreachable_member_once_for_each_lost_connection() {
        let (faults, peer) = (PeerFaults::default(), ReplicaId::new(2));
        assert!(faults.unreachable(peer, "unknown host".to_owned()));
        assert!(!faults.unreachable(peer, "no answer".to_owned()));
        assert_eq!(faults.why_unreachable(peer), "no answer");
        faults.connected(peer);
        assert_eq!(faults.why_unreachable(peer), "");
        assert!(faults.unreachable(peer, "no answer".to_owned()));
    }

    #[test]
    fn rivals_are_named_until_one_of_them_stops() {
        let (faults, member, start) = (PeerFaults::default(), ReplicaId::new(1), Instant::now());
        let addresses = || vec!["b:1".to_owned(), "a:1".to_owned()];
        assert!(faults.compete(member, addresses(), start));
        let later = start + RIVALS_LIMIT;
        assert!(!faults.compete(member, addresses(), later), "the log names this fault already");
        assert_eq!(faults.rivals(member, later + RIVALS_LIMIT), ["a:1", "b:1"]);
        assert!(faults.has_rivals(member, later + RIVALS_LIMIT));
        let over = later + RIVALS_LIMIT + Duration::from_secs(1);
        assert!(faults.rivals(member, over).is_empty() && !faults.has_rivals(member, over));
        assert!(faults.compete(member, addresses(), over));
    }
}
