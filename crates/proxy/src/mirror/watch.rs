//! A watch: a cursor into the mirror's history.

use std::sync::Arc;

use quorate_types::coord::Revision;
use quorate_types::roles::KeyRange;
use tokio::sync::Notify;

use super::watchers::{Position, WatchId};
use super::{Event, Mirror, Snapshot, State};

/// How many keys a watch from before the history may have to check.
const MAX_QUIET_KEYS: usize = 100_000;

/// The history lacks events that a watch has not returned. A new watch can start at this revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the changes before revision {0} are compacted; read the keys again, and watch from there")]
pub struct Compacted(pub Revision);

/// Follows the changes of a range of keys. It buffers nothing, so a watch that is not polled
/// becomes compacted when its next event leaves the history. A watch without events never does.
#[derive(Debug)]
pub struct Watch {
    mirror: Mirror,
    range: KeyRange,
    from: Revision,
    /// `None` if `from` was compacted from the start.
    id: Option<WatchId>,
    wake: Arc<Notify>,
}

impl Watch {
    pub(super) fn new(mirror: Mirror, range: KeyRange, from: Revision) -> Self {
        let wake = Arc::new(Notify::new());
        let mut state = mirror.state();
        let State { history, watchers, .. } = &mut *state;
        let (start, latest) = (from.max(history.oldest()), history.latest().revision());
        let before = if from < start { history.without_deletions(&range, from) } else { None };
        let id = (from == start || before.is_some()).then(|| {
            let first = history.events(start..=latest, &range).next();
            let position = first.map_or(Position::Idle(start), |event| Position::Due(event.revision));
            watchers.add(&range, position, Arc::clone(&wake), latest)
        });
        // Others need not wait for the search. The watch is listed already, so it misses nothing.
        drop(state);
        let mut watch = Self { mirror, range, from, id, wake };
        if before.is_some_and(|before| may_be_written(&before, &watch.range, from)) {
            watch.unlist();
        }
        watch
    }

    fn unlist(&mut self) {
        if let Some(id) = self.id.take() {
            self.mirror.state().watchers.remove(id, &self.range);
        }
    }

    /// Returns the next events, or none if the watch has caught up. They are whole revisions, and
    /// end with the revision that reaches `max_bytes`, counting previous values too.
    ///
    /// # Errors
    /// If the history lacks the next event. Every later call fails too.
    pub fn poll(&mut self, max_bytes: usize) -> Result<Vec<Event>, Compacted> {
        let State { history, watchers, .. } = &mut *self.mirror.state();
        let (id, first) = match self.id.and_then(|id| Some((id, watchers.position(id)?))) {
            Some((_, Position::Idle(_))) => return Ok(Vec::new()),
            Some((id, Position::Due(first))) if first >= history.first_with_events() => (id, first),
            _ => return Err(Compacted(history.oldest())),
        };
        let last = watchers.last_change(&self.range).unwrap_or(history.latest().revision());
        let mut position = Position::Idle(self.from);
        let mut events = Vec::<Event>::new();
        let mut bytes = 0;
        for event in history.events(first..=last, &self.range) {
            if bytes >= max_bytes && events.last().is_some_and(|last| last.revision != event.revision) {
                position = Position::Due(event.revision);
                break;
            }
            bytes += event.bytes();
            events.push(event.clone());
        }
        watchers.set_position(id, &self.range, position);
        Ok(events)
    }

    /// The revision up to which [`poll`](Self::poll) has returned all events. It is never later
    /// than the mirror's.
    pub fn synced(&self) -> Revision {
        let state = self.mirror.state();
        match self.position(&state) {
            Position::Idle(_) => state.history.latest().revision(),
            Position::Due(revision) => revision - 1,
        }
    }

    /// Waits until [`poll`](Self::poll) has events or an error. Cancelling it loses nothing.
    pub async fn ready(&self) {
        loop {
            // Created before the check, so that a change right after the check wakes it.
            let woken = self.wake.notified();
            if matches!(self.position(&self.mirror.state()), Position::Due(_)) {
                return;
            }
            woken.await;
        }
    }

    fn position(&self, state: &State) -> Position {
        self.id.and_then(|id| state.watchers.position(id)).unwrap_or(Position::Due(self.from))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.unlist();
    }
}

/// Whether a key of `range` was written at or after the revision `from`, or there are too many to tell.
fn may_be_written(state: &Snapshot, range: &KeyRange, from: Revision) -> bool {
    state.range(range).enumerate().any(|(count, item)| item.modified >= from || count == MAX_QUIET_KEYS)
}
