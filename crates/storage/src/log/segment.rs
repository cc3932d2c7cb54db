//! One segment of the log: a file with a header frame and record frames.

use crate::frame::Position;

/// The header of a segment.
pub(super) enum Header {
    /// The segment begins a compacted log.
    Begin {
        /// The number of records in the compacted log. If the segment has fewer, the compaction was
        /// interrupted.
        records: u64,
    },
    /// The segment continues the log.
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
    /// The offset up to which this segment was synced, as the marks in its frames prove.
    pub(super) proven: usize,
    /// The end of the intact frames.
    pub(super) end: usize,
    pub(super) bytes: Vec<u8>,
}

/// Returns the lowest mark that a record in `segment` can have: the start of the previous segment.
/// A frame's mark is the position up to which the log was synced when the frame was written.
pub(super) fn lowest_mark(segment: u64) -> Position {
    Position { file: segment.saturating_sub(1), offset: 0 }
}

/// The size of the incomplete frame, if any, that follows the intact frames of `segment`. Stale
/// frames in a reused file do not count. This function recognizes a stale frame by its mark, which
/// points into an older segment.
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
