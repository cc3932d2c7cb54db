//! Makes a damaged block store fit to be opened, and keeps its good blocks (D8).
//!
//! A damaged file stays as it is, and is sealed: its `*.places` file lists the good blocks, and a
//! *hole* for each lost block. The store then treats the file like one in which a read has found
//! damage, until [`mend`](super::mend) replaces it.

use super::base::{self, Base, read_base, write_base};
use super::places::{self, Head};
use super::search::{Found, parent_of};
use super::{Entry, flaws, name_of, numbers_on, oldest_kept, read_entry};
use crate::disk::Disk;
use quorate_ledger::StateProof;
use quorate_types::{Digest, LedgerId, Seq};
use std::collections::BTreeSet;
use std::io;

/// The most files that are made for one run of lost blocks.
const MAX_HOLLOW_FILES: u64 = 256;

/// What a replica knows about its blocks from its log and its state.
pub(crate) struct Known<'a> {
    /// The blocks up to this height were synced.
    pub(crate) durable: Seq,
    /// The hash of the header at `durable`.
    pub(crate) hash: Option<Digest>,
    /// The proof of the stored state.
    pub(crate) proof: Option<&'a StateProof>,
}

/// One block file, and the blocks that belong in it.
struct Part {
    file: u64,
    first: Seq,
    count: usize,
    /// `None` if the file is sealed already.
    found: Option<Found>,
    is_flawed: bool,
}

impl Part {
    fn next(&self) -> Seq {
        self.first.plus(self.count as u64)
    }
}

/// Seals the damaged files on `disk`. Blocks above `known.durable` that follow damage are dropped,
/// like those after an interrupted write. A crash during this call loses nothing.
///
/// # Errors
/// If the disk fails, and `InvalidData` if nothing shows where the stored blocks begin.
pub(crate) fn salvage<D: Disk>(disk: &mut D, ledger: LedgerId, known: &Known<'_>) -> io::Result<()> {
    let base = restore_base(disk, ledger, known)?;
    let mut files = numbers_on(disk)?;
    files.retain(|file| *file >= oldest_kept(&base));
    let start = (oldest_kept(&base), base.map_or(Seq::new(1), |base| base.first()));
    let (mut parts, cut) = survey(disk, ledger, &files, start, known)?;
    let last_file = parts.last().map_or(0, |part| part.file);
    places::remove(disk, |file| file > last_file)?;
    for file in files.iter().rev().filter(|file| **file > last_file) {
        disk.remove(&name_of(*file))?;
    }
    // Lost blocks at the end belong in the last file, or in a new one if that is sealed.
    let is_open = parts.last().is_some_and(|part| part.found.is_some());
    let after = (last_file + 1).max(start.0) + u64::from(!is_open);
    add_holes(&mut parts, start, (after, known.durable.next()));
    for part in parts.iter().filter(|part| part.file > last_file || !files.contains(&part.file)) {
        disk.create(&name_of(part.file), 0)?;
    }
    disk.sync_directory()?;
    if let Some(length) = cut {
        disk.truncate(&name_of(last_file), length as u64)?;
        disk.sync(&name_of(last_file))?;
    }
    let mut flawed: BTreeSet<u64> = flaws::read(disk, ledger)?;
    flawed.extend(parts.iter().filter(|part| part.is_flawed).map(|part| part.file));
    flaws::write(disk, ledger, &flawed)?;
    let sealed = parts.iter().rposition(|part| part.is_flawed || part.found.is_none()).map_or(0, |at| at + 1);
    let later: Vec<u64> = parts.iter().skip(1).map(|part| part.file).collect();
    for (at, part) in parts.into_iter().enumerate().take(sealed) {
        let last = part.next().previous();
        let Some(mut found) = part.found else { continue };
        if let Some(next) = later.get(at).filter(|_| last < known.durable) {
            found.add_late_certificates(disk, (ledger, *next), (last, known.durable))?;
        }
        let locations = found.locations(part.file, part.first, part.count);
        disk.sync(&name_of(part.file))?;
        Head::of(part.file, found.length, part.first, &locations).write(disk, ledger, &locations)?;
    }
    Ok(())
}

/// Works out which blocks belong in which file. `start` is the first file and the first block.
/// Files that are not in the result must be removed. Also returns the length to which the last file
/// must be cut, if any.
fn survey<D: Disk>(
    disk: &D,
    ledger: LedgerId,
    files: &[u64],
    start: (u64, Seq),
    known: &Known<'_>,
) -> io::Result<(Vec<Part>, Option<usize>)> {
    let mut parts: Vec<Part> = Vec::new();
    let next_of = |parts: &[Part]| parts.last().map_or(start.1, Part::next);
    let above = known.durable.next();
    for (at, &file) in files.iter().enumerate() {
        let fits = |head: &Head| head.first == next_of(&parts) || head.first <= above;
        if let Some(head) = Head::read(disk, ledger, file).filter(fits)
            && add_holes(&mut parts, start, (file, head.first))
        {
            parts.push(Part { file, first: head.first, count: head.count, found: None, is_flawed: false });
            continue;
        }
        let parent = files.get(at + 1).map(|next| parent_of(disk, (ledger, *next))).transpose()?.flatten();
        let trusted = parent.filter(|(height, _)| *height < above);
        let trusted = trusted.or(known.hash.map(|hash| (known.durable, hash)));
        let mut found = Found::in_file(disk, (ledger, file), trusted)?;
        let lowest = found.blocks.first_key_value().map(|(height, _)| *height);
        let highest = found.blocks.last_key_value().map(|(height, _)| *height);
        if lowest > Some(above.max(next_of(&parts))) {
            break;
        }
        if let Some(lowest) = lowest {
            add_holes(&mut parts, start, (file, lowest));
        }
        let first = next_of(&parts);
        let mut end = highest.map_or(first, Seq::next).max(first);
        let is_whole = lowest.is_none_or(|lowest| lowest == first)
            && found.blocks.len() as u64 == end.above(first)
            && found.damage.is_none_or(|damage| {
                end >= above && found.blocks.values().all(|place| place.offset() < damage)
            });
        // A flawed file is sealed, so it must not hold a block that can still be disputed.
        let undurable = found.blocks.range(above.max(first)..).next().map(|(_, place)| place.offset());
        let cut = if is_whole { found.damage } else { undurable };
        if !is_whole {
            end = end.min(above).max(first);
        }
        if let Some(cut) = cut {
            found.length = cut;
            found.certificates.retain(|_, place| place.offset() < cut);
        }
        let is_last = cut.is_some() || (!is_whole && end >= above && trusted != parent);
        let count = count_of(end.above(first));
        parts.push(Part { file, first, count, found: Some(found), is_flawed: !is_whole });
        if is_last {
            return Ok((parts, cut));
        }
    }
    Ok((parts, None))
}

fn count_of(blocks: u64) -> usize {
    usize::try_from(blocks).expect("the number of stored blocks must fit into a usize")
}

/// Finds a place for the blocks that are missing between `parts` and block `height`, which begins
/// `file`. Spreads them over the missing files, or else adds them to the last part. Returns whether
/// `height` then follows the last part.
fn add_holes(parts: &mut Vec<Part>, start: (u64, Seq), (file, height): (u64, Seq)) -> bool {
    let (unused, mut first) = parts.last().map_or(start, |part| (part.file + 1, part.next()));
    if height <= first {
        return height == first;
    }
    // Thousands of numbers may be unused only because the store has skipped them.
    let count = file.saturating_sub(unused).min(height.above(first)).min(MAX_HOLLOW_FILES);
    for file in unused..unused + count {
        let share = height.above(first) / (unused + count - file);
        parts.push(Part {
            file,
            first,
            count: count_of(share),
            found: Some(Found::default()),
            is_flawed: true,
        });
        first = first.plus(share);
    }
    if let Some(last) = parts.last_mut().filter(|last| count == 0 && last.found.is_some()) {
        last.count += count_of(height.above(first));
        last.is_flawed = true;
        return true;
    }
    count > 0
}

/// Reads the base. If it is damaged or lost, writes a new one: the proof of the stored state if the
/// blocks begin right after that state, or else the oldest block that has a certificate.
fn restore_base<D: Disk>(disk: &mut D, ledger: LedgerId, known: &Known<'_>) -> io::Result<Option<Base>> {
    let damage = match read_base(disk, ledger) {
        Ok(Some(base)) => return Ok(Some(base)),
        Ok(None) => None,
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Some(error),
        Err(error) => return Err(error),
    };
    let files = numbers_on(disk)?;
    let parent = files.first().map(|file| parent_of(disk, (ledger, *file))).transpose()?.flatten();
    let had_first_file = disk.list()?.contains(&places::name_of(1)) && files.first() != Some(&1);
    let from_genesis = match parent {
        Some((Seq::ZERO, _)) => true,
        Some(_) => damage.is_none() && had_first_file,
        None => damage.is_none() && files.first() == Some(&1),
    };
    if from_genesis {
        if damage.is_some() {
            disk.remove(base::NAME)?;
            disk.sync_directory()?;
        }
        return Ok(None);
    }
    let lost = || io::Error::new(io::ErrorKind::InvalidData, "nothing shows where the stored blocks begin");
    let StateProof { header, certificate } = known.proof.cloned().ok_or_else(lost)?;
    // Without any file, leave the number 1 free for the blocks that the replica will fetch.
    let mut base = Base { header, certificate, first_file: files.first().copied().unwrap_or(2) };
    for (at, &file) in files.iter().enumerate() {
        let trusted = files.get(at + 1).map(|next| parent_of(disk, (ledger, *next))).transpose()?.flatten();
        let trusted = trusted.or(known.hash.map(|hash| (known.durable, hash)));
        let found = Found::in_file(disk, (ledger, file), trusted)?;
        let mut older = found.blocks.range(..base.header.height);
        let certified = older.find_map(|(height, block)| Some((*block, *found.certificates.get(height)?)));
        if let Some((block, certificate)) = certified
            && let Entry::Block(stored) = read_entry(disk, ledger, block)?
            && let Entry::Certificate(certificate) = read_entry(disk, ledger, certificate)?
        {
            base = Base { header: stored.block.header, certificate, first_file: file };
            break;
        }
    }
    write_base(disk, ledger, &base)?;
    Ok(Some(base))
}
