//! Properties L1 to L4: the cluster makes progress while a quorum is running and connected. All
//! waiting transactions are answered, all replicas reach one height within the bound of V6, and
//! changes of members take effect. A run without faults has no view change.

use super::Violation;
use quorate_types::{Parameters, Quorums};
use std::time::Duration;

/// V6: the time within which every waiting transaction must have an outcome. Up to `n − q` faulty
/// primaries in a row may each cost the longest view timeout, measured by the slowest clock.
/// Clients also need time to find a running gateway.
pub(crate) fn bound(quorums: Quorums, parameters: &Parameters, slowest_clock: u64) -> Duration {
    let rounds = u64::from(quorums.members()) - quorums.strong() as u64 + 2;
    let timeouts = rounds * parameters.view_timeout_max_ms * 1_000 / slowest_clock.max(1);
    Duration::from_millis(timeouts) + Duration::from_secs(20)
}

/// How long it may take to order `waiting` transactions one at a time, if each message takes
/// `delay` microseconds to arrive.
pub(crate) fn time_for(waiting: u64, delay: u64) -> Duration {
    Duration::from_micros(10 * delay * (waiting + 10))
}

/// Checks that no transaction is still waiting and no member lags behind once `bound` has elapsed.
pub(crate) fn within(
    bound: Duration,
    waiting: usize,
    converged: bool,
    position: &str,
) -> Result<(), Violation> {
    let (property, what) = match (waiting, converged) {
        (0, true) => return Ok(()),
        (0, false) => ("L2 catching up", format!("members lag after {bound:?}: {position}")),
        _ => ("L1 progress", format!("{waiting} transactions have no outcome after {bound:?}: {position}")),
    };
    Err(Violation { property, what })
}

/// K6, G1: the time until a change of members takes effect without client traffic. The primary
/// fills the slots up to the next checkpoint with empty blocks, one per tick, and there may be view
/// changes in between.
pub(crate) fn bound_of_changes(quorums: Quorums, parameters: &Parameters, slowest_clock: u64) -> Duration {
    let ticks = (parameters.checkpoint_every + 1) * parameters.tick_ms * 1_000 / slowest_clock.max(1);
    Duration::from_millis(ticks) + bound(quorums, parameters, slowest_clock)
}

/// The violation for a member that is still in an earlier epoch after a change of members.
pub(crate) fn kept_waiting(bound: Duration, position: &str) -> Violation {
    let what = format!("not all replicas are in the latest epoch after {bound:?}: {position}");
    Violation { property: "L4 changes take effect", what }
}

/// V13: the time within which a replica that left its view too early must vote again. The replica
/// should need at most the longest view timeout, measured by the slowest clock, plus the same time
/// for a view change. The bound is twice that sum.
pub(crate) fn bound_of_votes(parameters: &Parameters, slowest_clock: u64) -> Duration {
    Duration::from_millis(4 * parameters.view_timeout_max_ms * 1_000 / slowest_clock.max(1))
}

/// The violation for a replica that does not vote although there are no faults.
pub(crate) fn left_out(bound: Duration, position: &str) -> Violation {
    let what = format!("not all replicas vote after {bound:?}: {position}");
    Violation { property: "L2 everyone votes again", what }
}

/// Checks that a run without faults had no view change.
pub(crate) fn calm(faults: bool, view_changes: u64) -> Result<(), Violation> {
    if faults || view_changes == 0 {
        return Ok(());
    }
    let what = format!("{view_changes} view changes in a run without faults");
    Err(Violation { property: "L3 no needless view change", what })
}
