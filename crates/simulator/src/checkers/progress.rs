//! Properties L1 to L4: the cluster makes progress while a quorum is running and connected. All
//! waiting transactions are answered, all replicas reach the same height within the time limit of
//! clause V6, and membership changes take effect. A run without faults has only planned view changes.

use super::Violation;
use quorate_pbft::Report;
use quorate_types::{Parameters, Quorums, ReplicaId};
use std::time::Duration;

/// V6: the time within which every waiting transaction must have an outcome. Up to `n − q`
/// consecutive primaries may be faulty. Each of them can delay progress by the maximum view
/// timeout, as measured by the slowest clock. Clients also need time to find a running gateway.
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

/// K6, G1: how long a membership change may take when there is no client traffic. The change takes
/// effect at the next checkpoint. To reach that checkpoint, the primary proposes one empty block
/// per tick. The bound also allows time for view changes.
pub(crate) fn bound_of_changes(quorums: Quorums, parameters: &Parameters, slowest_clock: u64) -> Duration {
    let ticks = (parameters.checkpoint_every + 1) * parameters.tick_ms * 1_000 / slowest_clock.max(1);
    Duration::from_millis(ticks) + bound(quorums, parameters, slowest_clock)
}

/// The violation for a member that is still in an earlier epoch after a membership change.
pub(crate) fn kept_waiting(bound: Duration, position: &str) -> Violation {
    let what = format!("not all replicas are in the latest epoch after {bound:?}: {position}");
    Violation { property: "L4 changes take effect", what }
}

/// V13: how soon a replica must vote again after it alone has moved to the next view. That takes the others a term
/// and two units (V15), and a view change, for which four of the longest timeouts are allowed.
pub(crate) fn bound_of_votes(
    parameters: &Parameters,
    term: Option<Duration>,
    slowest_clock: u64,
) -> Duration {
    let unit = parameters.view_timeout().max(Duration::from_millis(2 * parameters.max_clock_skew_ms));
    let term = term.unwrap_or((120 * unit).max(15 * parameters.view_timeout_max()));
    (term + 2 * unit + 4 * parameters.view_timeout_max()).mul_f64(1_000.0 / slowest_clock.max(1) as f64)
}

/// The violation to report when a replica still does not vote after the faults have stopped.
pub(crate) fn left_out(bound: Duration, position: &str) -> Violation {
    let what = format!("not all replicas vote after {bound:?}: {position}");
    Violation { property: "L2 everyone votes again", what }
}

/// Checks that a run without faults had only planned view changes.
pub(crate) fn calm(faults: bool, reports: &[(ReplicaId, Report)]) -> Result<(), Violation> {
    let is_unplanned = |(_, report): &&(ReplicaId, Report)| matches!(report, Report::ViewChangeStarted { reason, .. } if !reason.is_planned());
    match reports.iter().find(is_unplanned).filter(|_| !faults) {
        None => Ok(()),
        Some((member, report)) => {
            let what = format!("{member}: {report:?} in a run without faults");
            Err(Violation { property: "L3 no needless view change", what })
        }
    }
}
