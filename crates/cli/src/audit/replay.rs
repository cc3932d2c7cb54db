//! Re-executes the blocks of a ledger. The state is stored in temporary files, so it need not
//! fit in memory.

use super::Cause;
use quorate_crypto::HashedBatch;
use quorate_ledger::tree::{PageLog, TreeSizes};
use quorate_ledger::{Machine, applications};
use quorate_proof::TrustRoot;
use quorate_sql::Scratch;
use quorate_types::Header;
use std::io;
use std::sync::Arc;

pub(super) struct Replay {
    pub(super) machine: Machine,
    scratch: Arc<Scratch>,
}

impl Replay {
    pub(super) fn new(trust: &TrustRoot) -> Result<Self, Cause> {
        let (scratch, empty) = Scratch::with_sizes(TreeSizes::default());
        let machine = Machine::genesis_in(trust.genesis(), applications(), &empty)
            .map_err(|error| Cause::Genesis(error.to_string()))?;
        Ok(Self { machine, scratch })
    }

    /// Executes `batch` as the next block. Returns whether the resulting header equals `header`.
    pub(super) fn gives(&mut self, header: &Header, batch: Option<Arc<HashedBatch>>) -> io::Result<bool> {
        let executed = self.machine.try_execute(header.height, batch)?;
        if let Some(saved) = self.machine.take_checkpoint(header.height.previous())? {
            self.scratch.release(0..saved.tree.addresses().start)?;
        }
        Ok(executed.header == *header)
    }
}
