//! Describes the blocks that a replica should have, but cannot read.

use quorate_types::Seq;

/// How the alarm about a gap begins. `quorate why` recognises the alarm by this text.
pub const HISTORY_GAP: &str = "its history has a gap";

/// How the error for a read of a damaged block begins. The command line recognises it by this text.
pub const BLOCK_DAMAGED: &str = "a block is damaged on this replica and is being fetched from its peers";

/// The most file numbers that the alarm lists.
const LISTED_FILES: usize = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Gap {
    /// The numbers of the damaged block files.
    pub(super) damaged: Vec<u64>,
    /// The lowest block that `retain-blocks` wants.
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
