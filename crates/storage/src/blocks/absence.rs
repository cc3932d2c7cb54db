//! Says why a store lacks a block below its first one (D8). Nodes and backups both ask here.

use super::old::unless_damaged;
use super::{BlockStore, small_file};
use crate::disk::Disk;
use quorate_types::{LedgerId, Seq};
use std::io;

const GIVEN_UP: &str = "given-up";

/// Why a replica lacks an old block. Of two possible reasons, the greater one claims less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Absence {
    /// Its retention does not want the block, or a reopening has removed it.
    Pruned,
    /// Its operator has given the block up.
    GivenUp,
    /// It wants the block, and asks its peers until it has it.
    OnItsWay,
}

impl Absence {
    /// Whether waiting for the block is in vain.
    pub fn is_final(self) -> bool {
        self != Self::OnItsWay
    }
}

/// The old blocks that a replica does without.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unwanted {
    /// The highest block that retention does not want ([`Retention::last_unwanted`](super::Retention::last_unwanted)),
    /// or the opening of a reopened ledger if that is higher.
    pub pruned: Seq,
    /// The highest block that the operator has given up ([`read_given_up`]).
    pub given_up: Seq,
}

impl Unwanted {
    /// Why the replica lacks the block at `height`.
    pub fn absence(self, height: Seq) -> Absence {
        if height <= self.pruned {
            Absence::Pruned
        } else if height <= self.given_up {
            Absence::GivenUp
        } else {
            Absence::OnItsWay
        }
    }

    /// The lowest block that the replica wants.
    pub fn first_wanted(self) -> Seq {
        self.pruned.max(self.given_up).next()
    }
}

/// The highest block that the operator of the store on `disk` has given up, or zero. A damaged record
/// gives nothing up, so the alarm returns.
///
/// # Errors
/// If the disk fails.
pub fn read_given_up<D: Disk>(disk: &D, ledger: LedgerId) -> io::Result<Seq> {
    // A node asks every second, and the usual read lists the whole directory.
    let read = disk.read(GIVEN_UP).and_then(|_| small_file::read(disk, ledger, GIVEN_UP));
    match unless_damaged(read) {
        // Root's command gives the file to the node's user only after it has written it.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(Seq::ZERO),
        read => Ok(read?.unwrap_or_default()),
    }
}

/// Records durably that the replica does without the blocks up to `last`. The node may be running. It
/// still takes such blocks if it gets them.
///
/// # Errors
/// If the disk fails.
pub fn write_given_up<D: Disk>(disk: &mut D, ledger: LedgerId, last: Seq) -> io::Result<()> {
    small_file::write(disk, ledger, GIVEN_UP, &last)
}

impl<D: Disk> BlockStore<D> {
    /// The highest block that the store lacks or may be unable to read, or zero.
    pub fn last_lacking(&self) -> Seq {
        self.damaged_files().last().map_or(self.below_first(), |file| self.heights_in(*file).1)
    }

    /// See [`read_given_up`]. Takes the blocks that the store does not lack out of the record, so that their
    /// loss raises the alarm.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn given_up(&mut self) -> io::Result<Seq> {
        let (recorded, last) = (read_given_up(&self.disk, self.ledger)?, self.last_lacking());
        // An empty store does not know yet what it will lack.
        if recorded <= last || self.tip() == Seq::ZERO {
            return Ok(recorded);
        }
        write_given_up(&mut self.disk, self.ledger, last).map(|()| last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RealDisk;
    use crate::blocks::tests::LEDGER;

    #[test]
    fn the_stored_record_opens_for_its_own_ledger_only() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/ledgers/given-up");
        let disk = RealDisk::open(folder.as_ref()).unwrap();
        let ledger = "bb0d41e1a336f32768ed9ed14f67aff7149186b5a941d20d1e1bdd3ca49f341b".parse().unwrap();
        assert_eq!(read_given_up(&disk, ledger).unwrap(), Seq::new(17));
        assert_eq!(read_given_up(&disk, LEDGER).unwrap(), Seq::ZERO);
    }
}
