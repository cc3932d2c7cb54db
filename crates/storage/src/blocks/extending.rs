//! Extends the store below its base with blocks from peers (D8), one file at a time, until it meets
//! the files that it has set aside (D9).

use super::base::{self, Base, write_base};
use super::draft::{self, Draft, FETCHED, NEW_FILE, with_drafts};
use super::location::BlockLocation;
use super::mending::{Mended, rewrite};
use super::old::{Keeper, OldBlock, Wanted, fetch_certificates};
use super::places::Head;
use super::rejoining::KeptRun;
use super::{BlockStore, Entry, FILE_BYTES, name_of, small_file};
use crate::disk::Disk;
use quorate_crypto::header_hash;
use quorate_types::{BlockCertificate, Digest, Header, Seq};
use std::collections::BTreeMap;
use std::io;

/// The most file numbers that are freed at once.
const MAX_ROOM: u64 = 1 << 20;

/// How an attempt to extend the store has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extended {
    /// The store has come closer to the wanted block. Another attempt may add more.
    Further,
    /// No peer has supplied the blocks that the store needs next.
    Lacks,
}

/// The blocks that have arrived for one new file.
struct Fetched {
    blocks: Draft,
    hashes: BTreeMap<Seq, Digest>,
    certificates: BTreeMap<Seq, BlockCertificate>,
    /// The lowest block that can be the new base.
    base: Option<(Header, BlockCertificate)>,
}

/// Adds up to one file of blocks below the store's first block, as long as that is above `wanted`.
/// Files that were set aside come back all at once. `disk` is a second handle on the store's directory.
///
/// # Errors
/// If the disk or `keeper` fails.
pub fn extend<D: Disk>(disk: &mut D, keeper: &mut impl Keeper<D>, wanted: Seq) -> io::Result<Extended> {
    let (ledger, file_bytes, old) = keeper.with_store(|store| {
        // A failed attempt may have left files there, which a lower base would bring into use.
        store.remove_files_before_base()?;
        Ok((store.ledger, store.file_bytes.min(FILE_BYTES), store.base.clone()))
    })?;
    let Some(old) = old.filter(|old| old.first() > wanted) else { return Ok(Extended::Further) };
    let top = old.header.height;
    if old.first_file == 1 {
        // Freeing a number rewrites files, so first make sure that there is something to fetch.
        let hash = Some(header_hash(&old.header));
        if keeper.fetch(&Wanted { top, lowest: top, hash, is_for_certificate: false })?.is_none() {
            return Ok(Extended::Lacks);
        }
        return make_room(disk, keeper);
    }
    let wanted = match KeptRun::below(disk, (ledger, &old), wanted)? {
        Some(run) if run.last() < top => run.last().next(),
        Some(run) if run.rejoin(disk, keeper, &old)? => return Ok(Extended::Further),
        _ => wanted,
    };
    let file = old.first_file - 1;
    with_drafts(disk, |disk| {
        let blocks = Draft::create(disk, FETCHED, (ledger, file))?;
        let certificates = BTreeMap::from([(top, old.certificate.clone())]);
        let mut fetched = Fetched { blocks, hashes: BTreeMap::new(), certificates, base: None };
        fetched.fill(disk, keeper, &old.header, (wanted, file_bytes))?;
        let Fetched { mut blocks, mut hashes, mut certificates, base } = fetched;
        let base = match base {
            _ if hashes.contains_key(&Seq::new(1)) => None,
            Some((header, certificate)) => Some(Base { header, certificate, first_file: file }),
            None => return Ok(Extended::Lacks),
        };
        let first = base.as_ref().map_or(Seq::new(1), Base::first);
        let hashes = hashes.split_off(&first);
        // One peer may have left out certificates that others have.
        fetch_certificates(keeper, &hashes, &mut certificates)?;
        let mut draft = Draft::create(disk, NEW_FILE, (ledger, file))?;
        for height in hashes.into_keys() {
            let stored = blocks.block(disk, height)?.ok_or_else(|| small_file::damaged(FETCHED))?;
            keeper.index(&stored)?;
            keeper.pace(draft.add(disk, &Entry::Block(stored))?)?;
            if let Some(certificate) = certificates.remove(&height) {
                draft.add(disk, &Entry::Certificate(certificate))?;
            }
        }
        draft.sync(disk)?;
        keeper.store_index()?;
        keeper.with_store(|store| store.prepend(&old, &draft, base))?;
        Ok(Extended::Further)
    })
}

impl Fetched {
    /// Fetches the block `top` and earlier ones. Stops at a block with a certificate once it has
    /// block `wanted` or `file_bytes` bytes, or else when no peer has more.
    fn fill<D: Disk>(
        &mut self,
        disk: &mut D,
        keeper: &mut impl Keeper<D>,
        top: &Header,
        (wanted, file_bytes): (Seq, usize),
    ) -> io::Result<()> {
        let (mut height, mut hash, mut bytes) = (top.height, header_hash(top), 0);
        while height > Seq::ZERO && bytes < file_bytes + 2 * FILE_BYTES {
            let lowest = wanted.previous().min(height);
            let asked = Wanted { top: height, lowest, hash: Some(hash), is_for_certificate: false };
            let Some(answer) = keeper.fetch(&asked)? else { break };
            for OldBlock { stored, is_whole, certificate } in answer {
                if let Some(certificate) = certificate.filter(|_| height < top.height) {
                    self.base = Some((stored.block.header.clone(), certificate.clone()));
                    if height < wanted || bytes >= file_bytes {
                        return Ok(());
                    }
                    bytes += quorate_codec::encode(&certificate).len();
                    self.certificates.insert(height, certificate);
                }
                if is_whole {
                    self.hashes.insert(height, hash);
                    (height, hash) = (height.previous(), stored.block.header.parent);
                    bytes += self.blocks.add(disk, &Entry::Block(stored))?;
                }
            }
        }
        Ok(())
    }
}

/// Takes one step towards a free number below the first file. The checksums of a file cover its
/// number, so a file gets a higher number only by being written again. The newest file moves first.
fn make_room<D: Disk>(disk: &mut D, keeper: &mut impl Keeper<D>) -> io::Result<Extended> {
    let Some((file, new)) = keeper.with_store(BlockStore::next_move)? else { return Ok(Extended::Further) };
    Ok(match rewrite(disk, keeper, file, new)? {
        Mended::Whole { .. } => Extended::Further,
        Mended::Lacks { .. } => Extended::Lacks,
    })
}

impl<D: Disk> BlockStore<D> {
    /// Returns the file that must move next, and its new number. Once the first file has moved,
    /// records its number in the base and returns `None`.
    fn next_move(&mut self) -> io::Result<Option<(u64, u64)>> {
        let Some(base) = self.base.clone() else { return Ok(None) };
        let files = self.files();
        let run = (base.first_file..).zip(&files).take_while(|(number, file)| number == *file).count();
        let unused = base.first_file + run as u64;
        if self.file <= unused {
            // Each new file holds at least one block, so this many numbers are enough.
            let room = base.header.height.get().min(MAX_ROOM);
            if self.offset == 0 && self.disk.list()?.contains(&name_of(self.file)) {
                self.sync()?;
                self.disk.remove(&name_of(self.file))?;
            }
            self.continue_with(unused + room);
        }
        let following = files.get(run).copied().unwrap_or(self.file);
        if run > 0 {
            return Ok(Some((unused - 1, following - 1)));
        }
        self.begin_at(Base { first_file: following, ..base })?;
        Ok(None)
    }

    /// Makes `draft` the first file and `base` the base, unless the base is no longer `old`.
    fn prepend(&mut self, old: &Base, draft: &Draft, base: Option<Base>) -> io::Result<()> {
        if self.base.as_ref() != Some(old) {
            return Ok(());
        }
        let location = |(height, block): (&Seq, &_)| BlockLocation {
            block: *block,
            certificate: draft.certificates.get(height).copied(),
        };
        let locations: Vec<_> = draft.blocks.iter().map(location).collect();
        let first = base.as_ref().map_or(Seq::new(1), Base::first);
        let head = Head::of(draft.file, draft.length(), first, &locations);
        // Until the base changes, a start removes the new file.
        draft::replace(&mut self.disk, draft.file, draft.file)?;
        head.write(&mut self.disk, self.ledger, &locations)?;
        self.begin_with(vec![head], base)
    }

    /// Puts the durable, sealed files `heads` before the first one, and makes `base` the base.
    pub(super) fn begin_with(&mut self, heads: Vec<Head>, base: Option<Base>) -> io::Result<()> {
        match &base {
            Some(base) => write_base(&mut self.disk, self.ledger, base)?,
            None => self.disk.remove(base::NAME).and_then(|()| self.disk.sync_directory())?,
        }
        // A dropped file with the same number may have been damaged.
        let first_file = super::oldest_kept(&self.base);
        self.flaws().retain(|file| *file >= first_file);
        self.sealed.splice(..0, heads);
        self.base = base;
        Ok(())
    }
}
