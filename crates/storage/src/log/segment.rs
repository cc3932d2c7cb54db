//! One segment of the log: a file with a header frame and record frames.

use super::LogError;
use super::framing::{Frames, Framing, Salt};
use crate::frame::{Frame, FrameBinding, Position};
use crate::older::{self, PLAIN_HEADER_BYTES};
use quorate_types::LedgerId;

/// The size of the header frame of a segment with a salt.
pub(super) const HEADER_BYTES: usize = PLAIN_HEADER_BYTES + size_of::<Salt>();

/// The header of a segment.
#[derive(Clone, Copy, Debug)]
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
    /// The payload of the header frame. It ends with the salt, if the segment has one.
    pub(super) fn to_bytes(self, framing: &Framing) -> Vec<u8> {
        let (kind, number) = match self {
            Self::Begin { records } => (0, records),
            Self::Continue { end } => (1, end.pack()),
        };
        [&[kind][..], &number.to_be_bytes(), framing.prefix()].concat()
    }

    fn from_bytes(bytes: &[u8]) -> Option<(Self, Framing)> {
        let (number, salt) = bytes.get(1..)?.split_first_chunk()?;
        let number = u64::from_be_bytes(*number);
        let framing = if salt.is_empty() { Framing::Plain } else { Framing::Salted(salt.try_into().ok()?) };
        match bytes[0] {
            0 => Some((Self::Begin { records: number }, framing)),
            1 => Some((Self::Continue { end: Position::unpack(number) }, framing)),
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
    pub(super) framing: Framing,
    binding: FrameBinding,
    /// The payload of each frame after the header, with the offset of the frame.
    pub(super) payloads: Vec<(usize, Vec<u8>)>,
    /// The mark of the last intact frame.
    mark: Position,
    /// The end of the intact frames.
    pub(super) end: usize,
    pub(super) bytes: Vec<u8>,
}

impl Segment {
    /// Reads the segment `number` from its `bytes`; `None` if its header was never completely
    /// written. `before` is the framing of the previous segment on disk, if there is one.
    pub(super) fn parse(
        ledger: LedgerId,
        number: u64,
        bytes: Vec<u8>,
        before: Option<Framing>,
    ) -> Result<Option<Self>, LogError> {
        let binding = FrameBinding::new(ledger, number);
        let corrupt = || LogError::Corrupt { segment: number, offset: 0 };
        let Some(first) = binding.read(&bytes, 0) else {
            let was_synced = match before {
                // Only a compaction changes the framing, and nothing is lost with its segment while
                // the earlier segments exist.
                Some(framing) => Frames { bytes: &bytes, binding, framing }
                    .prove_synced(Position { file: number, offset: 0 }, None),
                // The segment begins either a new log or a compacted one. A new log syncs the
                // header, in a file of zeros, before it writes any other frame. A compaction syncs
                // the header before it removes the earlier segments.
                None => bytes.iter().skip(HEADER_BYTES).any(|byte| *byte != 0),
            };
            return if was_synced { Err(corrupt()) } else { Ok(None) };
        };
        let (header, framing) = Header::from_bytes(first.payload).ok_or_else(corrupt)?;
        let (mark, end) = (first.mark, first.end);
        let mut segment =
            Self { number, header, framing, binding, payloads: Vec::new(), mark, end, bytes: Vec::new() };
        let frames = Frames { bytes: &bytes, binding, framing };
        while let Some(frame) = frames.at(segment.end).filter(|frame| segment.may_continue_with(frame)) {
            segment.payloads.push((segment.end, frame.payload.to_vec()));
            (segment.mark, segment.end) = (frame.mark, frame.end);
        }
        segment.bytes = bytes;
        Ok(Some(segment))
    }

    /// Whether the log can have written the intact `frame` after the frames read so far.
    fn may_continue_with(&self, frame: &Frame<'_>) -> bool {
        let last = self.payloads.last().map(|(_, payload)| &payload[..]);
        self.framing != Framing::Plain || older::may_follow(frame, last, [self.mark, self.end_position()])
    }

    fn frames(&self) -> Frames<'_> {
        Frames { bytes: &self.bytes, binding: self.binding, framing: self.framing }
    }

    pub(super) fn end_position(&self) -> Position {
        Position { file: self.number, offset: self.end }
    }

    /// The offset up to which the segment's own frames prove that it was synced.
    pub(super) fn proven(&self) -> usize {
        if self.mark.file == self.number { self.mark.offset } else { 0 }
    }

    /// Whether a synced frame follows the intact frames, and is damaged (D4).
    pub(super) fn has_lost_synced_frame(&self) -> bool {
        let frames = self.frames();
        // An intact frame at the end is one that `may_continue_with` refused.
        frames.at(self.end).is_none() && frames.prove_synced(self.end_position(), Some(self.mark))
    }

    /// The size of the partly written frame after the intact frames, or 0 if there is none. The log
    /// reuses files, so the bytes there may instead be a leftover frame of an older segment; the
    /// result is then 0 too. The frame's mark tells the two cases apart: a leftover frame's mark
    /// points into an older segment.
    pub(super) fn torn_bytes(&self) -> usize {
        if self.frames().head_at(self.end).is_none_or(|(_, mark)| mark.file != self.number) {
            return 0;
        }
        self.bytes[self.end..].iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1)
    }
}
