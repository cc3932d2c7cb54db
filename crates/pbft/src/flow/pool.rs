//! The requests that wait at this replica for execution (C2).
//!
//! ```text
//! clients, rebroadcasts --> waiting room --forward window--> forwarded --> slot --> executed
//!                                                                |
//!                                            at the primary: a queue for each member
//! ```
//!
//! No timer runs for the waiting room: a member blames the primary only for requests that have left it. A
//! request is *own* if it came to this replica from a client or in a rebroadcast. The replica must then see
//! it through to an outcome.

mod fair_queue;
mod late;

use crate::flow::weight::Weight;
use crate::flow::window::FlowWindow;
use crate::measured::Measured;
use crate::verdict::Ignored;
use fair_queue::FairQueue;
use quorate_crypto::{HashedBatch, HashedTransaction};
use quorate_types::{
    LedgerTime, Monotonic, Parameters, PublicKey, ReplicaId, Seq, TransactionId, TransactionNonce, limits,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Who takes turns in the waiting room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Source {
    Client(PublicKey),
    /// A peer that rebroadcasts requests of this key, because the primary does not order them. `None` stands
    /// for all its keys beyond [`KEYS_PER_PEER`].
    Rebroadcast(ReplicaId, Option<PublicKey>),
}

/// How many keys in a peer's rebroadcasts get a queue of their own. The others share one, so a faulty peer
/// counts as only a few clients.
const KEYS_PER_PEER: usize = 8;

/// The bytes by which rebroadcast requests may exceed the size of the waiting room, so that clients who fill
/// the room cannot keep them out. The room gets half of the pool, and the members' queues get the other half
/// less this reserve.
const REBROADCAST_RESERVE: usize = 4 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Request {
    transaction: HashedTransaction,
    weight: Weight,
    /// How much of the forward window the request took when it was last forwarded.
    charge: Weight,
    /// When the request entered its present queue.
    since: Monotonic,
    /// For an own request: its source, and its ticket for the waiting room.
    own: Option<(Source, u64)>,
    /// While the request is forwarded and has no proposal: the reading of the monitor's stopwatch from which
    /// it is timed.
    forwarded: Option<Measured<Duration>>,
    timed: Measured<Timed>,
    /// The request's places in `RequestPool::ready`. Several members may forward the same request, and each
    /// times it.
    queued: Vec<(Option<ReplicaId>, u64)>,
}

/// What has become of an own request in this view.
#[derive(Clone, Copy, Debug, Default)]
struct Timed {
    /// Its key in `Measures::timed`: when it left the waiting room, and a number for its order.
    key: Option<(Monotonic, u64)>,
    /// When it was first rebroadcast while some request was late.
    rebroadcast_at: Option<Monotonic>,
    /// The slot whose block frees its part of the forward window.
    slot: Option<Seq>,
}

/// The part of the pool that depends on measured times.
#[derive(Clone, Debug, Default)]
pub(super) struct Measures {
    /// Limits the own requests that this replica has forwarded, until their blocks finish.
    pub(super) forward_window: FlowWindow<Source>,
    /// Limits the primary's proposals. A backup counts them too, to know when the primary may pause.
    pub(super) proposal_window: FlowWindow<()>,
    /// The own requests that the last input removed without an outcome.
    pub(super) dropped: Vec<HashedTransaction>,
    /// Since when the oldest of them was timed, or rebroadcast.
    pub(super) lost: Option<Monotonic>,
    /// How long the last executed request was under way.
    pub(super) last_wait: Duration,
    /// V14: the own requests that were forwarded or proposed, and are not done.
    timed: BTreeMap<(Monotonic, u64), TransactionId>,
    /// When each slot last got its batch. For a committed slot, that is when it was committed.
    assigned: BTreeMap<Seq, Monotonic>,
    /// The time of the present input.
    now: Monotonic,
}

impl Measures {
    fn start_timing(&mut self, request: &mut Request) {
        request.timed.key.get_or_insert_with(|| {
            let key = (self.now, self.timed.last_key_value().map_or(0, |((_, order), _)| order + 1));
            self.timed.insert(key, request.transaction.id());
            key
        });
    }

    /// Returns since when `request` was timed.
    fn stop_timing(&mut self, request: &mut Request) -> Option<Monotonic> {
        let key = request.timed.key.take()?;
        self.timed.remove(&key).map(|_| key.0)
    }

    /// Frees the part of the forward window that `request` holds in a slot above `kept`. The primary may
    /// never commit that slot, and once the request is gone, no timer would notice.
    fn recall(&mut self, request: &mut Request, kept: Seq) {
        if let (Some((source, _)), Some(seq)) = (request.own, request.timed.slot.take_if(|seq| *seq > kept)) {
            self.forward_window.cancel_in(seq, source, request.charge);
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct RequestPool {
    /// Each removal moves other values within the map, so the requests are boxed.
    requests: BTreeMap<TransactionId, Box<Request>>,
    by_nonce: BTreeSet<(TransactionNonce, TransactionId)>,
    /// The requests that are in no slot.
    by_expiry: BTreeSet<(LedgerTime, TransactionId)>,
    room: FairQueue<Source>,
    /// What each member has forwarded. `None` is this replica's own queue, which is the only one at a backup.
    ready: FairQueue<Option<ReplicaId>>,
    /// The accepted or committed batches that are not executed, and the lowest slot of each of their requests.
    slots: BTreeMap<Seq, Arc<HashedBatch>>,
    proposed: BTreeMap<TransactionId, Seq>,
    proposed_bytes: usize,
    tickets: u64,
    /// The least weight of a request.
    place: Weight,
    pub(super) measures: Measured<Measures>,
}

/// Whether a queue of `held` requests and bytes may take `weight`. It takes at most half of the `free` bytes, so a
/// newcomer finds room.
fn fits(held: (usize, usize), weight: Weight, (most, most_bytes): (usize, usize), free: usize) -> bool {
    let bytes = held.1 + weight.bytes;
    held.0 < most && (bytes <= most_bytes || held.0 == 0) && bytes <= free / 2
}

impl RequestPool {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        Self { place: Weight::of_place(parameters), ..Self::default() }
    }

    /// The own requests that the last input removed without an outcome.
    pub(crate) fn dropped(&self) -> &[HashedTransaction] {
        &self.measures.dropped
    }

    /// Since when the oldest request was timed that has left without an outcome since the last call.
    pub(crate) fn take_lost(&mut self) -> Option<Monotonic> {
        self.measures.lost.take()
    }

    /// The weight of the proposals that a quorum has not executed.
    pub(crate) fn proposed_weight(&self) -> Weight {
        self.measures.proposal_window.under_way()
    }

    pub(crate) fn begin_input(&mut self, now: Monotonic) {
        self.measures.dropped.clear();
        self.measures.now = now;
    }

    pub(crate) fn weigh(&self, transaction: &HashedTransaction) -> Weight {
        self.place + Weight::of(transaction.signed()).above(self.place)
    }

    /// The queue for a request of `key` that `peer` has rebroadcast.
    fn rebroadcast_source(&self, peer: ReplicaId, key: PublicKey) -> Source {
        let of = |key| Source::Rebroadcast(peer, Some(key));
        let others = self.room.owners_in(of(PublicKey([0; 32]))..=of(PublicKey([u8::MAX; 32])));
        let has_turn = others.filter(|other| *other != of(key)).count() < KEYS_PER_PEER;
        Source::Rebroadcast(peer, has_turn.then_some(key))
    }

    /// Makes `transaction` an own request. It comes from a client, or in a rebroadcast of the peer `from`.
    /// Only one own request may have a given nonce, since all others would be void.
    pub(crate) fn insert(
        &mut self,
        transaction: HashedTransaction,
        from: Option<ReplicaId>,
        now: Monotonic,
    ) -> Result<(), Ignored> {
        let (id, weight) = (transaction.id(), self.weigh(&transaction));
        if self.has_own(transaction.signed().transaction.nonce()) {
            return Err(Ignored::Duplicate);
        }
        let key = transaction.signed().transaction.sender;
        let (source, most_bytes, reserve) = match from {
            None => (Source::Client(key), limits::POOL_BYTES_PER_SENDER, 0),
            Some(peer) => {
                (self.rebroadcast_source(peer, key), 2 * Weight::MIN_WINDOW.bytes, REBROADCAST_RESERVE)
            }
        };
        let quota = (limits::POOL_REQUESTS_PER_SENDER, most_bytes);
        let free = (limits::POOL_BYTES / 2 + reserve).saturating_sub(self.room.weight().bytes);
        let waits = !self.proposed.contains_key(&id);
        if waits && !fits(self.room.held_by(source), weight, quota, free) {
            return Err(Ignored::PoolFull);
        }
        let ticket = self.ticket();
        self.keep(transaction, weight, now).own = Some((source, ticket));
        if waits {
            self.seat(&id);
        } else if let Some(request) = self.requests.get_mut(&id) {
            self.measures.start_timing(request);
        }
        Ok(())
    }

    /// Queues a request that `member` has forwarded to this primary.
    pub(crate) fn insert_forwarded(
        &mut self,
        transaction: HashedTransaction,
        member: ReplicaId,
        now: Monotonic,
    ) -> Result<(), Ignored> {
        let (id, weight, owner) = (transaction.id(), self.weigh(&transaction), Some(member));
        let asked = &transaction.signed().transaction;
        let is_of_member = |request: &Request| request.queued.iter().any(|(other, _)| *other == owner);
        let earlier =
            self.with_nonce(asked.nonce()).find(|one| is_of_member(one)).map(|one| one.transaction.id());
        if self.proposed.contains_key(&id) || earlier == Some(id) {
            return Err(Ignored::Duplicate);
        }
        // A member has one request for each nonce, so it has withdrawn the earlier one.
        if let Some(request) = earlier.and_then(|earlier| self.requests.get_mut(&earlier)) {
            for (_, ticket) in request.queued.extract_if(.., |(other, _)| *other == owner) {
                self.ready.remove(owner, ticket);
            }
            if let (true, None, Some(earlier)) = (request.queued.is_empty(), request.own, earlier) {
                self.dequeue(&earlier, None);
            }
        }
        let quota = (limits::POOL_REQUESTS_PER_PEER, 2 * Weight::MAX_WINDOW.bytes);
        let free = (limits::POOL_BYTES / 2 - REBROADCAST_RESERVE).saturating_sub(self.ready.weight().bytes);
        if !fits(self.ready.held_by(owner), weight, quota, free) {
            return Err(Ignored::PoolFull);
        }
        let ticket = self.ticket();
        self.by_expiry.insert((asked.valid_until, id));
        self.keep(transaction, weight, now).queued.push((owner, ticket));
        self.ready.insert(owner, ticket, id, weight);
        Ok(())
    }

    fn ticket(&mut self) -> u64 {
        self.tickets = if self.requests.is_empty() { 0 } else { self.tickets + 1 };
        self.tickets
    }

    fn keep(&mut self, transaction: HashedTransaction, weight: Weight, since: Monotonic) -> &mut Request {
        let id = transaction.id();
        self.by_nonce.insert((transaction.signed().transaction.nonce(), id));
        let (charge, timed, queued) = (weight, Measured::default(), Vec::new());
        let new = || {
            Box::new(Request {
                transaction,
                weight,
                charge,
                since,
                own: None,
                forwarded: None,
                timed,
                queued,
            })
        };
        self.requests.entry(id).or_insert_with(new)
    }

    /// Puts an own request into the waiting room, in the order of its arrival. Returns whether it is own.
    fn seat(&mut self, id: &TransactionId) -> bool {
        let Some(request) = self.requests.get(id) else { return false };
        let Some((source, ticket)) = request.own else { return false };
        self.by_expiry.insert((request.transaction.signed().transaction.valid_until, *id));
        self.room.insert(source, ticket, *id, request.weight);
        true
    }

    /// C6: takes the next request from the waiting room and marks it as forwarded, if the forward window has
    /// room. A source may have no more under way than `share` says. `scale` turns a request's estimated
    /// weight into the part of that window which it takes. `reading` gets the bytes of all forwarded
    /// requests, including this one, and returns the stopwatch reading from which to time it.
    pub(crate) fn forward_next(
        &mut self,
        now: Monotonic,
        share: impl Fn(&Source) -> Weight,
        scale: impl FnOnce(&Source, Weight) -> Weight,
        reading: impl FnOnce(usize) -> Duration,
    ) -> Option<&HashedTransaction> {
        let forward_window = &mut self.measures.forward_window;
        if !forward_window.under_way().is_below(forward_window.limit()) {
            return None;
        }
        let id = self.room.next(|source, _| forward_window.of(source).is_below(share(source)))?;
        let request = self.requests.get_mut(&id)?;
        self.tickets += 1;
        self.ready.insert(None, self.tickets, id, request.weight);
        request.queued.push((None, self.tickets));
        (request.since, request.forwarded) = (now, Some(Measured(reading(self.ready.held_by(None).1))));
        let (source, _) = request.own?;
        request.charge = scale(&source, request.weight);
        forward_window.take(source, request.charge);
        self.measures.start_timing(request);
        Some(&request.transaction)
    }

    /// Takes a request out of all queues, because `slot` has it, or because no slot will. An own request
    /// stays in the pool, and any other is forgotten.
    fn dequeue(&mut self, id: &TransactionId, slot: Option<Seq>) {
        let Some(request) = self.requests.get_mut(id) else { return };
        self.by_expiry.remove(&(request.transaction.signed().transaction.valid_until, *id));
        for (owner, ticket) in request.queued.drain(..) {
            self.ready.remove(owner, ticket);
        }
        if request.own.and(slot).is_some() {
            self.measures.start_timing(request);
        }
        match (request.own, request.forwarded.take(), slot) {
            (None, ..) => _ = self.forget(id, Seq::ZERO),
            (Some((source, ticket)), None, _) => self.room.remove(source, ticket),
            (Some((source, _)), Some(_), Some(seq)) => {
                self.measures.recall(request, Seq::ZERO);
                self.measures.forward_window.place(seq, source, request.charge);
                request.timed.slot = Some(seq);
            }
            (Some((source, _)), Some(_), None) => self.measures.forward_window.cancel(source, request.charge),
        }
    }

    /// Removes a request. It keeps its part of the forward window if it is in a slot up to `kept`.
    fn forget(&mut self, id: &TransactionId, kept: Seq) -> Option<HashedTransaction> {
        let mut request = self.requests.remove(id)?;
        self.measures.recall(&mut request, kept);
        self.measures.stop_timing(&mut request);
        self.by_nonce.remove(&(request.transaction.signed().transaction.nonce(), *id));
        Some(request.transaction)
    }

    /// Removes a request that has no outcome.
    fn drop_request(&mut self, id: &TransactionId, kept: Seq) {
        if let Some(request) = self.requests.get_mut(id) {
            let timed = self.measures.stop_timing(request);
            self.measures.lost =
                [self.measures.lost, timed, request.timed.rebroadcast_at].into_iter().flatten().min();
        }
        self.dequeue(id, None);
        let own = self.forget(id, kept);
        self.measures.dropped.extend(own);
    }

    /// Notes that slot `seq` holds `batch`. Returns whether the slot held another batch with own requests,
    /// which now wait again.
    pub(crate) fn assign(&mut self, seq: Seq, batch: &Arc<HashedBatch>) -> bool {
        let is_known = self.slots.get(&seq).is_some_and(|known| known.digest() == batch.digest());
        let displaced = !is_known && self.unassign(seq);
        let now = self.measures.now;
        self.measures.assigned.insert(seq, now);
        if is_known {
            return false;
        }
        let weight = Weight::of_batch(batch.batch());
        self.measures.proposal_window.take((), weight);
        self.measures.proposal_window.place(seq, (), weight);
        self.proposed_bytes += batch.batch().size();
        for id in batch.ids() {
            self.proposed.entry(*id).and_modify(|lowest| *lowest = seq.min(*lowest)).or_insert(seq);
            self.dequeue(id, Some(seq));
        }
        self.slots.insert(seq, batch.clone());
        displaced
    }

    /// Forgets the batch of slot `seq`, and returns the requests that no lower slot has.
    fn vacate(&mut self, seq: Seq) -> Vec<TransactionId> {
        let Some(batch) = self.slots.remove(&seq) else { return Vec::new() };
        self.measures.assigned.remove(&seq);
        self.proposed_bytes -= batch.batch().size();
        let is_its =
            |id: &TransactionId| self.proposed.get(id) == Some(&seq) && self.proposed.remove(id).is_some();
        batch.ids().iter().copied().filter(is_its).collect()
    }

    /// Returns the own requests of slot `seq` to the waiting room. Returns whether there were any.
    pub(crate) fn unassign(&mut self, seq: Seq) -> bool {
        self.vacate(seq).iter().filter(|id| self.seat(id)).count() > 0
    }

    pub(crate) fn unassign_above(&mut self, last: Seq) {
        while let Some((&seq, _)) = self.slots.last_key_value().filter(|(seq, _)| **seq > last) {
            self.unassign(seq);
        }
    }

    /// Returns all own requests that are not committed to the waiting room, and drops those of other members.
    /// Returns the batches that the old view left uncommitted.
    pub(crate) fn begin_view(&mut self, committed: Seq) -> Vec<Arc<HashedBatch>> {
        let left = self.slots.range(committed.next()..).map(|(_, batch)| batch.clone()).collect();
        // Requests that are still in the waiting room keep their turns.
        let forwarded = self.requests.iter().filter(|(_, request)| !request.queued.is_empty());
        for id in Vec::from_iter(forwarded.map(|(id, _)| *id)) {
            self.dequeue(&id, None);
            self.seat(&id);
        }
        self.unassign_above(committed);
        for id in std::mem::take(&mut self.measures.timed).into_values() {
            self.requests.entry(id).and_modify(|request| request.timed = Measured::default());
        }
        self.requests.values_mut().for_each(|request| request.timed.rebroadcast_at = None);
        self.measures.forward_window.restart(committed);
        self.measures.proposal_window.restart(committed);
        left
    }

    /// N1: takes the requests for slot `seq` from the members in turn, until the batch reaches `enough`, or
    /// the next one would exceed a limit of a block.
    pub(crate) fn cut_batch(
        &mut self,
        seq: Seq,
        enough: Weight,
        (most, most_bytes): (usize, usize),
    ) -> Vec<HashedTransaction> {
        let (mut batch, mut weight, mut nonces) = (Vec::new(), Weight::default(), BTreeSet::new());
        while batch.len() < most && weight.is_below(enough) {
            // N2: a batch has each nonce once. A request that is passed over begins the next batch.
            let Some(id) = self.ready.next(|_, id| {
                let signed = self.requests[id].transaction.signed();
                weight.bytes + signed.size() <= most_bytes && !nonces.contains(&signed.transaction.nonce())
            }) else {
                break;
            };
            let request = &self.requests[&id];
            weight += request.weight;
            nonces.insert(request.transaction.signed().transaction.nonce());
            batch.push(request.transaction.clone());
            self.dequeue(&id, Some(seq));
        }
        batch
    }

    /// Removes the requests of slot `seq`, and all with a nonce that its block has `consumed` (F15).
    pub(crate) fn release(&mut self, seq: Seq, consumed: &[TransactionNonce]) {
        for nonce in consumed {
            for id in Vec::from_iter(self.with_nonce(*nonce).map(|request| request.transaction.id())) {
                if let Some(request) = self.requests.get(&id).filter(|one| one.timed.slot.is_some()) {
                    self.measures.last_wait = self.measures.now.since(request.since);
                }
                self.dequeue(&id, None);
                self.forget(&id, seq);
            }
        }
        for id in self.vacate(seq) {
            self.drop_request(&id, seq);
        }
    }

    pub(crate) fn remove_senders(&mut self, senders: &[PublicKey]) {
        let senders = BTreeSet::from_iter(senders);
        let removed = self.by_nonce.iter().filter(|(nonce, _)| senders.contains(&nonce.sender));
        for id in Vec::from_iter(removed.map(|(_, id)| *id)) {
            self.drop_request(&id, Seq::ZERO);
        }
    }

    /// Removes the requests that expired before `time`. Those in a slot wait for its block, until they are late.
    pub(crate) fn remove_expired(&mut self, time: LedgerTime) {
        while let Some(&(_, id)) = self.by_expiry.first().filter(|(valid_until, _)| *valid_until < time) {
            self.drop_request(&id, Seq::ZERO);
        }
    }

    /// Removes all requests (T4).
    pub(crate) fn clear(&mut self) {
        *self = Self { place: self.place, ..Self::default() };
    }

    fn with_nonce(&self, nonce: TransactionNonce) -> impl Iterator<Item = &Request> {
        let from = self.by_nonce.range((nonce, TransactionId([0; 32]))..);
        from.take_while(move |(other, _)| *other == nonce).map(|(_, id)| &*self.requests[id])
    }

    /// The batch of slot `seq`, and when it was last assigned.
    pub(crate) fn batch_of(&self, seq: Seq) -> Option<(&Arc<HashedBatch>, Monotonic)> {
        self.slots.get(&seq).zip(self.measures.assigned.get(&seq).copied())
    }

    pub(crate) fn has_own(&self, nonce: TransactionNonce) -> bool {
        self.with_nonce(nonce).any(|request| request.own.is_some())
    }

    pub(crate) fn contains(&self, id: &TransactionId) -> bool {
        self.requests.contains_key(id) || self.proposed.contains_key(id)
    }

    /// The sender of each request, in order.
    pub(crate) fn senders(&self) -> impl Iterator<Item = &PublicKey> {
        self.by_nonce.iter().map(|(nonce, _)| &nonce.sender)
    }

    /// The requests that this replica has forwarded and the primary has not proposed, oldest first.
    pub(crate) fn forwarded(&self) -> impl Iterator<Item = (&HashedTransaction, Duration)> {
        let requests = self.ready.of(None).map(|id| &self.requests[id]);
        requests.filter_map(|request| Some((&request.transaction, request.forwarded?.0)))
    }

    /// The first of `requests`, until their weight reaches `most`.
    pub(crate) fn first_of<'r>(
        &self,
        requests: impl Iterator<Item = &'r HashedTransaction>,
        most: Weight,
    ) -> Vec<&'r HashedTransaction> {
        let mut weight = Weight::default();
        let fits = |request: &&HashedTransaction| {
            let before = weight;
            weight += self.weigh(request);
            before.is_below(most)
        };
        requests.take_while(fits).collect()
    }

    pub(crate) fn forwarded_bytes(&self) -> usize {
        self.ready.held_by(None).1
    }

    /// When the oldest request that waits for a proposal was forwarded.
    pub(crate) fn oldest_ready(&self) -> Option<Monotonic> {
        self.ready.firsts().map(|id| self.requests[id].since).min()
    }

    pub(crate) fn has_ready(&self) -> bool {
        self.ready.len() > 0
    }

    /// The number of requests that were forwarded and wait for a proposal.
    pub(crate) fn count_ready(&self) -> usize {
        self.ready.len()
    }

    pub(crate) fn ready_weight(&self) -> Weight {
        self.ready.weight()
    }

    /// The number of requests that are past the waiting room.
    pub(crate) fn count_under_way(&self) -> usize {
        self.ready.len() + self.proposed.len()
    }

    /// The number of all requests that wait for execution, in queues and in slots.
    pub(crate) fn len(&self) -> usize {
        self.by_expiry.len() + self.proposed.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.room.weight().bytes + self.ready.weight().bytes + self.proposed_bytes
    }
}

#[cfg(test)]
mod tests;
