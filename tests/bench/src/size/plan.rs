//! The options of `quorate-bench size`.

use crate::at_least_one;
use clap::{Args, ValueEnum, value_parser};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Check {
    /// Startup and a membership change are quick. During these steps, each replica reads less than
    /// 64 MiB or a tenth of the size of its state files, whichever is larger
    Start,
    /// If ten keys change between checkpoints, a checkpoint writes less than 1 MB on average
    Checkpoints,
    /// While a peer is frozen in the middle of fetching the state, the other members' state files
    /// at most double in size (or grow by 48 MiB, if that is more)
    Stall,
    /// After a client has changed and read every key, a replica's memory is below --cache-mib plus
    /// --floor-mib
    EveryKey,
    /// A replica with a flipped byte gives no wrong answer, and recovers
    Damage,
    /// A migration that is killed many times ends with the certified state root
    Migration,
}

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// Ledger sizes to measure, in keys. Each size gets its own testnet
    #[arg(long, value_delimiter = ',', default_value = "100000", value_parser = value_parser!(u64).range(1..))]
    pub(super) keys: Vec<u64>,
    /// Bytes of each value
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(..=200_000))]
    pub(super) size: u32,
    /// The replicas' `storage.cache-mib`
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
    /// Run only these checks, and skip the two slowest measurements
    #[arg(long, value_delimiter = ',', requires = "check")]
    only: Vec<Check>,
    /// Make the check `start` print its times without comparing them with limits
    #[arg(long, requires = "check")]
    pub(super) no_time_limits: bool,
    /// How long the check `start` waits before it counts the bytes that the replicas have read
    #[arg(long, default_value_t = 60, requires = "check")]
    pub(super) settle_seconds: u64,
    /// How many checkpoints the check `checkpoints` measures
    #[arg(long, default_value_t = 100, value_parser = at_least_one, requires = "check")]
    pub(super) checkpoints: usize,
    /// The minimum time for which the check `stall` freezes the peer. The peer also stays frozen
    /// until every key has been changed
    #[arg(long, default_value_t = 600, requires = "check")]
    pub(super) stall_seconds: u64,
    /// How much memory the check `every-key` allows a replica in addition to its cache
    #[arg(long, default_value_t = 260, requires = "check")]
    pub(super) floor_mib: u32,
    /// How many times the check `migration` must interrupt a migration with a kill
    #[arg(long, default_value_t = 100, value_parser = at_least_one, requires = "check")]
    pub(super) kills: usize,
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
