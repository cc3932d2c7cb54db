//! Simulates a Byzantine member by running two honest processes with that member's key (Bano et
//! al., *Twins: BFT Systems Made Robust*, OPODIS 2021). Each process has its own disks and clock.
//! To the other members, the two processes look like one member that equivocates. A scenario
//! specifies how the network is partitioned in each protocol phase of the first few views. After
//! those views, the network heals.
//!
//! Each scenario has a number. [`Walk`] orders the scenarios so that none runs twice.

mod numbering;
mod requests;
mod run;
mod script;
mod shuffle;

use crate::partitions::Partition;
pub use numbering::Space;
use quorate_types::ReplicaId;
pub use run::{Failure, Report, run, story};
pub(crate) use script::{PHASES, Script};
use std::fmt;

/// The members that run as two copies.
pub type Twinned = Vec<ReplicaId>;

/// Which extra fault, if any, occurs in the middle of a scenario, besides the network partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Variant {
    Plain,
    /// The second copy of the first twinned member crashes and starts again.
    TwinRestarts,
    /// The second copy of a twinned member starts late, with empty disks.
    TwinForgets,
    /// A correct member crashes and starts again.
    MemberRestarts(ReplicaId),
}

/// One test case: which members run as two copies, and how the network is split in each view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scenario {
    pub members: u16,
    pub twinned: Twinned,
    pub variant: Variant,
    /// How the network is split during each view. A view has three splits. The first applies to
    /// proposals, NEW-VIEWs and messages that have no view. The second applies to PREPAREs, and the
    /// third to COMMITs. Each split refers to processes by number. The members are numbered first,
    /// followed by the second copies of the twinned members in the order of `twinned`.
    pub views: Vec<Vec<Partition>>,
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let twins = self.twinned.iter().zip(self.members..);
        let twins: Vec<String> =
            twins.map(|(member, twin)| format!("{twin} is a twin of {member}")).collect();
        writeln!(f, "{} members, {}; {:?}", self.members, twins.join(", "), self.variant)?;
        for (view, phases) in self.views.iter().enumerate() {
            write!(f, "view {view}:")?;
            for (phase, partition) in ["proposals", "PREPAREs", "COMMITs"].iter().zip(phases) {
                write!(f, " {phase} {partition}")?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

/// One scenario in 8 has seven members, two of which run as two copies each. All other scenarios
/// have four members, one of which runs as two copies.
const LARGE_EVERY: u128 = 8;

/// The order in which scenarios run. Each scenario appears at most once.
#[derive(Debug)]
pub struct Walk {
    small: Space,
    large: Space,
}

impl Default for Walk {
    fn default() -> Self {
        Self { small: Space::new(4), large: Space::new(7) }
    }
}

impl Walk {
    /// The number of four-member scenarios and the number of seven-member scenarios.
    pub fn sizes(&self) -> (u128, u128) {
        (self.small.size(), self.large.size())
    }

    /// Returns the scenario that runs at position `place` in this order.
    pub fn scenario(&self, place: u64) -> Scenario {
        let place = u128::from(place);
        let (space, place) = if place % LARGE_EVERY == LARGE_EVERY - 1 {
            (&self.large, place / LARGE_EVERY)
        } else {
            (&self.small, place - place / LARGE_EVERY)
        };
        space.scenario(shuffle::shuffled(place, space.size()))
    }
}

#[cfg(test)]
mod tests;
