//! The past states that a node holds for lists in progress.
//!
//! A held state keeps replaced tree nodes in memory and removed files on disk, so there are few of
//! them, and none lasts long. A client that takes all places harms no answer: other lists then go
//! on in the newest state, and their heights show it.

use crate::pipeline::channel::lock;
use quorate_ledger::Snapshot;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const PLACES: usize = 4;
/// A state is dropped if no page is read from it for this long.
const IDLE_LIMIT: Duration = Duration::from_secs(30);
const AGE_LIMIT: Duration = Duration::from_secs(600);
/// A list that has asked for a further page this recently keeps its place against new lists.
const BUSY: Duration = Duration::from_secs(5);
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct HeldStates {
    /// In the order in which they were first held.
    held: Vec<Held>,
    /// Whether a task is running that drops unused states.
    is_swept: bool,
}

struct Held {
    state: Snapshot,
    /// How many lists have begun in this state, and not ended.
    lists: usize,
    since: Instant,
    used: Instant,
    /// Whether a second page was read. Many clients want only the first.
    goes_on: bool,
}

/// Holds `state` for a list that has begun in it, if there is a place.
pub(super) fn hold(states: &Arc<Mutex<HeldStates>>, state: Snapshot) {
    let mut locked = lock(states);
    locked.add(state, Instant::now());
    if std::mem::replace(&mut locked.is_swept, true) {
        return;
    }
    let states = Arc::downgrade(states);
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let Some(states) = states.upgrade() else { return };
            let mut states = lock(&states);
            states.sweep(Instant::now());
            if states.held.is_empty() {
                states.is_swept = false;
                return;
            }
        }
    });
}

impl HeldStates {
    fn find(&mut self, height: u64) -> Option<&mut Held> {
        self.held.iter_mut().find(|held| held.state.height.get() == height)
    }

    fn add(&mut self, state: Snapshot, now: Instant) {
        if let Some(held) = self.find(state.height.get()) {
            (held.lists, held.used) = (held.lists + 1, now);
            return;
        }
        if self.held.len() == PLACES {
            let is_spare = |held: &Held| !held.goes_on || now.duration_since(held.used) > BUSY;
            let Some(spare) = self.held.iter().position(is_spare) else { return };
            self.held.remove(spare);
        }
        self.held.push(Held { state, lists: 1, since: now, used: now, goes_on: false });
    }

    /// The state after the block at `height`, if it is held.
    pub(super) fn get(&mut self, height: u64, now: Instant) -> Option<Snapshot> {
        let held = self.find(height)?;
        (held.used, held.goes_on) = (now, true);
        Some(held.state.clone())
    }

    /// Notes that a list in the state at `height` has ended.
    pub(super) fn release(&mut self, height: u64) {
        if let Some(held) = self.find(height) {
            held.lists -= 1;
        }
        self.held.retain(|held| held.lists > 0);
    }

    fn sweep(&mut self, now: Instant) {
        let age = |then| now.duration_since(then);
        self.held.retain(|held| age(held.used) <= IDLE_LIMIT && age(held.since) <= AGE_LIMIT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::{LedgerTime, Seq};

    fn state(height: u64) -> Snapshot {
        Snapshot { height: Seq::new(height), time: LedgerTime(height), tree: Default::default() }
    }

    fn heights(states: &HeldStates) -> Vec<u64> {
        states.held.iter().map(|held| held.state.height.get()).collect()
    }

    #[test]
    fn new_lists_displace_only_those_that_do_not_go_on() {
        let (mut states, now) = (HeldStates::default(), Instant::now());
        states.add(state(1), now);
        assert!(states.get(1, now).is_some());
        (2..=9).for_each(|height| states.add(state(height), now));
        assert_eq!(heights(&states), [1, 7, 8, 9]);
        assert!((7..=9).all(|height| states.get(height, now).is_some()));
        states.add(state(10), now);
        assert_eq!(heights(&states), [1, 7, 8, 9]);
        states.add(state(11), now + 2 * BUSY);
        assert_eq!(heights(&states), [7, 8, 9, 11]);
    }

    #[test]
    fn a_state_goes_with_its_last_list_or_after_a_time() {
        let (mut states, now) = (HeldStates::default(), Instant::now());
        [1, 1, 2, 3].into_iter().for_each(|height| states.add(state(height), now));
        states.release(1);
        assert_eq!(heights(&states), [1, 2, 3]);
        states.release(1);
        states.release(1);
        states.get(3, now + AGE_LIMIT);
        states.sweep(now + AGE_LIMIT);
        assert_eq!(heights(&states), [3]);
        states.sweep(now + AGE_LIMIT + SWEEP_INTERVAL);
        assert!(states.held.is_empty());
    }
}
