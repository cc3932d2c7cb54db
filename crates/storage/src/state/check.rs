//! Checks the files of the state store in small steps, while the replica uses them (D4).

use super::StateStore;
use super::manifest::Manifest;
use crate::index::RunCheck;
use quorate_ledger::tree::PageCheck;
use std::io;

/// One pass over the state store: the manifest, the pages in use, and then the index files.
#[derive(Debug, Default)]
pub struct StateCheck {
    has_begun: bool,
    pages: PageCheck,
    runs: RunCheck,
    is_done: bool,
}

impl StateCheck {
    /// Whether the pass is over.
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Whether the pass has found everything but the index intact.
    pub fn has_reached_index(&self) -> bool {
        self.pages.is_done()
    }

    /// Reads about `max_bytes` more of `store`, and verifies the checksums. Holds no lock while it
    /// reads. Returns how many bytes it has read.
    ///
    /// # Errors
    /// If the disk fails, or the store is damaged ([`super::is_damage`]).
    pub fn step(&mut self, store: &StateStore, max_bytes: u64) -> io::Result<u64> {
        if !std::mem::replace(&mut self.has_begun, true) {
            Manifest::read(&store.folder)?;
        }
        if !self.pages.is_done() {
            let tree = store.stored().map_or_else(|| store.empty.clone(), |(state, _)| state.tree);
            return self.pages.step(&tree, max_bytes);
        }
        let bytes = store.index.check_step(&mut self.runs, max_bytes)?;
        self.is_done = bytes == 0;
        Ok(bytes)
    }
}
