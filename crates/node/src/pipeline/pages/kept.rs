//! The past states that a node keeps for reads.
//!
//! A *hold* keeps states during one request. A *pin* keeps one between the requests of a list. Without either, the
//! node keeps nothing, and execution changes its state in place. All kept states share one budget of memory. The
//! state that was used least recently goes first, so idle lists cannot displace those that are being read.

use crate::pipeline::channel::lock;
use quorate_ledger::tree::Tree;
use quorate_ledger::{KeptState, SharedState};
use quorate_types::{ReplicaId, Seq};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

/// The allocator needs about twice this, since the nodes of old states lie scattered among short-lived ones.
const BUDGET_BYTES: usize = 48 << 20;
/// What a state counts for apart from its nodes. This bounds the number of states.
const STATE_BYTES: usize = 64 << 10;
/// A hold ends by itself, since its gateway may crash.
const HOLD_LIMIT: Duration = Duration::from_secs(10);
const HOLDS_PER_MEMBER: usize = 1_024;
/// A pin ends when it is unused for this long.
const IDLE_LIMIT: Duration = Duration::from_secs(120);
/// No state stays for longer, since it keeps removed files on disk.
const AGE_LIMIT: Duration = Duration::from_secs(600);
const MAX_PINS: usize = 4_096;
const SWEEP_INTERVAL: Duration = Duration::from_millis(50);

/// A gateway, and its id for a read.
pub(crate) type Holder = (ReplicaId, u64);

#[derive(Default)]
pub(crate) struct Kept {
    table: Mutex<Table>,
    has_work: Notify,
}

#[derive(Default)]
struct Table {
    /// The heights of each hold, and when it began.
    holds: BTreeMap<Holder, (RangeInclusive<Seq>, Instant)>,
    /// When each height was last pinned. The node may have yet to reach it.
    pins: BTreeMap<Seq, Instant>,
    states: BTreeMap<Seq, Entry>,
}

struct Entry {
    state: KeptState,
    since: Instant,
    used: Instant,
}

impl Table {
    /// Since when the latest hold or pin has wanted the state at `height`.
    fn wanted(&self, height: Seq) -> Option<Instant> {
        let holds = self.holds.values().filter(|(heights, _)| heights.contains(&height));
        holds.map(|(_, since)| *since).chain(self.pins.get(&height).copied()).max()
    }

    fn keep(&mut self, state: &SharedState) -> Seq {
        let state = state.read();
        if let Some(used) = self.wanted(state.height()) {
            let new = || Entry { state: state.keep(), since: Instant::now(), used };
            // A state ages only once it is no longer the newest.
            self.states.entry(state.height()).or_insert_with(new).since = Instant::now();
        }
        state.height()
    }

    /// Ends the holds and pins whose time is up, and returns the states that nothing wants.
    fn expire(&mut self, now: Instant) -> Vec<Entry> {
        self.holds.retain(|_, (_, since)| now < *since + HOLD_LIMIT);
        self.pins.retain(|_, last| now < *last + IDLE_LIMIT);
        // Execution waits for this lock, so the work must not be the product of holds and states.
        let held = || self.holds.values().map(|(heights, _)| heights);
        let all_from =
            held().filter(|heights| heights.start() < heights.end()).map(RangeInclusive::start).min();
        let single = BTreeSet::from_iter(held().map(RangeInclusive::start).chain(self.pins.keys()));
        let has_ended = |(height, entry): &(&Seq, &Entry)| {
            let is_wanted = single.contains(height) || all_from.is_some_and(|first| first <= *height);
            now >= entry.since + AGE_LIMIT || !is_wanted
        };
        let ended = Vec::from_iter(self.states.iter().filter(has_ended).map(|(height, _)| *height));
        ended.iter().filter_map(|height| self.states.remove(height)).collect()
    }
}

impl Kept {
    /// Keeps the newest state if it is wanted. Call this after each block.
    pub(crate) fn executed(&self, state: &SharedState) {
        lock(&self.table).keep(state);
    }

    /// Keeps the state at `height` for `holder`, in place of what it held. Without a height, keeps the newest state
    /// and all later ones. Returns the height of the newest state.
    pub(crate) fn hold(&self, state: &SharedState, holder: Holder, height: Option<Seq>) -> Seq {
        let mut table = lock(&self.table);
        let heights = height.map_or_else(|| state.read().height()..=Seq::new(u64::MAX), |only| only..=only);
        table.holds.remove(&holder);
        if table.holds.range((holder.0, 0)..=(holder.0, u64::MAX)).nth(HOLDS_PER_MEMBER).is_none() {
            table.holds.insert(holder, (heights, Instant::now()));
        }
        self.has_work.notify_one();
        table.keep(state)
    }

    /// Ends the hold of `holder`. If `pins` is set, the first of its states stays for a later read.
    pub(crate) fn release(&self, holder: Holder, pins: bool) {
        let (mut table, now) = (lock(&self.table), Instant::now());
        let Some((heights, _)) = table.holds.remove(&holder) else { return };
        let height = *heights.start();
        if pins && (table.states.contains_key(&height) || table.pins.len() < MAX_PINS) {
            table.pins.insert(height, now);
        }
        // The next block need not copy what it changes.
        let unwanted = table.wanted(height).is_none().then(|| table.states.remove(&height));
        drop(table);
        drop(unwanted);
    }

    /// The state after the block at `height`, if it is the newest or kept.
    pub(crate) fn get(&self, state: &SharedState, height: Seq) -> Option<KeptState> {
        let newest =
            Some(state.read()).filter(|newest| newest.height() == height).map(|newest| newest.keep());
        let mut table = lock(&self.table);
        let Some(entry) = table.states.get_mut(&height) else { return newest };
        entry.used = Instant::now();
        newest.or_else(|| {
            entry.state.snapshot.tree.mark_outdated();
            Some(entry.state.clone())
        })
    }

    /// Frees all states, which would otherwise keep files open for as long as any call lasts.
    pub(super) fn clear(&self) {
        *lock(&self.table) = Table::default();
    }

    /// Frees states as their time or the budget demands, until the future is dropped.
    pub(super) async fn run(&self, state: &SharedState) {
        let mut costs = Costs::default();
        loop {
            self.has_work.notified().await;
            while {
                sleep(SWEEP_INTERVAL).await;
                self.sweep(state, &mut costs, BUDGET_BYTES)
            } {}
        }
    }

    /// Returns whether anything is left to watch. Measures and frees states without the lock, which execution needs.
    fn sweep(&self, newest: &SharedState, costs: &mut Costs, budget: usize) -> bool {
        let mut table = lock(&self.table);
        let _unwanted = table.expire(Instant::now());
        let has_work = !(table.holds.is_empty() && table.pins.is_empty());
        let view =
            |Entry { state, used, .. }: &Entry| (state.snapshot.height, state.snapshot.tree.clone(), *used);
        let mut states = Vec::from_iter(table.states.values().map(view));
        drop(table);
        let newest = newest.snapshot();
        // One state has no more unsaved nodes than the cache allows, so a lone list never loses it.
        while states.len() > 1 && costs.of(&states, (newest.height, &newest.tree), budget) > budget {
            let Some(least_used) = (0..states.len()).min_by_key(|at| states[*at].2) else { break };
            let (height, _tree, _) = states.remove(least_used);
            let mut table = lock(&self.table);
            table.pins.remove(&height);
            table.states.remove(&height);
        }
        has_work
    }
}

/// The memory of each kept state beside the next one, by their heights.
#[derive(Default)]
struct Costs(BTreeMap<(Seq, Seq), usize>);

impl Costs {
    /// The memory that `states` cost beside the `newest`, or a higher figure that is still within `budget`.
    fn of(&mut self, states: &[(Seq, Tree, Instant)], newest: (Seq, &Tree), budget: usize) -> usize {
        let (known, nothing) = (std::mem::take(&mut self.0), Tree::default());
        let at_most = states.iter().map(|(_, tree, _)| STATE_BYTES + tree.memory_beside(&nothing)).sum();
        if at_most <= budget {
            return at_most;
        }
        let later = states.iter().skip(1).map(|(height, tree, _)| (*height, tree)).chain([newest]);
        for ((height, tree, _), (next, next_tree)) in states.iter().zip(later) {
            let cost = known.get(&(*height, next)).copied();
            self.0
                .insert((*height, next), cost.unwrap_or_else(|| STATE_BYTES + tree.memory_beside(next_tree)));
        }
        self.0.values().sum()
    }
}

#[cfg(test)]
mod tests;
