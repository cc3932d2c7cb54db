//! What it takes to read data directories of the store formats before 5. Nothing here writes: a node converts
//! such a directory at its start, in [`migration`](crate::migration).
//!
//! Formats 1 and 2 keep the state in a *state file*, as backups do. Formats 1 to 3 have a log without a salt, whose
//! frames are called *plain*.

use crate::directory::format_at;
use crate::frame::{self, Frame, OVERHEAD, Position};
use crate::state_file;
use quorate_codec::decode_record;
use std::path::{Path, PathBuf};

/// The first format that keeps the state in the state store.
const PAGED_FORMAT: u32 = 3;
/// The size of the header frame of a plain segment.
pub(crate) const PLAIN_HEADER_BYTES: usize = OVERHEAD + 9;

/// The state file, if the backup or data directory at `path` keeps its state in one. A file that a conversion has
/// left behind does not count.
pub fn state_file_in(path: &Path) -> Option<PathBuf> {
    let file = path.join(state_file::NAME);
    (file.is_file() && format_at(path).is_none_or(|format| format < PAGED_FORMAT)).then_some(file)
}

/// Whether a log can have written the intact plain `frame` at its end, where a client's imitation may lie too. The
/// frame must have one of the `marks`. `last` is the payload before it.
pub(crate) fn may_follow(frame: &Frame<'_>, last: Option<&[u8]>, marks: [Position; 2]) -> bool {
    let is_payload = match frame.payload {
        [] => last.is_none_or(|last| !last.is_empty()),
        record => decode_record(record).is_ok(),
    };
    is_payload && marks.contains(&frame.mark)
}

/// The offsets in `segment` at which the frame after a damaged plain frame may begin. `before` is the mark of the
/// frame before the damaged one; `None` if the header is damaged.
///
/// A search at every offset would find a client's imitations. So this function follows only the
/// damaged frame's own length, and only if at most one bit of its head has changed. Recovery
/// takes worse damage for a torn tail, and the peers then report any lost votes (D6).
pub(crate) fn plain_successors(segment: &[u8], damaged: Position, before: Option<Position>) -> Vec<usize> {
    let Some(before) = before else { return vec![PLAIN_HEADER_BYTES] };
    let Some((length, mark)) = segment.get(damaged.offset..).and_then(frame::claimed_head) else {
        return Vec::new();
    };
    // A frame either begins a write, or has the mark of the frame before it.
    let distance = |expected: Position| (expected.pack() ^ mark.pack()).count_ones();
    let lengths = match distance(damaged).min(distance(before)) {
        0 => (0..u32::BITS).map(|bit| length ^ 1 << bit).chain([length]).collect(),
        1 => vec![length],
        _ => Vec::new(),
    };
    lengths.into_iter().map(|length| damaged.offset + OVERHEAD + length).collect()
}
