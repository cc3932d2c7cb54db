//! Faults for testnets: a slow or failing disk, and a flipped bit in memory. Only the section
//! `testnet` of the configuration turns them on.

use crate::diagnostics::metrics::Metrics;
use quorate_ledger::Machine;
use quorate_storage::{Disk, RealDisk};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// An injected fault that flips one bit in the in-memory value of the given key.
pub(crate) struct Corruption(Option<String>);

impl Corruption {
    pub(crate) fn of(key: Option<String>) -> Self {
        Self(key)
    }

    /// Flips the bit once, as soon as the key exists. The execution thread calls this after each
    /// block.
    pub(crate) fn strike(&mut self, machine: &mut Machine) {
        if self.0.as_ref().is_some_and(|key| machine.corrupt(key.as_bytes())) {
            self.0 = None;
            tracing::warn!(event = "fault_injected", "flipped a bit in memory, as testnet.corrupt-key asks");
        }
    }
}

/// Wraps the disk that holds the log. The wrapper times each sync, and can inject delays and
/// failures.
pub(crate) struct LogDisk {
    disk: RealDisk,
    metrics: Arc<Metrics>,
    /// How much longer each sync takes than on the real disk.
    delay: Duration,
    /// How many syncs still succeed before one fails. `None` if no failure is injected.
    syncs_left: Option<u64>,
}

impl LogDisk {
    pub(crate) fn new(disk: RealDisk, metrics: Arc<Metrics>, slow_ms: u64, fail_after: Option<u64>) -> Self {
        Self { disk, metrics, delay: Duration::from_millis(slow_ms), syncs_left: fail_after }
    }
}

impl Disk for LogDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.disk.read(name)
    }

    fn read_at(&self, name: &str, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        self.disk.read_at(name, offset, len)
    }

    fn create(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.disk.create(name, len)
    }

    fn create_sparse(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.disk.create_sparse(name, len)
    }

    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.disk.write_at(name, offset, bytes)
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        let start = Instant::now();
        match &mut self.syncs_left {
            Some(0) => return Err(io::Error::other("injected by testnet.fail-log-sync-after")),
            Some(left) => *left -= 1,
            None => {}
        }
        self.disk.sync(name)?;
        if !self.delay.is_zero() {
            std::thread::sleep(self.delay);
        }
        self.metrics.synced("wal", start.elapsed());
        Ok(())
    }

    fn sync_directory(&mut self) -> io::Result<()> {
        self.disk.sync_directory()
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn truncate(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.disk.truncate(name, len)
    }
}
