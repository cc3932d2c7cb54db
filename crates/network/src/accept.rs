//! Accepts the connections that other members open. The TLS verifier refuses non-members.

use crate::identity::key_of;
use crate::link::{CONNECTED, HANDSHAKE_TIMEOUT, serve};
use crate::network::{NetworkEvent, REPLACED, Shared};
use crate::socket::plain;
use quinn::{Connection, Endpoint};
use quorate_types::ReplicaId;
use rustls::pki_types::CertificateDer;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// How many incoming handshakes may run at the same time. Further connections are refused.
const MAX_HANDSHAKES: usize = 1_024;
/// When the number of running handshakes exceeds this limit, a new peer must first prove that it
/// receives packets at its address (QUIC Retry).
const HANDSHAKES_BEFORE_RETRY: usize = 64;
/// A working connection receives a packet within this time, if only to keep it alive.
const SIGN_OF_LIFE: Duration = Duration::from_secs(3);

pub(crate) async fn accept(endpoint: Endpoint, shared: Arc<Shared>) {
    let handshakes = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    while let Some(incoming) = endpoint.accept().await {
        let is_busy = handshakes.available_permits() < MAX_HANDSHAKES - HANDSHAKES_BEFORE_RETRY;
        if is_busy && incoming.may_retry() && !incoming.remote_address_validated() {
            // Send the peer a token, which the peer must return to prove its address. Until the
            // token comes back, this node keeps no state for the peer.
            let _ = incoming.retry();
            continue;
        }
        let Ok(permit) = handshakes.clone().try_acquire_owned() else {
            incoming.refuse();
            continue;
        };
        let shared = shared.clone();
        tokio::spawn(async move {
            let address = plain(incoming.remote_address());
            let connected = tokio::time::timeout(HANDSHAKE_TIMEOUT, incoming).await;
            let reason = match connected {
                Ok(Ok(connection)) => match member_of(&connection, &shared) {
                    Some(peer) => {
                        drop(permit);
                        if peer < shared.me || makes_way(&shared, peer, &connection).await {
                            let _ = serve(shared, peer, connection, false).await;
                        }
                        return;
                    }
                    None => {
                        connection.close(1u8.into(), b"the key belongs to no member");
                        "its key belongs to no member".to_owned()
                    }
                },
                Ok(Err(error)) => error.to_string(),
                Err(_) => "it did not complete the handshake in time".to_owned(),
            };
            let _ = shared.events.send(NetworkEvent::Refused { address, reason }).await;
        });
    }
}

fn member_of(connection: &Connection, shared: &Shared) -> Option<ReplicaId> {
    let identity = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    let [key] = identity.as_slice() else { return None };
    shared.members.by_transport_key(&key_of(key.as_ref())?)
}

/// Whether `new`, which a member with a higher index has opened, may become the link. If there is a link
/// already, the member has either died and come back, or runs twice.
async fn makes_way(shared: &Shared, peer: ReplicaId, new: &Connection) -> bool {
    let Some((old, since)) = shared.link(peer) else { return true };
    // With a younger link, both sides may just have dialled at once.
    let is_settled = since.elapsed() >= 2 * HANDSHAKE_TIMEOUT;
    let Ok(_only_one) = shared.peers[peer.index()].contest.try_lock() else { return false };
    let received = || old.stats().udp_rx.datagrams;
    let before = received();
    if tokio::time::timeout(SIGN_OF_LIFE, old.closed()).await.is_ok() || received() == before {
        old.close(1u8.into(), b"it was silent, and the member has dialled again");
        return true;
    }
    let addresses = [old.remote_address(), new.remote_address()].map(plain);
    if is_settled && addresses[0] != addresses[1] {
        new.close(REPLACED.into(), b"another node has the same keys");
        let _ = shared.events.send(NetworkEvent::Rivals { peer, addresses }).await;
    } else {
        new.close(1u8.into(), CONNECTED.as_bytes());
    }
    false
}
