//! Tests replicas that crash, fall behind, or have bad disks or clocks.

mod activity;
mod changes;
pub(crate) mod clocks;
mod disks;
pub(crate) mod endurance;
mod failures;
mod last_copy;
mod old_blocks;
mod pair;
mod pair_clocks;
mod power;
mod repairs;
mod starts;
pub(crate) mod transfer;
mod upkeep;
mod way_back;
