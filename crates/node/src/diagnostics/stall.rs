//! Detects stalls, in which requests are waiting but no block is executed. Explains the cause of a
//! stall in one sentence.

use quorate_pbft::{SlotStep, Waits};
use quorate_types::{ReplicaId, Seq};
use std::time::{Duration, Instant};

/// The node logs a stall once requests have been waiting this long without any block being
/// executed.
const STALL_LIMIT: Duration = Duration::from_secs(5);
/// The time between two log lines about the same stall.
const REPEAT_INTERVAL: Duration = Duration::from_secs(30);

/// Detects a stall: a period in which requests are waiting but no block is executed.
#[derive(Debug)]
pub(crate) struct StallWatch {
    executed: Seq,
    /// When the replica was last seen making progress or idle.
    since: Instant,
    logged: Option<Instant>,
}

impl StallWatch {
    pub(crate) fn new(now: Instant) -> Self {
        Self { executed: Seq::ZERO, since: now, logged: None }
    }

    /// If it is time to log a stall, returns how long the stall has lasted. Otherwise returns
    /// `None`.
    pub(crate) fn look(&mut self, executed: Seq, waiting: bool, now: Instant) -> Option<Duration> {
        if executed != self.executed || !waiting {
            *self = Self { executed, since: now, logged: None };
            return None;
        }
        let stalled = now.duration_since(self.since);
        let due = self.logged.is_none_or(|logged| now.duration_since(logged) >= REPEAT_INTERVAL);
        (stalled >= STALL_LIMIT && due).then(|| {
            self.logged = Some(now);
            stalled
        })
    }
}

/// Formats groups of member names, for example as `a, c | b, d`. The members in each group computed
/// the same result.
pub(crate) fn sides_text(sides: &[Vec<&str>]) -> String {
    sides.iter().map(|side| side.join(", ")).collect::<Vec<_>>().join(" | ")
}

/// Says that replicas computed different results for a block, and which members computed each
/// result.
pub fn results_text(height: u64, sides: &[Vec<&str>]) -> String {
    let count = if sides.len() == 2 { "two".to_owned() } else { sides.len().to_string() };
    format!("block {height} has {count} results: {}", sides_text(sides))
}

/// Says what a replica waits for, and whose messages are missing.
pub(crate) fn sentence(waits: &Waits, members: &[&str], me: ReplicaId, primary: ReplicaId) -> String {
    let quorum = waits.quorum;
    let missing =
        |by: &[ReplicaId], but: Option<ReplicaId>| list(members, |id| !by.contains(&id) && Some(id) != but);
    let of = |by: &[ReplicaId]| list(members, |id| by.contains(&id));
    let name = |member: ReplicaId| members.get(member.index()).copied().unwrap_or("?");
    if let Some(results) = &waits.two_results {
        let sides: Vec<Vec<&str>> =
            results.sides.iter().map(|side| side.iter().map(|member| name(*member)).collect()).collect();
        return results_text(results.seq.get(), &sides);
    }
    if let Some(by) = &waits.hello {
        return format!(
            "this node's HELLO was answered by {}, not by {}; answers needed: {}",
            of(by),
            missing(by, Some(me)),
            quorum - 1
        );
    }
    if let Some(wait) = &waits.view_change {
        let (view, opener) = (wait.view, name(wait.primary));
        if wait.by.len() < quorum {
            let missing = missing(&wait.by, None);
            return format!(
                "view {view} needs {quorum} VIEW-CHANGEs: {} sent one, {missing} none",
                of(&wait.by)
            );
        }
        return format!("view {view} needs the NEW-VIEW of {opener}");
    }
    if let Some((seq, by)) = &waits.checkpoint {
        let missing = missing(by, None);
        return format!(
            "the window is full: checkpoint {seq} is signed by {}, not by {missing}; \
             signatures needed: {quorum}",
            of(by)
        );
    }
    let Some(slot) = &waits.slot else {
        return "this node has executed every block that it knows of".to_owned();
    };
    let seq = slot.seq;
    match slot.step {
        SlotStep::Proposal => format!("block {seq} needs the proposal of {}", name(primary)),
        SlotStep::Batch => format!("block {seq} lacks its transactions"),
        SlotStep::Prepares => {
            let missing = missing(&slot.by, Some(primary));
            format!("block {seq} needs {} PREPAREs: {} sent one, {missing} none", quorum - 1, of(&slot.by))
        }
        SlotStep::Commits => {
            let missing = missing(&slot.by, None);
            format!("block {seq} needs {quorum} COMMITs: {} sent one, {missing} none", of(&slot.by))
        }
        SlotStep::Execution => format!("block {seq} is committed but not executed"),
    }
}

fn list(members: &[&str], which: impl Fn(ReplicaId) -> bool) -> String {
    let ids = ReplicaId::all(u16::try_from(members.len()).unwrap_or(u16::MAX));
    let named: Vec<&str> = ids.zip(members).filter(|(id, _)| which(*id)).map(|(_, name)| *name).collect();
    if named.is_empty() { "no member".to_owned() } else { named.join(", ") }
}

#[cfg(test)]
mod tests;
