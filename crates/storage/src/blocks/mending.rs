//! Replaces a damaged block file with a new one (D8). The new file has the good blocks of the old
//! one, and verified blocks from peers in place of the others. The store stays in use meanwhile.

use super::draft::{self, Draft, FETCHED, NEW_FILE, with_drafts};
use super::location::{BlockLocation, FrameLocation};
use super::old::{Keeper, Wanted, bottom_of_run, fetch_certificates, unless_damaged};
use super::places::{self, Head};
use super::search::Found;
use super::{BlockStore, Entry, StoredBlock, name_of, read_entry, small_file};
use crate::disk::Disk;
use crate::frame::Position;
use quorate_crypto::header_hash;
use quorate_types::{BlockCertificate, Digest, LedgerId, Seq};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// A block's certificate is normally stored fewer than this many blocks later.
const LATE_CERTIFICATES: u64 = 64;

/// How an attempt to mend a file has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mended {
    /// The file is whole, or no longer part of the store.
    Whole {
        /// How many blocks came from peers.
        fetched: usize,
    },
    /// No peer has supplied a lost block. The file is unchanged.
    Lacks {
        /// The height of that block.
        height: Seq,
        /// How many blocks of the file are lost.
        lost: usize,
    },
}

/// What belongs in one block file, according to the store.
struct Plan {
    ledger: LedgerId,
    file: u64,
    first: Seq,
    count: usize,
    is_sealed: bool,
    /// `None` if the `*.places` file is damaged.
    locations: Option<Vec<BlockLocation>>,
    /// The certificates in this file whose blocks lie in earlier files.
    earlier: Vec<(Seq, FrameLocation)>,
    /// The highest block of the file whose hash the store knows from elsewhere.
    trusted: Option<(Seq, Digest)>,
}

/// The good contents of a file.
#[derive(Default)]
struct Contents {
    /// The hashes of the headers, as far as they are known.
    hashes: BTreeMap<Seq, Digest>,
    certificates: BTreeMap<Seq, BlockCertificate>,
    /// The heights whose certificates belong in this file.
    certified: BTreeSet<Seq>,
    lost: BTreeSet<Seq>,
}

/// Mends block file `file`. `disk` is a second handle on the store's directory.
///
/// # Errors
/// If the disk or `keeper` fails, or more damage appears meanwhile.
pub fn mend<D: Disk>(disk: &mut D, keeper: &mut impl Keeper<D>, file: u64) -> io::Result<Mended> {
    rewrite(disk, keeper, file, file)
}

/// Writes the contents of block file `file` as block file `new`, and removes the old file. No other
/// file may lie between the two numbers.
pub(super) fn rewrite<D: Disk>(
    disk: &mut D,
    keeper: &mut impl Keeper<D>,
    file: u64,
    new: u64,
) -> io::Result<Mended> {
    let Some(plan) = keeper.with_store(|store| store.plan(file))? else {
        return Ok(Mended::Whole { fetched: 0 });
    };
    let locations = plan.locate(disk)?;
    let mut contents = plan.read(disk, keeper, &locations)?;
    with_drafts(disk, |disk| {
        let mut fetched = Draft::create(disk, FETCHED, (plan.ledger, new))?;
        if let Some(height) = contents.fetch(disk, keeper, &mut fetched)? {
            return Ok(Mended::Lacks { height, lost: contents.lost.len() });
        }
        let Contents { mut hashes, mut certificates, certified, .. } = contents;
        hashes.retain(|height, _| certified.contains(height));
        certificates.retain(|height, certificate| hashes.get(height) == Some(&certificate.header));
        fetch_certificates(keeper, &hashes, &mut certificates)?;
        let mut draft = Draft::create(disk, NEW_FILE, (plan.ledger, new))?;
        let mut own = certificates.split_off(&plan.first);
        for certificate in certificates.into_values() {
            draft.add(disk, &Entry::Certificate(certificate))?;
        }
        for (height, kept) in plan.heights().zip(&locations) {
            let stored = match fetched.block(disk, height)? {
                Some(stored) => stored,
                None => plan
                    .block(disk, height, kept.block)?
                    .ok_or_else(|| small_file::damaged(&name_of(file)))?,
            };
            keeper.index(&stored)?;
            keeper.pace(draft.add(disk, &Entry::Block(stored))?)?;
            if let Some(certificate) = own.remove(&height) {
                draft.add(disk, &Entry::Certificate(certificate))?;
            }
        }
        draft.sync(disk)?;
        keeper.store_index()?;
        keeper.with_store(|store| store.adopt(file, &draft, locations))?;
        Ok(Mended::Whole { fetched: fetched.blocks.len() })
    })
}

impl Plan {
    fn heights(&self) -> impl Iterator<Item = Seq> + use<> {
        let first = self.first;
        (0..self.count as u64).map(move |at| first.plus(at))
    }

    /// The locations of the blocks. Searches the file if the store does not know them all: a sector
    /// that was unreadable at startup may be readable now.
    fn locate<D: Disk>(&self, disk: &D) -> io::Result<Vec<BlockLocation>> {
        let known = self.locations.as_deref().unwrap_or_default();
        if self.locations.is_some() && !known.iter().any(|kept| kept.block.is_hole()) {
            return Ok(known.to_vec());
        }
        let mut found = Found::in_file(disk, (self.ledger, self.file), self.trusted)?;
        for (height, kept) in self.heights().zip(known) {
            found.blocks.extend((!kept.block.is_hole()).then_some((height, kept.block)));
            found.certificates.extend(kept.certificate.map(|place| (height, place)));
        }
        Ok(found.locations(self.file, self.first, self.count))
    }

    fn block<D: Disk>(&self, disk: &D, height: Seq, place: FrameLocation) -> io::Result<Option<StoredBlock>> {
        Ok(match unless_damaged(read_entry(disk, self.ledger, place).map(Some))? {
            Some(Entry::Block(stored)) if stored.block.header.height == height => Some(stored),
            _ => None,
        })
    }

    /// Reads the file to find out what is good and what is lost.
    fn read<D: Disk>(
        &self,
        disk: &D,
        keeper: &mut impl Keeper<D>,
        locations: &[BlockLocation],
    ) -> io::Result<Contents> {
        let mut contents = Contents { hashes: self.trusted.into_iter().collect(), ..Contents::default() };
        let mut places = self.earlier.clone();
        for (height, _) in &self.earlier {
            let header = keeper.with_store(|store| unless_damaged(store.header(*height)))?;
            contents.hashes.extend(header.map(|header| (*height, header_hash(&header))));
        }
        for (height, kept) in self.heights().zip(locations) {
            if let Some(StoredBlock { block, .. }) = self.block(disk, height, kept.block)? {
                contents.hashes.insert(height, header_hash(&block.header));
                contents.hashes.entry(height.previous()).or_insert(block.header.parent);
            } else {
                contents.lost.insert(height);
            }
            match kept.certificate {
                Some(place) if place.file() == self.file => places.push((height, place)),
                None if self.is_sealed => drop(contents.certified.insert(height)),
                _ => {}
            }
            keeper.pace(kept.block.length())?;
        }
        for (height, place) in places {
            contents.certified.insert(height);
            // A search may have found this certificate, so its checksum proves nothing.
            if let Some(Entry::Certificate(certificate)) =
                unless_damaged(read_entry(disk, self.ledger, place).map(Some))?
                && certificate.height == height
                && keeper.is_signed(&certificate)
            {
                contents.certificates.insert(height, certificate);
            }
            keeper.pace(place.length())?;
        }
        Ok(contents)
    }
}

impl Contents {
    /// Fetches the lost blocks into `fetched`, newest first, since each block proves the one before
    /// it. Stops at the first block that no peer supplies, and returns its height.
    fn fetch<D: Disk>(
        &mut self,
        disk: &mut D,
        keeper: &mut impl Keeper<D>,
        fetched: &mut Draft,
    ) -> io::Result<Option<Seq>> {
        let mut below = Seq::MAX;
        while let Some(&top) = self.lost.range(..below).next_back() {
            let lowest = bottom_of_run(top, self.lost.range(..top).rev().copied());
            let wanted =
                Wanted { top, lowest, hash: self.hashes.get(&top).copied(), is_for_certificate: false };
            let Some(answer) = keeper.fetch(&wanted)? else { return Ok(Some(top)) };
            for block in answer.into_iter().filter(|block| block.is_whole) {
                let header = &block.stored.block.header;
                below = header.height;
                self.hashes.extend([(below, header_hash(header)), (below.previous(), header.parent)]);
                self.certificates.extend(block.certificate.map(|certificate| (below, certificate)));
                fetched.add(disk, &Entry::Block(block.stored))?;
            }
        }
        Ok(None)
    }
}

impl<D: Disk> BlockStore<D> {
    /// Stops appending to the current file, and continues with file number `next`.
    pub(super) fn continue_with(&mut self, next: u64) {
        if self.offset > 0 {
            self.closed.push_back(self.end());
        }
        (self.file, self.offset) = (next, 0);
    }

    /// The positions in `sealed` of the files before `file` that may have certificates in `file`.
    fn reaching_into(&self, file: u64) -> Vec<usize> {
        let before = self.sealed.partition_point(|head| head.end.file < file);
        (0..before).filter(|at| at + 1 == before || self.sealed[*at].reach.file >= file).collect()
    }

    /// The locations of a sealed file's blocks, without the certificates in files that are gone. `None` if its
    /// `*.places` file is damaged.
    fn locations_in_reach(&self, head: &Head) -> io::Result<Option<Vec<BlockLocation>>> {
        let mut locations = unless_damaged(head.locations(&self.disk, self.ledger).map(Some))?;
        for kept in locations.iter_mut().flatten() {
            kept.certificate.take_if(|place| self.extent(place.file()).is_none());
        }
        Ok(locations)
    }

    /// Describes `file`, which takes no more frames afterwards.
    fn plan(&mut self, file: u64) -> io::Result<Option<Plan>> {
        let Some((_, head)) = self.extent(file) else { return Ok(None) };
        if file == self.file {
            self.continue_with(file + 1);
        }
        let unsealed = self.last_sealed().next();
        let (before, through) = (self.unsealed_up_to(file - 1), self.unsealed_up_to(file));
        let (first, count, locations) = match head {
            Some(head) => (head.first, head.count, self.locations_in_reach(&head)?),
            None => {
                let locations = self.blocks.range(before..through).copied().collect();
                (unsealed.plus(before as u64), through - before, Some(locations))
            }
        };
        let mut earlier = Vec::new();
        // The certificates of the last blocks before the file may have been lost with it.
        let recent = first.minus(LATE_CERTIFICATES)..unsealed;
        let mut note = |from: Seq, locations: Vec<BlockLocation>| {
            for (height, kept) in (from.get()..).map(Seq::new).zip(locations) {
                let place = kept.certificate.or(recent.contains(&height).then(|| FrameLocation::hole(file)));
                earlier.extend(place.filter(|place| place.file() == file).map(|place| (height, place)));
            }
        };
        for head in self.reaching_into(file).into_iter().map(|at| self.sealed[at]) {
            note(head.first, self.noting(head.end.file, head.locations(&self.disk, self.ledger))?);
        }
        note(unsealed, self.blocks.range(..before).copied().collect());
        let next = first.plus(count as u64);
        let pinned = self.pinned.as_ref().map(|proof| (proof.header.height, header_hash(&proof.header)));
        let trusted = unless_damaged(self.header(next))?.map(|header| (next.previous(), header.parent));
        Ok(Some(Plan {
            ledger: self.ledger,
            file,
            first,
            count,
            is_sealed: head.is_some(),
            locations,
            earlier,
            trusted: trusted.or(pinned.filter(|(height, _)| (first..next).contains(height))),
        }))
    }

    /// Puts `draft` in the place of `file`, unless the store has dropped that file meanwhile.
    /// `located` is where the blocks lay in the old file.
    fn adopt(&mut self, file: u64, draft: &Draft, located: Vec<BlockLocation>) -> io::Result<()> {
        let Some((_, own)) = self.extent(file) else { return Ok(()) };
        let end = Position { file: draft.file, offset: draft.length() };
        let relocate = |height: Seq, kept: &mut BlockLocation| {
            kept.block = draft.blocks.get(&height).copied().unwrap_or(kept.block);
            let elsewhere = kept.certificate.filter(|place| place.file() != file);
            kept.certificate = draft.certificates.get(&height).copied().or(elsewhere);
        };
        let mut changed = Vec::new();
        for at in self.reaching_into(file) {
            let head = self.sealed[at];
            changed.push((
                at,
                head.end,
                self.noting(head.end.file, head.locations(&self.disk, self.ledger))?,
            ));
        }
        if let Some(head) = own {
            let locations = self.locations_in_reach(&head)?;
            let at = self.sealed.partition_point(|other| other.end.file < file);
            changed.push((at, end, locations.unwrap_or(located)));
        }
        self.sync()?;
        // Without their `*.places` files, a start after a crash scans the changed files.
        let stale: Vec<u64> = changed.iter().map(|(at, ..)| self.sealed[*at].end.file).collect();
        places::remove(&mut self.disk, |other| stale.contains(&other))?;
        draft::replace(&mut self.disk, file, draft.file)?;
        for (at, end, mut locations) in changed {
            let first = self.sealed[at].first;
            (0..).zip(&mut locations).for_each(|(at, kept)| relocate(first.plus(at), kept));
            self.sealed[at] = Head::of(end.file, end.offset, first, &locations);
            self.sealed[at].write(&mut self.disk, self.ledger, &locations)?;
        }
        let unsealed = self.last_sealed().next();
        (0..).zip(&mut self.blocks).for_each(|(at, kept)| relocate(unsealed.plus(at), kept));
        self.closed.iter_mut().filter(|closed| closed.file == file).for_each(|closed| *closed = end);
        self.advance_certified();
        self.flaws().remove(&file);
        self.store_damaged_files()
    }
}
