//! Takes block files that were set aside back into the store, under their numbers and unread (D9).
//! The store's base proves their last block, and that block all the others.

use super::aside::sets_among;
use super::base::Base;
use super::draft::{self, Draft, NEW_FILE, with_drafts};
use super::location::BlockLocation;
use super::old::{Keeper, Wanted, unless_damaged};
use super::places::{self, Head};
use super::search::parent_of;
use super::{Entry, name_of, numbers_on, read_entry};
use crate::disk::{Disk, Suffixed};
use quorate_crypto::header_hash;
use quorate_types::{LedgerId, Seq};
use std::io;

/// Sealed files of one set that follow each other.
pub(super) struct KeptRun {
    ledger: LedgerId,
    suffix: String,
    /// The oldest comes first. The last one has a block.
    heads: Vec<Head>,
}

impl KeptRun {
    /// Among the files that fit below `base` and have blocks from `wanted` on, the run that ends highest.
    pub(super) fn below<D: Disk>(
        disk: &D,
        (ledger, base): (LedgerId, &Base),
        wanted: Seq,
    ) -> io::Result<Option<Self>> {
        let mut runs = Vec::new();
        for suffix in sets_among(&disk.list()?).into_values() {
            let (set, mut heads) = (Suffixed(disk, &suffix), Vec::<Head>::new());
            // One number stays free for late certificates.
            for file in numbers_on(&set)?.into_iter().rev().filter(|file| file + 1 < base.first_file) {
                let head = Head::read(&set, ledger, file).filter(|head| head.last() >= wanted);
                match (head, heads.last()) {
                    (Some(head), Some(next)) if head.last().next() == next.first => heads.push(head),
                    (_, Some(_)) => break,
                    (head, None) => {
                        heads.extend(head.filter(|head| head.count > 0 && head.last() <= base.header.height));
                    }
                }
            }
            heads.reverse();
            runs.extend((!heads.is_empty()).then_some(Self { ledger, suffix, heads }));
        }
        Ok(runs.into_iter().max_by_key(Self::last))
    }

    fn top(&self) -> Head {
        self.heads[self.heads.len() - 1]
    }

    /// The height of the last block.
    pub(super) fn last(&self) -> Seq {
        self.top().last()
    }

    /// Puts the files below `old`, the store's base, whose height must be that of their last block.
    /// Returns `false` if they do not fit. The set stays as it is.
    pub(super) fn rejoin<D: Disk>(
        &self,
        disk: &mut D,
        keeper: &mut impl Keeper<D>,
        old: &Base,
    ) -> io::Result<bool> {
        let last = self.top().last_hash(&Suffixed(disk, &self.suffix), self.ledger)?;
        if last != Some(header_hash(&old.header)) {
            return Ok(false);
        }
        let Some((from, base)) = self.find_base(disk, keeper)? else { return Ok(false) };
        let Some(heads) = with_drafts(disk, |disk| self.link(disk, &self.heads[from..], old))? else {
            return Ok(false);
        };
        disk.sync_directory()?;
        // The index must say on the disk which of these blocks it lacks.
        keeper.store_index()?;
        // Only a change of the base removes the links.
        keeper.with_store(
            |store| if store.base() == Some(old) { store.begin_with(heads, base) } else { Ok(()) },
        )?;
        Ok(true)
    }

    /// The position of the oldest file with which the store can begin, and the base before that file.
    fn find_base<D: Disk>(
        &self,
        disk: &D,
        keeper: &mut impl Keeper<D>,
    ) -> io::Result<Option<(usize, Option<Base>)>> {
        for (at, head) in self.heads.iter().enumerate() {
            if head.first == Seq::new(1) {
                return Ok(Some((at, None)));
            }
            let first_file = head.end.file;
            let parent = parent_of(&Suffixed(disk, &self.suffix), (self.ledger, first_file))?;
            let Some((top, hash)) = parent.filter(|(top, _)| top.next() == head.first) else { continue };
            let wanted = Wanted { top, lowest: top, hash: Some(hash), is_for_certificate: true };
            if let Some(block) = keeper.fetch(&wanted)?.into_iter().flatten().next()
                && let Some(certificate) = block.certificate
            {
                return Ok(Some((
                    at,
                    Some(Base { header: block.stored.block.header, certificate, first_file }),
                )));
            }
        }
        Ok(None)
    }

    /// Gives the files of `heads` their old names, and returns their new heads. The certificates that
    /// lie in later files of the set go into one more file. `None` if a `*.places` file is damaged.
    fn link<D: Disk>(&self, disk: &mut D, heads: &[Head], old: &Base) -> io::Result<Option<Vec<Head>>> {
        let (ledger, top) = (self.ledger, self.top().end.file);
        let mut late = Draft::create(disk, NEW_FILE, (ledger, top + 1))?;
        let mut linked = Vec::with_capacity(heads.len() + 1);
        for head in heads {
            let file = head.end.file;
            disk.link(&(name_of(file) + &self.suffix), &name_of(file))?;
            if head.reach.file <= top && file < top {
                disk.link(&(places::name_of(file) + &self.suffix), &places::name_of(file))?;
                linked.push(*head);
                continue;
            }
            let locations = head.locations(&Suffixed(disk, &self.suffix), ledger);
            let Some(mut locations) = unless_damaged(locations.map(Some))? else { return Ok(None) };
            for (height, kept) in (head.first.get()..).map(Seq::new).zip(&mut locations) {
                self.move_certificate(disk, (height, kept), old, &mut late)?;
            }
            let head = Head::of(file, head.end.offset, head.first, &locations);
            head.write(disk, ledger, &locations)?;
            linked.push(head);
        }
        if late.length() > 0 {
            late.sync(disk)?;
            draft::replace(disk, late.file, late.file)?;
            let head = Head::of(late.file, late.length(), old.first(), &[]);
            head.write(disk, ledger, &[])?;
            linked.push(head);
        }
        Ok(Some(linked))
    }

    /// Adds the certificate of the block at `height` to `late`, unless it lies in a file that rejoins.
    fn move_certificate<D: Disk>(
        &self,
        disk: &mut D,
        (height, kept): (Seq, &mut BlockLocation),
        old: &Base,
        late: &mut Draft,
    ) -> io::Result<()> {
        let entry = match kept.certificate {
            Some(place) if place.file() < late.file => return Ok(()),
            _ if height == old.header.height => Some(Entry::Certificate(old.certificate.clone())),
            Some(place) => {
                unless_damaged(read_entry(&Suffixed(disk, &self.suffix), self.ledger, place).map(Some))?
            }
            None => None,
        };
        if let Some(entry) =
            entry.filter(|entry| matches!(entry, Entry::Certificate(own) if own.height == height))
        {
            late.add(disk, &entry)?;
        }
        kept.certificate = late.certificates.get(&height).copied();
        Ok(())
    }
}
