//! The write-ahead log. It stores the votes and proofs that a replica must not contradict after a
//! restart (section D of `docs/internals/protocol.md`).
//!
//! The log consists of files called segments. Segments are created at their full size, since a sync
//! is cheaper if the file does not grow. Each segment begins with a header frame. A segment that
//! continues the log has a *Continue* header, which records where the previous segment ends. A
//! segment that starts a compacted log has a *Begin* header, which gives the number of records in
//! that log. If a restarted replica finds fewer records, the compaction was interrupted, and the
//! replica uses the old log instead. Each frame also carries a *mark*: the position up to which the
//! log was synced when the frame was written (D4), and a secret that keeps a client's bytes from
//! passing for a frame (see `framing`).

mod framing;
mod opening;
mod reading;
mod segment;
mod tail;

use crate::disk::Disk;
use crate::frame::{Checksum, FrameBinding, Position};
use framing::{Framing, Payload, Salt};
use quorate_pbft::Log;
use quorate_types::{LedgerId, Record};
use segment::{HEADER_BYTES, Header, name_of, number_of};
use std::io;

pub(crate) use reading::read;
pub(crate) use tail::Fault;

/// The size of a segment. If the records of one write need more space, they get a larger segment.
pub const SEGMENT_BYTES: usize = 4 * 1024 * 1024;
/// The names of old segment files that the log keeps for reuse. Reuse halves the bytes that the log
/// writes, because a new file would first have to be filled with zeros.
const SPARES: [&str; 8] = [
    "spare.log",
    "spare-1.log",
    "spare-2.log",
    "spare-3.log",
    "spare-4.log",
    "spare-5.log",
    "spare-6.log",
    "spare-7.log",
];
/// How many bytes of records may wait in memory for the next sync. Above this limit, the log writes
/// and syncs the records immediately.
const MAX_PENDING_BYTES: usize = 4 * 1024 * 1024;
/// For writes of more than this size, the zeros of a new segment cost more than they save in syncs.
const LARGE_WRITE_BYTES: usize = 32 * 1024;

/// Why the log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The disk failed. The process must stop and must not try again (D3).
    #[error("the disk failed: {0}")]
    Disk(#[from] io::Error),
    /// An earlier operation failed, so the content on disk is unknown (D3).
    #[error("the log failed earlier and must not be used any more")]
    Poisoned,
    /// A synced frame is damaged. The node then refuses to start, as if it had lost the whole disk
    /// (D4).
    #[error("segment {segment} is damaged at byte {offset}, in a part that was synced")]
    Corrupt {
        /// The number of the segment.
        segment: u64,
        /// The offset of the damaged frame.
        offset: usize,
    },
    /// A record has a valid checksum but cannot be decoded, so an incompatible version wrote it.
    #[error("segment {segment} has a record at byte {offset} that this version cannot read: {why}")]
    Unreadable {
        /// The number of the segment.
        segment: u64,
        /// The offset of the record's frame.
        offset: usize,
        /// The error of the decoder.
        why: String,
    },
}

/// The content of an opened log.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RecoveredLog {
    /// All records, in order.
    pub records: Vec<Record>,
    /// How many damaged bytes recovery cut off the end of the log. Recovery treats such bytes as an
    /// interrupted write, unless a later frame records that they were synced. The last synced
    /// frames may have no such later frame, so the cut bytes may have held votes that this replica
    /// had already sent. Its peers send those votes back in reply to its HELLO (D6).
    pub cut_bytes: usize,
}

/// The state of the log's last segment. A log creates a segment only when it first writes, so a
/// start that records nothing leaves nothing behind.
#[derive(Clone, Copy, Debug)]
enum Tail {
    /// The log has no segment.
    Absent,
    /// An earlier process wrote the segment up to this position. A half-written frame may follow,
    /// and new frames must not be mixed with its remains.
    Closed(Position),
    /// The segment takes further frames.
    Open,
}

/// A write-ahead log that is stored as a sequence of segment files.
#[derive(Debug)]
pub struct SegmentedLog<D> {
    disk: D,
    ledger: LedgerId,
    /// The framing of the last segment and of new ones.
    framing: Framing,
    /// The framing with a new salt, for a log that has none.
    fresh: Framing,
    tail: Tail,
    /// The highest file number so far. It is the current segment's, if `tail` is open.
    segment: u64,
    segment_bytes: usize,
    /// The offset of the next frame.
    offset: usize,
    /// Appended records that are not written yet.
    pending: Vec<Payload>,
    pending_bytes: usize,
    /// The frames that the next `flush` writes, starting at `offset`.
    buffer: Vec<u8>,
    /// The position up to which the log is synced.
    synced: Position,
    /// Whether an operation has failed.
    poisoned: bool,
    /// Whether some frames have been synced, but no frame on disk records that fact in its mark
    /// yet.
    unmarked: bool,
    /// The size of new segments.
    segment_size: usize,
}

impl<D: Disk> SegmentedLog<D> {
    /// Opens the log, or creates it. Each frame carries a mark that says how far the log had been
    /// synced. A damaged frame is an error if the mark of a later frame proves that the damaged one
    /// was synced. Otherwise this function treats the damage as an interrupted write, cuts it off,
    /// and reports how many bytes it cut.
    ///
    /// # Errors
    /// If the log is damaged or the disk fails.
    pub fn open(disk: D, ledger: LedgerId) -> Result<(Self, RecoveredLog), LogError> {
        let mut salt = Salt::default();
        getrandom::fill(&mut salt).map_err(io::Error::other)?;
        Self::open_salted(disk, ledger, SEGMENT_BYTES, salt)
    }

    /// Like [`SegmentedLog::open`], but with segments of `segment_size` bytes and a fixed
    /// salt, for tests and simulation.
    ///
    /// # Errors
    /// As [`SegmentedLog::open`].
    pub fn open_with(
        disk: D,
        ledger: LedgerId,
        segment_size: usize,
    ) -> Result<(Self, RecoveredLog), LogError> {
        Self::open_salted(disk, ledger, segment_size, *b"a salt for tests")
    }

    fn open_salted(
        disk: D,
        ledger: LedgerId,
        segment_size: usize,
        salt: Salt,
    ) -> Result<(Self, RecoveredLog), LogError> {
        let mut log = Self {
            disk,
            ledger,
            framing: Framing::Salted(salt),
            fresh: Framing::Salted(salt),
            tail: Tail::Absent,
            segment: 0,
            segment_bytes: 0,
            offset: 0,
            pending: Vec::new(),
            pending_bytes: 0,
            buffer: Vec::new(),
            synced: Position::default(),
            poisoned: false,
            unmarked: false,
            segment_size,
        };
        let recovered = log.recover();
        if matches!(recovered, Err(LogError::Corrupt { .. })) {
            quorate_types::probes::hit("a damaged log is refused");
        }
        Ok((log, recovered?))
    }

    /// Whether the log's frames have a salt. A new log has one; a log of store formats 1 to 3 has
    /// none until [`SegmentedLog::add_salt`].
    pub fn is_salted(&self) -> bool {
        self.framing != Framing::Plain
    }

    /// Replaces the log atomically with a salted one that holds `records`.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn add_salt(&mut self, records: &[Record]) -> Result<(), LogError> {
        self.framing = self.fresh;
        self.compact(records)
    }

    /// Creates the next segment with a durable header, and with room for `need` bytes of frames.
    fn open_segment(&mut self, header: Header, need: usize) -> Result<(), LogError> {
        self.start_segment(header, need)?;
        self.flush()?;
        Ok(self.disk.sync_directory()?)
    }

    /// Creates the next segment and prepares its header. `need` is the size of the frames that the
    /// caller writes right after the header.
    fn start_segment(&mut self, header: Header, need: usize) -> Result<(), LogError> {
        self.segment += 1;
        let name = name_of(self.segment);
        let size = self.segment_size.max(need + HEADER_BYTES);
        match self.spares_on_disk()?.pop().filter(|_| size == self.segment_size) {
            Some(spare) => self.disk.rename(&spare, &name)?,
            None if need > LARGE_WRITE_BYTES => self.disk.create_sparse(&name, size as u64)?,
            None => self.disk.create(&name, size as u64)?,
        }
        self.segment_bytes = size;
        self.offset = 0;
        self.tail = Tail::Open;
        let binding = FrameBinding::new(self.ledger, self.segment);
        binding.write(0, self.synced, &header.to_bytes(&self.framing), &mut self.buffer);
        Ok(())
    }

    /// Writes the frames in `buffer` into the current segment, and syncs it.
    fn flush(&mut self) -> Result<(), LogError> {
        let name = name_of(self.segment);
        self.disk.write_at(&name, self.offset as u64, &self.buffer)?;
        self.disk.sync(&name)?;
        self.offset += self.buffer.len();
        // New memory for each write would cost page faults.
        self.buffer.clear();
        self.buffer.shrink_to(MAX_PENDING_BYTES);
        self.synced = Position { file: self.segment, offset: self.offset };
        self.unmarked = true;
        Ok(())
    }

    fn write_records(&mut self, payloads: Vec<Payload>) -> Result<(), LogError> {
        let need = self.framing.size_of(&payloads);
        match self.tail {
            Tail::Absent => self.open_segment(Header::Begin { records: 0 }, need)?,
            Tail::Closed(end) => {
                // Give back the unused space, so that repeated starts do not fill the disk.
                self.disk.truncate(&name_of(end.file), end.offset as u64)?;
                self.open_segment(Header::Continue { end }, need)?;
            }
            Tail::Open if self.offset + need > self.segment_bytes => {
                let end = Position { file: self.segment, offset: self.offset };
                self.open_segment(Header::Continue { end }, need)?;
            }
            Tail::Open => {}
        }
        self.push_frames(&payloads);
        self.flush()
    }

    fn write_pending(&mut self) -> Result<(), LogError> {
        self.pending_bytes = 0;
        let payloads = std::mem::take(&mut self.pending);
        if payloads.is_empty() { Ok(()) } else { self.write_records(payloads) }
    }

    fn push_frames(&mut self, payloads: &[Payload]) {
        let binding =
            self.framing.bind(FrameBinding::new(self.ledger, self.segment)).writing(Checksum::Quick);
        self.buffer.reserve(self.framing.size_of(payloads));
        for payload in payloads {
            self.buffer.extend_from_slice(self.framing.prefix());
            let offset = self.offset + self.buffer.len();
            binding.write_with(offset, self.synced, &mut self.buffer, |out| payload.append_to(out));
        }
    }

    /// Runs `operation`. Once an operation has failed, every later call returns an error (D3).
    fn guarded<T>(
        &mut self,
        operation: impl FnOnce(&mut Self) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        if self.poisoned {
            return Err(LogError::Poisoned);
        }
        let result = operation(self);
        self.poisoned = result.is_err();
        result
    }

    /// Writes a mark: a note on disk of the position up to which the log has been synced. If a
    /// synced frame is damaged later, the mark lets recovery report the damage instead of mistaking
    /// it for a torn tail. The node calls this function at the end of its start, when the log is
    /// idle, and during a graceful shutdown.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn mark_synced(&mut self) -> Result<(), LogError> {
        if !self.unmarked {
            return Ok(());
        }
        self.guarded(|log| log.write_records(vec![Payload::default()]))?;
        self.unmarked = false;
        Ok(())
    }

    fn compact_to(&mut self, records: &[Record]) -> Result<(), LogError> {
        let payloads: Vec<Payload> = records.iter().map(Payload::of).collect();
        let need = self.framing.size_of(&payloads);
        if matches!(self.tail, Tail::Absent) {
            // Recovery accepts an interrupted compaction only behind an older log.
            self.open_segment(Header::Begin { records: 0 }, 0)?;
        }
        let old: Vec<u64> = self.segments_on_disk()?;
        self.pending.clear();
        self.pending_bytes = 0;
        self.start_segment(Header::Begin { records: payloads.len() as u64 }, need)?;
        self.push_frames(&payloads);
        self.flush()?;
        self.disk.sync_directory()?;
        // The new log is complete, so the old segments can be removed. Keep some of their files
        // under the names in `SPARES`, to reuse them for later segments.
        let taken = self.spares_on_disk()?;
        let mut free = SPARES.into_iter().filter(|spare| !taken.iter().any(|name| name == spare));
        for number in old {
            let name = name_of(number);
            let sized = self.disk.read_at(&name, self.segment_size as u64 - 1, 1).is_ok()
                && self.disk.read_at(&name, self.segment_size as u64, 1).is_err();
            match sized.then(|| free.next()).flatten() {
                Some(spare) => self.disk.rename(&name, spare)?,
                None => self.disk.remove(&name)?,
            }
        }
        self.disk.sync_directory()?;
        Ok(())
    }

    fn spares_on_disk(&self) -> Result<Vec<String>, LogError> {
        Ok(self.disk.list()?.into_iter().filter(|name| SPARES.contains(&name.as_str())).collect())
    }

    fn segments_on_disk(&self) -> Result<Vec<u64>, LogError> {
        let names = self.disk.list()?;
        Ok(names.iter().filter_map(|name| number_of(name)).collect())
    }
}

impl<D: Disk> Log for SegmentedLog<D> {
    type Error = LogError;

    fn append(&mut self, record: &Record) -> Result<(), LogError> {
        self.guarded(|log| {
            let payload = Payload::of(record);
            log.pending_bytes += payload.bytes;
            log.pending.push(payload);
            // Appended records can pile up in memory, because a record triggers no sync if no
            // outgoing message depends on it (D7). Limit how many bytes wait in memory, so that the
            // next sync need not write a large backlog.
            if log.pending_bytes > MAX_PENDING_BYTES { log.write_pending() } else { Ok(()) }
        })
    }

    fn sync(&mut self) -> Result<(), LogError> {
        self.guarded(|log| log.write_pending())
    }

    fn compact(&mut self, records: &[Record]) -> Result<(), LogError> {
        self.guarded(|log| log.compact_to(records))
    }
}

#[cfg(test)]
mod tests;
