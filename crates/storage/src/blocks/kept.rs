//! Reads the blocks that a replica has set aside, and removes them once they are spare (D9).

use super::aside::sets_among;
use super::base::{self, Base, read_base};
use super::old::{ANSWER_BLOCKS, ANSWER_BYTES, OldBlock, Wanted, matches_header, unless_damaged};
use super::places::{self, Head};
use super::search::{Found, parent_of};
use super::{BlockStore, Entry, StoredBlock, name_of, numbers_on, read_entry};
use crate::disk::{Disk, Suffixed};
use quorate_crypto::header_hash;
use quorate_types::{Block, BlockCertificate, CertifiedBlock, Digest, Header, LedgerId, Seq};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

/// For how many files the places of the frames stay in memory.
const CACHED_FILES: usize = 4;

struct File {
    suffix: String,
    number: u64,
    /// The file has no block below this one.
    first: Seq,
    /// The file has no certificate below this one, unless it came more than a file late.
    reach: Seq,
    /// The file has no block above this one.
    last: Seq,
    end: End,
}

/// What shows the hash of a file's last header.
#[derive(Clone, Copy)]
enum End {
    /// The file is sealed, so nothing is read until the hash is needed.
    Sealed(Head),
    Known(Digest),
}

/// Block files that no store has open, and that may be damaged. A file is read only when one of its
/// blocks is needed. No signature has been verified.
///
/// # Errors
/// A method fails if the disk does. Damage counts as absence.
pub struct KeptBlocks<D> {
    disk: D,
    ledger: LedgerId,
    /// The newest set comes first.
    files: Vec<File>,
    bases: Vec<Base>,
    anchor: Option<(Seq, Digest)>,
    cached: RefCell<VecDeque<(usize, Arc<Found>)>>,
}

impl<D: Disk> KeptBlocks<D> {
    /// Finds the sets on `disk`. `anchor` is the height and hash of a recent block, from which the blocks
    /// behind damage in a set's last file are found.
    pub fn open(disk: D, ledger: LedgerId, anchor: Option<(Seq, Digest)>) -> io::Result<Self> {
        let suffixes = sets_among(&disk.list()?).into_values().rev().collect();
        Self::with_suffixes(disk, ledger, anchor, suffixes)
    }

    pub(crate) fn with_suffixes(
        disk: D,
        ledger: LedgerId,
        anchor: Option<(Seq, Digest)>,
        suffixes: Vec<String>,
    ) -> io::Result<Self> {
        let (mut files, mut bases) = (Vec::new(), Vec::new());
        for suffix in suffixes {
            let set = Suffixed(&disk, &suffix);
            let (base, numbers) = (unless_damaged(read_base(&set, ledger))?, numbers_on(&set)?);
            let mut first = base.as_ref().map_or(Seq::new(1), Base::first);
            let (mut last, mut end) = (first.previous(), End::Known(Digest([0; 32])));
            for (at, &number) in numbers.iter().enumerate() {
                let reach = first;
                if let Some(head) = Head::read(&set, ledger, number).filter(|head| head.count > 0) {
                    (first, last, end) = (head.first, head.last(), End::Sealed(head));
                } else {
                    first = parent_of(&set, (ledger, number))?.map_or(first, |(parent, _)| parent.next());
                    if let Some((height, hash)) = last_of(&set, (ledger, number), &numbers[at + 1..], anchor)?
                    {
                        (last, end) = (height, End::Known(hash));
                    }
                }
                files.push(File { suffix: suffix.clone(), number, first, reach, last, end });
            }
            bases.extend(base);
        }
        Ok(Self { disk, ledger, files, bases, anchor, cached: RefCell::default() })
    }

    /// The heights of the lowest and the highest block. Some between them may be missing.
    pub fn extent(&self) -> Option<(Seq, Seq)> {
        let first = self.files.iter().map(|file| file.first).min();
        first.zip(self.files.iter().map(|file| file.last).max())
    }

    /// The lowest height from which the files reach up to `top` without a gap between them. It is above
    /// `top` if no file covers that block.
    pub fn unbroken_from(&self, top: Seq) -> Seq {
        let mut from = top.next();
        while let Some(file) = self.files.iter().find(|file| file.first < from && from <= file.last.next()) {
            from = file.first;
        }
        from
    }

    /// The heights between which a block of file `number` may lie, even if that file is missing.
    pub(super) fn room_of(&self, number: u64) -> (Seq, Seq) {
        let before = self.files.iter().rfind(|file| file.number < number);
        let after = self.files.iter().find(|file| file.number > number);
        let from = before.map(|file| file.last.next()).or(self.bases.first().map(Base::first));
        (from.unwrap_or(Seq::new(1)), after.map_or(Seq::MAX, |file| file.first.previous()))
    }

    /// The names of the files that have a block from `from` to `to`, or its certificate or hash. Each set's
    /// base and `*.places` files are named whether they exist or not.
    pub(super) fn names_for(&self, (from, to): (Seq, Seq)) -> impl Iterator<Item = String> {
        let files = self.files.iter().filter(move |file| file.reach <= to && file.last >= from);
        files.flat_map(|file| {
            let names = [base::NAME.to_owned(), places::name_of(file.number), name_of(file.number)];
            names.map(|name| name + &file.suffix)
        })
    }

    /// The height and hash of the last block of `file`, or of the highest one that can be read.
    fn top_of(&self, file: &File) -> io::Result<Option<(Seq, Digest)>> {
        let set = Suffixed(&self.disk, &file.suffix);
        let hash = match file.end {
            End::Known(hash) => Some(hash),
            End::Sealed(head) => head.last_hash(&set, self.ledger)?,
        };
        if let Some(hash) = hash {
            return Ok(Some((file.last, hash)));
        }
        let later = Vec::from_iter(numbers_on(&set)?.into_iter().filter(|number| *number > file.number));
        last_of(&set, (self.ledger, file.number), &later, self.anchor)
    }

    fn found(&self, at: usize) -> io::Result<Arc<Found>> {
        let (mut cached, file) = (self.cached.borrow_mut(), &self.files[at]);
        let held = cached.iter().position(|(other, _)| *other == at).and_then(|place| cached.remove(place));
        let found = match held {
            Some((_, found)) => found,
            None => {
                let set = Suffixed(&self.disk, &file.suffix);
                Arc::new(Found::in_likely_intact_file(&set, (self.ledger, file.number), self.top_of(file)?)?)
            }
        };
        cached.truncate(CACHED_FILES - 1);
        cached.push_front((at, found.clone()));
        Ok(found)
    }

    fn entry(&self, height: Seq, is_block: bool) -> io::Result<Option<Entry>> {
        for (at, file) in self.files.iter().enumerate() {
            if height < (if is_block { file.first } else { file.reach }) || height > file.last {
                continue;
            }
            let (found, set) = (self.found(at)?, Suffixed(&self.disk, &file.suffix));
            let place = if is_block { &found.blocks } else { &found.certificates }.get(&height);
            let read = place.map(|place| read_entry(&set, self.ledger, *place)).transpose();
            if let Some(entry) = unless_damaged(read)? {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    /// The block at `height`, unless its batch or results are not those that its header names.
    pub fn block(&self, height: Seq) -> io::Result<Option<StoredBlock>> {
        Ok(match self.entry(height, true)? {
            Some(Entry::Block(stored)) if matches_header(&stored) => Some(stored),
            _ => None,
        })
    }

    /// The own certificate of the block at `height`.
    pub fn certificate(&self, height: Seq) -> io::Result<Option<BlockCertificate>> {
        Ok(match self.entry(height, false)? {
            Some(Entry::Certificate(certificate)) => Some(certificate),
            _ => None,
        })
    }

    /// The heights of the blocks from `from` on, in order within each set. Skips unreadable files.
    pub(crate) fn heights_from(&self, from: Seq) -> impl Iterator<Item = Seq> {
        let files = (0..self.files.len()).filter(move |at| self.files[*at].last >= from);
        let found = files.filter_map(|at| self.found(at).ok());
        found.flat_map(move |found| Vec::from_iter(found.blocks.range(from..).map(|(height, _)| *height)))
    }

    /// The lowest block from `from` on that has a certificate of its own.
    pub(crate) fn next_certified(&self, from: Seq) -> io::Result<Option<(Header, BlockCertificate)>> {
        for height in self.heights_from(from) {
            if let Some((stored, certificate)) = self.block(height)?.zip(self.certificate(height)?) {
                return Ok(Some((stored.block.header, certificate)));
            }
        }
        Ok(None)
    }

    /// The block at `height` with its proof (M8), as a peer would send it. `logged` is a certificate from
    /// the log, which a power cut may have kept from reaching the block files.
    pub fn certified_block(
        &self,
        height: Seq,
        logged: Option<&BlockCertificate>,
        most_links: u64,
    ) -> io::Result<Option<CertifiedBlock>> {
        let Some(StoredBlock { block, .. }) = self.block(height)? else { return Ok(None) };
        let mut links = Vec::new();
        for top in (0..=most_links).map(|count| height.plus(count)) {
            let of_log = || logged.filter(|logged| logged.height == top).cloned();
            if let Some(certificate) = self.certificate(top)?.or_else(of_log) {
                return Ok(Some(CertifiedBlock { block, links, certificate }));
            }
            let Some(next) = self.block(top.next())? else { break };
            links.push(next.block.header);
        }
        Ok(None)
    }

    /// Answers a request for old blocks as a peer would.
    pub fn answer(&self, wanted: &Wanted) -> io::Result<Vec<OldBlock>> {
        let (mut answer, mut bytes) = (Vec::new(), 0);
        for height in (wanted.lowest.get()..=wanted.top.get()).rev().take(ANSWER_BLOCKS).map(Seq::new) {
            let Some(stored) = self.block(height)? else {
                answer.extend(self.bases.iter().find(|base| base.header.height == height).map(|base| {
                    let block = Block { header: base.header.clone(), batch: None };
                    let stored = StoredBlock { block, results: Vec::new() };
                    OldBlock { stored, is_whole: false, certificate: Some(base.certificate.clone()) }
                }));
                break;
            };
            if bytes >= ANSWER_BYTES {
                break;
            }
            bytes += quorate_codec::encoded_len(&stored);
            answer.push(OldBlock { stored, is_whole: true, certificate: self.certificate(height)? });
        }
        Ok(answer)
    }

    /// Removes the files that have only blocks below `wanted`.
    pub fn remove_below(&mut self, wanted: Seq) -> io::Result<()> {
        self.remove(|_, file| file.last < wanted)
    }

    /// Removes the files of which `store` has the same blocks, as far as they are not below `wanted`.
    /// Only the store's blocks up to `durable` count.
    pub fn remove_spare(&mut self, store: &BlockStore<D>, wanted: Seq, durable: Seq) -> io::Result<()> {
        let is_whole = store.damaged_files().is_empty();
        let has = |(height, hash)| matches!(store.header(height), Ok(Some(own)) if header_hash(&own) == hash);
        self.remove(|kept, file @ &File { reach, first, last, .. }| {
            let is_same = || kept.top_of(file).is_ok_and(|top| top.is_none_or(has));
            let is_covered = is_whole && store.first() <= reach.max(wanted);
            last <= durable && (last < wanted || (is_covered && (last < first || is_same())))
        })
    }

    fn remove(&mut self, is_spare: impl Fn(&Self, &File) -> bool) -> io::Result<()> {
        for at in (0..self.files.len()).rev() {
            if !is_spare(self, &self.files[at]) {
                continue;
            }
            self.cached.get_mut().clear();
            let File { suffix, number, .. } = self.files.remove(at);
            let base = self.files.iter().all(|file| file.suffix != suffix).then(|| base::NAME.to_owned());
            for name in base.into_iter().chain([places::name_of(number), name_of(number)]) {
                match self.disk.remove(&(name + &suffix)) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    removed => removed?,
                }
            }
        }
        Ok(())
    }
}

/// The height and hash of the block before the `later` files, or else of the highest readable block in `file`.
fn last_of(
    disk: &impl Disk,
    file: (LedgerId, u64),
    later: &[u64],
    anchor: Option<(Seq, Digest)>,
) -> io::Result<Option<(Seq, Digest)>> {
    for number in later {
        if let Some(parent) = parent_of(disk, (file.0, *number))? {
            return Ok(Some(parent));
        }
    }
    let Some((height, place)) = Found::in_likely_intact_file(disk, file, anchor)?.blocks.pop_last() else {
        return Ok(None);
    };
    Ok(match unless_damaged(read_entry(disk, file.0, place).map(Some))? {
        Some(Entry::Block(stored)) => Some((height, header_hash(&stored.block.header))),
        _ => None,
    })
}
