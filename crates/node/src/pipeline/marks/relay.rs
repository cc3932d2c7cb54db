//! Fetches a peer's mark for a client's own nonce, so that the client needs only this gateway (X1).
//!
//! Each such mark costs the peer a signature. So only a window of requests is on its way to each peer, and the
//! clients' connections take turns for its places.

use super::{Marks, Replica, wire::Frame};
use crate::pipeline::channel::lock;
use quorate_proof::Nonce;
use quorate_types::{ReplicaId, Seq, Signature};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

/// How many requests may be on their way to one peer.
pub(super) const WINDOW: usize = 16;
/// How long a peer may take. Clients call a gateway silent after 2 s.
const PATIENCE: Duration = Duration::from_millis(1_500);

/// A semaphore with `N` places for each peer. A silent peer then holds up no request to another.
#[derive(Clone, Default)]
pub(crate) struct Places<const N: usize>(Arc<Mutex<BTreeMap<ReplicaId, Arc<Semaphore>>>>);

impl<const N: usize> Places<N> {
    async fn take(&self, peer: ReplicaId) -> Option<OwnedSemaphorePermit> {
        let places = lock(&self.0).entry(peer).or_insert_with(|| Arc::new(Semaphore::new(N))).clone();
        places.acquire_owned().await.ok()
    }
}

/// Each connection has one. It lets one of the connection's requests at a time wait for a window.
pub(crate) type RelayTurn = Places<1>;

/// A request keeps its place when its client has gone, or cancelling would widen the window.
struct Asked {
    of: (ReplicaId, Nonce),
    until: Instant,
    is_sent: bool,
    reply: oneshot::Sender<(Seq, Signature)>,
    _place: OwnedSemaphorePermit,
}

#[derive(Default)]
pub(super) struct Relay {
    windows: Places<WINDOW>,
    /// Oldest first.
    asked: Mutex<Vec<Asked>>,
    is_wanted: Notify,
}

impl Relay {
    /// Passes a peer's answer to the client that has asked for it, if any.
    pub(super) fn deliver(&self, of: (ReplicaId, Nonce), mark: (Seq, Signature)) {
        let found = lock(&self.asked).extract_if(.., |asked| asked.of == of).next();
        _ = found.map(|asked| asked.reply.send(mark));
    }

    /// Sends the requests, and frees the places of those that get no answer.
    pub(super) async fn run(&self, replica: &impl Replica) {
        loop {
            let next = {
                let (mut all, now) = (lock(&self.asked), Instant::now());
                all.retain(|asked| asked.until > now);
                for asked in all.iter_mut().filter(|asked| !asked.is_sent) {
                    asked.is_sent = true;
                    replica.send(asked.of.0, Frame::Ask(asked.of.1).encode());
                }
                all.first().map(|asked| asked.until)
            };
            match next {
                Some(until) => _ = timeout_at(until, self.is_wanted.notified()).await,
                None => self.is_wanted.notified().await,
            }
        }
    }
}

impl Marks {
    /// What `peer` answers to `nonce`, unverified. `None` if it is away or silent.
    pub(crate) async fn relay(
        &self,
        peer: ReplicaId,
        nonce: Nonce,
        turn: &RelayTurn,
    ) -> Option<(Seq, Signature)> {
        if !lock(&self.mail).peers.contains(&peer) {
            return None;
        }
        let ask = async {
            let turn = turn.take(peer).await?;
            let place = self.relay.windows.take(peer).await?;
            drop(turn);
            let ((reply, answer), until) = (oneshot::channel(), Instant::now() + PATIENCE);
            let asked = Asked { of: (peer, nonce), until, is_sent: false, reply, _place: place };
            lock(&self.relay.asked).push(asked);
            self.relay.is_wanted.notify_one();
            answer.await.ok()
        };
        timeout(PATIENCE, ask).await.ok()?
    }
}
