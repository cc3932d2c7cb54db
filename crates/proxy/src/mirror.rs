//! A copy of `coord`'s state in memory, with its recent history and the watches on it.

mod history;
mod loading;
mod replay;
mod snapshot;
mod watch;
mod watchers;

pub(crate) use loading::Loading;
pub use replay::{Diverged, Event, Step, Written};
pub use snapshot::{Item, Snapshot};
pub use watch::{Compacted, Watch};

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_types::TransactionId;
use quorate_types::coord::{Code, Request, Revision};
use quorate_types::roles::KeyRange;

use crate::lock;
use history::History;
use watchers::Watchers;

/// A copy of `coord`'s state, with its recent history. Clones share the copy.
///
/// The mirror checks no certificates. Give it only states and transactions that are verified.
#[derive(Clone)]
pub struct Mirror(Arc<Shared>);

struct Shared {
    /// Held during a whole replay, so that `state` is needed only to publish the result.
    writer: Mutex<()>,
    state: Mutex<State>,
}

struct State {
    history: History,
    watchers: Watchers,
}

impl Mirror {
    /// A mirror of the empty state. Its history takes about `history_bytes` of memory at most, but
    /// always includes the newest revision.
    pub fn new(history_bytes: usize) -> Self {
        let history = History::new(Snapshot::empty(), history_bytes);
        let state = Mutex::new(State { history, watchers: Watchers::default() });
        Self(Arc::new(Shared { writer: Mutex::new(()), state }))
    }

    /// Replaces the state with `leaves`, which include the head, and forgets the history. Watches
    /// that may have missed an event become compacted.
    ///
    /// # Errors
    /// If a leaf is not one of `coord`'s, or the state is older than the mirror. The mirror then
    /// stays as it was.
    pub fn reset(&self, leaves: Vec<(Vec<u8>, Vec<u8>)>) -> Result<(), Diverged> {
        self.reset_to(Loading::of(leaves))
    }

    pub(crate) fn reset_to(&self, leaves: Loading) -> Result<(), Diverged> {
        let snapshot = leaves.finish()?;
        let _writer = lock(&self.0.writer);
        let mut state = self.state();
        let (old, new) = (state.history.latest().revision(), snapshot.revision());
        if new < old {
            return Err(Diverged::Older { state: new, mirror: old });
        }
        if new > old {
            state.watchers.missed(old + 1, new);
        }
        let history = History::new(snapshot, state.history.max_bytes());
        let forgotten = std::mem::replace(&mut state.history, history);
        // Freeing a whole state takes long, and readers need not wait for it.
        drop(state);
        drop(forgotten);
        Ok(())
    }

    /// Replays a committed transaction of `coord`, and returns each request with its result.
    /// Readers see all of its changes at once.
    ///
    /// # Errors
    /// If the payload is unknown, or the replay does not lead to `output`. The mirror then stays as
    /// it was.
    #[allow(clippy::type_complexity, reason = "a list of pairs needs no name")]
    pub fn apply(
        &self,
        id: TransactionId,
        payload: &[u8],
        output: &[u8],
    ) -> Result<Vec<(Request, Result<Written, Code>)>, Diverged> {
        let _writer = lock(&self.0.writer);
        let replay = replay::bundle(self.latest(), id, payload, output)?;

        let mut state = self.state();
        let State { history, watchers } = &mut *state;
        let mut skipped = Vec::new();
        for (after, events) in replay.revisions {
            // Only an advance makes a revision that is compacted at once.
            if after.head.compacted == after.revision() {
                watchers.missed(history.latest().revision() + 1, after.revision());
                skipped.push(std::mem::replace(history, History::new(after, history.max_bytes())));
                continue;
            }
            events.iter().for_each(|event| watchers.changed(&event.key, event.revision));
            history.push(&after, events, id);
        }
        history.set_latest(replay.after);
        let forgotten = history.trim(|revision| watchers.is_due(revision));
        drop(state);
        drop((skipped, forgotten));
        Ok(replay.results)
    }

    /// The newest state.
    pub fn latest(&self) -> Snapshot {
        self.state().history.latest().clone()
    }

    /// The keys as they were at `revision`. Leases have no history, so they are the newest.
    ///
    /// # Errors
    /// [`Code::Compacted`] or [`Code::FutureRevision`], if the history lacks the revision.
    pub fn at(&self, revision: Revision) -> Result<Snapshot, Code> {
        self.state().history.at(revision)
    }

    /// The first revision that a watch can start at. After a [reset](Self::reset) that is the
    /// next revision, because a state does not say what its last revision changed.
    pub fn oldest(&self) -> Revision {
        self.state().history.oldest()
    }

    /// The last revision that wrote or deleted a key in `range`, or the start of the history if
    /// that is later.
    pub fn last_change(&self, range: &KeyRange) -> Revision {
        self.state().history.last_change(range)
    }

    /// The transaction that made `revision`, while the history has it.
    pub fn transaction(&self, revision: Revision) -> Option<TransactionId> {
        self.state().history.transaction(revision)
    }

    /// Watches the keys in `range`, beginning with the changes of the revision `from`.
    pub fn watch(&self, range: KeyRange, from: Revision) -> Watch {
        Watch::new(self.clone(), range, from.max(1))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0.state)
    }
}

impl fmt::Debug for Mirror {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Mirror").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod fixture;
#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod watch_tests;
