//! The newest state, and the keys and events of recent revisions.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, RangeInclusive};

use bytes::Bytes;
use quorate_types::TransactionId;
use quorate_types::coord::{Code, Head, Revision};
use quorate_types::roles::KeyRange;

use super::snapshot::Leaves;
use super::{Event, Snapshot};

/// About what one node of a map takes, in bytes.
const NODE_BYTES: usize = 64;

/// One revision.
pub(super) struct Record {
    head: Head,
    entries: Leaves,
    events: Box<[Event]>,
    /// `None` for the state that the history began with.
    transaction: Option<TransactionId>,
    bytes: usize,
}

pub(super) struct History {
    latest: Snapshot,
    /// Consecutive revisions up to that of `latest`. Never empty.
    records: VecDeque<Record>,
    /// The revision of the first record.
    first: Revision,
    /// The last change of each key that the records have an event for.
    changed: BTreeMap<Bytes, Revision>,
    bytes: usize,
    max_bytes: usize,
}

impl History {
    pub(super) fn new(latest: Snapshot, max_bytes: usize) -> Self {
        let (head, entries) = (latest.head, latest.entries.clone());
        let records = [Record { head, entries, events: Box::default(), transaction: None, bytes: 0 }].into();
        Self { latest, records, first: head.revision, changed: BTreeMap::new(), bytes: 0, max_bytes }
    }

    pub(super) fn max_bytes(&self) -> usize {
        self.max_bytes
    }

    pub(super) fn latest(&self) -> &Snapshot {
        &self.latest
    }

    pub(super) fn set_latest(&mut self, latest: Snapshot) {
        self.latest = latest;
    }

    /// Adds the next revision.
    pub(super) fn push(&mut self, after: &Snapshot, events: Vec<Event>, transaction: TransactionId) {
        // A change copies the nodes on its path through the map, and adds one to `changed`.
        let path = ((after.entries.size() + 1).ilog2() as usize + 3) * NODE_BYTES;
        let mut bytes = size_of::<Record>();
        for event in &events {
            bytes += event.bytes() + path;
            self.changed.insert(event.key.clone(), event.revision);
        }
        self.bytes += bytes;
        let (head, entries) = (after.head, after.entries.clone());
        let transaction = Some(transaction);
        self.records.push_back(Record { head, entries, events: events.into(), transaction, bytes });
    }

    /// Removes the revisions that are compacted or do not fit, and returns them.
    ///
    /// A compacted revision stays while it fits and a watch `is_due` to return it. Otherwise a
    /// compaction could cancel a watch that had no chance to run since the write.
    pub(super) fn trim(&mut self, is_due: impl Fn(Revision) -> bool) -> Vec<Record> {
        let mut removed = Vec::new();
        while self.records.len() > 1
            && (self.bytes > self.max_bytes || self.first < self.latest.head.compacted && !is_due(self.first))
            && let Some(record) = self.records.pop_front()
        {
            for event in &record.events {
                if self.changed.get(&event.key) == Some(&self.first) {
                    self.changed.remove(&event.key);
                }
            }
            self.bytes -= record.bytes;
            self.first += 1;
            removed.push(record);
        }
        removed
    }

    /// The first revision that clients may read.
    fn start(&self) -> Revision {
        self.first.max(self.latest.head.compacted)
    }

    /// The first revision whose events are still here. Revision 1 is known to have none.
    pub(super) fn first_with_events(&self) -> Revision {
        let known = self.first == 1 || self.transaction(self.first).is_some();
        self.first + i64::from(!known)
    }

    /// The first revision that a new watch may start at.
    pub(super) fn oldest(&self) -> Revision {
        self.start().max(self.first_with_events())
    }

    pub(super) fn at(&self, revision: Revision) -> Result<Snapshot, Code> {
        if revision < self.start() {
            return Err(Code::Compacted);
        }
        if revision == self.latest.revision() {
            return Ok(self.latest.clone());
        }
        let Record { head, entries, .. } = self.record(revision).ok_or(Code::FutureRevision)?;
        Ok(Snapshot { head: *head, entries: entries.clone(), leases: self.latest.leases.clone() })
    }

    pub(super) fn transaction(&self, revision: Revision) -> Option<TransactionId> {
        self.record(revision)?.transaction
    }

    pub(super) fn last_change(&self, range: &KeyRange) -> Revision {
        self.changes(range).fold(self.start(), Revision::max)
    }

    /// The last change of each key in `range` that the records have an event for.
    fn changes(&self, range: &KeyRange) -> impl Iterator<Item = Revision> {
        let onwards = self.changed.range::<[u8], _>((Bound::Included(&range.from[..]), Bound::Unbounded));
        onwards.take_while(|(key, _)| range.contains(key)).map(|(_, revision)| *revision)
    }

    /// The events of `revisions` that lie in `range`, in order.
    pub(super) fn events(
        &self,
        revisions: RangeInclusive<Revision>,
        range: &KeyRange,
    ) -> impl Iterator<Item = &Event> {
        // Watches of quiet keys come back with old revisions, thousands at a time. If only a few keys
        // of the range have changed, the search ends at their last change.
        let (start, end) = revisions.into_inner();
        let mut changes = self.changes(range);
        let last = changes.by_ref().take(8).max().unwrap_or(0);
        let end = if changes.next().is_none() { end.min(last) } else { end };
        let records = (start..=end).map_while(|revision| self.record(revision));
        records.flat_map(|record| &record.events).filter(|event| range.contains(&event.key))
    }

    fn record(&self, revision: Revision) -> Option<&Record> {
        self.records.get(usize::try_from(revision.checked_sub(self.first)?).ok()?)
    }
}
