//! How a replica takes in client requests, forwards them, and removes them from its pool (C2).

use crate::outbox::Outbox;
use crate::replica::Replica;
use crate::verdict::Verdict;
use quorate_crypto::{HashedTransaction, Signer, Verified};
use quorate_types::{
    LedgerTime, Message, Monotonic, Now, ReplicaId, Seq, SignedTransaction, TransactionId, limits,
};

impl<S: Signer> Replica<S> {
    /// Whether the request pool holds the transaction `id`.
    pub fn has_request(&self, id: &TransactionId) -> bool {
        self.pool.contains(id)
    }

    /// C2: takes in requests that clients submitted to this replica.
    pub(crate) fn on_requests(
        &mut self,
        now: Now,
        requests: Vec<Verified<HashedTransaction>>,
        out: &mut Outbox,
    ) -> Verdict {
        let mut verdict = Verdict::Accepted;
        let mut admitted = Vec::new();
        for request in requests {
            let request = request.into_inner();
            match self.pool.insert(request.clone(), None, now.monotonic) {
                Ok(()) => admitted.push(request.signed().clone()),
                Err(ignored) => verdict = Verdict::Ignored(ignored),
            }
        }
        self.forward_at_once(admitted, out);
        verdict
    }

    /// C2: forwards new requests at once: to the primary, or to all members while this replica
    /// suspects the primary or is between two views.
    fn forward_at_once(&mut self, transactions: Vec<SignedTransaction>, out: &mut Outbox) {
        if !self.view.is_active() || self.doubts_primary() {
            for forward in self.forwards(transactions) {
                out.broadcast(forward);
            }
        } else if self.primary() != self.me() {
            for forward in self.forwards(transactions) {
                out.send(self.primary(), forward);
            }
        }
    }

    /// Divides `transactions` among FORWARDs that are no larger than a batch. A peer would close the
    /// connection if it got a larger message (M4).
    pub(crate) fn forwards(&self, transactions: Vec<SignedTransaction>) -> Vec<Message> {
        let mut groups: Vec<Vec<SignedTransaction>> = Vec::new();
        let mut room = 0;
        for transaction in transactions {
            let bytes = transaction.size() + limits::TRANSACTION_ENCODING_BYTES;
            match groups.last_mut().filter(|_| bytes <= room) {
                Some(group) => group.push(transaction),
                None => {
                    groups.push(vec![transaction]);
                    room = self.config.parameters.block_max_bytes as usize;
                }
            }
            room = room.saturating_sub(bytes);
        }
        groups.into_iter().map(Message::Forward).collect()
    }

    /// C2: takes in requests that a peer forwards. If the peer is not the primary, this replica
    /// forwards the requests at once, like those of its own clients.
    pub(crate) fn on_forward(
        &mut self,
        now: Now,
        from: ReplicaId,
        transactions: Vec<HashedTransaction>,
        out: &mut Outbox,
    ) -> Verdict {
        let mut verdict = Verdict::Accepted;
        let mut admitted = Vec::new();
        for transaction in transactions {
            match self.pool.insert(transaction.clone(), Some(from), now.monotonic) {
                Ok(()) => admitted.push(transaction.signed().clone()),
                Err(ignored) => verdict = Verdict::Ignored(ignored),
            }
        }
        if self.view.is_active() && self.primary() != from {
            self.forward_at_once(admitted, out);
        }
        verdict
    }

    /// C2: periodically forwards unproposed requests to all members, at a bounded rate.
    pub(crate) fn on_forward_timer(&mut self, now: Now, out: &mut Outbox) {
        let delay = u64::try_from(self.config.tuning.forward.as_micros()).unwrap_or(u64::MAX);
        self.forward_older(Monotonic(now.monotonic.0.saturating_sub(delay)), now, out);
    }

    /// V12: broadcasts the requests that a slow primary has not proposed, so that all members
    /// notice the delay.
    pub(crate) fn forward_unordered(&mut self, now: Now, out: &mut Outbox) {
        let delay = u64::try_from(self.config.tuning.order_least.as_micros()).unwrap_or(u64::MAX);
        self.forward_older(Monotonic(now.monotonic.0.saturating_sub(delay)), now, out);
    }

    /// Broadcasts the unproposed requests that have not been forwarded since `until`.
    pub(crate) fn forward_older(&mut self, until: Monotonic, now: Now, out: &mut Outbox) {
        const MAX_FORWARDED: usize = 256;
        // More than one batch of repetitions would delay the proposals of an overloaded ledger.
        let most = (MAX_FORWARDED, self.config.parameters.block_max_bytes as usize);
        let overdue = self.pool.forward_overdue(until, now.monotonic, most);
        for forward in self.forwards(overdue) {
            out.broadcast(forward);
        }
    }

    /// C2: removes the requests of an executed block, and all other requests with a transaction
    /// number that the block used up.
    pub(crate) fn release_requests(
        &mut self,
        now: Now,
        seq: Seq,
        consumed: &[quorate_types::TransactionNonce],
    ) {
        let slot = self.slots.get(&seq);
        let batch =
            slot.and_then(|slot| slot.committed.and_then(|digest| slot.batches.get(&digest))).cloned();
        for id in batch.iter().flat_map(|batch| batch.ids()) {
            self.pool.remove(id);
        }
        for number in consumed {
            self.pool.remove_nonce(number);
        }
        self.drop_expired(now);
    }

    /// F15: removes expired requests. Expiry is checked against ledger time, and also against this
    /// replica's clock minus twice the allowed skew. If such requests stayed in the pool, they
    /// would keep the request timer running, although no primary can serve them.
    pub(crate) fn drop_expired(&mut self, now: Now) {
        let by_clock = LedgerTime(now.wall.0).minus_millis(2 * self.config.parameters.max_clock_skew_ms);
        self.pool.remove_expired(self.progress.ledger_time().max(by_clock));
    }
}
