//! One segment of the log: a file with a header frame and record frames.

use crate::frame::Position;

/// The header of a segment.
pub(super) enum Header {
    /// A compaction wrote this segment, and the log now starts here.
    Begin {
        /// The number of records in the compacted log. If the segment has fewer, the compaction was
        /// interrupted.
        records: u64,
    },
    /// The segment's records follow those of the previous segment.
    Continue {
        /// The end of the previous segment.
        end: Position,
    },
}

impl Header {
    pub(super) fn to_bytes(&self) -> [u8; 9] {
        let (kind, number) = match self {
            Self::Begin { records } => (0, *records),
            Self::Continue { end } => (1, end.pack()),
        };
        let mut bytes = [kind; 9];
        bytes[1..].copy_from_slice(&number.to_be_bytes());
        bytes
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let number = u64::from_be_bytes(bytes.get(1..)?.try_into().ok()?);
        match bytes[0] {
            0 => Some(Self::Begin { records: number }),
            1 => Some(Self::Continue { end: Position::unpack(number) }),
            _ => None,
        }
    }
}

pub(super) fn name_of(segment: u64) -> String {
    format!("{segment:016}.log")
}

/// Parses the segment number from the file name `name`. Returns `None` if the file is not a
/// segment.
pub(super) fn number_of(name: &str) -> Option<u64> {
    let number = name.strip_suffix(".log")?.parse().ok()?;
    (name_of(number) == name).then_some(number)
}

/// A segment that was read from the disk.
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) header: Header,
    /// The payload of each frame after the header, with the offset of the frame.
    pub(super) payloads: Vec<(usize, Vec<u8>)>,
    /// The offset up to which this segment is known to be synced. The evidence comes from its
    /// frames: each frame records how far the log was synced when the frame was written.
    pub(super) proven: usize,
    /// The end of the intact frames.
    pub(super) end: usize,
    pub(super) bytes: Vec<u8>,
}

/// Each frame stores a *mark*: the position up to which the log was synced when the frame was
/// written. This function returns the lowest mark that a frame in `segment` can have, which is the
/// start of the previous segment.
pub(super) fn lowest_mark(segment: u64) -> Position {
    Position { file: segment.saturating_sub(1), offset: 0 }
}

/// Returns the size of the partly written frame after the intact frames of `segment`, or 0 if there
/// is none. The log reuses files, so the bytes there may instead be a leftover frame of an older
/// segment; the result is then 0 too. The frame's mark (the synced position that it records) tells
/// the two cases apart: a leftover frame's mark points into an older segment.
pub(super) fn torn_bytes(segment: &Segment) -> usize {
    let tail = segment.bytes.get(segment.end..).unwrap_or_default();
    let Some(mark) = tail.get(4..12).and_then(|bytes| bytes.try_into().ok()).map(u64::from_be_bytes) else {
        return 0;
    };
    if Position::unpack(mark).file != segment.number {
        return 0;
    }
    tail.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1)
}
