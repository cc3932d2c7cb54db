//! Writes the access log to a file. A dedicated thread does the writing, so that a slow or full
//! disk does not delay requests.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

/// How many lines may be queued for writing. Further lines are dropped.
const QUEUE_LEN: usize = 4_096;
/// The writer combines queued lines into one write until they reach this many bytes.
const MAX_WRITE_BYTES: usize = 256 * 1024;
/// How often the writer checks whether a program such as logrotate has moved the file.
const MOVED_CHECK: Duration = Duration::from_secs(1);

/// Appends lines to a file from a dedicated thread. The thread exits when the last clone of the
/// `AccessFile` is dropped.
#[derive(Clone, Debug)]
pub(crate) struct AccessFile {
    lines: SyncSender<String>,
    lost: Arc<AtomicU64>,
}

impl AccessFile {
    /// Opens the file at `path`. If a write would grow the file beyond `max_bytes`, the writer
    /// first appends `.1` to the file's name and starts a new file. Any existing `.1` file is
    /// replaced.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub(crate) fn open(path: &Path, max_bytes: u64) -> io::Result<Self> {
        let writer = Writer::open(path, max_bytes)?;
        let (lines, waiting) = sync_channel(QUEUE_LEN);
        let lost = Arc::<AtomicU64>::default();
        let counter = lost.clone();
        std::thread::Builder::new()
            .name("access-log".to_owned())
            .spawn(move || run(writer, &waiting, &counter))?;
        Ok(Self { lines, lost })
    }

    /// Appends `line`, which must not contain a newline. If the queue is full, the line is dropped
    /// and counted as lost.
    pub(crate) fn append(&self, line: String) {
        if self.lines.try_send(line).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }
}

fn run(mut writer: Writer, lines: &Receiver<String>, lost: &AtomicU64) {
    let mut is_failing = false;
    while let Ok(first) = lines.recv() {
        let (mut text, mut count) = (String::new(), 0);
        let mut next = Some(first);
        while let Some(line) = next {
            text.push_str(&line);
            text.push('\n');
            count += 1;
            next = if text.len() < MAX_WRITE_BYTES { lines.try_recv().ok() } else { None };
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
    len: u64,
    /// When the writer last checked whether `path` still refers to `file`.
    checked: Instant,
}

/// Opens the file at `path` for appending. A new file is readable only by its owner.
fn open(path: &Path) -> io::Result<(File, u64)> {
    let file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
    let len = file.metadata()?.len();
    Ok((file, len))
}

impl Writer {
    fn open(path: &Path, max_bytes: u64) -> io::Result<Self> {
        let (file, len) = open(path)?;
        Ok(Self { path: path.to_owned(), max_bytes, file, len, checked: Instant::now() })
    }

    /// Appends `lines`, which must be complete lines. If the write fails, any partly written data
    /// is removed from the file.
    fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        let size = lines.len() as u64;
        if self.len > 0 && self.len.saturating_add(size) > self.max_bytes {
            let mut old = self.path.clone().into_os_string();
            old.push(".1");
            std::fs::rename(&self.path, old)?;
            (self.file, self.len) = open(&self.path)?;
        } else if self.checked.elapsed() >= MOVED_CHECK && self.was_moved() {
            (self.file, self.len) = open(&self.path)?;
        }
        if let Err(error) = self.file.write_all(lines) {
            // If this truncation fails too, a part of a line can stay in the file.
            let _ = self.file.set_len(self.len);
            return Err(error);
        }
        self.len += size;
        Ok(())
    }

    fn was_moved(&mut self) -> bool {
        self.checked = Instant::now();
        let identity = |found: io::Result<std::fs::Metadata>| found.map(|data| (data.dev(), data.ino())).ok();
        identity(std::fs::metadata(&self.path)) != identity(self.file.metadata())
    }
}

#[cfg(test)]
mod tests;
