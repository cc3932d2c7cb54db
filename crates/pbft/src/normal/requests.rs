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

    /// Whether the request pool holds any transaction with `nonce`.
    pub fn has_nonce(&self, nonce: quorate_types::TransactionNonce) -> bool {
        self.pool.contains_nonce(nonce)
    }

    /// C2: takes in requests that clients submitted to this replica.
    pub(crate) fn on_requests(
        &mut self,
        now: Now,
        requests: Vec<Verified<HashedTransaction>>,
        out: &mut Outbox,
    ) -> Verdict {
        self.admit(now, None, requests.into_iter().map(Verified::into_inner), out)
    }

    /// C2: adds `requests` to the pool, and forwards the new ones to the primary at once. If this
    /// replica suspects the primary or is changing views, it sends them to all members instead.
    ///
    /// `from` is the peer that forwarded the requests, or `None` if they came from clients.
    /// Requests from a peer are not forwarded again in two cases: that peer is the primary, or a
    /// view change is in progress.
    fn admit(
        &mut self,
        now: Now,
        from: Option<ReplicaId>,
        requests: impl IntoIterator<Item = HashedTransaction>,
        out: &mut Outbox,
    ) -> Verdict {
        let to_all = !self.view.is_active() || self.doubts_primary();
        let passes_on = (to_all || !self.is_primary())
            && from.is_none_or(|from| self.view.is_active() && self.primary() != from);
        let mut verdict = Verdict::Accepted;
        let mut admitted = Vec::new();
        self.forget_certified_requests(now);
        for request in requests {
            let copy = passes_on.then(|| request.signed().clone());
            match self.pool.insert(request, from, now.monotonic) {
                Ok(()) => admitted.extend(copy),
                Err(ignored) => verdict = Verdict::Ignored(ignored),
            }
        }
        for forward in self.forwards(admitted) {
            if to_all { out.broadcast(forward) } else { out.send(self.primary(), forward) }
        }
        verdict
    }

    /// Splits `transactions` into FORWARD messages, each at most the size of a batch. A peer would
    /// close the connection if it received a larger message (M4).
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

    /// C2: handles requests forwarded by peer `from`.
    pub(crate) fn on_forward(
        &mut self,
        now: Now,
        from: ReplicaId,
        transactions: Vec<HashedTransaction>,
        out: &mut Outbox,
    ) -> Verdict {
        self.admit(now, Some(from), transactions, out)
    }

    /// C2: runs periodically, and forwards to all members the requests that the primary has not
    /// proposed yet. Each run forwards only a limited amount.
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

    /// Forwards overdue requests to all members. A request is overdue if the primary has not
    /// proposed it, and this replica last forwarded it at or before the time `until`.
    pub(crate) fn forward_older(&mut self, until: Monotonic, now: Now, out: &mut Outbox) {
        const MAX_FORWARDED: usize = 256;
        // Resend at most one batch's worth of bytes. Under overload, sending more would delay the
        // proposals.
        let most = (MAX_FORWARDED, self.config.parameters.block_max_bytes as usize);
        let overdue = self.pool.forward_overdue(until, now.monotonic, most);
        for forward in self.forwards(overdue) {
            out.broadcast(forward);
        }
    }

    /// C2: removes the requests of the executed block `seq` from the pool. `consumed` lists the
    /// nonces (sender, session and number) that the block has used up. Other requests with these
    /// nonces can never be executed, so they are removed too.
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
        if let Some(batch) = batch {
            self.pool.note_executed(seq, &batch.batch().transactions);
        }
        self.forget_certified_requests(now);
        self.drop_expired(now);
    }

    /// C2: frees the quota that the requests of certified blocks have used.
    fn forget_certified_requests(&mut self, now: Now) {
        let certified = self.attestations.proven().max(self.progress.stable_checkpoint());
        self.pool.note_certified(certified, now.monotonic);
    }

    /// F15: removes expired requests from the pool. A request is expired once ledger time has
    /// passed its `valid_until`. It also counts as expired once the local clock is past
    /// `valid_until` by more than twice the allowed clock skew. An expired request can never be
    /// executed. If it stayed in the pool, the request timer would expire and this replica would
    /// suspect a correct primary.
    pub(crate) fn drop_expired(&mut self, now: Now) {
        let by_clock = LedgerTime(now.wall.0).minus_millis(2 * self.config.parameters.max_clock_skew_ms);
        self.pool.remove_expired(self.progress.ledger_time().max(by_clock));
    }
}
