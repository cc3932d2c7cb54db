//! The simulated disks of one replica, for simulations and tests.

use crate::simulated::SimulatedDisk;

/// A replica's persistent storage.
#[derive(Clone, Debug, Default)]
pub struct SimulatedDisks {
    pub log: SimulatedDisk,
    pub blocks: SimulatedDisk,
    pub state: SimulatedDisk,
    pub transfer: SimulatedDisk,
    pub handovers: SimulatedDisk,
}

impl SimulatedDisks {
    /// A copy of the disks, including unsynced writes.
    pub fn fork(&self) -> Self {
        Self {
            log: self.log.fork(),
            blocks: self.blocks.fork(),
            state: self.state.fork(),
            transfer: self.transfer.fork(),
            handovers: self.handovers.fork(),
        }
    }

    /// All disks.
    pub fn files(&self) -> [&SimulatedDisk; 5] {
        [&self.log, &self.blocks, &self.transfer, &self.handovers, &self.state]
    }

    /// Cuts the power: every write that was not synced is lost.
    pub fn lose_unsynced_writes(&self) {
        self.files().into_iter().for_each(|disk| disk.crash(|_| 0));
    }
}
