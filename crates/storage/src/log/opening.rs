//! Reads the log at startup, and tells damage from an interrupted write (D4).

use super::segment::{Header, Segment, name_of};
use super::{LogError, RecoveredLog, SegmentedLog, Tail};
use crate::disk::Disk;
use crate::frame::Position;
use quorate_codec::decode_record;

impl<D: Disk> SegmentedLog<D> {
    pub(super) fn recover(&mut self) -> Result<RecoveredLog, LogError> {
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
            check_end(segment, written, &mut recovered)?;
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
            // The removals must be durable before the log creates the next segment. Otherwise
            // a crash could bring back a removed, unfinished segment in front of the new one.
            // Recovery would then report damage, because it allows only the last segment to be
            // unfinished.
            self.disk.sync_directory()?;
        }
        self.segment = highest;
        if let Some(last) = segments.last() {
            self.tail = Tail::Closed(last.end_position());
            self.framing = last.framing;
            self.unmarked = last.payloads.last().is_some_and(|(_, payload)| !payload.is_empty());
        }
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
        for segment in segments {
            let name = name_of(segment.number);
            let unproven = &segment.bytes[segment.proven()..segment.end];
            self.disk.write_at(&name, segment.proven() as u64, unproven)?;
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
        let mut framing = None;
        for number in numbers {
            let last = number == highest;
            let segment = Segment::parse(self.ledger, number, self.disk.read(&name_of(number))?, framing)?;
            framing = segment.as_ref().map(|segment| segment.framing);
            match segment {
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
}

/// Checks that `segment` has lost no synced frame (D4). `written` is the offset at which the
/// segment should end, according to the next segment's header. For the last segment, `written` is
/// `None`, and the marks in the segment's own frames show how much was synced.
fn check_end(
    segment: &Segment,
    written: Option<usize>,
    recovered: &mut RecoveredLog,
) -> Result<(), LogError> {
    let corrupt = Err(LogError::Corrupt { segment: segment.number, offset: segment.end });
    match written {
        Some(written) if segment.end < written => corrupt,
        Some(_) => Ok(()),
        None if segment.has_lost_synced_frame() => corrupt,
        None => {
            let torn = segment.torn_bytes();
            if torn > 0 {
                quorate_types::probes::hit("a torn tail is cut");
            }
            recovered.cut_bytes += torn;
            Ok(())
        }
    }
}
