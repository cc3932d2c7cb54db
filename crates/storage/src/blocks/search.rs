//! Finds the good frames of a damaged block file.
//!
//! Up to the first damage, each frame begins where the previous one ends. After the damage, the
//! frame boundaries are unknown, and checksums prove nothing: a client can store a value that looks
//! like frames. So a block after the damage counts only if a chain of hashes leads to it from a
//! header that the replica trusts.

use super::location::{BlockLocation, FrameLocation};
use super::old::matches_header;
use super::reader::{FrameReader, WINDOW_BYTES, length_of};
use super::{Entry, is_unreadable, name_of};
use crate::disk::Disk;
use crate::frame::FrameBinding;
use quorate_crypto::header_hash;
use quorate_types::{Digest, Header, LedgerId, Seq};
use std::collections::{BTreeMap, HashMap};
use std::io;

/// The offset of a block's header in its frame, after the length, the mark and the kind of entry.
const HEADER_OFFSET: usize = 16;
/// The unit in which a disk loses data.
const SECTOR_BYTES: usize = 4_096;
/// How many blocks of the next file are read in search of late certificates.
const LATE_BLOCKS: u64 = 1_024;

/// The good frames of one block file, by height.
#[derive(Default)]
pub(super) struct Found {
    pub(super) length: usize,
    pub(super) blocks: BTreeMap<Seq, FrameLocation>,
    pub(super) certificates: BTreeMap<Seq, FrameLocation>,
    /// The offset of the first damaged frame.
    pub(super) damage: Option<usize>,
}

impl Found {
    /// Reads `file`. `trusted` is the height and hash of a header; the search after any damage
    /// finds this block and earlier ones. A missing file counts as empty.
    pub(super) fn in_file<D: Disk>(
        disk: &D,
        (ledger, file): (LedgerId, u64),
        trusted: Option<(Seq, Digest)>,
    ) -> io::Result<Self> {
        let (bytes, is_readable) = read_around_damage(disk, &name_of(file))?;
        let mut found = Self { length: bytes.len(), ..Self::default() };
        let mut offset = 0;
        while let Some((entry, place)) = entry_at(&bytes, (ledger, file), offset) {
            found.add(&entry, place);
            offset = place.end().offset;
        }
        found.damage = (offset < bytes.len() || !is_readable).then_some(offset);
        if let Some(trusted) = trusted.filter(|_| found.damage.is_some()) {
            found.follow_chain(&bytes, (ledger, file), offset, trusted);
        }
        Ok(found)
    }

    /// Like [`Found::in_file`], but holds the whole file in memory only if it is damaged.
    pub(super) fn in_likely_intact_file<D: Disk>(
        disk: &D,
        file: (LedgerId, u64),
        trusted: Option<(Seq, Digest)>,
    ) -> io::Result<Self> {
        let mut found = Self::default();
        read_until_damage(disk, file, |entry, place| {
            found.add(&entry, place);
            found.length = place.end().offset;
            true
        })?;
        let is_intact = length_of(disk, &name_of(file.1)).is_ok_and(|length| length == found.length);
        if is_intact { Ok(found) } else { Self::in_file(disk, file, trusted) }
    }

    fn add(&mut self, entry: &Entry, place: FrameLocation) {
        match entry {
            Entry::Block(stored) => self.blocks.insert(stored.block.header.height, place),
            Entry::Certificate(certificate) => self.certificates.insert(certificate.height, place),
        };
    }

    /// Adds the blocks at or after the offset `damage` that the header `trusted` proves, and the
    /// certificates that directly follow these blocks. Hashes each frame at most once.
    fn follow_chain(
        &mut self,
        bytes: &[u8],
        (ledger, file): (LedgerId, u64),
        damage: usize,
        (top, mut hash): (Seq, Digest),
    ) {
        let known = self.blocks.last_key_value().map_or(Seq::ZERO, |(height, _)| *height);
        // Only a later block can hold a copy of a header, so the first occurrence is the original.
        let mut headers = HashMap::new();
        for (offset, header) in headers_in(bytes, ledger, damage) {
            if (known.next()..=top).contains(&header.height) {
                headers.entry(header_hash(&header)).or_insert((offset, header.parent));
            }
        }
        let mut before = bytes;
        while let Some(&(offset, parent)) = headers.get(&hash).filter(|(offset, _)| *offset < before.len()) {
            if let Some((Entry::Block(stored), mut place)) = entry_at(before, (ledger, file), offset)
                && matches_header(&stored)
            {
                self.blocks.insert(stored.block.header.height, place);
                while let Some((Entry::Certificate(certificate), next)) =
                    entry_at(before, (ledger, file), place.end().offset)
                {
                    self.certificates.entry(certificate.height).or_insert(next);
                    place = next;
                }
            }
            (before, hash) = (&bytes[..offset], parent);
        }
    }

    /// Adds the certificates that the file `next` holds for the blocks up to `last`. Reads no
    /// further than to block `durable`.
    pub(super) fn add_late_certificates<D: Disk>(
        &mut self,
        disk: &D,
        (ledger, next): (LedgerId, u64),
        (last, durable): (Seq, Seq),
    ) -> io::Result<()> {
        let end = last.plus(LATE_BLOCKS).min(durable);
        read_until_damage(disk, (ledger, next), |entry, place| match entry {
            Entry::Block(stored) => stored.block.header.height < end,
            Entry::Certificate(certificate) => {
                self.certificates.entry(certificate.height).or_insert(place);
                last < durable
            }
        })
    }

    /// The locations of `count` blocks from `first` on. A block that was not found gets a hole.
    pub(super) fn locations(&self, file: u64, first: Seq, count: usize) -> Vec<BlockLocation> {
        let location = |height| BlockLocation {
            block: self.blocks.get(&height).copied().unwrap_or(FrameLocation::hole(file)),
            certificate: self.certificates.get(&height).copied(),
        };
        (0..count as u64).map(|at| location(first.plus(at))).collect()
    }
}

/// All that looks like the header of a block whose frame begins at `from` or later, with that offset.
pub(super) fn headers_in(
    bytes: &[u8],
    ledger: LedgerId,
    from: usize,
) -> impl Iterator<Item = (usize, Header)> {
    let header_bytes = quorate_codec::encoded_len(&Header::for_tests(ledger, Seq::new(1)));
    let windows = bytes.get(from + HEADER_OFFSET..).unwrap_or_default().windows(header_bytes);
    let found = (from..).zip(windows).filter(move |(_, window)| window.starts_with(&ledger.0));
    found.filter_map(|(offset, window)| Some((offset, quorate_codec::decode(window).ok()?)))
}

/// The height and hash of the block before the first one in `file`, unless damage comes first.
pub(super) fn parent_of<D: Disk>(disk: &D, file: (LedgerId, u64)) -> io::Result<Option<(Seq, Digest)>> {
    let mut parent = None;
    read_until_damage(disk, file, |entry, _| {
        if let Entry::Block(stored) = entry {
            parent = Some((stored.block.header.height.previous(), stored.block.header.parent));
        }
        parent.is_none()
    })?;
    Ok(parent)
}

/// Passes the entries of a file to `see`, until that returns `false` or a frame is damaged.
fn read_until_damage<D: Disk>(
    disk: &D,
    (ledger, file): (LedgerId, u64),
    mut see: impl FnMut(Entry, FrameLocation) -> bool,
) -> io::Result<()> {
    let mut read = || {
        let mut reader = FrameReader::new(disk, ledger, file, 0)?;
        while let Some(frame) = reader.next(disk)?
            && let Ok(entry) = quorate_codec::decode(frame.payload)
            && see(entry, FrameLocation::new(file, frame.offset, frame.bytes.len()))
        {}
        Ok(())
    };
    read().or_else(|error| if is_unreadable(&error) { Ok(()) } else { Err(error) })
}

pub(super) fn entry_at(
    bytes: &[u8],
    (ledger, file): (LedgerId, u64),
    offset: usize,
) -> Option<(Entry, FrameLocation)> {
    let frame = FrameBinding::new(ledger, file).read(bytes, offset)?;
    Some((quorate_codec::decode(frame.payload).ok()?, FrameLocation::new(file, offset, frame.end - offset)))
}

/// Reads a file, with zeros in place of unreadable sectors. Also returns whether all was readable.
pub(super) fn read_around_damage<D: Disk>(disk: &D, name: &str) -> io::Result<(Vec<u8>, bool)> {
    let length = match length_of(disk, name) {
        Err(error) if is_unreadable(&error) => return Ok((Vec::new(), false)),
        length => length?,
    };
    let (mut bytes, mut is_readable) = (Vec::with_capacity(length), true);
    let mut step = WINDOW_BYTES;
    while bytes.len() < length {
        let count = step.min(length - bytes.len());
        match disk.read_at(name, bytes.len() as u64, count) {
            Ok(read) => bytes.extend(read),
            Err(error) if !is_unreadable(&error) => return Err(error),
            Err(_) if step > SECTOR_BYTES => step = SECTOR_BYTES,
            Err(_) => {
                bytes.resize(bytes.len() + count, 0);
                is_readable = false;
            }
        }
    }
    Ok((bytes, is_readable))
}
