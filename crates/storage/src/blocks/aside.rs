//! Takes block files out of use without losing them (D9). The files of one occasion form a *set*, and
//! share a suffix. [`KeptBlocks`](super::KeptBlocks) reads them.

use super::places::{self, Head};
use super::{BlockStore, DAMAGE_MARK, base, flaws, number_of, remove_places};
use crate::disk::{Disk, replace_file};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// The suffix of a set, before its number.
const KEPT: &str = ".kept-";
/// The suffix of the only set that version 0.2.0 makes.
const UNNUMBERED: &str = ".damaged";
/// An empty file with this name and the suffix of a set exists while [`set_aside`] fills that set.
const MARK: &str = "setting-aside";

fn is_in_use(name: &str) -> bool {
    number_of(name).is_some() || name == base::NAME
}

/// Whether the file goes into a set. With its `*.places` file, a block file can rejoin the store unread.
fn goes_aside(name: &str) -> bool {
    is_in_use(name) || places::number_of(name).is_some_and(|file| places::name_of(file) == name)
}

/// The suffix of each set among the files with these `names`, by number.
pub(crate) fn sets_among(names: &[String]) -> BTreeMap<u32, String> {
    let set_of = |name: &String| {
        let (file, suffix) = name.split_at(name.rfind('.')?);
        let number = if suffix == UNNUMBERED { 0 } else { suffix.strip_prefix(KEPT)?.parse().ok()? };
        is_in_use(file).then(|| (number, suffix.to_owned()))
    };
    names.iter().filter_map(set_of).collect()
}

/// The highest number of a block file in any set.
pub(super) fn last_number_aside<D: Disk>(disk: &D) -> io::Result<u64> {
    Ok(disk.list()?.iter().filter_map(|name| number_of(name.rsplit_once('.')?.0)).max().unwrap_or(0))
}

/// Removes each `*.places` file of a set that lacks its block file, or is incomplete. A crash may leave
/// one, and so does version 0.3.0.
pub(super) fn remove_orphans<D: Disk>(disk: &mut D) -> io::Result<()> {
    let names = BTreeSet::from_iter(disk.list()?);
    let is_orphan = |name: &&String| {
        name.contains(&format!(".places{KEPT}")) && !names.contains(&name.replacen(".places", ".blk", 1))
    };
    names.iter().filter(is_orphan).try_for_each(|name| disk.remove(name))
}

fn new_suffix(names: &[String]) -> String {
    format!("{KEPT}{}", sets_among(names).last_key_value().map_or(1, |(last, _)| u64::from(*last) + 1))
}

/// Moves all block files on `disk`, and the base, into a new set. The file `disputed` stays in use,
/// since it records the heights at which this replica must not sign again. An interrupted call can be
/// repeated.
///
/// # Errors
/// If the disk fails.
pub fn set_aside<D: Disk>(disk: &mut D) -> io::Result<()> {
    if disk.list()?.iter().any(|name| name == DAMAGE_MARK) {
        remove_places(disk)?;
    }
    flaws::remove(disk)?;
    remove_orphans(disk)?;
    let names = disk.list()?;
    let mark = match names.iter().find(|name| name.starts_with(MARK)) {
        Some(mark) => mark.clone(),
        None if !names.iter().any(|name| is_in_use(name)) => return disk.sync_directory(),
        None => {
            let mark = MARK.to_owned() + &new_suffix(&names);
            disk.create(&mark, 0).and_then(|()| disk.sync_directory())?;
            mark
        }
    };
    let suffix = if mark == MARK { UNNUMBERED } else { &mark[MARK.len()..] };
    for name in names.iter().filter(|name| goes_aside(name)) {
        disk.rename(name, &format!("{name}{suffix}"))?;
    }
    disk.sync_directory()?;
    disk.remove(&mark)?;
    disk.sync_directory()
}

/// Whether a call of [`set_aside`] was interrupted.
pub(crate) fn is_being_set_aside<D: Disk>(disk: &D) -> io::Result<bool> {
    Ok(disk.list()?.iter().any(|name| name.starts_with(MARK)))
}

impl<D: Disk> BlockStore<D> {
    /// Whether any blocks are set aside.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn has_kept_blocks(&self) -> io::Result<bool> {
        Ok(last_number_aside(&self.disk)? > 0)
    }

    /// Makes a new set of the present blocks, so that they outlast [`BlockStore::restart_after`]. The
    /// store itself does not change, so a crash does no harm.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn keep_all(&mut self) -> io::Result<()> {
        if self.tip() < self.first() {
            return Ok(());
        }
        self.sync()?;
        let names = self.disk.list()?;
        let suffix = new_suffix(&names);
        for name in names.iter().filter(|name| goes_aside(name)) {
            self.disk.link(name, &format!("{name}{suffix}"))?;
        }
        let mut done = 0;
        for end in self.closed.iter().copied().chain(Some(self.end()).filter(|end| end.offset > 0)) {
            let blocks: Vec<_> = self.blocks.range(done..self.unsealed_up_to(end.file)).copied().collect();
            let head = Head::of(end.file, end.offset, self.last_sealed().next().plus(done as u64), &blocks);
            let name = places::name_of(end.file) + &suffix;
            replace_file(&mut self.disk, &name, &head.encode(self.ledger, &blocks))?;
            done += blocks.len();
        }
        self.disk.sync_directory()
    }
}
