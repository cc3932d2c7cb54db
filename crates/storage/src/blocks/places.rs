//! The `NNNN.places` files. Each sealed block file has one `*.places` file, which records the
//! locations of the file's blocks and of their certificates. The store can rebuild these files from
//! the block files.
//!
//! The first frame is the [`Head`]. Each further frame holds the locations of one group of blocks.

use super::location::BlockLocation;
use super::old::unless_damaged;
use super::{Entry, is_bad_sector, numbers_on, read_entry, read_part, reader, small_file};
use crate::disk::{Disk, replace_file};
use crate::frame::{FrameBinding, OVERHEAD, Position};
use quorate_crypto::header_hash;
use quorate_types::{Digest, LedgerId, Seq};
use std::io;

/// The number of blocks whose locations share one frame. The last frame may hold fewer.
const GROUP_BLOCKS: usize = 32;
const GROUP_BYTES: usize = OVERHEAD + GROUP_BLOCKS * BlockLocation::BYTES;
const HEAD_BYTES: usize = OVERHEAD + 6 * 8;

/// What the store keeps in memory about a sealed file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Head {
    /// The end of the block file, given as its file number and length.
    pub(super) end: Position,
    /// The height of the first block. If the file has no blocks, this is the height of the next
    /// block.
    pub(super) first: Seq,
    pub(super) count: usize,
    /// The height of the file's last block that has its own certificate, or zero.
    pub(super) proven: Seq,
    /// The highest position in the block store that the `*.places` file points to. Normally this is
    /// the end of the sealed file. But a block's certificate may lie in a later block file. In that
    /// case, `reach` is the end of the last certificate for a block of the sealed file.
    pub(super) reach: Position,
}

pub(super) fn name_of(file: u64) -> String {
    format!("{file:016}.places")
}

/// Parses the file number from `NNNN.places` or `NNNN.places.new`.
pub(super) fn number_of(name: &str) -> Option<u64> {
    let name = name.strip_suffix(".new").unwrap_or(name);
    let number = name.strip_suffix(".places")?.parse().ok()?;
    (name_of(number) == name).then_some(number)
}

/// Binds frames to the `*.places` file with number `file`. Its block file has the same number, so
/// this binding sets the number's highest bit to tell the two apart. A frame from a `*.places` file
/// is then never valid in a block file.
fn binding(ledger: LedgerId, file: u64) -> FrameBinding {
    FrameBinding::new(ledger, file | 1 << 63)
}

fn read_frame<D: Disk>(
    disk: &D,
    ledger: LedgerId,
    file: u64,
    offset: usize,
    size: usize,
) -> io::Result<Vec<u8>> {
    let name = name_of(file);
    let bytes = read_part(disk, &name, offset, size)?;
    let payload = binding(ledger, file).read_alone(&bytes, offset);
    payload.map(<[u8]>::to_vec).ok_or_else(|| small_file::damaged(&name))
}

impl Head {
    /// The head of block file `file`, which has `length` bytes and holds `blocks` from `first` on.
    pub(super) fn of(file: u64, length: usize, first: Seq, blocks: &[BlockLocation]) -> Self {
        let end = Position { file, offset: length };
        let certificates = blocks.iter().filter_map(|kept| kept.certificate);
        let reach = certificates.fold(end, |reach, place| reach.max(place.end()));
        let proven = blocks.iter().rposition(|kept| kept.certificate.is_some());
        let proven = proven.map_or(Seq::ZERO, |at| first.plus(at as u64));
        Self { end, first, count: blocks.len(), proven, reach }
    }

    /// The height of the file's last block. If the file has no blocks, the height of the last block
    /// in earlier files.
    pub(super) fn last(&self) -> Seq {
        self.first.plus(self.count as u64).previous()
    }

    /// Like [`Head::read`], whatever has become of the block file.
    fn read_alone<D: Disk>(disk: &D, ledger: LedgerId, file: u64) -> Option<Self> {
        let payload = read_frame(disk, ledger, file, 0, HEAD_BYTES).ok()?;
        let number = |at: usize| Some(u64::from_be_bytes(*payload.get(at * 8..)?.first_chunk()?));
        let size = |at| usize::try_from(number(at)?).ok();
        Some(Self {
            first: Seq::new(number(0)?),
            count: size(1)?,
            end: Position { file, offset: size(2)? },
            proven: Seq::new(number(3)?),
            reach: Position { file: number(4)?, offset: size(5)? },
        })
    }

    /// Reads the `Head` from the `*.places` file that belongs to block file number `file`. Returns
    /// `None` if the head is unreadable or does not match the block file's length. In that case the
    /// caller must scan the block file instead.
    pub(super) fn read<D: Disk>(disk: &D, ledger: LedgerId, file: u64) -> Option<Self> {
        let head = Self::read_alone(disk, ledger, file)?;
        // An unreadable sector says nothing against the head.
        let reaches = |length, expected| match reader::reaches(disk, &super::name_of(file), length) {
            Ok(reaches) => reaches == expected,
            Err(error) => is_bad_sector(&error),
        };
        (reaches(head.end.offset, true) && reaches(head.end.offset + 1, false)).then_some(head)
    }

    /// Writes the `*.places` file atomically and durably.
    pub(super) fn write<D: Disk>(
        &self,
        disk: &mut D,
        ledger: LedgerId,
        blocks: &[BlockLocation],
    ) -> io::Result<()> {
        replace_file(disk, &name_of(self.end.file), &self.encode(ledger, blocks))
    }

    /// The content of the `*.places` file.
    pub(super) fn encode(&self, ledger: LedgerId, blocks: &[BlockLocation]) -> Vec<u8> {
        let numbers = [
            self.first.get(),
            self.count as u64,
            self.end.offset as u64,
            self.proven.get(),
            self.reach.file,
            self.reach.offset as u64,
        ];
        let (binding, mut bytes) = (binding(ledger, self.end.file), Vec::new());
        binding.write(0, Position::default(), numbers.map(u64::to_be_bytes).as_flattened(), &mut bytes);
        for group in blocks.chunks(GROUP_BLOCKS) {
            let payload: Vec<u8> = group.iter().flat_map(|kept| kept.encode()).collect();
            binding.write(bytes.len(), Position::default(), &payload, &mut bytes);
        }
        bytes
    }

    /// Reads the hash of the last block's header. `None` if the file has no block, or that one is damaged.
    pub(super) fn last_hash<D: Disk>(&self, disk: &D, ledger: LedgerId) -> io::Result<Option<Digest>> {
        let read = self.locations_from(disk, ledger, self.last());
        let entry = read.and_then(|locations| read_entry(disk, ledger, locations[0].block));
        Ok(match unless_damaged(entry.map(Some))? {
            Some(Entry::Block(stored)) if stored.block.header.height == self.last() => {
                Some(header_hash(&stored.block.header))
            }
            _ => None,
        })
    }

    /// Reads the locations of all blocks.
    pub(super) fn locations<D: Disk>(&self, disk: &D, ledger: LedgerId) -> io::Result<Vec<BlockLocation>> {
        let mut all = Vec::with_capacity(self.count);
        while all.len() < self.count {
            all.extend(self.locations_from(disk, ledger, self.first.plus(all.len() as u64))?);
        }
        Ok(all)
    }

    /// Reads the locations of block `height` and of the later blocks in the same group. The result
    /// is never empty.
    pub(super) fn locations_from<D: Disk>(
        &self,
        disk: &D,
        ledger: LedgerId,
        height: Seq,
    ) -> io::Result<Vec<BlockLocation>> {
        let damaged = || small_file::damaged(&name_of(self.end.file));
        let at = usize::try_from(height.above(self.first))
            .ok()
            .filter(|at| *at < self.count)
            .ok_or_else(damaged)?;
        let group = at / GROUP_BLOCKS;
        let size = OVERHEAD + GROUP_BLOCKS.min(self.count - group * GROUP_BLOCKS) * BlockLocation::BYTES;
        let payload = read_frame(disk, ledger, self.end.file, HEAD_BYTES + group * GROUP_BYTES, size)?;
        let wanted = payload.chunks(BlockLocation::BYTES).skip(at % GROUP_BLOCKS);
        wanted.map(|bytes| BlockLocation::decode(bytes).ok_or_else(damaged)).collect()
    }
}

/// The highest block whose certificate a `*.places` file names, even if the block file is gone, or else zero.
pub(crate) fn last_sealed_proof<D: Disk>(disk: &D, ledger: LedgerId) -> io::Result<Seq> {
    let names = disk.list()?;
    let heads = names.iter().rev().filter_map(|name| Head::read_alone(disk, ledger, number_of(name)?));
    Ok(heads.map(|head| head.proven).find(|proven| *proven > Seq::ZERO).unwrap_or_default())
}

/// Durably removes each `*.places` or `*.places.new` file whose number satisfies `unwanted`.
/// Removing the oldest file first makes a crash halfway through harmless: at startup, the store
/// stops reading `*.places` files at the first gap, so it ignores the unwanted files that remain
/// after the gap.
pub(super) fn remove<D: Disk>(disk: &mut D, unwanted: impl Fn(u64) -> bool) -> io::Result<()> {
    let mut names = disk.list()?;
    names.retain(|name| number_of(name).is_some_and(&unwanted));
    names.sort_unstable();
    names.iter().try_for_each(|name| disk.remove(name))?;
    if names.is_empty() { Ok(()) } else { disk.sync_directory() }
}

/// Durably removes all `*.places` files, which index the sealed block files. The next startup must
/// then scan every block file. If a block store is still open, it loses these indexes, so a lookup
/// in a sealed file may fail with `InvalidData`.
///
/// # Errors
/// If the disk fails.
pub fn remove_places<D: Disk>(disk: &mut D) -> io::Result<()> {
    // An earlier process may have removed all `*.places` files and exited before it synced the
    // directory. `remove` would then find no files and skip its sync. So sync here.
    disk.sync_directory()?;
    remove(disk, |_| true)
}

/// Like [`remove_places`], but spares the files that have only blocks below `height`.
pub(crate) fn remove_places_from<D: Disk>(disk: &mut D, ledger: LedgerId, height: Seq) -> io::Result<()> {
    let is_older = |file: &u64| Head::read(disk, ledger, *file).is_some_and(|head| head.last() < height);
    let last_older = numbers_on(disk)?.into_iter().rfind(is_older);
    disk.sync_directory()?;
    remove(disk, |file| Some(file) > last_older)
}

/// Whether a `*.places` file is missing although a later block file is sealed. Opening the store would
/// scan all those later files, while a salvage scans only one. Such a gap is no damage: pruning, mending
/// and disputes remove these files, and may be interrupted.
///
/// # Errors
/// If the disk fails, and `InvalidData` if that file exists, but is damaged.
pub(crate) fn lacks_places<D: Disk>(disk: &mut D, ledger: LedgerId) -> io::Result<bool> {
    let is_sealed = |file: &u64| Head::read(disk, ledger, *file).is_some();
    let first = super::oldest_kept(&super::read_base(disk, ledger)?);
    let mut later = numbers_on(disk)?.into_iter().filter(|file| *file >= first).skip_while(is_sealed);
    let Some(lost) = later.next().filter(|_| later.any(|file| is_sealed(&file))) else { return Ok(false) };
    disk.sync_directory()?;
    super::draft::finish(disk)?;
    let name = name_of(lost);
    if disk.list()?.contains(&name) { Err(small_file::damaged(&name)) } else { Ok(true) }
}
