//! The options of `quorate-bench size`.

use crate::at_least_one;
use clap::{Args, ValueEnum, value_parser};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Check {
    /// Check that startup and a membership change are quick, and that each replica reads little
    /// from disk during them. The limit is 64 MiB or a tenth of the replica's state files,
    /// whichever is larger
    Start,
    /// Change ten keys between checkpoints. Check that a checkpoint writes less than 1 MB on
    /// average
    Checkpoints,
    /// Freeze a replica while it is fetching the state. Check that the other members' state files
    /// at most double in size meanwhile (or grow by 48 MiB, if that is more)
    Stall,
    /// Change and read every key. Check that a replica then uses less memory than --cache-mib plus
    /// --floor-mib
    EveryKey,
    /// Corrupt random bytes in a replica's files. Check that the replica gives no wrong answer, and
    /// that it recovers
    Damage,
}

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// Ledger sizes to measure, in keys. Each size gets its own testnet
    #[arg(long, value_delimiter = ',', default_value = "100000", value_parser = value_parser!(u64).range(1..))]
    pub(super) keys: Vec<u64>,
    /// The size of each value, in bytes
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(..=200_000))]
    pub(super) size: u32,
    /// The size of each replica's cache, in MiB (the setting `storage.cache-mib`)
    #[arg(long, default_value_t = 128)]
    pub(super) cache_mib: u32,
    /// Blocks between checkpoints
    #[arg(long, default_value_t = 128)]
    pub(super) checkpoint_every: u64,
    /// Give up on a step after this many seconds
    #[arg(long, default_value_t = 3_600)]
    step_seconds: u64,
    /// Also run the checks: all of them, or those selected with --only. Fail at the end if a check
    /// failed, or if a replica's memory reached 1 GB
    #[arg(long)]
    pub(super) check: bool,
    /// Run only these checks. This also skips the slowest measurement, the listing of all keys
    #[arg(long, value_delimiter = ',', requires = "check")]
    only: Vec<Check>,
    /// In the `start` check, only print the measured times, and do not fail if they are too long
    #[arg(long, requires = "check")]
    pub(super) no_time_limits: bool,
    /// How long the `start` check waits before it counts the bytes that the replicas have read
    #[arg(long, default_value_t = 60, requires = "check")]
    pub(super) settle_seconds: u64,
    /// The number of checkpoints to measure in the `checkpoints` check
    #[arg(long, default_value_t = 100, value_parser = at_least_one, requires = "check")]
    pub(super) checkpoints: usize,
    /// In the `stall` check, keep the replica frozen for at least this many seconds. It stays
    /// frozen longer if the check has not yet changed every key
    #[arg(long, default_value_t = 600, requires = "check")]
    pub(super) stall_seconds: u64,
    /// In the `every-key` check, how many MiB of memory a replica may use in addition to its cache
    #[arg(long, default_value_t = 260, requires = "check")]
    pub(super) floor_mib: u32,
}

impl Plan {
    pub(super) fn wants(&self, check: Check) -> bool {
        self.check && (self.only.is_empty() || self.only.contains(&check))
    }

    pub(super) fn wants_slow_rows(&self) -> bool {
        self.only.is_empty()
    }

    pub(super) fn step_limit(&self) -> Duration {
        Duration::from_secs(self.step_seconds)
    }
}
