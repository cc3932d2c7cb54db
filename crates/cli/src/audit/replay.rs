//! Re-executes the blocks of a ledger. The state is stored in a temporary directory, so it need not
//! fit in memory.

use super::Cause;
use quorate_crypto::HashedBatch;
use quorate_ledger::tree::TreeSizes;
use quorate_ledger::{Machine, applications};
use quorate_proof::TrustRoot;
use quorate_storage::{RealDisk, StateStore};
use quorate_types::{Header, Seq};
use std::io;
use std::sync::Arc;

pub(super) struct Replay {
    pub(super) machine: Machine,
    store: StateStore,
    /// How many bytes have been written to `store` since its last commit.
    written: u64,
    _folder: tempfile::TempDir,
}

/// How many bytes to write between commits of the state store. A replay needs no durability and
/// commits only to free obsolete pages, so it can commit rarely.
const BYTES_PER_COMMIT: u64 = 64 << 20;

impl Replay {
    pub(super) fn new(trust: &TrustRoot) -> Result<Self, Cause> {
        let folder = tempfile::tempdir().map_err(Cause::Temporary)?;
        let open = |disk| StateStore::open(Arc::new(disk), trust.ledger(), TreeSizes::default());
        let store = RealDisk::open(folder.path()).and_then(open).map_err(Cause::Temporary)?;
        let machine = Machine::genesis_in(trust.genesis(), applications(), store.empty_tree())
            .map_err(|error| Cause::Genesis(error.to_string()))?;
        Ok(Self { machine, store, written: 0, _folder: folder })
    }

    /// Executes `batch` as the next block. Returns whether the resulting header equals `header`.
    pub(super) fn gives(&mut self, header: &Header, batch: Option<Arc<HashedBatch>>) -> io::Result<bool> {
        let executed = self.machine.try_execute(header.height, batch)?;
        self.written += self.store.take_written_bytes();
        let state = self.machine.take_checkpoint(header.height.previous())?;
        if let Some(state) = state.filter(|_| self.written >= BYTES_PER_COMMIT) {
            self.store.commit(state, None, Seq::ZERO)?;
            self.written = 0;
        }
        Ok(executed.header == *header)
    }
}
