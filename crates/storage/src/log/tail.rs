//! Examines the end of a log that a node would accept (O3).
//!
//! A node may take any fault there for an interrupted write, because its peers tell it if votes are
//! missing (D6). A reopening has no peers to ask.

use super::segment::{HEADER_BYTES, Header, Segment, name_of, number_of};
use crate::disk::Disk;
use crate::frame::OVERHEAD;
use crate::older::PLAIN_HEADER_BYTES;
use quorate_types::LedgerId;
use std::io;

/// What is wrong with a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// No interrupted write can have caused it.
    Damage(String),
    /// An interrupted write leaves the same traces as the loss of the last records.
    Interruption(String),
}

/// Examines the last segment on `disk`. Segments are created with at least `size` bytes.
pub(super) fn examine(disk: &dyn Disk, ledger: LedgerId, size: usize) -> io::Result<Option<Fault>> {
    let Some(number) = disk.list()?.iter().filter_map(|name| number_of(name)).max() else { return Ok(None) };
    let name = name_of(number);
    let bytes = disk.read(&name)?;
    let is_plausible = may_be_torn_header(&bytes);
    let Ok(Some(segment)) = Segment::parse(ledger, number, bytes, None) else {
        return Ok(Some(match is_plausible {
            true => Fault::Interruption(format!("{name} has no header")),
            false => Fault::Damage(format!("the header of {name} is overwritten")),
        }));
    };
    let (length, rest) = (segment.bytes.len(), &segment.bytes[segment.end..]);
    // The first sync makes the whole length durable. Only a compaction writes frames before it.
    let was_synced = segment.proven() > 0
        || (matches!(segment.header, Header::Continue { .. }) && rest.iter().any(|byte| *byte != 0));
    Ok(if length < size && rest.is_empty() {
        // A start cuts the last segment behind its frames, and then creates the next one.
        Some(Fault::Interruption(format!("{name} is closed, but no segment follows it")))
    } else if length < size && was_synced {
        Some(Fault::Damage(format!("{name} is cut off after {length} bytes")))
    } else {
        (segment.torn_bytes() > 0).then(|| Fault::Interruption(format!("{name} ends with half a record")))
    })
}

/// Whether `bytes` can begin with a mixture of zeros, a new header and the header of a reused file.
fn may_be_torn_header(bytes: &[u8]) -> bool {
    const KIND_AT: usize = 12;
    let byte = |at: usize| usize::from(bytes.get(at).copied().unwrap_or(0));
    (0..3).all(|at| byte(at) == 0)
        && [0, PLAIN_HEADER_BYTES - OVERHEAD, HEADER_BYTES - OVERHEAD].contains(&byte(3))
        && byte(KIND_AT) <= 1
}
