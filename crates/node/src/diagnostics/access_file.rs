//! Writes the access log to a file. A dedicated thread does the writing, so that a slow or full
//! disk does not delay requests.

use quorate_crypto::keys::owner_only;
use std::fs::{File, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How many lines may be queued for writing. Further lines are dropped.
const QUEUE_LEN: usize = 4_096;
/// The writer combines queued lines into one write until they reach this many bytes.
const MAX_WRITE_BYTES: usize = 256 * 1024;
/// How often the writer checks whether a program such as logrotate has moved the file.
const MOVED_CHECK: Duration = Duration::from_secs(1);
/// Refusals may take this part of the size limit at once, and as much again in each
/// `REFUSAL_PERIOD`. Anyone can cause them, and must not push the reads out of the log.
const REFUSAL_SHARE: u64 = 8;
const REFUSAL_PERIOD: Duration = Duration::from_secs(24 * 60 * 60);
/// The shortest time between two lines that count omitted refusals.
const OMITTED_INTERVAL: Duration = Duration::from_secs(60);

/// Appends lines to a file from a dedicated thread. The thread exits when the last clone of the
/// `AccessFile` is dropped.
#[derive(Clone, Debug)]
pub(crate) struct AccessFile {
    lines: SyncSender<String>,
    lost: Arc<AtomicU64>,
    refusals: Arc<Mutex<Refusals>>,
}

/// How much room the lines about refused callers have.
#[derive(Debug)]
struct Refusals {
    share: u64,
    /// When the lines so far will have been paid for, at one share in each period.
    paid: Instant,
    omitted: u64,
    /// When the log may next say how many were omitted.
    next_count: Instant,
}

impl Refusals {
    fn new(max_bytes: u64, now: Instant) -> Self {
        Self { share: (max_bytes / REFUSAL_SHARE).max(1), paid: now, omitted: 0, next_count: now }
    }

    /// Takes room for a line of `bytes`, or counts it as omitted.
    fn admit(&mut self, bytes: usize, now: Instant) -> bool {
        let paid = self.paid.max(now) + REFUSAL_PERIOD.mul_f64(bytes as f64 / self.share as f64);
        let fits = paid <= now + REFUSAL_PERIOD;
        if fits {
            self.paid = paid
        } else {
            self.omitted += 1
        }
        fits
    }

    /// The line that counts the omitted refusals, if one is due.
    fn count(&mut self, now: Instant) -> Option<String> {
        (self.omitted > 0 && now >= self.next_count).then(|| {
            self.next_count = now + OMITTED_INTERVAL;
            format!("{{\"event\":\"omitted\",\"refusals\":{}}}", std::mem::take(&mut self.omitted))
        })
    }
}

impl AccessFile {
    /// Opens the file at `path`. If a write would grow the file beyond `max_bytes`, the writer
    /// first renames the file and starts a new one: see [`Writer::rotate`].
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub(crate) fn open(path: &Path, max_bytes: u64) -> io::Result<Self> {
        let writer = Writer::open(path, max_bytes)?;
        let (lines, waiting) = sync_channel(QUEUE_LEN);
        let lost = Arc::<AtomicU64>::default();
        let refusals = Arc::new(Mutex::new(Refusals::new(max_bytes, Instant::now())));
        let counters = (lost.clone(), refusals.clone());
        std::thread::Builder::new()
            .name("access-log".to_owned())
            .spawn(move || run(writer, &waiting, &counters.0, &counters.1))?;
        Ok(Self { lines, lost, refusals })
    }

    /// Appends `line`, which must not contain a newline. If the queue is full, the line is dropped
    /// and counted as lost.
    pub(crate) fn append(&self, line: String) {
        if self.lines.try_send(line).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Like [`AccessFile::append`], for a line about a caller who needed no right to cause it. If
    /// there are too many of these, the log only counts them.
    pub(crate) fn append_refusal(&self, line: String) {
        if self.refusals.lock().unwrap_or_else(PoisonError::into_inner).admit(line.len() + 1, Instant::now())
        {
            self.append(line);
        }
    }
}

fn run(mut writer: Writer, lines: &Receiver<String>, lost: &AtomicU64, refusals: &Mutex<Refusals>) {
    let mut is_failing = false;
    loop {
        let omitted = refusals.lock().unwrap_or_else(PoisonError::into_inner).count(Instant::now());
        let mut next = match lines.recv_timeout(if omitted.is_some() { Duration::ZERO } else { MOVED_CHECK })
        {
            Ok(first) => Some(first),
            Err(_) if omitted.is_some() => None,
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => return,
        };
        let (mut text, mut count) = (String::new(), 0);
        while let Some(line) = next {
            text.push_str(&line);
            text.push('\n');
            count += 1;
            next = if text.len() < MAX_WRITE_BYTES { lines.try_recv().ok() } else { None };
        }
        // The count follows the lines that were queued before it.
        if let Some(omitted) = omitted {
            text = text + &omitted + "\n";
            count += 1;
        }
        // If lines were lost, insert an extra line that reports how many.
        let missing = lost.swap(0, Ordering::Relaxed);
        if missing > 0 {
            text.insert_str(0, &format!("{{\"event\":\"lost\",\"lines\":{missing}}}\n"));
        }
        match writer.append(text.as_bytes()) {
            Ok(()) => is_failing = false,
            Err(error) => {
                lost.fetch_add(missing + count, Ordering::Relaxed);
                if !std::mem::replace(&mut is_failing, true) {
                    let path = writer.path.display();
                    tracing::warn!(event = "access_log_failed", %error, "{path}: {error}; the access log loses lines");
                }
            }
        }
    }
}

struct Writer {
    path: PathBuf,
    max_bytes: u64,
    file: File,
    /// When the writer last checked whether `path` still refers to `file`.
    checked: Instant,
    /// Whether the last attempt to rename the full file failed.
    is_stuck: bool,
}

/// Opens the file at `path` for appending. A new file is readable only by its owner.
fn open(path: &Path) -> io::Result<File> {
    owner_only().append(true).create(true).open(path)
}

fn identity(found: io::Result<Metadata>) -> Option<(u64, u64)> {
    found.map(|data| (data.dev(), data.ino())).ok()
}

/// `path` with `before` and `after` around its last part.
fn beside(path: &Path, before: &str, after: &str) -> PathBuf {
    let parts = [before.as_ref(), path.file_name().unwrap_or_default(), after.as_ref()];
    path.with_file_name(parts.into_iter().collect::<std::ffi::OsString>())
}

/// Text that tells the file at `path` from any that takes its place. `None` if there is no file.
fn stamp(path: &Path) -> Option<String> {
    let data = std::fs::symlink_metadata(path).ok()?;
    Some(format!("{} {} {}.{}\n", data.ino(), data.len(), data.mtime(), data.mtime_nsec()))
}

impl Writer {
    fn open(path: &Path, max_bytes: u64) -> io::Result<Self> {
        Ok(Self {
            path: path.to_owned(),
            max_bytes,
            file: open(path)?,
            checked: Instant::now(),
            is_stuck: false,
        })
    }

    /// Appends `lines`, which must be complete lines. If the write fails, any partly written data
    /// is removed from the file.
    fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        let is_full = |writer: &Self| {
            writer.len() > 0 && writer.len().saturating_add(lines.len() as u64) > writer.max_bytes
        };
        if (self.checked.elapsed() >= MOVED_CHECK || is_full(self)) && self.was_moved() {
            self.file = open(&self.path)?;
        }
        if is_full(self) && self.is_own() {
            let rotated = self.rotate();
            if let Err(error) = &rotated
                && !self.is_stuck
            {
                let path = self.path.display();
                tracing::warn!(event = "access_log_failed", %error, "cannot rename {path}: {error}; the access log grows beyond api.access-log-mib");
            }
            self.is_stuck = rotated.is_err();
        }
        let len = self.len();
        self.file.write_all(lines).inspect_err(|_| {
            if self.is_own() && self.len() > len {
                // If this truncation fails too, a part of a line can stay in the file.
                let _ = self.file.set_len(len);
            }
        })
    }

    /// Asks the file each time, because logrotate may have truncated it.
    fn len(&self) -> u64 {
        self.file.metadata().map_or(0, |data| data.len())
    }

    /// Whether the log is a regular file that the node may rename. It is not if it is a device, a
    /// pipe, or the file to which somebody has redirected the node's output.
    fn is_own(&self) -> bool {
        let own = identity(self.file.metadata());
        let is_output =
            ["/dev/stdout", "/dev/stderr"].iter().any(|output| identity(std::fs::metadata(output)) == own);
        let is_descriptor = self.path.starts_with("/dev/fd") || self.path.starts_with("/proc");
        self.file.metadata().is_ok_and(|data| data.is_file()) && !is_output && !is_descriptor
    }

    /// Renames the file to NAME.1, and begins a new one. If another program has made a NAME.1, the
    /// file becomes NAME.full instead. A hidden file records which NAME.1 is the node's own.
    fn rotate(&mut self) -> io::Result<()> {
        let path = self.path.canonicalize()?;
        let (first, record) = (beside(&path, "", ".1"), beside(&path, ".", ".rotated"));
        if stamp(&first).is_none_or(|found| std::fs::read_to_string(&record).is_ok_and(|own| own == found)) {
            std::fs::rename(&path, &first)?;
            // Without the record, the node merely takes this file for another program's.
            let _ = std::fs::write(&record, stamp(&first).unwrap_or_default());
        } else {
            std::fs::rename(&path, beside(&path, "", ".full"))?;
        }
        self.file = open(&path)?;
        Ok(())
    }

    fn was_moved(&mut self) -> bool {
        self.checked = Instant::now();
        identity(std::fs::metadata(&self.path)) != identity(self.file.metadata())
    }
}

#[cfg(test)]
mod tests;
