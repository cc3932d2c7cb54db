//! Describes what is wrong with a replica's history, for its alarms.

use quorate_api::condition::{alarm, obstacle};
use quorate_api::v1::Alarm;
use quorate_storage::blocks::Unwanted;
use quorate_types::Seq;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Instant;

/// How the alarm about a gap begins.
const HISTORY_GAP: &str = "its history has a gap";

/// The most file numbers that the alarm lists.
const LISTED_FILES: usize = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Gap {
    /// The numbers of the damaged block files, each with the heights of its first and last block.
    pub(super) damaged: BTreeMap<u64, (Seq, Seq)>,
    pub(super) unwanted: Unwanted,
    /// The first block of the store.
    pub(super) first: Seq,
    /// The index may lack the blocks up to this one.
    pub(super) unindexed: Seq,
}

/// What keeps a replica from closing its gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    NoRoom,
    NoSource,
}

impl Obstacle {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::NoRoom => obstacle::NO_ROOM,
            Self::NoSource => obstacle::NO_SOURCE,
        }
    }

    fn text(self) -> &'static str {
        match self {
            Self::NoRoom => "the repair has paused until the disk has more room",
            Self::NoSource => "no other member has them",
        }
    }
}

/// Estimates when a gap will be closed, from how it has shrunk since it was largest.
#[derive(Default)]
pub(super) struct Progress {
    /// That size in blocks, and the time.
    largest: Option<(u64, Instant)>,
}

impl Progress {
    /// Notes that `left` blocks remain. Returns words for the alarm, once some are done.
    pub(super) fn observe(&mut self, left: u64, now: Instant) -> Option<String> {
        self.largest.take_if(|(largest, _)| left == 0 || left > *largest);
        let (all, began) = *self.largest.get_or_insert((left, now));
        let done = Some(all - left).filter(|done| *done > 0)?;
        let seconds = now.duration_since(began).as_millis() * u128::from(left) / u128::from(done) / 1_000;
        let time = match seconds {
            ..120 => format!("{} s", seconds.max(1)),
            120..7_200 => format!("{} min", seconds / 60),
            _ => format!("{} h", seconds / 3_600),
        };
        Some(format!("{} % repaired, about {time} left", u128::from(done) * 100 / u128::from(all)))
    }
}

impl Gap {
    /// How many wanted blocks lie below the first one.
    pub(super) fn missing(&self) -> u64 {
        self.first.above(self.unwanted.first_wanted())
    }

    /// How many blocks must still be fetched or indexed.
    pub(super) fn blocks(&self) -> u64 {
        self.unindexed.next().above(self.first) + self.missing()
    }

    /// The damaged files that the operator has not given up, each with its last block.
    pub(super) fn awaited_files(&self) -> impl Iterator<Item = (u64, Seq)> {
        let given_up = self.unwanted.given_up;
        let files = self.damaged.iter().map(|(file, (_, last))| (*file, *last));
        files.filter(move |(_, last)| *last > given_up || given_up == Seq::ZERO)
    }

    /// The warning for operators. `progress` comes from [`Progress::observe`].
    pub(super) fn alarm(&self, obstacle: Option<Obstacle>, progress: Option<String>) -> Option<Alarm> {
        let mut parts = Vec::new();
        let (files, mut ends): (Vec<u64>, Vec<Seq>) = self.awaited_files().unzip();
        let listed: Vec<String> = files.iter().take(LISTED_FILES).map(u64::to_string).collect();
        match (listed.join(", "), files.len()) {
            (_, 0) => {}
            (file, 1) => parts.push(format!("block file {file} is damaged")),
            (files, ..=LISTED_FILES) => parts.push(format!("block files {files} are damaged")),
            (files, all) => {
                parts.push(format!("block files {files} and {} more are damaged", all - LISTED_FILES))
            }
        }
        if self.missing() > 0 {
            let (from, to) = (self.unwanted.first_wanted(), self.first.previous());
            parts.push(format!("blocks {from} to {to} are missing"));
            ends.push(to);
        }
        if self.unindexed >= self.first {
            parts.push(format!("blocks {} to {} are not indexed yet", self.first, self.unindexed));
        }
        let outlook = obstacle.map(|obstacle| obstacle.text().to_owned()).or(progress);
        let outlook = outlook.map(|outlook| format!(" ({outlook})")).unwrap_or_default();
        let text = format!("{HISTORY_GAP}: {}{outlook}", parts.join(", and "));
        let last_height = ends.into_iter().max().unwrap_or_default().get();
        (!parts.is_empty()).then(|| Alarm { last_height, ..Alarm::new(alarm::HISTORY_GAP, text) })
    }
}

/// The alarm of a replica that has set blocks aside, and has yet to execute them again (D9).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeptAhead {
    /// The first of these blocks. The replica needs its peers to get there.
    pub(crate) from: u64,
    /// The last one.
    pub(crate) to: u64,
}

impl KeptAhead {
    pub(crate) fn alarm(self) -> Alarm {
        let Self { from, to } = self;
        let text = format!("it has yet to execute the blocks that it has set aside: {from} to {to}");
        Alarm { height: from, last_height: to, ..Alarm::new(alarm::KEPT_AHEAD, text) }
    }
}

/// The alarm of a replica whose peer has another certified block (P5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fork {
    /// The height of that block. The histories may have parted earlier.
    pub(crate) height: u64,
    /// The peer's name.
    pub(crate) peer: String,
}

impl Fork {
    pub(crate) fn alarm(&self) -> Alarm {
        Alarm { height: self.height, peer: self.peer.clone(), ..Alarm::new(alarm::FORK, self.to_string()) }
    }
}

impl fmt::Display for Fork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { height, peer } = self;
        write!(f, "there are two histories: its certified block {height} differs from that of {peer}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn the_alarm_says_what_is_left_and_how_long_that_takes() {
        let (mut progress, start) = (Progress::default(), Instant::now());
        let mut alarm = |first, unindexed, seconds| {
            let gap = Gap { first: Seq::new(first), unindexed: Seq::new(unindexed), ..Gap::default() };
            let outlook = progress.observe(gap.blocks(), start + Duration::from_secs(seconds));
            gap.alarm(None, outlook).map(|alarm| alarm.text[HISTORY_GAP.len()..].to_owned())
        };
        assert_eq!(alarm(1, 0, 0), None);
        assert_eq!(alarm(1_001, 1_000, 50).unwrap(), ": blocks 1 to 1000 are missing");
        // Blocks that rejoin the store still wait for the index.
        assert_eq!(alarm(1, 1_000, 51).unwrap(), ": blocks 1 to 1000 are not indexed yet");
        let quarter = ": blocks 1 to 750 are not indexed yet (25 % repaired, about 5 min left)";
        assert_eq!(alarm(1, 750, 150).unwrap(), quarter);
        assert_eq!(alarm(1, 0, 450), None);
        assert_eq!(alarm(1, 20, 500).unwrap(), ": blocks 1 to 20 are not indexed yet");
    }

    #[test]
    fn the_alarm_lasts_until_the_blocks_are_given_up() {
        let alarm = |pruned, given_up| {
            let unwanted = Unwanted { pruned: Seq::new(pruned), given_up: Seq::new(given_up) };
            let damaged = BTreeMap::from([(7, (Seq::new(41), Seq::new(60)))]);
            let gap = Gap { damaged, unwanted, first: Seq::new(41), unindexed: Seq::ZERO };
            let alarm = gap.alarm(Some(Obstacle::NoSource), None)?;
            Some((alarm.text[HISTORY_GAP.len()..].to_owned(), alarm.last_height))
        };
        let both = ": block file 7 is damaged, and blocks 11 to 40 are missing (no other member has them)";
        assert_eq!(alarm(10, 5), Some((both.to_owned(), 60)));
        assert_eq!(alarm(5, 10), Some((both.to_owned(), 60)));
        assert_eq!(alarm(0, 59).unwrap().0, ": block file 7 is damaged (no other member has them)");
        assert_eq!(alarm(0, 60), None);
    }
}
