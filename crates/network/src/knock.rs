//! Finds out whether another node uses this node's keys.
//!
//! Normally this node waits for each member with a lower index to dial it. If a duplicate node has
//! the same keys, the member may dial the duplicate instead. Neither node would then notice the
//! conflict. So when such a member stays disconnected, this node *knocks*: it opens a probe
//! connection, which the member closes at once. If the member is already connected to a duplicate,
//! it now sees the same keys at two addresses. It then closes the probe connection with an error
//! code that reports the conflict.

use crate::dial::connect;
use crate::link::HANDSHAKE_TIMEOUT;
use crate::network::{NetworkEvent, Shared, is_replaced};
use quinn::Endpoint;
use quorate_types::ReplicaId;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How often this node checks whether a member is connected.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How many times in a row this node must find a member disconnected before it knocks (opens a
/// probe connection). The total wait must be longer than the idle timeout of a connection.
/// Otherwise, after a restart of this node, the member could still hold this node's old connection
/// and mistake it for a second node with the same keys.
const LOOKS_BEFORE_KNOCK: u32 = 15;
/// How many more times this node must find a member disconnected before it repeats a knock (a probe
/// connection to that member).
const LOOKS_BETWEEN_KNOCKS: u32 = 10;
/// When a member receives a knock (a probe connection), it may already have a connection with the
/// same keys. That connection proves that a second node uses the keys only if it is at least this
/// old. A node knocks only after it has been disconnected for longer than `MIN_AGE`, so a live
/// connection of that age cannot belong to the knocking node.
const MIN_AGE: Duration = Duration::from_secs(10);

/// Opens a probe connection to `peer` whenever `peer` has been disconnected for some time. `peer`
/// must have a lower index than this node, so normally `peer` is the side that dials. Runs until
/// the endpoint closes.
pub(crate) async fn knock(endpoint: Endpoint, shared: Arc<Shared>, peer: ReplicaId) {
    let mut closing = shared.closing.subscribe();
    let mut silent = 0;
    while tokio::time::timeout(LOOK_INTERVAL, closing.wait_for(|closing| *closing)).await.is_err() {
        silent = if shared.is_connected(peer) { 0 } else { silent + 1 };
        if silent < LOOKS_BEFORE_KNOCK {
            continue;
        }
        silent -= LOOKS_BETWEEN_KNOCKS;
        let answer = async {
            let connection = connect(&endpoint, &shared, peer).await.ok()?;
            tokio::time::timeout(HANDSHAKE_TIMEOUT, connection.closed()).await.ok()
        };
        let answer = tokio::select! {
            answer = answer => answer,
            _ = closing.wait_for(|closing| *closing) => return,
        };
        if answer.is_some_and(|closed| is_replaced(&closed)) {
            let _ = shared.events.send(NetworkEvent::Replaced { peer }).await;
        }
    }
}

/// Whether a knock (a probe connection) and an existing connection come from two different nodes
/// that use the same keys. `new` is the source address of the knock. `old` is the source address of
/// the existing connection, and `since` is the time when that connection was opened.
pub(crate) fn is_rival((old, since): (SocketAddr, Instant), new: SocketAddr, now: Instant) -> bool {
    old != new && now.duration_since(since) >= MIN_AGE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_at_another_address_beside_a_lasting_connection_is_a_rival() {
        let address = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let (since, old) = (Instant::now(), address(1));
        assert!(is_rival((old, since), address(2), since + MIN_AGE));
        assert!(!is_rival((old, since), old, since + MIN_AGE), "the node itself knocks");
        let soon = since + MIN_AGE - Duration::from_millis(1);
        assert!(!is_rival((old, since), address(2), soon), "the node has just been connected");
    }
}
