//! The arguments of `quorate lock` and `quorate elect`.

use super::values::duration;
use clap::Args;
use std::time::Duration;

#[derive(Clone, Debug, Args)]
pub(crate) struct Hold {
    /// Name of the lock, which one process at a time can hold
    pub(crate) name: String,
    /// How long the lock stays taken after this machine fails. While the machine works, quorate
    /// renews the lease
    #[arg(long, value_parser = duration, default_value = "15s", value_name = "TIME")]
    pub(crate) ttl: Duration,
    /// How long the command has between SIGTERM and SIGKILL if the lease is lost; by default a
    /// quarter of --ttl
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
    /// Stand for election again when the lease is lost or the command ends by itself. If the
    /// command fails within 10 s, quorate first waits for a delay that grows with each failure, up
    /// to a minute
    #[arg(long)]
    pub(crate) restart: bool,
}
