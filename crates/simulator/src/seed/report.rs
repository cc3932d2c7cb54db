//! What a run returns.

use crate::checkers::Violation;
use std::collections::{BTreeMap, BTreeSet};

/// What happened in one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub seed: u64,
    pub n: u16,
    pub height: u64,
    pub answered: u64,
    pub view_changes: u64,
    pub crashes: u64,
    /// The number of members that were killed, started again, and then lost power.
    pub lost_power_after_kill: u64,
    /// The number of crashes while some member was in a view change.
    pub crashes_in_view_changes: u64,
    pub catch_ups: u64,
    /// The latest epoch of any member.
    pub epoch: u64,
    pub liars: usize,
    pub faulty_hardware: usize,
    pub too_many_liars: bool,
    /// How often each Byzantine behaviour changed a message, keyed by behaviour number.
    pub lies: BTreeMap<u16, u64>,
    pub events: u64,
    /// How often each rare event in `quorate_types::probes` occurred (feature `probes`).
    pub probes: BTreeMap<&'static str, u64>,
    /// The distinct states that the cluster went through, each as a hash of a rough summary; see
    /// [`crate::cluster::Cluster::abstract_state`].
    pub states: BTreeSet<u64>,
    /// The virtual time at the end of the run, in microseconds.
    pub virtual_time: u64,
    /// A hash of all sent messages and their times. Two runs of one seed have the same hash.
    pub trace: u64,
}

/// The property that a run violated, and the run's report up to the violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub report: Report,
    pub violation: Violation,
}
