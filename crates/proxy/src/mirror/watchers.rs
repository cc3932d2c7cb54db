//! Finds the watches that a change concerns, without looking at the others.
//!
//! Watches of equal ranges form a group. Groups are filed under their *stem*, a prefix of all keys
//! in the range. So a change needs to look only under the prefixes of its key.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use quorate_types::coord::Revision;
use quorate_types::roles::KeyRange;
use tokio::sync::Notify;

pub(super) type WatchId = u64;

/// Where a watch stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    /// It has returned all its events, and waits for a change at or after this revision. So it
    /// needs no history, and keeps up with the mirror without being touched.
    Idle(Revision),
    /// This is the first revision with events that it has not returned.
    Due(Revision),
}

struct Cursor {
    position: Position,
    wake: Arc<Notify>,
}

/// The watches of one range.
struct Group {
    members: usize,
    /// The idle members, by the revision from which they wait.
    idle: BTreeSet<(Revision, WatchId)>,
    /// No later revision has changed the range.
    last_change: Revision,
}

#[derive(Default)]
pub(super) struct Watchers {
    cursors: HashMap<WatchId, Cursor>,
    stems: HashMap<Vec<u8>, HashMap<KeyRange, Group>>,
    /// How many stems have each length.
    lengths: BTreeMap<usize, usize>,
    /// The watches that are due, by their revision.
    due: BTreeSet<(Revision, WatchId)>,
    next_id: WatchId,
}

impl Watchers {
    /// Adds a watch to a mirror at the revision `latest`.
    pub(super) fn add(
        &mut self,
        range: &KeyRange,
        position: Position,
        wake: Arc<Notify>,
        latest: Revision,
    ) -> WatchId {
        let id = self.next_id;
        self.next_id += 1;
        let stem = stem(range);
        let groups = self.stems.entry(stem.to_vec()).or_insert_with(|| {
            *self.lengths.entry(stem.len()).or_default() += 1;
            HashMap::new()
        });
        let empty = Group { members: 0, idle: BTreeSet::new(), last_change: latest };
        groups.entry(range.clone()).or_insert(empty).members += 1;
        self.cursors.insert(id, Cursor { position, wake });
        self.list(id, range, position, true);
        id
    }

    pub(super) fn remove(&mut self, id: WatchId, range: &KeyRange) {
        let Some(cursor) = self.cursors.remove(&id) else { return };
        self.list(id, range, cursor.position, false);
        let stem = stem(range);
        let Some(groups) = self.stems.get_mut(stem) else { return };
        let Some(group) = groups.get_mut(range) else { return };
        group.members -= 1;
        if group.members == 0 {
            groups.remove(range);
        }
        if groups.is_empty() {
            self.stems.remove(stem);
            if let Some(others @ 1..) = self.lengths.remove(&stem.len()).map(|stems| stems - 1) {
                self.lengths.insert(stem.len(), others);
            }
        }
    }

    pub(super) fn position(&self, id: WatchId) -> Option<Position> {
        self.cursors.get(&id).map(|cursor| cursor.position)
    }

    pub(super) fn set_position(&mut self, id: WatchId, range: &KeyRange, position: Position) {
        let Some(cursor) = self.cursors.get_mut(&id) else { return };
        let old = std::mem::replace(&mut cursor.position, position);
        self.list(id, range, old, false);
        self.list(id, range, position, true);
    }

    /// A revision after which the watched `range` has not changed.
    pub(super) fn last_change(&self, range: &KeyRange) -> Option<Revision> {
        Some(self.stems.get(stem(range))?.get(range)?.last_change)
    }

    /// Whether `revision` is the next that some watch has to return.
    pub(super) fn is_due(&self, revision: Revision) -> bool {
        self.due.range((revision, 0)..=(revision, WatchId::MAX)).next().is_some()
    }

    /// Wakes the idle watches of `key`.
    pub(super) fn changed(&mut self, key: &[u8], revision: Revision) {
        for (&length, _) in self.lengths.range(..=key.len()) {
            let groups = self.stems.get_mut(&key[..length]).into_iter().flatten();
            for (_, group) in groups.filter(|(range, _)| range.contains(key)) {
                group.wake(revision, revision, &mut self.cursors, &mut self.due);
            }
        }
    }

    /// Wakes the idle watches that any change in the revisions `first` to `last` could concern, unless
    /// their range `was_quiet`.
    pub(super) fn missed(&mut self, first: Revision, last: Revision, was_quiet: impl Fn(&KeyRange) -> bool) {
        for (_, group) in self.stems.values_mut().flatten().filter(|(range, _)| !was_quiet(range)) {
            group.wake(first, last, &mut self.cursors, &mut self.due);
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.cursors.is_empty() && self.stems.is_empty() && self.lengths.is_empty() && self.due.is_empty()
    }

    /// Adds a watch to the list for its position, or removes it from there.
    fn list(&mut self, id: WatchId, range: &KeyRange, position: Position, listed: bool) {
        let (list, revision) = match position {
            Position::Due(revision) => (&mut self.due, revision),
            Position::Idle(revision) => {
                let group = self.stems.get_mut(stem(range)).and_then(|groups| groups.get_mut(range));
                let Some(group) = group else { return };
                (&mut group.idle, revision)
            }
        };
        if listed {
            list.insert((revision, id));
        } else {
            list.remove(&(revision, id));
        }
    }
}

impl Group {
    /// Notes that the revisions `first` to `last` have changed the range.
    fn wake(
        &mut self,
        first: Revision,
        last: Revision,
        cursors: &mut HashMap<WatchId, Cursor>,
        due: &mut BTreeSet<(Revision, WatchId)>,
    ) {
        self.last_change = last;
        while let Some(&(from, id)) = self.idle.first().filter(|(from, _)| *from <= last) {
            self.idle.pop_first();
            if let Some(cursor) = cursors.get_mut(&id) {
                cursor.position = Position::Due(from.max(first));
                due.insert((from.max(first), id));
                cursor.wake.notify_waiters();
            }
        }
    }
}

/// A prefix of all keys in `range`. For the range of a key or a prefix, it is that key or prefix.
fn stem(range: &KeyRange) -> &[u8] {
    let KeyRange { from, to } = range;
    if KeyRange::prefix(from).to == *to {
        return from;
    }
    let shared = from.iter().zip(to.iter().flatten()).take_while(|(a, b)| a == b).count();
    &from[..shared]
}
