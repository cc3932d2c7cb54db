//! The block store: executed blocks with their results and certificates. A replica syncs the store
//! once per checkpoint (D1, K1).

mod absence;
mod ages;
mod aside;
pub mod audit;
mod base;
mod beginnings;
mod copying;
mod dispute;
mod draft;
mod extending;
mod flaws;
pub(crate) mod following;
mod kept;
mod location;
mod mending;
mod old;
mod opening;
mod places;
mod proofs;
mod reader;
mod rejoining;
mod salvage;
mod sealing;
mod search;
pub(crate) mod small_file;
mod supplied;
mod survey;
mod unwanted;

use crate::disk::Disk;
use crate::frame::{Checksum, FrameBinding, OVERHEAD, Position};
use crate::state::folder::unreadable;
use bincode::{Decode, Encode};
use location::{BlockLocation, FrameLocation};
use quorate_ledger::StateProof;
use quorate_types::{Block, BlockCertificate, Header, LedgerId, Seq, TransactionResult};
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::sync::Mutex;

pub use absence::{Absence, Unwanted, read_given_up, write_given_up};
pub use ages::{Growth, Retention};
pub use aside::set_aside;
pub(crate) use aside::{is_being_set_aside, sets_among};
pub use base::{Base, read_base};
pub use beginnings::ProvenHeader;
pub(crate) use copying::CopyError;
pub use dispute::Disputed;
pub(crate) use dispute::{abstain_up_to, read_disputed, replace_damaged_dispute};
pub use extending::{Extended, extend};
pub use flaws::check;
pub use kept::KeptBlocks;
pub use mending::{Mended, mend};
pub(crate) use old::unless_damaged;
pub use old::{Keeper, OldBlock, Wanted};
pub use places::remove_places;
pub(crate) use places::{lacks_places, last_sealed_proof, remove_places_from};
pub(crate) use salvage::{Known, salvage};
pub use supplied::{Offer, Supplied, SupplyError, last_lacking};
pub(crate) use survey::Survey;
pub use unwanted::last_height;

/// When a block file has reached this size, the store begins a new one.
pub(crate) const FILE_BYTES: usize = 64 * 1024 * 1024;

/// A stored block with the results of its transactions.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct StoredBlock {
    /// The block.
    pub block: Block,
    /// The result of each transaction, in order.
    pub results: Vec<TransactionResult>,
}

/// The content of one frame in a block file.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Entry {
    /// A block.
    Block(StoredBlock),
    /// The certificate of a block that was stored in an earlier frame.
    Certificate(BlockCertificate),
}

/// The stored blocks. Each block between the first stored one and the tip has a place in a file. If
/// the block is damaged or lost, reading it fails until [`mend`] has replaced that file.
#[derive(Debug)]
pub struct BlockStore<D> {
    disk: D,
    ledger: LedgerId,
    /// When a block file has reached this size, the store begins a new one.
    file_bytes: usize,
    checksum: Checksum,
    /// The block before the first stored one; `None` if the store begins with block 1.
    base: Option<Base>,
    disputed: Option<Disputed>,
    file: u64,
    offset: usize,
    /// The position up to which all frames are durable.
    synced: Position,
    /// The sealed files, oldest first. A file is sealed once its block locations are saved in a
    /// `*.places` file (see `sealing`). Every sealed file is older than the unsealed files.
    sealed: Vec<places::Head>,
    /// The end position of each unsealed file, oldest first, except for the file that is being
    /// written.
    closed: VecDeque<Position>,
    /// The positions of all unsealed blocks, in order.
    blocks: VecDeque<BlockLocation>,
    /// The height up to which (inclusive) every block in the unsealed files has its own
    /// certificate.
    certified: Seq,
    /// Files with writes since the last sync.
    dirty: Vec<u64>,
    directory_dirty: bool,
    /// The files in which a read has found damage.
    flawed: Mutex<BTreeSet<u64>>,
    /// The proof of the state from which the replica started. It stands in for the header and the
    /// certificate of its block if those are damaged.
    pinned: Option<StateProof>,
}

fn name_of(file: u64) -> String {
    format!("{file:016}.blk")
}

/// Parses the number from a block file's `name`. Returns `None` for other files.
fn number_of(name: &str) -> Option<u64> {
    let number = name.strip_suffix(".blk")?.parse().ok()?;
    (name_of(number) == name).then_some(number)
}

/// The numbers of the block files on `disk`, in order.
fn numbers_on<D: Disk>(disk: &D) -> io::Result<Vec<u64>> {
    let mut files: Vec<u64> = disk.list()?.iter().filter_map(|name| number_of(name)).collect();
    files.sort_unstable();
    Ok(files)
}

/// Whether `error`, which comes from a read, means that the disk has lost these bytes.
fn is_bad_sector(error: &io::Error) -> bool {
    let read = error.raw_os_error().map(|code| unreadable("", io::Error::from_raw_os_error(code)));
    read.as_ref().unwrap_or(error).kind() == io::ErrorKind::InvalidData
}

/// Whether `error`, which comes from a read, means that a file is damaged, too short or missing.
fn is_unreadable(error: &io::Error) -> bool {
    is_bad_sector(error) || matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof)
}

/// Reads a range of bytes from a block file. The store wrote this range earlier, so a missing or
/// short file is reported as damage.
fn read_part<D: Disk>(disk: &D, name: &str, offset: usize, length: usize) -> io::Result<Vec<u8>> {
    disk.read_at(name, offset as u64, length).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => {
            io::Error::new(io::ErrorKind::InvalidData, format!("the file {name} is missing or too short"))
        }
        _ => unreadable(name, error),
    })
}

/// Reads the frame at `place` from the file `name`.
fn read_frame<D: Disk>(disk: &D, name: &str, ledger: LedgerId, place: FrameLocation) -> io::Result<Entry> {
    let (file, offset) = (place.file(), place.offset());
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("block file {file} is damaged"));
    let bytes = read_part(disk, name, offset, place.length())?;
    // The checksum covers the frame's offset in the file, so `read_alone` needs this offset.
    let frame = FrameBinding::new(ledger, file).read_alone(&bytes, offset).ok_or_else(damaged)?;
    quorate_codec::decode(frame).map_err(|_| damaged())
}

fn read_entry<D: Disk>(disk: &D, ledger: LedgerId, place: FrameLocation) -> io::Result<Entry> {
    read_frame(disk, &name_of(place.file()), ledger, place)
}

/// The name of an empty marker file. Its presence means that a read has found damage.
const DAMAGE_MARK: &str = "damage";

/// Whether the store on `disk` has a base, damaged or not. It then lacks the first blocks.
pub(crate) fn has_base<D: Disk>(disk: &D) -> io::Result<bool> {
    Ok(disk.list()?.iter().any(|name| name == base::NAME))
}

/// No block file below this number is in use.
fn oldest_kept(base: &Option<Base>) -> u64 {
    base.as_ref().map_or(1, |base| base.first_file)
}

impl<D: Disk> BlockStore<D> {
    /// Opens the store. If an interrupted write has left a torn tail, this function truncates the
    /// last file. The replica can restore the lost blocks from its log or from peers. The remaining
    /// blocks are durable when this function returns.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn open(disk: D, ledger: LedgerId) -> io::Result<Self> {
        Self::open_with(disk, ledger, FILE_BYTES, Seq::ZERO)
    }

    /// Like [`BlockStore::open`], but begins a new file after `file_bytes` bytes.
    ///
    /// The caller guarantees that the blocks up to `durable` were synced. An interrupted write
    /// therefore cannot explain damage to one of these blocks, and the store reports such damage as
    /// an error. This function writes all blocks above `durable` again and syncs them, because the
    /// previous process may have exited before syncing them.
    ///
    /// An old block file is *sealed* once its block locations are saved in a `*.places` file. This
    /// function does not scan sealed files, so damage to a sealed block shows up only when the
    /// block is read. To force a full scan, call [`remove_places`] first.
    ///
    /// # Errors
    /// As [`BlockStore::open`], and `InvalidData` if a block up to `durable` is damaged or missing.
    /// All files then stay unchanged.
    pub fn open_with(mut disk: D, ledger: LedgerId, file_bytes: usize, durable: Seq) -> io::Result<Self> {
        // The base file records where the stored blocks begin, and this function removes the block
        // files before that point. Sync the directory first, because the previous process may have
        // replaced the base file and been killed before syncing. A power cut could otherwise bring
        // back the old base file, which refers to the removed block files.
        disk.sync_directory()?;
        if disk.list()?.iter().any(|name| name == DAMAGE_MARK) {
            remove_places(&mut disk)?;
            disk.remove(DAMAGE_MARK)?;
        }
        draft::finish(&mut disk)?;
        aside::remove_orphans(&mut disk)?;
        let base = read_base(&disk, ledger)?;
        let mut store = Self {
            ledger,
            file_bytes: file_bytes.min(FrameLocation::OFFSET_LIMIT),
            checksum: Checksum::Sha256,
            file: base.as_ref().map_or(1, |base| base.first_file),
            base,
            disputed: read_disputed(&disk, ledger)?,
            offset: 0,
            synced: Position::default(),
            sealed: Vec::new(),
            closed: VecDeque::new(),
            blocks: VecDeque::new(),
            certified: Seq::ZERO,
            dirty: Vec::new(),
            directory_dirty: false,
            flawed: Mutex::new(flaws::read(&disk, ledger)?),
            pinned: None,
            disk,
        };
        store.remove_files_before_base()?;
        store.load(durable)?;
        Ok(store)
    }

    /// From now on, gives long frames the quick checksum, as a node does. A backup keeps SHA-256.
    pub fn use_quick_checksums(&mut self) {
        self.checksum = Checksum::Quick;
    }

    /// Lets `proof` stand in for the header and the certificate of its block if those are damaged.
    pub(crate) fn pin(&mut self, proof: Option<StateProof>) {
        self.pinned = proof;
    }

    /// Passes on `read`, unless it has found damage at the height of the pinned proof.
    fn or_pinned<T>(
        &self,
        height: Seq,
        read: io::Result<Option<T>>,
        part: impl FnOnce(&StateProof) -> T,
    ) -> io::Result<Option<T>> {
        match self.pinned.as_ref().filter(|proof| proof.header.height == height) {
            Some(proof) if read.as_ref().is_err_and(is_unreadable) => Ok(Some(part(proof))),
            _ => read,
        }
    }

    /// The position after the last frame.
    fn end(&self) -> Position {
        Position { file: self.file, offset: self.offset }
    }

    /// The height just below the first stored block: the height of the [`Base`], or zero if the
    /// store has none.
    fn below_first(&self) -> Seq {
        self.base.as_ref().map_or(Seq::ZERO, |base| base.header.height)
    }

    /// The height of the first stored block. In an empty store, this is the height of the next
    /// block to be stored.
    pub fn first(&self) -> Seq {
        self.below_first().next()
    }

    /// The block before the first stored one, unless the store begins with block 1.
    pub fn base(&self) -> Option<&Base> {
        self.base.as_ref()
    }

    /// The height of the last block. For an empty store, returns the height of the [`Base`], or
    /// zero if the store has none.
    pub fn tip(&self) -> Seq {
        self.last_sealed().plus(self.blocks.len() as u64)
    }

    /// The height of the highest block with a certificate. This certificate also proves all lower
    /// blocks.
    pub fn proven(&self) -> Seq {
        if let Some(at) = self.blocks.iter().rposition(|kept| kept.certificate.is_some()) {
            return self.last_sealed().plus(at as u64 + 1);
        }
        self.sealed
            .iter()
            .rfind(|head| head.proven > Seq::ZERO)
            .map_or(self.below_first(), |head| head.proven)
    }

    /// The index in `self.blocks` of the block at `height`, if that block is stored and unsealed.
    fn at(&self, height: Seq) -> Option<usize> {
        let at = usize::try_from(height.get().checked_sub(self.last_sealed().next().get())?).ok()?;
        (at < self.blocks.len()).then_some(at)
    }

    /// The index in `self.blocks` of the first block above the height `self.certified`.
    fn above_certified(&self) -> usize {
        usize::try_from(self.certified.above(self.last_sealed()))
            .expect("the number of stored blocks must fit into a usize")
    }

    /// The height up to which every block is pruned, is sealed, or has its own certificate.
    pub fn certified(&self) -> Seq {
        self.certified
    }

    /// Removes files whose blocks are all below `keep_from`. Returns whether any file was removed.
    /// All blocks must be durable before this call. Some files below `keep_from` may remain,
    /// because the last file removed must end with a block that has its own certificate. The store
    /// keeps that block's header and certificate as its [`Base`].
    ///
    /// # Errors
    /// If the disk fails; the process must then stop (D3).
    pub fn prune(&mut self, keep_from: Seq) -> io::Result<bool> {
        let sealed = self.sealed.iter().map(|head| (head.end.file, head.last()));
        let last_of = |file| self.last_sealed().plus(self.unsealed_up_to(file) as u64);
        let files = sealed.chain(self.closed.iter().map(|end| (end.file, last_of(end.file))));
        let has_certificate = |last| match self.at(last) {
            Some(at) => self.blocks[at].certificate.is_some(),
            None => self.sealed_from(last).first().is_some_and(|head| head.proven == last),
        };
        let found = files
            .take_while(|(_, last)| *last < keep_from)
            .filter(|(_, last)| *last >= self.first() && has_certificate(*last))
            .last();
        let Some((file, last)) = found else { return Ok(false) };
        let (Some(header), Some(certificate)) = (self.header(last)?, self.certificate(last)?) else {
            return Ok(false);
        };
        self.begin_at(Base { header, certificate, first_file: file + 1 })?;
        Ok(true)
    }

    /// Removes all blocks. The store then continues with the block after `header`. `certificate` is
    /// the proof of `header` (T3). The change is durable when this function returns.
    ///
    /// # Errors
    /// If the disk fails; the process must then stop (D3).
    ///
    /// # Panics
    /// If `header` is not above the tip, or if `header` and `certificate` differ in height.
    pub fn restart_after(&mut self, header: Header, certificate: BlockCertificate) -> io::Result<()> {
        self.restart_in(self.file + 1, StateProof { header, certificate })
    }

    /// Like [`BlockStore::restart_after`], but leaves file numbers free for the skipped blocks. The
    /// files that are set aside can then rejoin the store under their own numbers (D9).
    pub(crate) fn skip_to(&mut self, proof: StateProof) -> io::Result<()> {
        /// Enough for 4 TB of blocks, and few enough for 2¹⁶ such steps.
        const MAX_ROOM: u64 = 1 << 16;
        let room = proof.header.height.above(self.tip()).min(MAX_ROOM);
        // One more file may have to take late certificates.
        self.restart_in(self.file.max(aside::last_number_aside(&self.disk)?) + room + 2, proof)
    }

    fn restart_in(
        &mut self,
        first_file: u64,
        StateProof { header, certificate }: StateProof,
    ) -> io::Result<()> {
        assert!(header.height > self.tip(), "the block must be above the last stored one");
        assert_eq!(certificate.height, header.height, "the certificate must be for this block");
        self.begin_at(Base { header, certificate, first_file })?;
        (self.file, self.offset) = (first_file, 0);
        Ok(())
    }

    fn begin_at(&mut self, base: Base) -> io::Result<()> {
        base::write_base_making_room(&mut self.disk, self.ledger, &base)?;
        self.blocks.drain(..self.unsealed_up_to(base.first_file - 1));
        self.sealed.retain(|head| head.end.file >= base.first_file);
        self.closed.retain(|end| end.file >= base.first_file);
        self.base = Some(base);
        self.advance_certified();
        self.remove_files_before_base()
    }

    fn remove_files_before_base(&mut self) -> io::Result<()> {
        let kept = oldest_kept(&self.base);
        places::remove(&mut self.disk, |file| file < kept)?;
        let mut removed = false;
        for name in self.disk.list()? {
            if number_of(&name).is_some_and(|file| file < kept) {
                self.disk.remove(&name)?;
                removed = true;
            }
        }
        self.dirty.retain(|file| *file >= kept);
        if removed { self.disk.sync_directory() } else { Ok(()) }
    }

    fn advance_certified(&mut self) {
        // Pruned blocks and blocks in sealed files count as certified, so skip them. Then advance
        // `certified` for as long as the next block has its own certificate.
        self.certified = self.certified.max(self.last_sealed());
        let more =
            self.blocks.range(self.above_certified()..).take_while(|kept| kept.certificate.is_some()).count();
        self.certified = self.certified.plus(more as u64);
    }

    fn write(&mut self, entry: &Entry) -> io::Result<FrameLocation> {
        if self.offset >= self.file_bytes {
            self.closed.push_back(self.end());
            (self.file, self.offset) = (self.file + 1, 0);
        }
        let mut frame = Vec::with_capacity(quorate_codec::encoded_len(entry) + OVERHEAD);
        let binding = FrameBinding::new(self.ledger, self.file).writing(self.checksum);
        binding.write_with(self.offset, Position::default(), &mut frame, |out| {
            quorate_codec::encode_into(entry, out)
        });
        let place = FrameLocation::new(self.file, self.offset, frame.len());
        self.write_frames(&frame).map(|()| place)
    }

    /// Appends `frames`, which must be valid at the end of the current file.
    fn write_frames(&mut self, frames: &[u8]) -> io::Result<()> {
        let name = name_of(self.file);
        if self.offset == 0 {
            match self.disk.create(&name, 0) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                _ => self.directory_dirty = true,
            }
        }
        self.disk.write_at(&name, self.offset as u64, frames)?;
        self.offset += frames.len();
        if self.dirty.last() != Some(&self.file) {
            self.dirty.push(self.file);
        }
        Ok(())
    }

    /// Appends the next block, which is durable after the next [`BlockStore::sync`].
    ///
    /// # Errors
    /// If the disk fails; the process must then stop (D3).
    ///
    /// # Panics
    /// If `stored` does not directly follow the tip.
    pub fn append(&mut self, stored: StoredBlock) -> io::Result<()> {
        assert_eq!(stored.block.header.height, self.tip().next(), "blocks are stored in order");
        let block = self.write(&Entry::Block(stored))?;
        self.blocks.push_back(BlockLocation { block, certificate: None });
        Ok(())
    }

    /// Stores `certificate`, unless its block already has a certificate, is sealed or is pruned.
    ///
    /// # Errors
    /// If the disk fails; the process must then stop (D3).
    ///
    /// # Panics
    /// If the block is not stored yet.
    pub fn append_certificate(&mut self, certificate: BlockCertificate) -> io::Result<()> {
        assert!(certificate.height <= self.tip(), "a certificate must be stored after its block");
        let Some(at) = self.at(certificate.height).filter(|at| self.blocks[*at].certificate.is_none()) else {
            return Ok(());
        };
        self.blocks[at].certificate = Some(self.write(&Entry::Certificate(certificate))?);
        self.advance_certified();
        Ok(())
    }

    /// Whether the store has the very block of `certificate`, unsealed and without a certificate.
    pub(crate) fn lacks(&self, certificate: &BlockCertificate) -> io::Result<bool> {
        let is_named = |header: Header| quorate_crypto::header_hash(&header) == certificate.header;
        Ok(self.at(certificate.height).is_some_and(|at| self.blocks[at].certificate.is_none())
            && self.header(certificate.height)?.is_some_and(is_named))
    }

    /// Like [`BlockStore::append_certificate`], but also if the block has another certificate or is
    /// sealed. A reader of all entries then finds both.
    pub(crate) fn append_checkpoint(&mut self, certificate: BlockCertificate) -> io::Result<()> {
        if self.certificate(certificate.height)?.is_some_and(|held| held.kind == certificate.kind) {
            return Ok(());
        }
        let at = self.at(certificate.height);
        let place = self.write(&Entry::Certificate(certificate))?;
        if let Some(at) = at {
            self.blocks[at].certificate = Some(place);
            self.advance_certified();
        }
        Ok(())
    }

    /// Makes all appended blocks and certificates durable (K1).
    ///
    /// # Errors
    /// If the disk fails; the process must then stop (D3).
    pub fn sync(&mut self) -> io::Result<()> {
        for file in std::mem::take(&mut self.dirty) {
            self.disk.sync(&name_of(file))?;
        }
        if std::mem::take(&mut self.directory_dirty) {
            self.disk.sync_directory()?;
        }
        self.synced = self.end();
        Ok(())
    }

    /// Marks the store as damaged, so that the next startup scans all block files, even sealed
    /// ones. Returns `false` if the store is already marked.
    ///
    /// # Errors
    /// If the disk fails; the process must then stop (D3).
    pub fn mark_damaged(&mut self) -> io::Result<bool> {
        match self.disk.create(DAMAGE_MARK, 0) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            created => created.and_then(|()| self.disk.sync_directory()).map(|()| true),
        }
    }

    /// Reads the block at `height`, with its results.
    ///
    /// # Errors
    /// If the disk fails or the block is damaged.
    pub fn block(&self, height: Seq) -> io::Result<Option<StoredBlock>> {
        let Some(kept) = self.locate(height)? else { return Ok(None) };
        let file = kept.block.file();
        let read = read_entry(&self.disk, self.ledger, kept.block).and_then(|entry| match entry {
            Entry::Block(stored) if stored.block.header.height == height => Ok(Some(stored)),
            _ => Err(small_file::damaged(&name_of(file))),
        });
        self.noting(file, read)
    }

    /// The header at `height`, if that is the height of a stored block or of the [`Base`] (the
    /// block just before the first stored one).
    ///
    /// # Errors
    /// If the disk fails or the block is damaged.
    pub fn header(&self, height: Seq) -> io::Result<Option<Header>> {
        if let Some(base) = self.base.as_ref().filter(|base| base.header.height == height) {
            return Ok(Some(base.header.clone()));
        }
        let read = self.block(height).map(|stored| stored.map(|stored| stored.block.header));
        self.or_pinned(height, read, |proof| proof.header.clone())
    }

    /// The certificate of the block at `height`, if that block has one of its own. `height` may
    /// also be the height of the base.
    ///
    /// # Errors
    /// If the disk fails or the certificate is damaged.
    pub fn certificate(&self, height: Seq) -> io::Result<Option<BlockCertificate>> {
        if let Some(base) = self.base.as_ref().filter(|base| base.header.height == height) {
            return Ok(Some(base.certificate.clone()));
        }
        self.or_pinned(height, self.stored_certificate(height), |proof| proof.certificate.clone())
    }

    fn stored_certificate(&self, height: Seq) -> io::Result<Option<BlockCertificate>> {
        let Some(place) = self.locate(height)?.and_then(|kept| kept.certificate) else { return Ok(None) };
        let read = read_entry(&self.disk, self.ledger, place).and_then(|entry| match entry {
            Entry::Certificate(certificate) if certificate.height == height => Ok(Some(certificate)),
            _ => Err(small_file::damaged(&name_of(place.file()))),
        });
        self.noting(self.file_to_mend(height, place), read)
    }
}

#[cfg(test)]
mod checksum_tests;
#[cfg(test)]
mod formula_tests;
#[cfg(test)]
mod repair_tests;
#[cfg(test)]
pub(crate) mod tests;
