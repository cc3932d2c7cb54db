//! Says why this replica lacks a block (D8). Every route of the API asks here, so that one state has one answer.

use super::gap::Obstacle;
use crate::pipeline::channel::lock;
use crate::pipeline::shared::{Closed, Shared};
use quorate_api::v1;
use quorate_pbft::{Phase, ReplicaStatus};
use quorate_storage::blocks::{Absence, Unwanted};
use quorate_types::Seq;

impl Shared {
    /// The old blocks that this replica does without, if its last block is `tip`.
    pub(super) fn unwanted(&self, tip: Seq) -> Unwanted {
        let opening = self.opening().unwrap_or_default();
        let mail = lock(&self.history.mail);
        Unwanted {
            pruned: mail.retention.unwanted_up_to(tip, mail.last_old).max(opening),
            ..mail.gap.unwanted
        }
    }

    /// Whether the ledger may have committed blocks long ago that this replica has yet to execute.
    pub(crate) fn is_behind(&self, status: &ReplicaStatus) -> bool {
        let known = status.stable_checkpoint.max(self.trust.members().after());
        match status.phase {
            _ if self.is_sealed => false,
            Phase::Halted => false,
            Phase::Starting | Phase::CatchingUp => true,
            Phase::Learner if status.executed == Seq::ZERO => true,
            _ => status.installing || status.executed < known,
        }
    }

    /// The oldest block that a node serves if its block files begin at `first`. An opening is in no
    /// file, and is served as long as the block after it.
    pub(crate) fn oldest_served(&self, first: Seq) -> Seq {
        self.opening().filter(|opening| opening.next() == first).unwrap_or(first)
    }

    /// The oldest block that this replica has or awaits.
    pub(crate) fn oldest_kept(&self) -> Result<Seq, Closed> {
        let (first, tip) = self.blocks.with(|blocks| (blocks.first(), blocks.tip()))?;
        Ok(self.oldest_served(first.min(self.unwanted(tip).first_wanted())))
    }

    /// Why this replica cannot read the block at `height`. `None` if the ledger has no such block yet, as far
    /// as the replica knows.
    pub(crate) fn absence(&self, height: Seq) -> Result<Option<Absence>, Closed> {
        let is_behind = self.is_behind(&self.status());
        let (first, tip) = self.blocks.with(|blocks| (blocks.first(), blocks.tip()))?;
        if height > tip || height == Seq::ZERO {
            return Ok(is_behind.then_some(Absence::OnItsWay));
        }
        let unwanted = self.unwanted(tip);
        Ok(Some(if height >= first {
            // A damaged file is mended even if retention could remove it.
            Unwanted { pruned: Seq::ZERO, ..unwanted }.absence(height)
        } else if height == self.oldest_served(unwanted.first_wanted()) {
            Absence::OnItsWay
        } else {
            unwanted.absence(height)
        }))
    }

    /// Why this replica may lack a block whose height is unknown, because the index lacks its transactions or
    /// topic entries. `None` if the index has all that has ever executed.
    pub(crate) fn absence_from_index(&self) -> Result<Option<Absence>, Closed> {
        if self.needs_repair() || self.is_indexing() || self.is_behind(&self.status()) {
            return Ok(Some(Absence::OnItsWay));
        }
        // The newest block that is missing is the last to be pruned or given up.
        let (damaged, first) = self.blocks.with(|blocks| {
            (blocks.damaged_files().last().map(|file| blocks.heights_in(*file).1), blocks.first())
        })?;
        let newest = damaged.unwrap_or_else(|| self.oldest_served(first).previous());
        if newest == Seq::ZERO { Ok(None) } else { self.absence(newest) }
    }

    /// The highest block that the operator has given up.
    pub(crate) fn last_given_up(&self) -> Seq {
        lock(&self.history.mail).gap.unwanted.given_up
    }

    /// What this replica has and wants, for the check of a change of members.
    pub(crate) fn history_status(&self, status: &ReplicaStatus) -> v1::History {
        let behind = self.is_behind(status).then_some((status.executed.next(), Seq::MAX));
        let mail = lock(&self.history.mail);
        let lacking = mail.gap.damaged.values().copied().chain(behind);
        v1::History {
            first_block: mail.gap.first.get(),
            first_wanted: mail.gap.unwanted.first_wanted().get(),
            lacking: lacking
                .map(|(first, last)| v1::BlockRange { first: first.get(), last: last.get() })
                .collect(),
            obstacle: mail.obstacle.map_or("", Obstacle::name).to_owned(),
        }
    }
}
