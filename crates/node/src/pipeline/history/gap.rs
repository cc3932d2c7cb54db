//! Describes what is wrong with a replica's history, for its alarms.

use quorate_api::condition::alarm;
use quorate_api::v1::Alarm;
use quorate_types::Seq;
use std::fmt;
use std::time::Instant;

/// How the alarm about a gap begins. Released commands recognise the alarm by this text.
pub const HISTORY_GAP: &str = "its history has a gap";

/// The most file numbers that the alarm lists.
const LISTED_FILES: usize = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Gap {
    /// The numbers of the damaged block files.
    pub(super) damaged: Vec<u64>,
    /// The lowest block that `retain-blocks` wants, or that `retain-days` may want.
    pub(super) wanted: Seq,
    /// The first block of the store.
    pub(super) first: Seq,
    /// The index may lack the blocks up to this one.
    pub(super) unindexed: Seq,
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
        self.first.above(self.wanted)
    }

    /// How many blocks must still be fetched or indexed. See [`Gap::alarm`] for `are_gone`.
    pub(super) fn blocks(&self, are_gone: bool) -> u64 {
        self.unindexed.next().above(self.first) + if are_gone { 0 } else { self.missing() }
    }

    /// The warning for operators. `are_gone` says that every other member has answered that it
    /// lacks the missing blocks too. Nobody can then close that gap, so it raises no alarm.
    pub(super) fn alarm(&self, are_gone: bool, outlook: Option<String>) -> Option<String> {
        let mut parts = Vec::new();
        let listed: Vec<String> = self.damaged.iter().take(LISTED_FILES).map(u64::to_string).collect();
        match (listed.join(", "), self.damaged.len()) {
            (_, 0) => {}
            (file, 1) => parts.push(format!("block file {file} is damaged")),
            (files, ..=LISTED_FILES) => parts.push(format!("block files {files} are damaged")),
            (files, all) => {
                parts.push(format!("block files {files} and {} more are damaged", all - LISTED_FILES))
            }
        }
        if self.missing() > 0 && !are_gone {
            parts.push(format!("blocks {} to {} are missing", self.wanted, self.first.previous()));
        }
        if self.unindexed >= self.first {
            parts.push(format!("blocks {} to {} are not indexed yet", self.first, self.unindexed));
        }
        let outlook = outlook.map(|outlook| format!(" ({outlook})")).unwrap_or_default();
        (!parts.is_empty()).then(|| format!("{HISTORY_GAP}: {}{outlook}", parts.join(", and ")))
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
            let (wanted, first, unindexed) = (Seq::new(1), Seq::new(first), Seq::new(unindexed));
            let gap = Gap { damaged: Vec::new(), wanted, first, unindexed };
            let outlook = progress.observe(gap.blocks(false), start + Duration::from_secs(seconds));
            gap.alarm(false, outlook).map(|text| text[HISTORY_GAP.len()..].to_owned())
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
}
