//! Finds out whether another node uses this node's keys.
//!
//! Members with lower indices dial this node. If another node has the same keys, these members may
//! dial the other node and never notice this one. So if one of these members stays disconnected,
//! this node *knocks*: it opens a probe connection, which the member closes at once. A member that
//! is already connected to the other node sees the same keys at two addresses. In that case, the
//! member closes the probe connection with an error code that tells this node about the conflict.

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
/// This node knocks after this many checks in a row have found no connection. Together, those
/// checks take longer than the idle timeout. If this node has restarted, the member has therefore
/// dropped the connection from before the restart, and cannot mistake it for a second node.
const LOOKS_BEFORE_KNOCK: u32 = 15;
/// After a knock, this node waits for this many further checks before it knocks again.
const LOOKS_BETWEEN_KNOCKS: u32 = 10;
/// The minimum age of a connection that counts as evidence of a second node with the same keys. A
/// node knocks only after it has been disconnected for longer than this. So if an older connection
/// is still alive, it belongs to a different node.
const MIN_AGE: Duration = Duration::from_secs(10);

/// Knocks at `peer`, a member with a lower index, whenever `peer` has been disconnected for some
/// time. Runs until the endpoint closes.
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

/// Whether a knock and an existing connection come from different nodes. The knock comes from the
/// address `new`. The connection comes from `old` and was opened at `since`.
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
