//! Flow control: which requests to forward, how many to propose, and when to send a large message again.
//!
//! This part affects speed and liveness, but not safety. It reads the protocol's state through [`Facts`], and cannot
//! sign, write the log or change a slot.
//!
//! - A request waits in the [`pool`] until the forward window has room for its [`weight`], and its key is
//!   within its share ([`senders`]). [`forwarding`] then sends it to the primary, as far as the [`uplink`]
//!   allows. If the primary does not order it, [`forwarding`] rebroadcasts it to the other members.
//! - [`batching`] tells the primary when to propose, and what, within the proposal window.
//! - [`copies`] holds back a message that may still be on its way, and [`arrivals`] keeps the receiver from
//!   asking for it. Both use a [`signal`]. [`responders`] picks one peer to send what all of them have.
//!
//! The *forward window* and the *proposal window* are congestion windows, as in TCP ([`window`]). They limit
//! bytes and estimated work, and are unrelated to PBFT's window of slots. Each is the *minimum window* plus
//! the weight that has finished within the last *horizon*, which is T in clause C6.

mod arrivals;
mod batching;
pub(crate) mod copies;
pub(crate) mod forwarding;
pub(crate) mod pool;
pub(crate) mod responders;
mod senders;
pub(crate) mod signal;
mod uplink;
pub(crate) mod weight;
mod window;

use crate::facts::Facts;
use crate::measured::Measured;
use arrivals::Arrivals;
use batching::BatchTimer;
use copies::Copies;
use forwarding::Forwarder;
use pool::RequestPool;
use quorate_crypto::HashedBatch;
use quorate_types::{Message, Parameters, ReplicaId};
use responders::Responders;
use std::sync::Arc;
use std::time::Duration;

/// Sends messages to single peers. This is the only part of the outbox that flow control can use.
pub trait Post {
    /// Sends `message` to the peer `to`.
    fn send(&mut self, to: ReplicaId, message: Message);
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Flow {
    pub(crate) pool: RequestPool,
    batch_timer: BatchTimer,
    links: Measured<Links>,
}

/// What is under way between this replica and its peers.
#[derive(Clone, Debug, Default)]
struct Links {
    /// The round trip to the median peer, without queues.
    round_trip: Duration,
    forwarder: Forwarder,
    copies: Copies,
    arrivals: Arrivals,
    responders: Responders,
}

impl Flow {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        Self {
            pool: RequestPool::new(parameters),
            batch_timer: BatchTimer::default(),
            links: Measured::default(),
        }
    }

    pub(crate) fn round_trip(&self) -> Duration {
        self.links.round_trip
    }

    pub(crate) fn set_round_trip(&mut self, round_trip: Duration) {
        self.links.round_trip = round_trip;
    }

    pub(crate) fn copies(&mut self) -> &mut Copies {
        &mut self.links.copies
    }

    /// Forgets what was under way to and from the last primary. Returns the batches that it left uncommitted.
    pub(crate) fn begin_view(&mut self, facts: &Facts<'_>) -> Vec<Arc<HashedBatch>> {
        self.batch_timer = BatchTimer::default();
        self.links.copies.begin_view();
        self.links.forwarder.begin_view();
        self.links.arrivals.begin_view(facts.primary());
        self.pool.begin_view(facts.progress.committed())
    }

    /// A new connection to `peer` has lost what was on the old one. Returns how many announced bytes that was.
    pub(crate) fn reconnected(&mut self, facts: &Facts<'_>, peer: ReplicaId) -> usize {
        self.links.copies.reconnected(peer);
        self.links.responders.reconnected(peer);
        self.lose_announcements(facts, peer)
    }
}
