//! The simulated disks of one replica, for simulations and tests.

use crate::simulated::SimulatedDisk;
use quorate_ledger::MemoryStateStore;

/// The data of a replica that outlives its process.
#[derive(Clone, Debug, Default)]
pub struct SimulatedDisks {
    pub log: SimulatedDisk,
    pub blocks: SimulatedDisk,
    pub state: MemoryStateStore,
    pub transfer: SimulatedDisk,
    pub handovers: SimulatedDisk,
}

impl SimulatedDisks {
    /// A copy of the disks, including unsynced writes.
    pub fn fork(&self) -> Self {
        Self {
            log: self.log.fork(),
            blocks: self.blocks.fork(),
            state: self.state.clone(),
            transfer: self.transfer.fork(),
            handovers: self.handovers.fork(),
        }
    }

    /// The disks that a power cut can damage. The state store is left out, since its commits are
    /// atomic and durable at once.
    pub fn files(&self) -> [&SimulatedDisk; 4] {
        [&self.log, &self.blocks, &self.transfer, &self.handovers]
    }

    /// Cuts the power: every write that was not synced is lost.
    pub fn lose_unsynced_writes(&self) {
        self.files().into_iter().for_each(|disk| disk.crash(|_| 0));
    }
}
