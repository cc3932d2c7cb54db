//! Ends this process when its parent ends, so that no orphan is left running.

use crate::failure::{Failure, Result};
use quorate_types::ErrorCode;

/// Kills this process when the thread that spawned it exits. `parent` is the id of
/// the parent process. Returns an error if the parent has already ended.
pub(crate) fn die_with(parent: u32) -> Result {
    quorate_system::signal_when_parent_ends(nix::sys::signal::Signal::SIGKILL).map_err(|error| {
        Failure::new(ErrorCode::Io).what(format!("cannot watch the parent process: {error}"))
    })?;
    if std::os::unix::process::parent_id() == parent {
        Ok(())
    } else {
        Err(Failure::new(ErrorCode::NotRunning)
            .what("the process that started this one has ended")
            .why("a replica of a testnet runs only as long as its supervisor"))
    }
}
