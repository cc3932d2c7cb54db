//! Measures the data directory and the free space of its disk. A full disk terminates the node
//! (D3), so the node warns operators before space runs out.

mod forecast;

use crate::config::StorageSection;
use crate::pipeline::channel::lock;
use crate::pipeline::shared::Shared;
use forecast::{DailyLows, Forecast};
use quorate_storage::blocks::{Growth, Retention};
use quorate_system::wall_ms;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const MEASURE_INTERVAL: Duration = Duration::from_secs(20);
/// How often the node asks the block store for its growth.
const GROWTH_INTERVAL: Duration = Duration::from_secs(600);
/// The node warns the operator when free space falls below this threshold. On a disk smaller than
/// 20 GiB, the threshold is a twentieth of the disk's size.
const MIN_FREE_BYTES: u64 = 1 << 30;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DiskSpace {
    /// The sizes in bytes of the log, the blocks, the state, and all other files in the data
    /// directory.
    pub(crate) used: [(&'static str, u64); 4],
    /// The free disk space available to this process, in bytes.
    pub(crate) free: u64,
    /// The total size of the disk, in bytes.
    pub(crate) disk: u64,
}

impl DiskSpace {
    /// Measures the data directory and its disk. A file that the node adds or removes during the
    /// measurement may or may not be counted.
    fn measure(directory: &Path) -> io::Result<Self> {
        let mut used = [("wal", 0), ("blocks", 0), ("state", 0), ("other", 0)];
        for entry in std::fs::read_dir(directory)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let kind = match name.as_str() {
                "wal" => 0,
                "blocks" => 1,
                name if name.starts_with("state") => 2,
                _ => 3,
            };
            used[kind].1 += bytes_below(&entry.path())?;
        }
        let (free, disk) = free_and_size(directory)?;
        Ok(Self { used, free, disk })
    }

    /// Returns a warning for the operator if the disk is nearly full or the directory exceeds
    /// `max_bytes`.
    fn alarm(&self, max_bytes: Option<u64>, directory: &Path) -> Option<String> {
        let used: u64 = self.used.iter().map(|(_, bytes)| bytes).sum();
        let place = directory.display();
        if self.free < least_free(self.disk) {
            return Some(format!(
                "{} are left on the disk of {place}, and a full disk stops this node: make room, or lower storage.retain-days or retain-blocks",
                in_mib(self.free)
            ));
        }
        let max_bytes = max_bytes.filter(|max_bytes| used > *max_bytes)?;
        Some(format!(
            "{place} takes {}, more than storage.max-disk-mib allows ({}): lower storage.retain-days or retain-blocks, or raise this limit",
            in_mib(used),
            in_mib(max_bytes)
        ))
    }
}

/// The free space below which the node warns, on a disk of `size` bytes.
pub(super) fn least_free(size: u64) -> u64 {
    MIN_FREE_BYTES.min(size / 20)
}

/// The room that this process may use on the disk of `path`, and the size of that disk.
#[allow(clippy::useless_conversion, reason = "the types differ between systems")]
pub(super) fn free_and_size(path: &Path) -> io::Result<(u64, u64)> {
    let disk = nix::sys::statvfs::statvfs(path).map_err(io::Error::from)?;
    let bytes = |blocks| u64::from(disk.fragment_size()).saturating_mul(blocks);
    Ok((bytes(u64::from(disk.blocks_available())), bytes(u64::from(disk.blocks()))))
}

/// The room that this process may use on the disk of `path`.
///
/// # Errors
/// If the system does not tell.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    Ok(free_and_size(path)?.0)
}

fn in_mib(bytes: u64) -> String {
    let tenths = bytes.saturating_mul(10) >> 20;
    format!("{}.{} MiB", tenths / 10, tenths % 10)
}

/// Returns the size of the file at `path`, or the total size of all files under `path` if it is a
/// directory.
fn bytes_below(path: &Path) -> io::Result<u64> {
    let is_missing = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
    let found = match path.symlink_metadata() {
        Err(error) if is_missing(&error) => return Ok(0),
        found => found?,
    };
    if !found.is_dir() {
        // The state can have sparse files, whose length says nothing about their space.
        return Ok(found.len().min(std::os::unix::fs::MetadataExt::blocks(&found).saturating_mul(512)));
    }
    let mut bytes = 0;
    let entries = match std::fs::read_dir(path) {
        // Such a folder is not the node's. On a disk of its own, only root may read `lost+found`.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(0),
        entries => entries?,
    };
    for entry in entries {
        bytes += bytes_below(&entry?.path())?;
    }
    Ok(bytes)
}

/// What the measurements keep from one epoch to the next.
pub(crate) struct DiskWatch {
    directory: PathBuf,
    max_bytes: Option<u64>,
    retention: Retention,
    began: Instant,
    lows: Mutex<DailyLows>,
}

impl DiskWatch {
    pub(crate) fn new(directory: PathBuf, section: &StorageSection) -> Self {
        let (max_bytes, retention) = (section.max_disk_bytes(), section.retention());
        Self { directory, max_bytes, retention, began: Instant::now(), lows: Mutex::default() }
    }

    /// Notes `space`, and foresees when the disk is full or the directory exceeds its limit.
    fn forecast(&self, space: &DiskSpace, blocks: Option<Growth>) -> Option<Forecast> {
        let [(_, log), (_, of_blocks), (_, state), (_, other)] = space.used;
        let (others, mut lows) = (log + state + other, lock(&self.lows));
        lows.note(self.began.elapsed(), others);
        let allowed = self.max_bytes.map_or(u64::MAX, |most| most.saturating_sub(others + of_blocks));
        Forecast::new(space.free.min(allowed), (blocks, self.retention), lows.bytes_a_day())
    }
}

/// The growth of the blocks. Other threads see to a store that cannot be read.
async fn growth_of_blocks(shared: Arc<Shared>) -> Option<Growth> {
    let read = move || shared.with_blocks(|blocks| blocks.growth(wall_ms())).ok()?.ok()?;
    tokio::task::spawn_blocking(read).await.ok()?
}

/// Measures disk usage periodically until the epoch ends or the node stops.
pub(crate) async fn run(watch: Arc<DiskWatch>, shared: Arc<Shared>) {
    let (mut growth, mut next_growth) = (None, Instant::now());
    let mut ended = std::pin::pin!(shared.ended());
    let mut ticks = tokio::time::interval(MEASURE_INTERVAL);
    let mut was_slow = false;
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = &mut ended => return,
        }
        let slow = shared.metrics.slow_disk();
        if let Some(slow) = slow.as_ref().filter(|_| !was_slow) {
            tracing::warn!(event = "disk_slow", "{slow}");
        }
        was_slow = slow.is_some();
        if Instant::now() >= next_growth {
            growth = growth_of_blocks(shared.clone()).await;
            next_growth = Instant::now() + GROWTH_INTERVAL;
        }
        let measured_directory = watch.directory.clone();
        let measured = tokio::task::spawn_blocking(move || DiskSpace::measure(&measured_directory)).await;
        match measured {
            Ok(Ok(space)) => {
                shared.metrics.disk_space(space.used, space.free);
                let alarm = space.alarm(watch.max_bytes, &watch.directory);
                shared.metrics.disk_alarm(alarm.is_some());
                log_alarm(&shared, alarm);
                publish_forecast(&shared, watch.forecast(&space, growth));
            }
            Ok(Err(error)) => {
                tracing::warn!(event = "room_unknown", %error, "cannot measure the data directory: {error}");
            }
            Err(_) => return,
        }
        shared.is_disk_measured.store(true, Ordering::Release);
    }
}

/// Stores the current disk space warning. Writes to the log only when a warning appears or clears.
fn log_alarm(shared: &Shared, alarm: Option<String>) {
    let before = shared.replace_disk_alarm(alarm.clone());
    match (before, alarm) {
        (None, Some(alarm)) => tracing::warn!(event = "disk_alarm", "{alarm}"),
        (Some(_), None) => tracing::info!(event = "disk_alarm_over", "there is room on the disk again"),
        _ => {}
    }
}

/// Writes to the log only when the warning appears.
fn publish_forecast(shared: &Shared, forecast: Option<Forecast>) {
    shared.metrics.disk_left(forecast.map(|forecast| forecast.left));
    let warning = forecast.and_then(Forecast::warning);
    let before = std::mem::replace(&mut *lock(&shared.disk_forecast), warning.clone());
    if let (None, Some(warning)) = (before, warning) {
        tracing::warn!(event = "disk_too_small", "{warning}");
    }
}

#[cfg(test)]
mod tests;
