//! The newest state, and the keys and events of recent revisions.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, RangeInclusive};

use bytes::Bytes;
use quorate_types::TransactionId;
use quorate_types::coord::{Code, Head, Revision};
use quorate_types::roles::KeyRange;

use super::snapshot::Leaves;
use super::{Deletions, Event, Snapshot, Span};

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

impl Record {
    fn deletions(&self) -> impl Iterator<Item = Span> {
        let deleted = self.events.iter().filter(|event| event.item.is_none());
        deleted.map(|event| Span::of(&event.key, event.revision))
    }
}

/// What a later process needs to go on from the newest revision.
pub(crate) struct Image {
    pub(crate) state: Snapshot,
    /// `deletions` has all those after this revision, in an order that suits [`Deletions::add`].
    pub(crate) known_after: Revision,
    pub(crate) deletions: Vec<Span>,
}

pub(super) struct History {
    latest: Snapshot,
    /// Consecutive revisions up to that of `latest`. Never empty.
    records: VecDeque<Record>,
    /// The revision of the first record.
    first: Revision,
    /// The last change of each key that the records have an event for.
    changed: BTreeMap<Bytes, Revision>,
    /// The keys just before the first event of the records, and the deletions up to then.
    before: Leaves,
    deletions: Deletions,
    bytes: usize,
    max_bytes: usize,
}

impl History {
    /// `deletions` are those up to `latest`, if any are known.
    pub(super) fn new(latest: Snapshot, deletions: Option<Deletions>, max_bytes: usize) -> Self {
        let (head, entries, before) = (latest.head, latest.entries.clone(), latest.entries.clone());
        let records = [Record { head, entries, events: Box::default(), transaction: None, bytes: 0 }].into();
        // Revision 1 is known to have no events.
        let unknown = || Deletions::new(if head.revision == 1 { 0 } else { head.revision });
        let (deletions, changed) = (deletions.unwrap_or_else(unknown), BTreeMap::new());
        Self { latest, records, first: head.revision, changed, before, deletions, bytes: 0, max_bytes }
    }

    pub(super) fn image(&self) -> Image {
        let recent = self.records.iter().flat_map(Record::deletions);
        let deletions = self.deletions.spans().cloned().chain(recent).collect();
        Image { state: self.latest.clone(), known_after: self.deletions.known_after(), deletions }
    }

    pub(super) fn max_bytes(&self) -> usize {
        self.max_bytes
    }

    pub(super) fn latest(&self) -> &Snapshot {
        &self.latest
    }

    pub(super) fn set_latest(&mut self, latest: Snapshot) {
        if latest.head.compacted > self.latest.head.compacted {
            self.deletions.compact(latest.head.compacted);
        }
        self.latest = latest;
    }

    /// Adds a revision, and returns the memory that it takes. If it is not the next one, it must be
    /// compacted to, and the history begins anew with it.
    pub(super) fn push(&mut self, after: &Snapshot, events: Vec<Event>, transaction: TransactionId) -> usize {
        if self.record(after.revision() - 1).is_none() {
            self.records.clear();
            self.changed.clear();
            (self.first, self.bytes) = (after.revision(), 0);
        }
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
        bytes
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
            if self.first >= self.latest.head.compacted {
                record.deletions().for_each(|span| self.deletions.add(span));
            }
            self.before = record.entries.clone();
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

    /// The first revision that any new watch may start at.
    pub(super) fn oldest(&self) -> Revision {
        self.start().max(self.first_with_events())
    }

    /// For a revision `from` before [`History::oldest`]: the keys just before that one, unless `from`
    /// is compacted or a key of `range` may have been deleted in between. If none of them was written
    /// since `from` either, a watch misses nothing.
    pub(super) fn without_deletions(&self, range: &KeyRange, from: Revision) -> Option<Snapshot> {
        let before = Snapshot { entries: self.before.clone(), ..self.latest.clone() };
        let is_spared = || has_kept(&before, range, from) || self.deletions.spare(range, from);
        (from >= self.latest.head.compacted && is_spared()).then_some(before)
    }

    /// Whether `range` is one key that has existed unchanged since before the revision `from`.
    pub(super) fn latest_has_kept(&self, range: &KeyRange, from: Revision) -> bool {
        has_kept(&self.latest, range, from)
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

/// Such a key needs no list of deletions. That is the watch of a standby that waits for a lock.
fn has_kept(state: &Snapshot, range: &KeyRange, from: Revision) -> bool {
    *range == KeyRange::key(&range.from) && state.item(&range.from).is_some_and(|item| item.modified < from)
}
