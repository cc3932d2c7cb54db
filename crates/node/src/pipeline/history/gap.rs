//! Describes what is wrong with a replica's history, for its alarms.

use quorate_api::condition::alarm;
use quorate_api::v1::Alarm;
use quorate_types::Seq;
use std::fmt;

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
}

impl Gap {
    /// How many wanted blocks lie below the first one.
    pub(super) fn missing(&self) -> u64 {
        self.first.above(self.wanted)
    }

    /// The warning for operators. `are_gone` says that every other member has answered that it
    /// lacks the missing blocks too. Nobody can then close that gap, so it raises no alarm.
    pub(super) fn alarm(&self, are_gone: bool) -> Option<String> {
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
        (!parts.is_empty()).then(|| format!("{HISTORY_GAP}: {}", parts.join(", and ")))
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
