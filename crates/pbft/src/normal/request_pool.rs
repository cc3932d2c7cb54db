//! The requests that wait at this replica for execution (C2).

use crate::verdict::Ignored;
use quorate_crypto::HashedTransaction;
use quorate_types::{
    LedgerTime, Monotonic, Number, PublicKey, ReplicaId, Seq, SessionId, SignedTransaction, TransactionId,
    TransactionNonce, limits,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use uncertified::Uncertified;

mod uncertified;

/// The number of requests per batch that is divided equally among the active senders. When several
/// senders are active, each may put only its share into a batch. A share is never smaller than
/// [`MIN_SHARE_REQUESTS`].
const SHARED_BATCH_REQUESTS: usize = 512;
const MIN_SHARE_REQUESTS: usize = 16;

/// A sender counts as active for at least this long after a request, and after its answer.
const RECENT_SENDER_TIME: Duration = Duration::from_secs(1);
/// Each sender has a quota of requests and bytes in the pool. While other senders are active too,
/// the quota is divided by this number.
const SHARED_QUOTA_DIVISOR: usize = 4;
/// Forwarded requests may take this many times the sender's quota. A client can fill its
/// quota at every gateway, and each of them suspects a primary that drops what it forwards.
const FORWARDED_QUOTAS: usize = 4;
/// A sender has a large backlog if it has more bytes than this in the pool, however few requests.
const BACKLOG_BYTES: usize = limits::POOL_BYTES_PER_SENDER / SHARED_QUOTA_DIVISOR / 2;
/// How many times this replica tolerates a delay of the same request before it suspects the
/// primary. A delay is tolerated only if the request's sender has a large backlog (V10).
const MAX_EXCUSES: u8 = 8;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Request {
    transaction: HashedTransaction,
    /// The peer that forwarded the request. `None` if a client submitted it to this replica or it
    /// arrived in a proposal.
    peer: Option<ReplicaId>,
    since: Monotonic,
    /// The slot whose accepted proposal contains the request.
    in_slot: Option<Seq>,
    forwarded: Monotonic,
    /// How many times this replica has tolerated a delay of this request (see
    /// `RequestPool::excuse`).
    excused: u8,
}

/// How many requests one sender has in the pool, or in the batch that the primary is assembling.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Sender {
    requests: usize,
    bytes: usize,
    /// When an accepted proposal last contained a request of this sender.
    served: Option<Monotonic>,
}

/// Senders seen in the last few seconds. A client that waits for each answer often has no request
/// in the pool, so the pool alone does not show which senders are active.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct RecentSenders {
    since: Monotonic,
    current: BTreeSet<PublicKey>,
    previous: BTreeSet<PublicKey>,
}

impl RecentSenders {
    fn note(&mut self, sender: PublicKey, now: Monotonic) {
        if now.since(self.since) > RECENT_SENDER_TIME {
            self.since = now;
            self.previous = std::mem::take(&mut self.current);
        }
        self.current.insert(sender);
    }

    /// Whether any sender other than the given one was active recently.
    fn has_others(&self, than: &PublicKey) -> bool {
        self.current.iter().chain(&self.previous).any(|sender| sender != than)
    }

    fn count(&self) -> usize {
        self.current.len().max(self.previous.len())
    }
}

/// The requests that wait for execution. Each batch starts with the oldest request and is then
/// filled from the senders in round-robin order (N1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct RequestPool {
    /// The requests, numbered in the order of arrival. Other fields refer to a request by this
    /// number. Each removal moves other values within the map, so the requests are boxed to make
    /// those moves cheap.
    requests: BTreeMap<u64, Box<Request>>,
    by_id: BTreeMap<TransactionId, u64>,
    by_nonce: BTreeSet<(TransactionNonce, u64)>,
    senders: BTreeMap<PublicKey, Sender>,
    recent_senders: RecentSenders,
    uncertified: Uncertified,
    /// The unproposed requests of each sender. The primary fills its batches from these queues.
    ready: BTreeMap<PublicKey, BTreeSet<u64>>,
    /// All unproposed requests.
    all_ready: BTreeSet<u64>,
    /// The senders that used up their share of the last batch. These senders are called *greedy*
    /// only while they are a minority: the set is empty if at least half of the active senders used
    /// up their share.
    greedy: BTreeSet<PublicKey>,
    /// The round-robin queue of senders. The queue keeps its order between batches, so the senders
    /// that missed their turn in one batch come early in the next.
    round: VecDeque<PublicKey>,
    by_peer: BTreeMap<ReplicaId, usize>,
    by_expiry: BTreeSet<(LedgerTime, u64)>,
    bytes: usize,
    next_order: u64,
}

impl RequestPool {
    /// Adds `transaction`, unless the pool is full or a quota is used up. Quotas apply to the
    /// sender and to `peer`, the member that forwarded the request.
    pub(crate) fn insert(
        &mut self,
        transaction: HashedTransaction,
        peer: Option<ReplicaId>,
        now: Monotonic,
    ) -> Result<(), Ignored> {
        if self.by_id.contains_key(&transaction.id()) {
            return Err(Ignored::Duplicate);
        }
        let size = transaction.signed().size();
        let sender = &transaction.signed().transaction.sender;
        let from_sender = self.senders.get(sender);
        let (count, bytes) = from_sender.map_or((0, 0), |sender| (sender.requests, sender.bytes));
        let peer_count = peer.and_then(|peer| self.by_peer.get(&peer)).copied().unwrap_or(0);
        let part = if self.others_are_active(sender) { SHARED_QUOTA_DIVISOR } else { 1 };
        let (most, most_bytes) = (limits::POOL_REQUESTS_PER_SENDER, limits::POOL_BYTES_PER_SENDER / part);
        let is_over_quota = if peer.is_some() {
            // The gateways may not know of the other senders yet. The bytes are divided all the same, or
            // four keys could fill the pool.
            count >= FORWARDED_QUOTAS * most || bytes + size > FORWARDED_QUOTAS * most_bytes
        } else {
            let (executed, executed_bytes) = self.uncertified.of(sender);
            count + executed >= most / part || bytes + executed_bytes + size > most_bytes
        };
        if is_over_quota
            || self.bytes + size > limits::POOL_BYTES
            || peer_count >= limits::POOL_REQUESTS_PER_PEER
        {
            return Err(Ignored::PoolFull);
        }
        self.add(transaction, peer, now, None);
        Ok(())
    }

    /// Keeps counting the requests of the executed block `seq`, until [`Self::note_certified`].
    pub(crate) fn note_executed(&mut self, seq: Seq, transactions: &[SignedTransaction]) {
        self.uncertified.add(seq, transactions);
    }

    /// Frees the quota that the blocks up to `certified` have used. Their senders now get their answers,
    /// and are likely to send again.
    pub(crate) fn note_certified(&mut self, certified: Seq, now: Monotonic) {
        for sender in self.uncertified.take_through(certified) {
            self.recent_senders.note(sender, now);
        }
    }

    /// A sender is *active* while it waits for an answer, and shortly after.
    fn others_are_active(&self, than: &PublicKey) -> bool {
        self.recent_senders.has_others(than)
            || self.senders.keys().chain(self.uncertified.senders()).any(|sender| sender != than)
    }

    /// A lower bound of the number of active senders.
    fn active_senders(&self) -> usize {
        self.recent_senders.count().max(self.senders.len()).max(self.uncertified.most_senders())
    }

    /// V10: adds `transaction`, which is part of the accepted proposal for slot `seq`. If the pool
    /// already holds the transaction, this function only records the slot. The pool's quotas do not
    /// apply here: the window limits the number of proposals, and thus the number of such
    /// transactions.
    pub(crate) fn insert_proposed(&mut self, transaction: HashedTransaction, seq: Seq, now: Monotonic) {
        let sender = transaction.signed().transaction.sender;
        match self.by_id.get(&transaction.id()) {
            Some(order) => self.assign_at(*order, Some(seq)),
            None => self.add(transaction, None, now, Some(seq)),
        }
        if let Some(sender) = self.senders.get_mut(&sender) {
            sender.served = Some(now);
        }
    }

    /// Decides whether to excuse the primary for the delay of request `id`. The primary is excused
    /// if the request merely waits behind other requests of the same sender. This is the case if
    /// the sender has more than [`MIN_SHARE_REQUESTS`] unproposed requests or [`BACKLOG_BYTES`]
    /// in the pool, and the primary has recently proposed a request of that sender. The parameter
    /// `within` says how recently. The primary is excused at most [`MAX_EXCUSES`] times per request,
    /// so that a faulty primary cannot skip a request forever.
    pub(crate) fn excuse(&mut self, id: &TransactionId, now: Monotonic, within: Duration) -> bool {
        let Some(request) = self.by_id.get(id).and_then(|order| self.requests.get_mut(order)) else {
            return false;
        };
        let sender = &request.transaction.signed().transaction.sender;
        let sends_much = self.ready.get(sender).is_some_and(|ready| ready.len() > MIN_SHARE_REQUESTS)
            || self.senders.get(sender).is_some_and(|sender| sender.bytes > BACKLOG_BYTES);
        let served = self.senders.get(sender).and_then(|sender| sender.served);
        let excused =
            sends_much && served.is_some_and(|at| now.since(at) < within) && request.excused < MAX_EXCUSES;
        request.excused += u8::from(excused);
        excused
    }

    /// Adds a request without regard to quotas.
    fn add(
        &mut self,
        transaction: HashedTransaction,
        peer: Option<ReplicaId>,
        now: Monotonic,
        in_slot: Option<Seq>,
    ) {
        let id = transaction.id();
        let order = self.next_order;
        self.next_order += 1;
        let signed = transaction.signed();
        let (sender, size) = (signed.transaction.sender, signed.size());
        self.recent_senders.note(sender, now);
        self.by_id.insert(id, order);
        self.by_nonce.insert((signed.transaction.nonce(), order));
        self.by_expiry.insert((signed.transaction.valid_until, order));
        let entry = self.senders.entry(sender).or_default();
        entry.requests += 1;
        entry.bytes += size;
        self.bytes += size;
        if let Some(peer) = peer {
            *self.by_peer.entry(peer).or_default() += 1;
        }
        if in_slot.is_none() {
            self.make_ready(sender, order);
        }
        let request = Request { transaction, peer, since: now, in_slot, forwarded: now, excused: 0 };
        self.requests.insert(order, Box::new(request));
    }

    fn make_ready(&mut self, sender: PublicKey, order: u64) {
        let queue = self.ready.entry(sender).or_default();
        if queue.is_empty() {
            self.round.push_back(sender);
        }
        queue.insert(order);
        self.all_ready.insert(order);
    }

    fn unready(&mut self, sender: &PublicKey, order: u64) {
        if let Some(queue) = self.ready.get_mut(sender)
            && queue.remove(&order)
        {
            self.all_ready.remove(&order);
            if queue.is_empty() {
                self.ready.remove(sender);
                self.round.retain(|waiting| waiting != sender);
            }
        }
    }

    /// Records which slot's accepted proposal contains the request `id`. Pass `None` as `in_slot`
    /// if no accepted proposal contains the request.
    pub(crate) fn assign(&mut self, id: &TransactionId, in_slot: Option<Seq>) {
        if let Some(order) = self.by_id.get(id) {
            self.assign_at(*order, in_slot);
        }
    }

    fn assign_at(&mut self, order: u64, in_slot: Option<Seq>) {
        let Some(request) = self.requests.get_mut(&order) else { return };
        request.in_slot = in_slot;
        let sender = request.transaction.signed().transaction.sender;
        match in_slot {
            Some(_) => self.unready(&sender, order),
            None => self.make_ready(sender, order),
        }
    }

    /// Marks all requests as unproposed. The caller then assigns them to slots again, for example
    /// after a view change.
    pub(crate) fn unassign_all(&mut self) {
        let in_slot = self.requests.iter().filter(|(_, request)| request.in_slot.is_some());
        for order in in_slot.map(|(order, _)| *order).collect::<Vec<_>>() {
            self.assign_at(order, None);
        }
    }

    /// Moves the sender of the oldest unproposed request to the front of the round-robin queue. The
    /// oldest request needs priority because backups suspect the primary if it waits too long
    /// (V10). With plain round-robin, small batches and short views, the request's sender might
    /// never get a turn.
    fn oldest_goes_first(&mut self) {
        let oldest = self.all_ready.first().map(|order| &self.requests[order]);
        if let Some(sender) = oldest.map(|request| request.transaction.signed().transaction.sender)
            && self.round.front() != Some(&sender)
        {
            self.round.retain(|waiting| *waiting != sender);
            self.round.push_front(sender);
        }
    }

    /// N1: selects the requests for the batch of slot `seq`. The batch begins with the oldest
    /// unproposed request. Then the senders take turns, and each turn adds that sender's oldest
    /// unproposed request. The requests stay in the pool.
    ///
    /// If several senders are active, each gets at most its share of [`SHARED_BATCH_REQUESTS`] and
    /// of `max_bytes`. Without these shares, one client could fill every batch to the limit, and
    /// slow down all other clients (C5).
    pub(crate) fn cut_batch(
        &mut self,
        seq: Seq,
        max_requests: usize,
        max_bytes: usize,
    ) -> Vec<HashedTransaction> {
        self.oldest_goes_first();
        let senders = self.active_senders();
        let each = if senders > 1 {
            (SHARED_BATCH_REQUESTS / senders).max(MIN_SHARE_REQUESTS)
        } else {
            max_requests
        };
        let each_bytes = max_bytes / senders.max(1);
        let has_its_share = |taken: &Sender| taken.requests >= each || taken.bytes >= each_bytes;
        let mut taken: BTreeMap<PublicKey, Sender> = BTreeMap::new();
        let mut batch = Vec::new();
        let mut bytes = 0;
        let mut numbers = BTreeSet::new();
        let mut skipped = VecDeque::new();
        while batch.len() < max_requests {
            let Some(sender) = self.round.pop_front() else { break };
            let Some(order) = self.ready.get(&sender).and_then(|queue| queue.first().copied()) else {
                continue;
            };
            let share = taken.entry(sender).or_default();
            if has_its_share(share) {
                skipped.push_back(sender);
                continue;
            }
            let transaction = self.requests[&order].transaction.clone();
            let size = transaction.signed().size();
            if bytes + size > max_bytes {
                skipped.push_front(sender);
                break;
            }
            if !numbers.insert(transaction.signed().transaction.nonce()) {
                // N2: a batch must not contain two transactions with the same nonce. This request
                // waits for the next batch.
                skipped.push_back(sender);
                continue;
            }
            // Move the sender to the back of the round-robin queue. If the sender has no further
            // unproposed request, the call to `unready` below removes it from the queue.
            self.round.push_back(sender);
            self.requests.get_mut(&order).expect("an indexed request must be in the pool").in_slot =
                Some(seq);
            self.unready(&sender, order);
            bytes += size;
            share.requests += 1;
            share.bytes += size;
            batch.push(transaction);
        }
        for sender in skipped.into_iter().rev() {
            self.round.push_front(sender);
        }
        taken.retain(|_, taken| has_its_share(taken));
        // A sender that used up its share counts as greedy only if fewer than half of the senders
        // did so.
        let few = taken.len() * 2 < senders;
        self.greedy = if few { taken.into_keys().collect() } else { BTreeSet::new() };
        batch
    }

    /// Removes one request. Returns whether it was in the pool.
    pub(crate) fn remove(&mut self, id: &TransactionId) -> bool {
        let Some(order) = self.by_id.remove(id) else { return false };
        let request = self.requests.remove(&order).expect("an indexed request must be in the pool");
        let signed = request.transaction.signed();
        let (sender, size) = (signed.transaction.sender, signed.size());
        self.unready(&sender, order);
        self.by_expiry.remove(&(signed.transaction.valid_until, order));
        self.by_nonce.remove(&(signed.transaction.nonce(), order));
        if let Some(entry) = self.senders.get_mut(&sender) {
            entry.requests -= 1;
            entry.bytes -= size;
            if entry.requests == 0 {
                self.senders.remove(&sender);
            }
        }
        self.bytes -= size;
        if let Some(count) = request.peer.and_then(|peer| self.by_peer.get_mut(&peer)) {
            *count -= 1;
        }
        true
    }

    /// Removes all requests whose nonce is `number`. A block has used up this nonce, so these
    /// requests can no longer be executed (C2, F15).
    pub(crate) fn remove_nonce(&mut self, number: &TransactionNonce) {
        self.remove_between(*number, *number);
    }

    /// Removes all requests with nonces from `first` to `last`.
    fn remove_between(&mut self, first: TransactionNonce, last: TransactionNonce) {
        while let Some((_, order)) = self.by_nonce.range((first, 0)..=(last, u64::MAX)).next() {
            let id = self.requests[order].transaction.id();
            self.remove(&id);
        }
    }

    pub(crate) fn senders(&self) -> impl Iterator<Item = &PublicKey> {
        self.senders.keys()
    }

    pub(crate) fn remove_sender(&mut self, sender: &PublicKey) {
        let nonce = |session, number| TransactionNonce {
            sender: *sender,
            session: SessionId::new(session),
            number: Number::new(number),
        };
        self.remove_between(nonce(0, 0), nonce(u64::MAX, u64::MAX));
    }

    /// Removes all requests (T4).
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Removes requests that expired before `time`: no block can execute them any more.
    pub(crate) fn remove_expired(&mut self, time: LedgerTime) {
        while let Some((_, order)) = self.by_expiry.first().filter(|(valid_until, _)| *valid_until < time) {
            let id = self.requests[order].transaction.id();
            self.remove(&id);
        }
    }

    /// The oldest request, and the slot whose accepted proposal contains it, if any (V10).
    pub(crate) fn oldest(&self) -> Option<(TransactionId, Option<Seq>)> {
        let (_, request) = self.requests.first_key_value()?;
        Some((request.transaction.id(), request.in_slot))
    }

    /// C2: selects the unproposed requests that are due to be forwarded again. A request is due if
    /// it was last forwarded at or before the time `until`. Returns at most `max_requests` of them,
    /// oldest first, and records `now` as their forwarding time.
    ///
    /// If the selected requests exceed `max_bytes` together, the least recently forwarded requests
    /// go first. Otherwise a few large, old requests could fill every call's result and starve the
    /// newer requests.
    pub(crate) fn forward_overdue(
        &mut self,
        until: Monotonic,
        now: Monotonic,
        (max_requests, max_bytes): (usize, usize),
    ) -> Vec<SignedTransaction> {
        let ready = self.all_ready.iter().map(|order| (*order, &self.requests[order]));
        let mut overdue: Vec<(u64, Monotonic, usize)> = ready
            .filter(|(_, request)| request.forwarded <= until)
            .take(max_requests)
            .map(|(order, request)| (order, request.forwarded, request.transaction.signed().size()))
            .collect();
        if overdue.iter().map(|(_, _, size)| size).sum::<usize>() > max_bytes {
            overdue.sort_by_key(|(_, forwarded, _)| *forwarded);
        }
        let (mut forward, mut bytes) = (Vec::new(), 0);
        for (order, _, size) in overdue {
            bytes += size;
            if bytes > max_bytes && !forward.is_empty() {
                break;
            }
            let request = self.requests.get_mut(&order).expect("an indexed request must be in the pool");
            request.forwarded = now;
            forward.push(request.transaction.signed().clone());
        }
        forward
    }

    /// Whether the pool holds an unproposed request.
    pub(crate) fn has_ready(&self) -> bool {
        !self.all_ready.is_empty()
    }

    /// The number of requests that wait to be proposed. The count leaves out greedy senders, which
    /// used up their share of the last batch.
    pub(crate) fn count_within_share(&self) -> usize {
        let beyond_share = self.greedy.iter().filter_map(|sender| self.ready.get(sender)).map(BTreeSet::len);
        self.all_ready.len() - beyond_share.sum::<usize>()
    }

    /// The number of requests in the pool. The count leaves out greedy senders, which used up their
    /// share of the last batch.
    pub(crate) fn len_without_greedy(&self) -> usize {
        let greedy = self.greedy.iter().filter_map(|sender| self.senders.get(sender));
        self.len() - greedy.map(|sender| sender.requests).sum::<usize>()
    }

    /// The oldest unproposed request, and the time at which this replica received it (V12).
    pub(crate) fn oldest_ready(&self) -> Option<(TransactionId, Monotonic)> {
        let request = &self.requests[self.all_ready.first()?];
        Some((request.transaction.id(), request.since))
    }

    /// The oldest unproposed requests. After a view change, a backup forwards them to the new
    /// primary, which may lack them.
    pub(crate) fn ready_transactions(&self, max_requests: usize) -> Vec<SignedTransaction> {
        let ready = self.all_ready.iter().take(max_requests);
        ready.map(|order| self.requests[order].transaction.signed().clone()).collect()
    }

    pub(crate) fn contains(&self, id: &TransactionId) -> bool {
        self.by_id.contains_key(id)
    }

    pub(crate) fn contains_nonce(&self, nonce: TransactionNonce) -> bool {
        self.by_nonce.range((nonce, 0)..=(nonce, u64::MAX)).next().is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests;
