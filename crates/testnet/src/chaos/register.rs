//! Checks that the reads and writes of each key are linearizable (Herlihy and Wing, 1990). The
//! algorithm is from Lowe, "Testing for linearizability", 2017. The check uses only the times and
//! values that the clients observed. It does not rely on receipts or blocks, so it finds a wrong
//! answer even if a bug has made those wrong too.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

/// The value of a key; `None` if the key is not set.
type Value = Option<Vec<u8>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// The client set the key, or deleted it.
    Write(Value),
    /// The client read this value.
    Read(Value),
}

/// One operation on one key, as its client saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Seen {
    pub(super) key: Vec<u8>,
    pub(super) access: Access,
    pub(super) asked: Duration,
    /// When the answer arrived. `None` if the client does not know whether or when the operation
    /// took effect.
    pub(super) answered: Option<Duration>,
}

/// One state that the key could be in, given the events so far. The check tracks all such states
/// while it searches for a valid order of the operations.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    /// The operations that have already taken effect in this state, but whose answers have not
    /// reached their clients yet.
    done: BTreeSet<usize>,
    /// The value of the key. `None` means that the value is unknown, because no operation has
    /// accessed the key yet.
    holds: Option<Value>,
}

/// Checks each key separately. Fails at the first answer that no ordering of the operations can
/// explain.
pub(super) fn linearizable(history: &[Seen]) -> Result<(), String> {
    let mut keys: BTreeMap<&[u8], Vec<&Seen>> = BTreeMap::new();
    for one in history {
        keys.entry(&one.key).or_default().push(one);
    }
    for (key, history) in keys {
        key_is_linearizable(&history).map_err(|one| {
            format!("key {}: no order of the operations explains {one:?}", String::from_utf8_lossy(key))
        })?;
    }
    Ok(())
}

fn key_is_linearizable<'h>(history: &[&'h Seen]) -> Result<(), &'h Seen> {
    let read: HashSet<&Value> = history
        .iter()
        .filter_map(|one| if let Access::Read(found) = &one.access { Some(found) } else { None })
        .collect();
    // Ignore an unanswered write if no client read its value: nothing shows that the write took
    // effect. Comparing values is enough, because no two writes use the same value.
    let counts = |one: &Seen| match &one.access {
        Access::Write(value) => one.answered.is_some() || read.contains(value),
        Access::Read(_) => one.answered.is_some(),
    };
    // Each operation has two events: its start (`false`) and its answer (`true`). If one operation
    // starts at the same instant as another is answered, the start sorts first. The two operations
    // then count as overlapping.
    let mut events: Vec<(Duration, bool, usize)> = Vec::new();
    for (index, one) in history.iter().enumerate().filter(|(_, one)| counts(one)) {
        events.push((one.asked, false, index));
        events.extend(one.answered.map(|answered| (answered, true, index)));
    }
    events.sort_unstable();
    let mut pending = BTreeSet::new();
    let mut states = vec![State { done: BTreeSet::new(), holds: None }];
    for (_, answered, index) in events {
        if !answered {
            pending.insert(index);
            continue;
        }
        states = answer(states, index, &pending, history);
        if states.is_empty() {
            return Err(history[index]);
        }
        pending.remove(&index);
    }
    Ok(())
}

/// Returns all states that are possible once operation `index` has taken effect. Other pending
/// operations may take effect before it, so the function tries them in every order.
fn answer(from: Vec<State>, index: usize, pending: &BTreeSet<usize>, history: &[&Seen]) -> Vec<State> {
    let (mut waiting, mut known, mut reached) = (from, HashSet::new(), HashSet::new());
    while let Some(mut state) = waiting.pop() {
        if !known.insert(state.clone()) {
            continue;
        }
        if state.done.remove(&index) {
            reached.insert(state);
            continue;
        }
        for next in pending.difference(&state.done) {
            let holds = match &history[*next].access {
                Access::Write(value) => value,
                Access::Read(found) if state.holds.as_ref().is_none_or(|holds| holds == found) => found,
                Access::Read(_) => continue,
            };
            let mut done = state.done.clone();
            done.insert(*next);
            waiting.push(State { done, holds: Some(holds.clone()) });
        }
    }
    reached.into_iter().collect()
}

#[cfg(test)]
mod tests;
