//! Tells from the times in the headers which blocks are old enough to go, and how fast the store grows.
//! All times are ledger time (N11), in milliseconds.

use super::BlockStore;
use super::old::unless_damaged;
use crate::disk::Disk;
use quorate_types::Seq;
use quorate_types::roles::DAY_MS;
use std::io;
use std::num::NonZeroU16;

/// Growth is the mean over this time, so that it includes a weekend.
const GROWTH_MS: u64 = 7 * DAY_MS;

/// Which blocks a replica keeps: those that either field wants, or all if both are `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// This many below the local checkpoint.
    pub blocks: Option<u64>,
    /// Those of this many days before the last block.
    pub days: Option<NonZeroU16>,
}

impl Retention {
    /// How many blocks below the local checkpoint stay, however old they are. `None` means all.
    pub fn least_blocks(self) -> Option<u64> {
        self.blocks.or(self.days.map(|_| 0))
    }

    /// The highest block that this retention is known not to want, or else zero. The arguments are those of
    /// [`Retention::last_old`].
    ///
    /// # Errors
    /// If `time_of` fails.
    pub fn last_unwanted(
        self,
        (base, tip): (Seq, Seq),
        time_of: impl FnMut(Seq) -> io::Result<Option<u64>>,
    ) -> io::Result<Seq> {
        Ok(self.unwanted_up_to(tip, self.last_old((base, tip), time_of)?))
    }

    /// Like [`Retention::last_unwanted`], if the result of [`Retention::last_old`] is at hand.
    pub fn unwanted_up_to(self, tip: Seq, last_old: Seq) -> Seq {
        self.least_blocks().map_or(Seq::ZERO, |retain| tip.minus(retain)).min(last_old)
    }

    /// The highest block from `base` to `tip` that is known to be older than `days`, or else zero.
    /// Without `days`, no block is too young to go, so the answer is [`Seq::MAX`]. `time_of` is
    /// [`BlockStore::time_of`], and is called about twice for each day that it keeps.
    ///
    /// A pause between two blocks counts as one day at most. It looks just like a clock that has leapt
    /// ahead, or like the end of a run of backdated blocks, and neither may wipe out the history.
    ///
    /// # Errors
    /// If `time_of` fails.
    pub fn last_old(
        self,
        (base, tip): (Seq, Seq),
        mut time_of: impl FnMut(Seq) -> io::Result<Option<u64>>,
    ) -> io::Result<Seq> {
        let Some(days) = self.days else { return Ok(Seq::MAX) };
        let Some(newest) = time_of(tip)? else { return Ok(Seq::ZERO) };
        // The time above `upper` is counted. Halve what lies below it until a part can hide no long pause.
        let (mut left, mut upper) = (u64::from(days.get()) * DAY_MS, (tip, newest));
        let mut lower = vec![time_of(base)?.map_or((Seq::ZERO, 0), |time| (base, time))];
        while let Some((height, time)) = lower.pop() {
            let span = upper.1.saturating_sub(time);
            if span > left.min(DAY_MS)
                && let Some(middle) = between(height, upper.0, &mut time_of)?
            {
                lower.extend([(height, time), middle]);
                continue;
            }
            let Some(rest) = left.checked_sub(span.min(DAY_MS)) else { return Ok(height) };
            (left, upper) = (rest, (height, time));
        }
        Ok(Seq::ZERO)
    }
}

/// The height and time of the block halfway between `low` and `high`, or of a later one if that is
/// unreadable.
fn between(
    mut low: Seq,
    high: Seq,
    mut time_of: impl FnMut(Seq) -> io::Result<Option<u64>>,
) -> io::Result<Option<(Seq, u64)>> {
    while high.above(low) > 1 {
        low = low.plus(high.above(low) / 2);
        if let Some(time) = time_of(low)? {
            return Ok(Some((low, time)));
        }
    }
    Ok(None)
}

/// What the ledger has lately added to a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Growth {
    /// The bytes of new blocks and certificates in a day.
    pub bytes_a_day: u64,
    /// The bytes for each of those blocks.
    pub bytes_a_block: u64,
    /// The bytes of all blocks and certificates in the store.
    pub stored_bytes: u64,
}

impl<D: Disk> BlockStore<D> {
    /// The time of the block at `height`, unless the store lacks its header or cannot read it.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn time_of(&self, height: Seq) -> io::Result<Option<u64>> {
        Ok(unless_damaged(self.header(height))?.map(|header| header.time.0))
    }

    /// The growth in the week up to `now`. It goes by the blocks' times, and not by their arrival, so
    /// catching up adds nothing to it. `None` if the first block is younger than a day.
    ///
    /// # Errors
    /// If the disk fails, or the location of a block is damaged.
    pub fn growth(&self, now: u64) -> io::Result<Option<Growth>> {
        let now = now.max(self.time_of(self.tip())?.unwrap_or(0));
        let span = self.time_of(self.first())?.map_or(0, |oldest| now.saturating_sub(oldest).min(GROWTH_MS));
        if span < DAY_MS {
            return Ok(None);
        }
        let (mut before, mut within) = (self.first(), self.tip().next());
        while let Some((height, time)) = between(before, within, |height| self.time_of(height))? {
            if time <= now - span {
                before = height;
            } else {
                within = height;
            }
        }
        let bytes = self.bytes_after(before)?;
        Ok(Some(Growth {
            bytes_a_day: bytes.saturating_mul(DAY_MS / 1_000) / (span / 1_000),
            bytes_a_block: bytes / self.tip().above(before).max(1),
            stored_bytes: self.bytes_after(Seq::ZERO)?,
        }))
    }
}

#[cfg(test)]
mod tests;
