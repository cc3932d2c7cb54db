//! How a replica takes in requests, and removes them from its pool (C2).

use crate::facts::facts;
use crate::outbox::Outbox;
use crate::replica::Replica;
use crate::timers::Timer;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::{HashedTransaction, Signer};
use quorate_types::{Now, ReplicaId, TransactionId, TransactionNonce};

impl<S: Signer> Replica<S> {
    /// Whether the transaction `id` waits here for execution.
    pub fn has_request(&self, id: &TransactionId) -> bool {
        self.flow.pool.contains(id)
    }

    /// Whether this replica answers for a request with `nonce`. Either a block then uses the nonce, or
    /// [`Self::dropped`] names the request.
    pub fn has_nonce(&self, nonce: TransactionNonce) -> bool {
        self.flow.pool.has_own(nonce)
    }

    /// The requests that the last input removed without an outcome. The host must answer their clients (C5).
    pub fn dropped(&self) -> &[HashedTransaction] {
        self.flow.pool.dropped()
    }

    /// C2: takes in requests from clients, or from the peer `from`. The primary queues a peer's requests for
    /// a proposal (C6). Any other replica takes them as a rebroadcast, and treats them as its own (C7).
    pub(crate) fn on_requests(
        &mut self,
        now: Now,
        from: Option<ReplicaId>,
        requests: impl IntoIterator<Item = HashedTransaction>,
    ) -> Verdict {
        let (leads, now) = (self.is_primary() && self.view.is_active(), now.monotonic);
        let mut verdict = Verdict::Accepted;
        for request in requests {
            let asked = &request.signed().transaction;
            let taken = match from {
                // Backups would refuse its batch (N2).
                _ if !asked.within_limits(self.config.parameters.max_transaction_bytes) => {
                    Err(Ignored::Invalid)
                }
                Some(member) if leads => self.flow.pool.insert_forwarded(request, member, now),
                _ => self.flow.pool.insert(request, from, now),
            };
            verdict = taken.map_or_else(Verdict::Ignored, |()| verdict);
        }
        verdict
    }

    /// F15: removes expired requests from the pool. A request is expired once ledger time has
    /// passed its `valid_until`. It also counts as expired once the local clock is past
    /// `valid_until` by more than twice the allowed clock skew. An expired request can never be
    /// executed. If it stayed in the pool, the request timer would expire and this replica would
    /// suspect a correct primary.
    pub(crate) fn drop_expired(&mut self, now: Now) {
        self.flow.pool.remove_expired(self.facts().surely_past(now));
    }

    /// C6: forwards the requests that flow control lets go.
    pub(crate) fn forward_waiting(&mut self, now: Now, out: &mut Outbox) {
        if let Some(at) =
            self.flow.forward_waiting(&facts!(self), self.monitor.reading(now.monotonic), now, out)
        {
            self.timers.set_no_later(Timer::Forward, at);
        }
    }

    /// C7, V14: rebroadcasts the requests that have waited too long.
    pub(crate) fn on_forward_timer(&mut self, now: Now, out: &mut Outbox) {
        let facts = &facts!(self);
        self.flow.rebroadcast_again(
            facts,
            self.monitor.forwarded_are_late(facts, &self.flow, now.monotonic),
            now,
            out,
        );
        // A member that waits alone may hold its requests in proposals of the old view that never commit.
        let waits_alone = !self.view.is_active() && !self.quorum_has_left();
        if self.monitor.judges_service() || waits_alone {
            self.flow.rebroadcast_late(facts, self.monitor.rebroadcast_ages(facts, now.monotonic), now, out);
        }
    }
}
