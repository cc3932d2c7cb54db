//! Keeps commands apart that different processes have started, by the lock of a file.

use crate::failure::{Failure, Result};
use crate::output::to_stderr;
use crate::parent::die_with;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;

/// A guard's right to run its command.
///
/// The command and its descendants inherit the lock, so it outlasts a guard that is killed. A guard that
/// ends by itself releases it for all of them, also for a daemon that the command has started.
pub(super) struct Turn(File);

impl Turn {
    /// Waits for the lock of `path`. This process dies if `parent` ends meanwhile, so a command that is
    /// late cannot run after those of the parent's successor.
    pub(super) fn wait(path: &Path, parent: u32) -> Result<Self> {
        die_with(parent)?;
        let take = || {
            let file = open_lock(path)?;
            match file.try_lock() {
                Ok(()) => {}
                Err(TryLockError::Error(error)) => return Err(error),
                Err(TryLockError::WouldBlock) => {
                    to_stderr(format_args!(
                        "quorate: waiting for an earlier command, which has {} open",
                        path.display()
                    ));
                    file.lock()?;
                }
            }
            fcntl(&file, FcntlArg::F_SETFD(FdFlag::empty()))?;
            Ok(Self(file))
        };
        take().map_err(|error| Failure::io(path, &error))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

/// Opens or creates a file that serves only as a lock.
pub(crate) fn open_lock(path: &Path) -> io::Result<File> {
    File::options().append(true).create(true).open(path)
}
