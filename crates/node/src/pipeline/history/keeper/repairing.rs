//! Closes gaps: mends damaged files, and adds blocks below the first one (D8). Blocks that were given up are
//! still welcome, so this goes on for them too.

use super::{HistoryKeeper, LOOK_INTERVAL};
use crate::pipeline::channel::lock;
use crate::pipeline::disk_space::{free_and_size, least_free};
use crate::pipeline::history::BYTES_PER_SECOND;
use crate::pipeline::history::gap::Obstacle;
use quorate_crypto::header_hash;
use quorate_pbft::Phase;
use quorate_storage::RealDisk;
use quorate_storage::blocks::{self, Extended, Keeper, KeptBlocks, Mended, Supplied};
use quorate_types::Seq;
use std::sync::atomic::Ordering;
use std::time::Instant;

/// How one step of a repair has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Further,
    /// Nobody who was asked has supplied a block. `all_lack` says that every other member has answered.
    Lacks {
        all_lack: bool,
    },
    /// The step could not be taken now.
    PutOff,
}

impl HistoryKeeper {
    /// The blocks that are on this disk, but not in the store.
    pub(super) fn local_blocks(&self) -> impl Iterator<Item = &KeptBlocks<RealDisk>> {
        self.own.kept.iter().chain(self.supplied.as_ref().map(|supplied| &supplied.blocks))
    }

    /// Returns whether the operator has just supplied blocks.
    pub(super) fn look_for_supply(&mut self) -> bool {
        if self.supplied.is_some() {
            return false;
        }
        let Ok(folder) = self.shared.directory.with(|directory| directory.blocks()) else { return false };
        let open = |_: &mut _, keeper: &mut Self| {
            let base = keeper.with_store(|store| Ok(store.base().map(|base| base.header.clone())))?;
            let anchor = base.map(|header| (header.height, header_hash(&header)));
            Supplied::open(&folder, keeper.shared.trust.ledger(), anchor)
        };
        self.supplied = self.work(BYTES_PER_SECOND, open).flatten();
        self.supplied.is_some()
    }

    /// Tries to close each gap, and returns whether that has led anywhere.
    pub(super) fn repair(&mut self) -> bool {
        // A block proves the one before it, so the newest file comes first.
        let files = Vec::from_iter(self.gap.damaged.keys().rev().copied());
        let mut steps = Vec::from_iter(files.into_iter().map(|file| self.mend(file)));
        steps.extend(self.extend());
        let is_further = steps.contains(&Step::Further);
        let obstacle = match std::mem::take(&mut self.lacks_room) {
            true => Some(Obstacle::NoRoom),
            false => steps.contains(&Step::Lacks { all_lack: true }).then_some(Obstacle::NoSource),
        };
        let obstacle = obstacle.filter(|_| !is_further);
        if std::mem::replace(&mut self.obstacle, obstacle) != obstacle {
            self.log_obstacle();
        }
        let goes_on = is_further || (steps.contains(&Step::PutOff) && self.may_need_supply());
        self.tidy_supply(!goes_on);
        let _ = self.look();
        is_further
    }

    fn log_obstacle(&self) {
        let first = self.gap.first;
        match self.obstacle {
            Some(Obstacle::NoRoom) => {
                tracing::warn!(
                    event = "repair_paused",
                    "the repair of old blocks has paused until the disk has more room"
                );
            }
            Some(Obstacle::NoSource) if self.gap.missing() > 0 => {
                tracing::warn!(event = "blocks_unavailable", %first, "no other member has the blocks below {first}: see quorate why");
            }
            _ => {}
        }
    }

    fn may_need_supply(&self) -> bool {
        let top = self.gap.first.previous();
        let has_top =
            self.supplied.as_ref().is_some_and(|supplied| supplied.blocks.unbroken_from(top) <= top);
        has_top || !self.gap.damaged.is_empty()
    }

    /// Removes the supplied files that the store has taken, or all of them if they lead no further.
    fn tidy_supply(&mut self, is_spent: bool) {
        let Some(mut supplied) = self.supplied.take() else { return };
        let tidy = |_: &mut _, keeper: &mut Self| match is_spent {
            true => supplied.remove().map(|()| None),
            false => keeper.with_store(|store| supplied.remove_taken(store)).map(|()| Some(supplied)),
        };
        self.supplied = self.work(BYTES_PER_SECOND, tidy).flatten();
    }

    fn mend(&mut self, file: u64) -> Step {
        match self.work(BYTES_PER_SECOND, |disk, keeper| blocks::mend(disk, keeper, file)) {
            Some(Mended::Whole { fetched }) => {
                tracing::info!(
                    event = "blocks_mended",
                    file,
                    fetched,
                    "block file {file} is whole again; blocks from peers: {fetched}"
                );
                Step::Further
            }
            Some(Mended::Lacks { height, .. }) if height <= self.gap.unwanted.given_up => {
                Step::Lacks { all_lack: false }
            }
            Some(Mended::Lacks { height, lost }) => {
                tracing::warn!(event = "blocks_unavailable", file, %height, lost, "no peer has supplied block {height}; unreadable blocks in block file {file}: {lost}");
                Step::Lacks { all_lack: self.all_lack }
            }
            None => Step::PutOff,
        }
    }

    /// Adds one file of the missing blocks below the first one, if there are any.
    fn extend(&mut self) -> Option<Step> {
        let (wanted, first) = (self.gap.unwanted.pruned.next(), self.gap.first);
        if first <= wanted {
            return None;
        }
        let knows_room = self.shared.is_disk_measured.load(Ordering::Acquire);
        // A replica that is catching up may install a state, which drops all its blocks.
        if !knows_room || self.shared.status().phase == Phase::CatchingUp {
            self.shared.history.wait(Instant::now() + LOOK_INTERVAL, |_| false);
            return Some(Step::Further);
        }
        if !self.has_room_below(first) {
            self.lacks_room |= self.gap.missing() > 0;
            return Some(Step::PutOff);
        }
        *lock(&self.shared.history.committing) = Seq::ZERO;
        let extended = self.work(BYTES_PER_SECOND, |disk, keeper| blocks::extend(disk, keeper, wanted));
        if self.look().is_ok() && self.gap.first < first {
            let first = self.gap.first;
            tracing::info!(event = "blocks_fetched", %first, "this replica has fetched old blocks, and has the blocks from {first} on");
        }
        Some(match extended {
            Some(Extended::Further) => Step::Further,
            Some(Extended::Lacks) => Step::Lacks { all_lack: self.all_lack && self.gap.missing() > 0 },
            None => Step::PutOff,
        })
    }

    /// Whether the disk has room for the blocks below `first`. Those that are on it already add nothing. Blocks
    /// from peers stop at the warning about the disk, unless they lead down to such blocks: then they may take
    /// half of the space that is left at the warning.
    fn has_room_below(&self, first: Seq) -> bool {
        let top = first.previous();
        if self.local_blocks().any(|local| local.unbroken_from(top) <= top) {
            return true;
        }
        let space = self.shared.directory.with(|directory| free_and_size(directory.path()));
        let (free, size) = space.ok().and_then(Result::ok).unwrap_or_default();
        if self.local_blocks().filter_map(KeptBlocks::extent).any(|(lowest, _)| lowest < first) {
            free >= least_free(size) / 2
        } else {
            free >= least_free(size) && self.shared.disk_alarm().is_none()
        }
    }
}
