//! Reads a log without changing it, as far as its damage allows (O2).

use super::framing::{Frames, Framing};
use super::segment::{Segment, name_of, number_of};
use super::tail::{Fault, examine};
use super::{LogError, SegmentedLog};
use crate::disk::{Disk, SharedDisk, Unchanged};
use crate::frame::FrameBinding;
use crate::state::folder::{is_damage, unreadable};
use quorate_codec::decode_record;
use quorate_types::{LedgerId, Record};
use std::io;

/// Returns the records that a node would find in the log. If a node would refuse the log, returns
/// the records of all intact frames, with the reason. They may then belong to several epochs.
///
/// # Errors
/// If a read fails, and damage is not the reason.
/// `size` is the size with which its segments were created.
pub(crate) fn read(
    folder: &dyn SharedDisk,
    ledger: LedgerId,
    size: usize,
) -> io::Result<(Vec<Record>, Option<Fault>)> {
    let why = match SegmentedLog::open_with(Unchanged(folder.by_name()), ledger, size) {
        Ok((_, found)) => return Ok((found.records, examine(&*folder.by_name(), ledger, size)?)),
        Err(LogError::Disk(error)) => match unreadable("a segment", error) {
            error if is_damage(&error) => error.to_string(),
            error => return Err(error),
        },
        Err(error) => error.to_string(),
    };
    Ok((salvage(&*folder.by_name(), ledger)?, Some(Fault::Damage(why))))
}

fn salvage(disk: &dyn Disk, ledger: LedgerId) -> io::Result<Vec<Record>> {
    let mut records = Vec::new();
    for number in disk.list()?.iter().filter_map(|name| number_of(name)) {
        let Ok(bytes) = disk.read(&name_of(number)) else { continue };
        let Ok(Some(segment)) = Segment::parse(ledger, number, bytes, None) else { continue };
        records.extend(segment.payloads.iter().filter_map(|(_, payload)| decode_record(payload).ok()));
        // Without a salt, clients could make the search for later frames arbitrarily expensive.
        if segment.framing == Framing::Plain {
            continue;
        }
        let binding = FrameBinding::new(ledger, number);
        let frames = Frames { bytes: &segment.bytes, binding, framing: segment.framing };
        let mut offset = segment.end;
        while offset < segment.bytes.len() {
            let frame = frames.at(offset);
            records.extend(frame.as_ref().and_then(|frame| decode_record(frame.payload).ok()));
            offset = frame.map_or(offset + 1, |frame| frame.end);
        }
    }
    Ok(records)
}
