//! Detects when two nodes use the keys of one member.
//!
//! The newest connection of a member replaces the previous one. So two nodes with the same keys
//! keep displacing each other. In contrast, a node that has restarted or moved replaces the
//! connection only once.

use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::Instant;

/// If a displaced node takes its connection back within this time, that counts as a *return*. A
/// displaced node that is still running dials again within 2 s, well inside this limit.
const RETURN_LIMIT: Duration = Duration::from_secs(10);
/// If a displaced node takes its connection back this many times in a row, two nodes must be using
/// the same keys. Once is not enough: a single node may have moved to another address and back.
const MIN_RETURNS: u32 = 2;

#[derive(Debug, Default)]
pub(crate) struct Rivals {
    /// The address that most recently lost its connection, and the time of that loss.
    lost: Option<(SocketAddr, Instant)>,
    returns: u32,
}

impl Rivals {
    /// Records that a connection from `new` has replaced a working connection from `old`. Returns
    /// whether two nodes compete for the connection.
    pub(crate) fn replaced(&mut self, old: SocketAddr, new: SocketAddr, now: Instant) -> bool {
        let is_back = |(lost, at)| old != new && lost == new && now.duration_since(at) <= RETURN_LIMIT;
        self.returns = if self.lost.is_some_and(is_back) { self.returns + 1 } else { 0 };
        self.lost = Some((old, now));
        self.returns >= MIN_RETURNS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    #[test]
    fn two_nodes_take_the_connection_from_each_other() {
        let (mut rivals, now) = (Rivals::default(), Instant::now());
        let (a, b) = (address(1), address(2));
        assert!(!rivals.replaced(a, b, now), "a node that moves has no rival");
        assert!(!rivals.replaced(b, a, now), "a node that moves back has no rival");
        assert!(rivals.replaced(a, b, now));
        assert!(rivals.replaced(b, a, now + RETURN_LIMIT));
        assert!(!rivals.replaced(a, b, now + 3 * RETURN_LIMIT), "a return after this time shows no rival");
    }

    #[test]
    fn a_node_that_starts_again_and_again_is_alone() {
        let (mut rivals, now) = (Rivals::default(), Instant::now());
        for port in 1..9 {
            assert!(
                !rivals.replaced(address(port), address(port + 1), now),
                "a node that starts at a new port has no rival"
            );
            assert!(
                !rivals.replaced(address(port + 1), address(port + 1), now),
                "a node that starts at its old port has no rival"
            );
        }
    }
}
