//! The arguments of `quorate lock` and `quorate elect`.

use super::values::duration;
use clap::Args;
use std::time::Duration;

#[derive(Clone, Debug, Args)]
pub(crate) struct Hold {
    /// Name of the lock. Only one process can hold a lock at a time
    pub(crate) name: String,
    /// Duration of the lease, which quorate renews automatically. If this machine fails, the lock
    /// stays taken until the lease expires
    #[arg(long, value_parser = duration, default_value = "15s", value_name = "TIME")]
    pub(crate) ttl: Duration,
    /// Time between SIGTERM and SIGKILL when the command must stop because the lease is lost; by
    /// default a quarter of --ttl
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub(crate) grace: Option<Duration>,
    /// Fail at once if another process holds the lock
    #[arg(long)]
    pub(crate) no_wait: bool,
    /// Command to run, with its arguments
    #[arg(last = true, required = true, value_name = "CMD")]
    pub(crate) command: Vec<String>,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Elect {
    #[command(flatten)]
    pub(crate) hold: Hold,
    /// Rejoin the election when the lease is lost or the command exits. If the command fails within
    /// 10 s of starting, quorate waits before rejoining. The delay grows with each failure, up to a
    /// minute
    #[arg(long)]
    pub(crate) restart: bool,
}
