//! The queue of a writer: decides which writes leave together, and what each caller is told. It
//! does no IO and reads no clock.
//!
//! Writes are numbered in the order of their calls, and a transaction takes a run of them from the
//! front. The ledger may order two transactions in flight either way. So a run ends before a write
//! whose key or topic is in flight, and nothing leaves while an earlier transaction is in doubt.

mod flushes;

use super::ledger::Sent;
use super::results::{WriteError, Written};
use super::settle::Doubt;
use crate::error::ClientError;
use crate::submit::{Denial, NotCommitted, Outcome, ProvenOutcome};
use flushes::Flushes;
use quorate_types::layout::Writer;
use quorate_types::{FailReason, limits};
use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::{Arc, OnceLock};
use tokio::sync::{oneshot, watch};

/// The most transactions in flight.
const MAX_IN_FLIGHT: usize = 32;
/// The most bytes of operations in flight. A gateway lets that much of one sender wait, and a long link
/// needs several blocks under way.
const MAX_BYTES_IN_FLIGHT: usize = limits::POOL_BYTES_PER_SENDER;
/// The size of the count of operations with which a payload begins.
const COUNT_BYTES: usize = 4;

/// A caller's side of a write.
pub(super) struct Write {
    /// How much of the queue the write takes until it has its result.
    pub(super) bytes: u64,
    pub(super) reply: oneshot::Sender<Result<Written, WriteError>>,
}

/// The operations of a valid write.
pub(super) struct Encoded {
    /// A hash of the key or topic. A collision only makes a write wait.
    target: u64,
    operations: usize,
    payload: Vec<u8>,
}

impl Encoded {
    /// `payload` is that of a transaction with only this write's `operations`.
    pub(super) fn new(target: u64, operations: usize, payload: Vec<u8>) -> Self {
        Self { target, operations, payload }
    }

    /// What the write adds to a payload.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.payload[COUNT_BYTES..]
    }
}

struct Entry {
    number: u64,
    write: Write,
    encoded: Encoded,
}

/// The writes of one transaction in flight.
struct Flight {
    entries: Vec<Entry>,
    targets: HashSet<u64>,
    bytes: usize,
}

pub(super) struct Queue {
    /// How many bytes of operations fit into a transaction.
    room: usize,
    /// How many operations fit into one, beside the guards of a fenced client.
    most_operations: usize,
    /// The most writes for the next transaction. A failed write halves it and a commit doubles it,
    /// so that many failures do not resend the same neighbours again and again.
    most_writes: usize,
    next_number: u64,
    /// The writes that are not in flight, sorted by number.
    waiting: VecDeque<Entry>,
    waiting_bytes: usize,
    /// The transactions in flight, by the number of their first write.
    flights: BTreeMap<u64, Flight>,
    doubts: VecDeque<Doubt>,
    /// While the first doubt is being settled: the first write that came after the attempt began.
    settling: Option<u64>,
    stops_on_failure: bool,
    /// The earliest write that has stopped the writer, and its error.
    stopped: Option<(u64, Arc<WriteError>)>,
    flushes: Flushes,
    finished_bytes: u64,
    finished: watch::Sender<u64>,
    /// Tells callers who wait for no result that the writer has stopped.
    stop: Arc<OnceLock<WriteError>>,
}

impl Queue {
    pub(super) fn new(
        room: usize,
        most_operations: usize,
        finished: watch::Sender<u64>,
        stop: Arc<OnceLock<WriteError>>,
    ) -> Self {
        Self {
            room,
            most_operations,
            most_writes: most_operations,
            next_number: 0,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            flights: BTreeMap::new(),
            doubts: VecDeque::new(),
            settling: None,
            stops_on_failure: true,
            stopped: None,
            flushes: Flushes::default(),
            finished_bytes: 0,
            finished,
            stop,
        }
    }

    pub(super) fn stop_on_failure(&mut self, stops: bool) {
        self.stops_on_failure = stops;
    }

    pub(super) fn push(&mut self, write: Write, encoded: Result<Encoded, WriteError>) {
        let number = self.next_number;
        self.next_number += 1;
        match encoded {
            Ok(encoded) => self.enqueue(Entry { number, write, encoded }),
            Err(error) => self.fail(number, write, error),
        }
    }

    pub(super) fn flush(&mut self, reply: oneshot::Sender<Result<(), WriteError>>) {
        self.flushes.add(self.next_number, reply);
    }

    /// Answers the flushes that are complete, and wakes the callers that wait for room.
    pub(super) fn report_progress(&mut self) {
        let waiting = self.waiting.front().map(|entry| entry.number);
        let unfinished = waiting.into_iter().chain(self.flights.keys().next().copied()).min();
        self.flushes.finish_below(unfinished.unwrap_or(self.next_number));
        let bytes = self.finished_bytes;
        self.finished.send_if_modified(|finished| std::mem::replace(finished, bytes) != bytes);
    }

    /// Takes the writes that should leave now. Returns the name of each flight, and its payload.
    ///
    /// An idle writer sends at once. A later transaction costs a further block, so it waits until it
    /// is full. It then takes the remaining writes along into that block.
    pub(super) fn departures(&mut self) -> Vec<(u64, Vec<u8>)> {
        let is_full = self.waiting.len() >= self.most_writes || self.waiting_bytes >= self.room;
        let is_due = self.doubts.is_empty() && (self.flights.is_empty() || is_full);
        std::iter::from_fn(|| if is_due { self.next_transaction() } else { None }).collect()
    }

    fn next_transaction(&mut self) -> Option<(u64, Vec<u8>)> {
        let in_flight: usize = self.flights.values().map(|flight| flight.bytes).sum();
        if self.flights.len() == MAX_IN_FLIGHT
            || in_flight + self.waiting_bytes.min(self.room) > MAX_BYTES_IN_FLIGHT
        {
            return None;
        }
        let (mut operations, mut bytes) = (0, 0);
        let run = self.waiting.iter().take(self.most_writes).take_while(|Entry { encoded, .. }| {
            operations += encoded.operations;
            bytes += encoded.bytes().len();
            operations <= self.most_operations
                && bytes <= self.room
                && !self.flights.values().any(|flight| flight.targets.contains(&encoded.target))
        });
        let count = self.without_split_target(run.count());
        let entries = self.take_waiting(0..count);
        let first = entries.first()?.number;
        let operations = entries.iter().map(|entry| entry.encoded.operations).sum();
        let bytes = entries.iter().map(|entry| entry.encoded.bytes().len()).sum();
        let mut payload = Writer::untagged();
        payload.count(operations);
        let mut payload = payload.finish();
        payload.reserve_exact(bytes);
        entries.iter().for_each(|entry| payload.extend_from_slice(entry.encoded.bytes()));
        let targets = entries.iter().map(|entry| entry.encoded.target).collect();
        self.flights.insert(first, Flight { entries, targets, bytes });
        Some((first, payload))
    }

    /// Shortens a run of `count` writes by less than half, if it would end amid the writes to one key.
    /// The rest of those would have to wait for this run, and all later writes with them.
    fn without_split_target(&self, count: usize) -> usize {
        let Some(next) = self.waiting.get(count) else { return count };
        let run = self.waiting.range(..count).rev();
        let same = run.take_while(|entry| entry.encoded.target == next.encoded.target).count();
        if 2 * same < count { count - same } else { count }
    }

    /// How many writes a flight carries.
    pub(super) fn writes_in(&self, flight: u64) -> usize {
        self.flights.get(&flight).map_or(0, |flight| flight.entries.len())
    }

    pub(super) fn on_outcome(&mut self, flight: u64, sent: Result<Sent, ClientError>) {
        let Some(Flight { entries, .. }) = self.flights.remove(&flight) else { return };
        let (signed, outcome) = match sent {
            Ok(sent) => sent,
            Err(error) => return self.fail_all(entries, &error.into()),
        };
        if !outcome.is_final() && !outcome.is_unsent() {
            self.doubts.push_back(Doubt { signed, refused: matches!(outcome, Outcome::Refused { .. }) });
        }
        match outcome.committed() {
            Ok(proven) => self.on_commit(entries, proven),
            Err(error) => self.on_failure(entries, error),
        }
    }

    fn on_commit(&mut self, entries: Vec<Entry>, proven: ProvenOutcome) {
        self.most_writes = (2 * self.most_writes).min(self.most_operations);
        let (outputs, proven, mut position) = (proven.outputs(), Arc::new(proven), 0);
        for Entry { write, encoded, .. } in entries {
            let output = outputs.get(position as usize).cloned();
            self.finish(write, Ok(Written { proven: proven.clone(), position, output }));
            position += u32::try_from(encoded.operations).unwrap_or_default();
        }
    }

    /// If the ledger names the operation that failed, only its write fails. The transaction had no
    /// effect, so the other writes are sent again.
    fn on_failure(&mut self, mut entries: Vec<Entry>, error: NotCommitted) {
        let Some(index) = culprit(&entries, error.outcome()) else {
            return self.fail_all(entries, &error.into());
        };
        self.most_writes = entries.len().div_ceil(2);
        let Entry { number, write, .. } = entries.remove(index);
        self.fail(number, write, error.into());
        entries.into_iter().rev().for_each(|entry| self.enqueue(entry));
    }

    /// Returns a transaction to settle, if writes are waiting for that and no attempt is under way.
    pub(super) fn next_doubt(&mut self) -> Option<Doubt> {
        let doubt = self.doubts.front().filter(|_| self.settling.is_none() && !self.waiting.is_empty())?;
        self.settling = Some(self.next_number);
        Some(doubt.clone())
    }

    /// If the attempt has failed, so do the writes that have waited for all of it.
    pub(super) fn on_settled(&mut self, settled: Result<(), WriteError>) {
        let Some(later) = self.settling.take() else { return };
        match settled {
            Ok(()) => drop(self.doubts.pop_front()),
            Err(cause) => {
                let entries = self.take_waiting(0..self.place_of(later));
                self.fail_all(entries, &WriteError::NotSent(Arc::new(cause)));
            }
        }
    }

    fn place_of(&self, number: u64) -> usize {
        self.waiting.partition_point(|entry| entry.number < number)
    }

    fn enqueue(&mut self, entry: Entry) {
        if let Some((_, cause)) = self.stopped.as_ref().filter(|(number, _)| *number <= entry.number) {
            return self.fail(entry.number, entry.write, WriteError::NotSent(cause.clone()));
        }
        self.waiting_bytes += entry.encoded.bytes().len();
        self.waiting.insert(self.place_of(entry.number), entry);
    }

    fn take_waiting(&mut self, places: std::ops::Range<usize>) -> Vec<Entry> {
        let entries: Vec<Entry> = self.waiting.drain(places).collect();
        self.waiting_bytes -= entries.iter().map(|entry| entry.encoded.bytes().len()).sum::<usize>();
        entries
    }

    fn fail_all(&mut self, entries: Vec<Entry>, error: &WriteError) {
        entries.into_iter().for_each(|entry| self.fail(entry.number, entry.write, error.clone()));
    }

    fn fail(&mut self, number: u64, write: Write, error: WriteError) {
        self.flushes.note_failure(number, &error);
        self.finish(write, Err(error.clone()));
        if self.stops_on_failure && self.stopped.as_ref().is_none_or(|(first, _)| number < *first) {
            self.stop_at(number, error);
        }
    }

    /// Sends no more writes, not even those that return from a failed transaction.
    pub(super) fn give_up(&mut self) {
        self.stop_at(0, ClientError::Closed.into());
    }

    /// Sends no write from `number` on.
    fn stop_at(&mut self, number: u64, error: WriteError) {
        self.stop.get_or_init(|| error.clone());
        let cause = Arc::new(error);
        self.stopped = Some((number, cause.clone()));
        let later = self.take_waiting(self.place_of(number)..self.waiting.len());
        self.fail_all(later, &WriteError::NotSent(cause));
    }

    fn finish(&mut self, write: Write, result: Result<Written, WriteError>) {
        self.finished_bytes += write.bytes;
        let _ = write.reply.send(result);
    }
}

/// The index of the write whose operation has failed the transaction, if the ledger names one. An
/// exhausted budget names operation 0, but would fail every other write too.
fn culprit(entries: &[Entry], outcome: &Outcome) -> Option<usize> {
    let Outcome::Failed(proven) = outcome else { return None };
    if proven.denial() == Some(Denial::OverBudget) {
        return None;
    }
    let (_, operation) = proven.failure().filter(|(reason, _)| *reason != FailReason::Malformed)?;
    let mut end = 0;
    entries.iter().position(|entry| {
        end += entry.encoded.operations;
        end > operation as usize
    })
}
