//! Logs, metrics and recordings for operators, and the faults that tests inject into a node.

pub(crate) mod access_file;
pub(crate) mod activity;
pub(crate) mod fatal;
pub(crate) mod faults;
pub(crate) mod logging;
pub mod metrics;
pub(crate) mod names;
pub(crate) mod primaries;
pub mod recording;
pub(crate) mod slow_disk;
pub(crate) mod stall;
