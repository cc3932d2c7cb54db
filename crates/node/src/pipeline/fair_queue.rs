//! The queue of items that await signature verification. Each source (a peer or a client) has its
//! own lane. So a source cannot hold up the others by flooding the node or sending invalid
//! signatures (Aardvark: Clement et al., NSDI'09).
//!
//! Sources fall into two classes, peers and clients, and peers get more turns than clients. Within
//! a class the sources take turns by deficit round robin (Shreedhar and Varghese, SIGCOMM'95). The
//! cost of an item is roughly the number of signatures in it.
//!
//! One invalid signature forces the verifier to recheck the whole batch, one signature at a time.
//! So a source that sends an invalid signature is put on *probation*. Its items then go into
//! separate batches, where they cannot delay the items of other sources.

use crate::pipeline::channel::lock;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The sender of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Source {
    /// A member, by its index.
    Peer(u16),
    /// A client's stream, or the unary calls of a connection, by an id that is never reused.
    Client(u64),
}

impl Source {
    /// What closed connections have left behind. With a lane for each, one client could take any number of turns.
    const DEPARTED: Self = Self::Client(0);
}

/// Each source's budget of signature checks per turn. If an item needs more checks, its source
/// saves up the budgets of several turns.
pub(crate) const QUANTUM: usize = 64;
/// While peers and clients both have queued items, peers get this many turns for each client turn.
/// Peers take priority because no client gets an answer without the peers' votes.
const PEER_TURNS_PER_CLIENT_TURN: usize = 3;
/// The maximum number of queued items per source.
pub(crate) const MAX_ITEMS_PER_SOURCE: usize = 1_024;
/// The maximum number of queued bytes per source. The limit is twice the total size of the
/// proposals that a primary may have in flight.
pub(crate) const MAX_BYTES_PER_SOURCE: usize = 16 * 1024 * 1024;
/// The maximum number of queued items across all clients.
pub(crate) const MAX_CLIENT_ITEMS: usize = 4_096;
/// After an invalid signature, a source stays on probation until it has sent this many more items.
pub(crate) const PROBATION_ITEMS: usize = 256;
/// The maximum number of queued items for a source on probation.
pub(crate) const MAX_ITEMS_ON_PROBATION: usize = 128;
/// After a batch with an invalid signature, the queue pauses the sources on probation. The pause is
/// `REST_FACTOR` times as long as the batch took to verify. These sources can therefore use at most
/// a twentieth of a CPU core.
const REST_FACTOR: u32 = 19;
/// How many signature checks a client on probation gets per turn. If its first item needs more
/// checks, the client gets enough for that item. The number is small because the pause after an
/// invalid signature grows with the batch (see [`REST_FACTOR`]). An honest client's new stream may
/// be on probation too, and would have to wait out a long pause.
const PROBATION_QUANTUM: usize = 4;
/// For this long after any client has sent an invalid signature, the queue distrusts every new
/// client stream: it puts the stream on probation for its first item. Otherwise the offending
/// client could escape its own probation by opening a new stream.
const WARY_PERIOD: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Weight {
    /// About how many signatures must be verified.
    pub(crate) cost: usize,
    pub(crate) bytes: usize,
}

/// The waiting items of one source.
struct Lane<T> {
    items: VecDeque<(Weight, T)>,
    bytes: usize,
    /// The deficit counter: how many signature checks the source left unused in earlier turns. The
    /// source may use them in its next turn. The credit is lost when the lane becomes empty.
    credit: usize,
    /// How many more items the source must send before its probation ends. Zero if the source is
    /// trusted.
    probation: usize,
}

impl<T> Default for Lane<T> {
    fn default() -> Self {
        Self { items: VecDeque::new(), bytes: 0, credit: 0, probation: 0 }
    }
}

struct Class<T> {
    lanes: BTreeMap<Source, Lane<T>>,
    /// Trusted sources with waiting items, in the order of their turns.
    trusted: VecDeque<Source>,
    /// Sources on probation with waiting items, in the order of their turns.
    on_probation: VecDeque<Source>,
    /// Whether the last turn went to a source on probation.
    served_probation: bool,
    /// Sources on probation are either new streams or senders of invalid signatures, and the two
    /// kinds take turns. This field is true if a new stream was served last.
    served_new_stream: bool,
    waiting: usize,
    /// When a source of this class last sent an invalid signature.
    last_invalid: Option<Instant>,
}

impl<T> Default for Class<T> {
    fn default() -> Self {
        Self {
            lanes: BTreeMap::new(),
            trusted: VecDeque::new(),
            on_probation: VecDeque::new(),
            served_probation: false,
            served_new_stream: false,
            waiting: 0,
            last_invalid: None,
        }
    }
}

struct State<T> {
    peers: Class<T>,
    clients: Class<T>,
    /// How many turns peers have had since a client last had a turn.
    peer_turns: usize,
    /// Sources on probation wait until this time.
    rest_until: Option<Instant>,
    /// How many workers are waiting for items.
    sleepers: usize,
    closed: bool,
}

/// A queue that limits how much each source may enqueue. If one source sends too fast, the queue
/// refuses only that source's items.
pub(crate) struct FairQueue<T> {
    state: Mutex<State<T>>,
    filled: Condvar,
}

/// The result of [`FairQueue::poll`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next<T> {
    Items(Vec<(Source, T)>),
    /// Poll again after this delay. An invalid signature has made the queue pause the sources on
    /// probation, and no other source has queued items.
    After(Duration),
    Nothing,
}

/// The items for one call of the verifier.
struct Batch<T> {
    items: Vec<(Source, T)>,
    cost: usize,
    max_cost: usize,
    /// Whether the batch is complete, so that no other item may be added.
    sealed: bool,
}

impl<T> Class<T> {
    fn push(&mut self, source: Source, weight: Weight, item: T) {
        let is_wary = matches!(source, Source::Client(_))
            && self.last_invalid.is_some_and(|at| at.elapsed() < WARY_PERIOD);
        let new_lane = || Lane { probation: is_wary.into(), ..Lane::default() };
        let lane = self.lanes.entry(source).or_insert_with(new_lane);
        if lane.items.is_empty() {
            if lane.probation > 0 { &mut self.on_probation } else { &mut self.trusted }.push_back(source);
        }
        lane.bytes += weight.bytes;
        lane.items.push_back((weight, item));
        self.waiting += 1;
    }

    /// Picks the next source to serve from those on probation. It alternates between two kinds:
    /// sources that have sent an invalid signature, and new client streams. New streams are on
    /// probation only as a precaution (see [`WARY_PERIOD`]), and are probably honest.
    fn next_on_probation(&mut self) -> Option<Source> {
        let is_new = |source: &Source| self.lanes.get(source).is_some_and(|lane| lane.probation == 1);
        let at = self.on_probation.iter().position(|source| is_new(source) != self.served_new_stream);
        let source = self.on_probation.remove(at.unwrap_or(0))?;
        self.served_new_stream = is_new(&source);
        Some(source)
    }

    fn has_room(&self, source: Source, bytes: usize) -> bool {
        self.lanes.get(&source).is_none_or(|lane| {
            let max_items = if lane.probation > 0 { MAX_ITEMS_ON_PROBATION } else { MAX_ITEMS_PER_SOURCE };
            lane.items.len() < max_items
                && (lane.items.is_empty() || lane.bytes + bytes <= MAX_BYTES_PER_SOURCE)
        })
    }

    /// Whether any source has items that may be taken now. `resting` is true if the sources on
    /// probation are paused, in which case their items do not count.
    fn is_ready(&self, resting: bool) -> bool {
        !self.trusted.is_empty() || (!resting && !self.on_probation.is_empty())
    }

    /// Gives the next source its turn, moving as many of its items into `batch` as fit. Turns
    /// alternate between trusted sources and sources on probation. A source on probation gets a
    /// batch to itself.
    fn serve(&mut self, batch: &mut Batch<T>, resting: bool) {
        let may_serve_probation = !resting && batch.items.is_empty() && !self.on_probation.is_empty();
        let serve_probation = may_serve_probation && (self.trusted.is_empty() || !self.served_probation);
        self.served_probation = serve_probation;
        let next = if serve_probation { self.next_on_probation() } else { self.trusted.pop_front() };
        let Some(source) = next else {
            batch.sealed = true;
            return;
        };
        let Some(lane) = self.lanes.get_mut(&source) else { return };
        batch.sealed = lane.probation > 0;
        lane.credit += match (source, lane.items.front()) {
            (Source::Client(_), Some((first, _))) if batch.sealed => first.cost.max(PROBATION_QUANTUM),
            _ => QUANTUM,
        };
        while let Some((weight, item)) = lane.items.pop_front() {
            let fits = batch.items.is_empty() || batch.cost + weight.cost <= batch.max_cost;
            if weight.cost > lane.credit || !fits {
                batch.sealed |= !fits;
                lane.items.push_front((weight, item));
                break;
            }
            lane.credit -= weight.cost;
            lane.bytes -= weight.bytes;
            lane.probation = lane.probation.saturating_sub(1);
            batch.cost += weight.cost;
            batch.items.push((source, item));
            self.waiting -= 1;
        }
        // Keep the lane even if it is empty, because removing it would end the source's probation
        // early. A client's lane is removed only when its stream ends.
        if lane.items.is_empty() {
            lane.credit = 0;
        } else if lane.probation > 0 {
            self.on_probation.push_back(source);
        } else {
            self.trusted.push_back(source);
        }
    }

    fn start_probation(&mut self, source: Source) {
        self.last_invalid = Some(Instant::now());
        let has_left = matches!(source, Source::Client(_)) && !self.lanes.contains_key(&source);
        let source = if has_left { Source::DEPARTED } else { source };
        let lane = self.lanes.entry(source).or_default();
        if lane.probation == 0 && !lane.items.is_empty() {
            self.trusted.retain(|other| *other != source);
            self.on_probation.push_back(source);
        }
        lane.probation = PROBATION_ITEMS;
    }

    fn forget(&mut self, source: Source) -> VecDeque<(Weight, T)> {
        let items = self.lanes.remove(&source).unwrap_or_default().items;
        self.waiting -= items.len();
        self.trusted.retain(|other| *other != source);
        self.on_probation.retain(|other| *other != source);
        items
    }
}

impl<T> State<T> {
    fn class(&mut self, source: Source) -> &mut Class<T> {
        match source {
            Source::Peer(_) => &mut self.peers,
            Source::Client(_) => &mut self.clients,
        }
    }

    fn has_items(&self) -> bool {
        self.peers.waiting + self.clients.waiting > 0
    }

    /// How much longer sources on probation must wait.
    fn resting(&self) -> Option<Duration> {
        let rest = self.rest_until?.saturating_duration_since(Instant::now());
        (!rest.is_zero()).then_some(rest)
    }

    fn is_ready(&self, resting: bool) -> bool {
        self.peers.is_ready(resting) || self.clients.is_ready(resting)
    }

    /// Takes the next batch of items. Together they need about `max_cost` signature checks.
    fn next(&mut self, max_cost: usize) -> Vec<(Source, T)> {
        let resting = !self.closed && self.resting().is_some();
        let mut batch = Batch { items: Vec::new(), cost: 0, max_cost, sealed: false };
        while !batch.sealed && batch.cost < max_cost && self.is_ready(resting) {
            let peers_first = self.peer_turns < PEER_TURNS_PER_CLIENT_TURN || !self.clients.is_ready(resting);
            if peers_first && self.peers.is_ready(resting) {
                self.peer_turns += 1;
                self.peers.serve(&mut batch, resting);
            } else {
                self.peer_turns = 0;
                self.clients.serve(&mut batch, resting);
            }
        }
        batch.items
    }
}

impl<T> FairQueue<T> {
    pub(crate) fn new() -> Self {
        let state = State {
            peers: Class::default(),
            clients: Class::default(),
            peer_turns: 0,
            rest_until: None,
            sleepers: 0,
            closed: false,
        };
        Self { state: Mutex::new(state), filled: Condvar::new() }
    }

    fn state(&self) -> MutexGuard<'_, State<T>> {
        lock(&self.state)
    }

    /// Adds an item, without waiting.
    ///
    /// # Errors
    /// Returns `item` if the queue is closed or a limit has been reached. There is one limit for
    /// `source` and another for all clients combined.
    pub(crate) fn push(&self, source: Source, weight: Weight, item: T) -> Result<(), T> {
        let mut state = self.state();
        let is_full = matches!(source, Source::Client(_)) && state.clients.waiting >= MAX_CLIENT_ITEMS;
        let is_closed = state.closed;
        let class = state.class(source);
        if is_closed || is_full || !class.has_room(source, weight.bytes) {
            return Err(item);
        }
        class.push(source, weight, item);
        let sleepers = state.sleepers;
        drop(state);
        if sleepers > 0 {
            self.filled.notify_one();
        }
        Ok(())
    }

    /// Waits until a batch can be taken, or the queue is closed.
    pub(crate) fn wait(&self) {
        drop(self.wait_until_ready());
    }

    fn wait_until_ready(&self) -> MutexGuard<'_, State<T>> {
        let mut state = self.state();
        loop {
            let resting = state.resting();
            if state.is_ready(resting.is_some()) || state.closed {
                return state;
            }
            let rest = resting.filter(|_| state.has_items());
            state.sleepers += 1;
            state = match rest {
                Some(rest) => {
                    let waited = self.filled.wait_timeout(state, rest);
                    waited.unwrap_or_else(PoisonError::into_inner).0
                }
                None => self.filled.wait(state).unwrap_or_else(PoisonError::into_inner),
            };
            state.sleepers -= 1;
        }
    }

    /// Waits for the next batch, with about `max_cost` signatures. `None` once the queue is closed
    /// and empty.
    pub(crate) fn take(&self, max_cost: usize) -> Option<Vec<(Source, T)>> {
        let mut state = self.wait_until_ready();
        state.has_items().then(|| state.next(max_cost))
    }

    /// The next batch, without waiting.
    pub(crate) fn poll(&self, max_cost: usize) -> Next<T> {
        let mut state = self.state();
        let resting = state.resting();
        if !state.has_items() {
            return Next::Nothing;
        }
        match resting.filter(|_| !state.is_ready(true)) {
            Some(rest) => Next::After(rest),
            None => Next::Items(state.next(max_cost)),
        }
    }

    pub(crate) fn len(&self) -> usize {
        let state = self.state();
        state.peers.waiting + state.clients.waiting
    }

    /// Puts `source` on probation because it sent an invalid signature, and pauses all sources on
    /// probation. The pause is proportional to `took`, the time spent verifying the batch with that
    /// signature.
    pub(crate) fn report_invalid(&self, source: Source, took: Duration) {
        let mut state = self.state();
        state.rest_until = Some(Instant::now() + took * REST_FACTOR);
        state.class(source).start_probation(source);
    }

    pub(crate) fn is_on_probation(&self, source: Source) -> bool {
        self.state().class(source).lanes.get(&source).is_some_and(|lane| lane.probation > 0)
    }

    /// Drops the waiting items of a client whose stream has ended.
    pub(crate) fn forget(&self, source: Source) {
        self.state().class(source).forget(source);
    }

    /// Removes a client's lane, and moves as many of its items as fit into that of [`Source::DEPARTED`].
    pub(crate) fn depart(&self, source: Source) {
        let clients = &mut self.state().clients;
        let is_distrusted = clients.lanes.get(&source).is_some_and(|lane| lane.probation > 1);
        for (weight, item) in clients.forget(source) {
            if !is_distrusted && clients.has_room(Source::DEPARTED, weight.bytes) {
                clients.push(Source::DEPARTED, weight, item);
            }
        }
    }

    /// Closes the queue to new items. Workers still receive the items that are already queued.
    pub(crate) fn close(&self) {
        self.state().closed = true;
        self.filled.notify_all();
    }
}

#[cfg(test)]
mod tests;
