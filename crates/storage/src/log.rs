//! The write-ahead log. It stores the votes and proofs that a replica must not contradict after a
//! restart (section D of `docs/protocol.md`).
//!
//! The log consists of files called segments. Segments are created at their full size, since a sync
//! is cheaper if the file does not grow. Each segment begins with a header frame. A segment that
//! continues the log has a *Continue* header, which records where the previous segment ends. A
//! segment that starts a compacted log has a *Begin* header, which gives the number of records in
//! that log. If a restarted replica finds fewer records, the compaction was interrupted, and the
//! replica uses the old log instead. Each frame also carries a *mark*: the position up to which the
//! log was synced when the frame was written (D4).

mod segment;

use crate::disk::Disk;
use crate::frame::{FrameBinding, OVERHEAD, Position};
use quorate_codec::{decode_record, encode_record};
use quorate_pbft::Log;
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::{LedgerId, Record};
use segment::{Header, Segment, lowest_mark, name_of, number_of, torn_bytes};
use std::io;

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

/// A write-ahead log that is stored as a sequence of segment files.
#[derive(Debug)]
pub struct SegmentedLog<D> {
    disk: D,
    ledger: LedgerId,
    /// The current segment's file number.
    segment: u64,
    segment_bytes: usize,
    /// The offset of the next frame.
    offset: usize,
    /// Appended records that are not written yet.
    pending: Vec<Vec<u8>>,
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
        Self::open_with(disk, ledger, SEGMENT_BYTES)
    }

    /// Like [`SegmentedLog::open`], but with segments of `segment_size` bytes, for tests and
    /// simulation.
    ///
    /// # Errors
    /// As [`SegmentedLog::open`].
    pub fn open_with(
        disk: D,
        ledger: LedgerId,
        segment_size: usize,
    ) -> Result<(Self, RecoveredLog), LogError> {
        let mut log = Self {
            disk,
            ledger,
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

    fn recover(&mut self) -> Result<RecoveredLog, LogError> {
        let (segments, mut obsolete, highest) = self.read_segments()?;
        // Remove the spare files, which may hold stale frames. The log reuses a spare by renaming
        // it to segment N and writing frames into it. A crash can undo the rename but keep the
        // frames. If the log later reused the file as segment N again, the stale frames would look
        // valid.
        obsolete.extend(self.spares_on_disk()?);
        let mut recovered = RecoveredLog::default();
        for (at, segment) in segments.iter().enumerate() {
            let written = match segments.get(at + 1).map(|next| &next.header) {
                None => None,
                Some(Header::Continue { end }) if end.file == segment.number => Some(end.offset),
                // The next segment on disk does not continue `segment`, so a segment between them
                // is missing.
                Some(_) => return Err(LogError::Corrupt { segment: segment.number + 1, offset: 0 }),
            };
            self.check_end(segment, written, &mut recovered)?;
            for (offset, payload) in &segment.payloads {
                if written.is_some_and(|end| *offset >= end) || payload.is_empty() {
                    continue;
                }
                let unreadable = |error: quorate_codec::DecodeError| LogError::Unreadable {
                    segment: segment.number,
                    offset: *offset,
                    why: error.to_string(),
                };
                recovered.records.push(decode_record(payload).map_err(unreadable)?);
            }
        }
        self.make_durable(&segments)?;
        if !obsolete.is_empty() {
            for name in obsolete {
                self.disk.remove(&name)?;
            }
            // The removals must be durable before this function creates the next segment. Otherwise
            // a crash could bring back a removed, unfinished segment in front of the new one.
            // Recovery would then report damage, because it allows only the last segment to be
            // unfinished.
            self.disk.sync_directory()?;
        }
        self.segment = highest;
        let header = match segments.last() {
            None => Header::Begin { records: 0 },
            Some(last) => Header::Continue { end: Position { file: last.number, offset: last.end } },
        };
        // Begin a new segment whenever the log is opened. The previous segment may end in a
        // half-written frame, and new frames must not be mixed with its remains.
        self.start_segment(&header, 0)?;
        self.flush()?;
        self.disk.sync_directory()?;
        Ok(recovered)
    }

    /// Makes the frames in `segments` durable, after [`SegmentedLog::open`] has read them. The log
    /// must call this function before it marks the frames as synced or removes obsolete files. The
    /// previous process may have been killed before it synced the frames, or its sync may have
    /// failed. After a failed sync, the operating system treats the unwritten pages as clean, so
    /// simply syncing again would write nothing. This function therefore repeats the last write to
    /// each segment. Earlier writes need no repeating: the mark in a frame records how far the log
    /// had been synced, and the marks cover those writes.
    fn make_durable(&mut self, segments: &[Segment]) -> Result<(), LogError> {
        for segment in segments.iter().filter(|_| !mutant(Mutant::TrustUnsyncedLog)) {
            let name = name_of(segment.number);
            let unproven = &segment.bytes[segment.proven..segment.end];
            self.disk.write_at(&name, segment.proven as u64, unproven)?;
            self.disk.sync(&name)?;
        }
        self.disk.sync_directory()?;
        Ok(())
    }

    /// Reads the segment files. Returns the current log's segments in order, the names of the
    /// obsolete files, and the highest segment number.
    fn read_segments(&mut self) -> Result<(Vec<Segment>, Vec<String>, u64), LogError> {
        let mut numbers = self.segments_on_disk()?;
        numbers.sort_unstable();
        let highest = numbers.last().copied().unwrap_or(0);
        if highest >= Position::MAX_FILES {
            return Err(LogError::Corrupt { segment: highest, offset: 0 });
        }
        let mut segments: Vec<Segment> = Vec::new();
        let mut obsolete = Vec::new();
        // Segments of an older log, left behind because a crash interrupted their removal. Recovery
        // ignores these segments if a complete log follows them.
        let mut remains = Vec::new();
        for number in numbers {
            let last = number == highest;
            let alone = segments.is_empty() && remains.is_empty();
            match self.read_segment(number, alone)? {
                None if last => obsolete.push(name_of(number)),
                None => return Err(LogError::Corrupt { segment: number, offset: 0 }),
                Some(segment) => match segment.header {
                    Header::Begin { records } if (segment.payloads.len() as u64) < records => {
                        // This segment begins a compacted log, but holds fewer records than its
                        // header announces. If it is the last segment and the older log still
                        // exists, a crash interrupted the compaction: discard the segment.
                        // Otherwise the segment is damaged.
                        if segments.is_empty() || !last {
                            return Err(LogError::Corrupt { segment: number, offset: segment.end });
                        }
                        obsolete.push(name_of(number));
                    }
                    Header::Begin { .. } => {
                        let old = segments.drain(..).map(|old| old.number);
                        obsolete.extend(remains.drain(..).chain(old).map(name_of));
                        segments.push(segment);
                    }
                    Header::Continue { .. } if segments.is_empty() => remains.push(number),
                    Header::Continue { .. } => segments.push(segment),
                },
            }
        }
        match remains.first() {
            Some(number) => Err(LogError::Corrupt { segment: *number, offset: 0 }),
            None => Ok((segments, obsolete, highest)),
        }
    }

    /// Reads a segment; `None` if its header was never completely written.
    ///
    /// The caller sets `alone` if no earlier segment exists. In that case, a damaged header that is
    /// followed by an intact frame counts as corruption, not as an interrupted write. The reason is
    /// that the header must have been synced: the segment begins either a new log or a compacted
    /// one. A new log syncs the header before it writes any other frame, and a compaction syncs the
    /// header before it removes the earlier segments.
    fn read_segment(&self, number: u64, alone: bool) -> Result<Option<Segment>, LogError> {
        let bytes = self.disk.read(&name_of(number))?;
        let binding = FrameBinding::new(self.ledger, number);
        let Some(first) = binding.read(&bytes, 0) else {
            let marked = binding.highest_mark_after(&bytes, 0, lowest_mark(number));
            return match marked {
                Some(mark) if alone || mark > (Position { file: number, offset: 0 }) => {
                    Err(LogError::Corrupt { segment: number, offset: 0 })
                }
                _ => Ok(None),
            };
        };
        let corrupt = LogError::Corrupt { segment: number, offset: 0 };
        let header = Header::from_bytes(first.payload).ok_or(corrupt)?;
        let (mut end, mut proven) = (first.end, 0);
        let mut payloads = Vec::new();
        while let Some(frame) = binding.read(&bytes, end) {
            if frame.mark.file == number {
                proven = frame.mark.offset;
            }
            payloads.push((end, frame.payload.to_vec()));
            end = frame.end;
        }
        Ok(Some(Segment { number, header, payloads, proven, end, bytes }))
    }

    /// Checks that `segment` has lost no synced frame (D4). `written` is the offset at which the
    /// segment should end, according to the next segment's header. For the last segment, `written`
    /// is `None`, and the marks in the segment's own frames show how much was synced.
    fn check_end(
        &self,
        segment: &Segment,
        written: Option<usize>,
        recovered: &mut RecoveredLog,
    ) -> Result<(), LogError> {
        let corrupt = Err(LogError::Corrupt { segment: segment.number, offset: segment.end });
        match written {
            Some(written) if segment.end < written => corrupt,
            Some(_) => Ok(()),
            None => {
                let binding = FrameBinding::new(self.ledger, segment.number);
                let here = Position { file: segment.number, offset: segment.end };
                let marked =
                    binding.highest_mark_after(&segment.bytes, segment.end, lowest_mark(segment.number));
                if marked.is_some_and(|mark| mark > here) && !mutant(Mutant::AcceptDamagedLog) {
                    return corrupt;
                }
                let torn = torn_bytes(segment);
                if torn > 0 {
                    quorate_types::probes::hit("a torn tail is cut");
                }
                recovered.cut_bytes += torn;
                Ok(())
            }
        }
    }

    /// Creates the next segment and prepares its header. `need` is the size of the frames that the
    /// caller writes right after the header.
    fn start_segment(&mut self, header: &Header, need: usize) -> Result<(), LogError> {
        self.segment += 1;
        let name = name_of(self.segment);
        let size = self.segment_size.max(need + OVERHEAD + 16);
        match self.spares_on_disk()?.pop().filter(|_| size == self.segment_size) {
            Some(spare) => self.disk.rename(&spare, &name)?,
            None => self.disk.create(&name, size as u64)?,
        }
        self.segment_bytes = size;
        self.offset = 0;
        let binding = FrameBinding::new(self.ledger, self.segment);
        binding.write(0, self.synced, &header.to_bytes(), &mut self.buffer);
        Ok(())
    }

    /// Writes the frames in `buffer` into the current segment, and syncs it.
    fn flush(&mut self) -> Result<(), LogError> {
        let bytes = std::mem::take(&mut self.buffer);
        let name = name_of(self.segment);
        self.disk.write_at(&name, self.offset as u64, &bytes)?;
        self.disk.sync(&name)?;
        self.offset += bytes.len();
        self.synced = Position { file: self.segment, offset: self.offset };
        self.unmarked = true;
        Ok(())
    }

    fn write_records(&mut self, payloads: Vec<Vec<u8>>) -> Result<(), LogError> {
        let need: usize = payloads.iter().map(|payload| payload.len() + OVERHEAD).sum();
        if self.offset + need > self.segment_bytes {
            let end = Position { file: self.segment, offset: self.offset };
            self.start_segment(&Header::Continue { end }, need)?;
            self.flush()?;
            self.disk.sync_directory()?;
        }
        self.push_frames(&payloads);
        self.flush()
    }

    fn write_pending(&mut self) -> Result<(), LogError> {
        self.pending_bytes = 0;
        let payloads = std::mem::take(&mut self.pending);
        if payloads.is_empty() { Ok(()) } else { self.write_records(payloads) }
    }

    fn push_frames(&mut self, payloads: &[Vec<u8>]) {
        let binding = FrameBinding::new(self.ledger, self.segment);
        self.buffer.reserve(payloads.iter().map(|payload| payload.len() + OVERHEAD).sum());
        for payload in payloads {
            binding.write(self.offset + self.buffer.len(), self.synced, payload, &mut self.buffer);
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
    /// it for a torn tail. The node calls this function when the log is idle, and during a graceful
    /// shutdown.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn mark_synced(&mut self) -> Result<(), LogError> {
        if !self.unmarked {
            return Ok(());
        }
        self.guarded(|log| log.write_records(vec![Vec::new()]))?;
        self.unmarked = false;
        Ok(())
    }

    fn compact_to(&mut self, records: &[Record]) -> Result<(), LogError> {
        let payloads: Vec<Vec<u8>> = records.iter().map(encode_record).collect();
        let need = payloads.iter().map(|payload| payload.len() + OVERHEAD).sum();
        let old: Vec<u64> = self.segments_on_disk()?;
        self.pending.clear();
        self.pending_bytes = 0;
        self.start_segment(&Header::Begin { records: payloads.len() as u64 }, need)?;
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
            let payload = encode_record(record);
            log.pending_bytes += payload.len();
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
