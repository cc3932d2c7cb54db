//! Brings a replica old blocks that no peer has, from a backup or from another node's directory (D8).
//!
//! A command copies the block files into the folder `blocks/supplied`. The replica reads that folder as it
//! would ask a peer, and trusts it no more. So foreign files never join the store as they are.

use super::aside::sets_among;
use super::base::read_base;
use super::{BlockStore, KeptBlocks, Retention, flaws};
use crate::directory::sync_parent;
use crate::disk::{Disk, RealDisk};
use quorate_crypto::header_hash;
use quorate_types::{Digest, Header, LedgerId, Seq};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

const FOLDER: &str = "supplied";
/// The name of the folder while a command fills it.
const DRAFT: &str = "supplying";

/// The first and the last of some blocks.
type Heights = (Seq, Seq);

/// Why a source is of no use to a replica.
#[derive(Debug, thiserror::Error)]
pub enum SupplyError {
    /// The replica lacks no block that its retention wants.
    #[error("the node lacks no block that it wants")]
    NothingLacks,
    /// The replica has not finished with the blocks of an earlier call.
    #[error("the node has yet to take the blocks that were supplied before")]
    Pending,
    /// The source lacks the block that the replica needs next. It has blocks between the heights `has`.
    #[error("the node needs block {needed} next")]
    Lacks {
        /// The height of that block.
        needed: Seq,
        /// `None` if the source has no block of this ledger.
        has: Option<Heights>,
    },
    /// The source has another block at this height than the one on which the replica's history builds.
    #[error("its block {0} differs from that of the node's history")]
    OtherHistory(Seq),
    /// A file cannot be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The blocks in `folder`: those in use, and those that are set aside.
fn all_blocks(
    folder: &Path,
    ledger: LedgerId,
    anchor: Option<(Seq, Digest)>,
) -> io::Result<KeptBlocks<RealDisk>> {
    let disk = RealDisk::open(folder)?;
    let suffixes = [String::new()].into_iter().chain(sets_among(&disk.list()?).into_values().rev()).collect();
    KeptBlocks::with_suffixes(disk, ledger, anchor, suffixes)
}

/// The blocks of the store in `folder`, the header of its base, and the heights that its damaged files cover.
fn survey(
    folder: &Path,
    ledger: LedgerId,
) -> io::Result<(KeptBlocks<RealDisk>, Option<Header>, Vec<Heights>)> {
    let disk = RealDisk::open(folder)?;
    let (base, damaged) = (read_base(&disk, ledger)?.map(|base| base.header), flaws::read(&disk, ledger)?);
    let own = KeptBlocks::with_suffixes(disk, ledger, None, vec![String::new()])?;
    let damaged = damaged.into_iter().map(|file| own.room_of(file)).collect();
    Ok((own, base, damaged))
}

/// The highest old block that the store in `folder` may lack, or zero. A node may run on it.
///
/// # Errors
/// If the disk fails.
pub fn last_lacking(folder: &Path, ledger: LedgerId) -> io::Result<Seq> {
    let (_, base, damaged) = survey(folder, ledger)?;
    Ok(damaged.last().map(|(_, last)| *last).or(base.map(|base| base.height)).unwrap_or_default())
}

/// The files of a source that a replica can use.
#[derive(Debug)]
pub struct Offer {
    source: PathBuf,
    blocks: PathBuf,
    names: BTreeSet<String>,
    /// The size of the files.
    pub bytes: u64,
    /// The lowest and the highest block that the replica may take from them.
    pub heights: Heights,
}

impl Offer {
    /// Chooses among the block files in the folder `source` those that the store in the folder `blocks` needs.
    /// Nodes may run on both.
    ///
    /// # Errors
    /// If the source is of no use, or a disk fails.
    pub fn new(
        source: &Path,
        blocks: &Path,
        ledger: LedgerId,
        retention: Retention,
    ) -> Result<Self, SupplyError> {
        if blocks.join(FOLDER).exists() {
            return Err(SupplyError::Pending);
        }
        let (own, base, mut lacking) = survey(blocks, ledger)?;
        let anchor = base.as_ref().map(|header| (header.height, header_hash(header)));
        let offered = all_blocks(source, ledger, anchor)?;
        if let Some((top, hash)) = anchor {
            let time_of = |height| {
                let stored = own.block(height)?.map_or_else(|| offered.block(height), |own| Ok(Some(own)))?;
                let header =
                    stored.map(|stored| stored.block.header).or(base.clone().filter(|_| height == top));
                Ok(header.map(|header| header.time.0))
            };
            let tip = own.extent().map_or(top, |(_, last)| last);
            let wanted = retention.last_unwanted((Seq::ZERO, tip), time_of)?.next();
            match offered.block(top)? {
                _ if wanted > top => {}
                Some(stored) if header_hash(&stored.block.header) == hash => lacking.push((wanted, top)),
                Some(_) => return Err(SupplyError::OtherHistory(top)),
                None if lacking.is_empty() => {
                    return Err(SupplyError::Lacks { needed: top, has: readable(&offered) });
                }
                None => {}
            }
        }
        let &(needed, _) = lacking.first().ok_or(SupplyError::NothingLacks)?;
        let has = readable(&offered);
        let common = lacking
            .iter()
            .zip(has.iter().cycle())
            .map(|(lacks, has)| (lacks.0.max(has.0), lacks.1.min(has.1)));
        let common = Vec::from_iter(common.filter(|(from, to)| from <= to));
        let heights = common.iter().copied().reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)));
        let heights = heights.ok_or(SupplyError::Lacks { needed, has })?;
        // The block before the first one becomes the store's base.
        let names = common.iter().flat_map(|(from, to)| offered.names_for((from.previous(), *to)));
        let names = BTreeSet::from_iter(names.filter(|name| source.join(name).exists()));
        let bytes =
            names.iter().map(|name| Ok(source.join(name).metadata()?.len())).sum::<io::Result<_>>()?;
        Ok(Self { source: source.to_owned(), blocks: blocks.to_owned(), names, bytes, heights })
    }

    /// Copies the files. Calls `prepare` before the replica can see them. An interrupted call can be repeated.
    ///
    /// # Errors
    /// If a disk fails.
    pub fn copy(&self, prepare: impl FnOnce()) -> io::Result<()> {
        let (draft, folder) = (self.blocks.join(DRAFT), self.blocks.join(FOLDER));
        if draft.exists() {
            fs::remove_dir_all(&draft)?;
        }
        fs::create_dir(&draft)?;
        let copied = self.names.iter().try_for_each(|name| {
            let mut copy = File::create_new(draft.join(name))?;
            io::copy(&mut File::open(self.source.join(name))?, &mut copy).and_then(|_| copy.sync_all())
        });
        if let Err(error) = copied.and_then(|()| File::open(&draft)?.sync_all()) {
            return fs::remove_dir_all(&draft).and(Err(error));
        }
        prepare();
        fs::rename(&draft, &folder).and_then(|()| sync_parent(&folder))
    }
}

/// The extent of `blocks`, unless it has no block, as with the files of another ledger.
fn readable(blocks: &KeptBlocks<RealDisk>) -> Option<Heights> {
    blocks.extent().filter(|(first, last)| first <= last)
}

/// The blocks that an operator has supplied, as the replica sees them.
pub struct Supplied {
    folder: PathBuf,
    /// The files that are left.
    pub blocks: KeptBlocks<RealDisk>,
}

impl Supplied {
    /// Opens what was supplied to the store in the folder `blocks`, if anything. `anchor` is as for
    /// [`KeptBlocks::open`].
    ///
    /// # Errors
    /// If the disk fails.
    pub fn open(blocks: &Path, ledger: LedgerId, anchor: Option<(Seq, Digest)>) -> io::Result<Option<Self>> {
        let folder = blocks.join(FOLDER);
        folder.is_dir().then(|| Ok(Self { blocks: all_blocks(&folder, ledger, anchor)?, folder })).transpose()
    }

    /// Removes the files whose blocks `store` has taken.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn remove_taken(&mut self, store: &BlockStore<RealDisk>) -> io::Result<()> {
        self.blocks.remove_spare(store, Seq::ZERO, Seq::MAX)
    }

    /// Removes all that is left. The source still has it.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn remove(self) -> io::Result<()> {
        fs::remove_dir_all(self.folder)
    }
}
