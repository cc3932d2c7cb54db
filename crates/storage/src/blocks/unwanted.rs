//! Finds out from a store's files which old blocks its replica does without. The replica may be running.

use super::old::unless_damaged;
use super::places::Head;
use super::{Entry, KeptBlocks, Retention, Unwanted, numbers_on, read_base, read_entry, read_given_up};
use crate::disk::{Disk, Suffixed};
use quorate_types::{LedgerId, Seq};
use std::io;

fn in_use<D: Disk>(disk: &D, ledger: LedgerId) -> io::Result<KeptBlocks<Suffixed<'_, D>>> {
    KeptBlocks::with_suffixes(Suffixed(disk, ""), ledger, None, vec![String::new()])
}

/// The height of the last block on `disk`, or of the base if there is none. Reads no sealed file.
///
/// # Errors
/// If the disk fails.
pub fn last_height<D: Disk>(disk: &D, ledger: LedgerId) -> io::Result<Seq> {
    let base = unless_damaged(read_base(disk, ledger))?.map_or(Seq::ZERO, |base| base.header.height);
    Ok(in_use(disk, ledger)?.extent().map_or(base, |(_, last)| last))
}

impl Unwanted {
    /// The blocks that a replica with `retention` and the store on `disk` does without. `opening` is the
    /// height of a reopening, or zero.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn read<D: Disk>(disk: &D, ledger: LedgerId, retention: Retention, opening: Seq) -> io::Result<Self> {
        let given_up = read_given_up(disk, ledger)?;
        if retention.least_blocks().is_none() {
            return Ok(Self { pruned: opening, given_up });
        }
        let base = unless_damaged(read_base(disk, ledger))?.map(|base| base.header);
        let sealed =
            Vec::from_iter(numbers_on(disk)?.into_iter().filter_map(|file| Head::read(disk, ledger, file)));
        let blocks = in_use(disk, ledger)?;
        let time_of = |height: Seq| {
            if let Some(base) = base.as_ref().filter(|base| base.height == height) {
                return Ok(Some(base.time.0));
            }
            let Some(head) = sealed.iter().find(|head| (head.first..=head.last()).contains(&height)) else {
                return Ok(blocks.block(height)?.map(|stored| stored.block.header.time.0));
            };
            let places = head.locations_from(disk, ledger, height);
            let entry = places.and_then(|places| read_entry(disk, ledger, places[0].block));
            Ok(match unless_damaged(entry.map(Some))? {
                Some(Entry::Block(stored)) => Some(stored.block.header.time.0),
                _ => None,
            })
        };
        let below = base.as_ref().map_or(Seq::ZERO, |base| base.height);
        let tip = blocks.extent().map_or(below, |(_, last)| last);
        Ok(Self { pruned: retention.last_unwanted((below, tip), time_of)?.max(opening), given_up })
    }
}
