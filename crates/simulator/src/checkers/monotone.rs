//! Checks two properties (S10 and S12). First, a replica has executed all blocks up to its local
//! checkpoint. Second, its view, checkpoints and heights never decrease while its process runs.
//!
//! These numbers may decrease at a restart, which loses any progress that was not yet on disk.
//! `auditor.rs` checks the statements that a replica signs before and after a restart.

use super::Violation;
use quorate_pbft::ReplicaStatus;
use quorate_types::ReplicaId;
use std::collections::BTreeMap;

/// The last status of each process.
#[derive(Debug, Default)]
pub(crate) struct Monotone {
    last: BTreeMap<ReplicaId, (u64, ReplicaStatus)>,
}

impl Monotone {
    /// Checks the status of a member. `incarnation` is how many times the member has started.
    pub(crate) fn seen(&mut self, incarnation: u64, status: &ReplicaStatus) -> Result<(), Violation> {
        if status.local_checkpoint > status.executed {
            return Err(Violation {
                property: "S12 local checkpoint is executed",
                what: format!(
                    "{} has local checkpoint {} but has executed only up to {}",
                    status.me, status.local_checkpoint, status.executed
                ),
            });
        }
        let before = self.last.insert(status.me, (incarnation, *status));
        let Some((earlier, before)) = before else { return Ok(()) };
        let fell = |what: &str, from: u64, to: u64| {
            Err(Violation {
                property: "S10 monotone",
                what: format!("{what} of {} fell from {from} to {to}", status.me),
            })
        };
        if earlier != incarnation {
            return Ok(());
        }
        for (what, from, to) in [
            ("the view", before.view.get(), status.view.get()),
            ("the epoch", before.epoch.get(), status.epoch.get()),
            ("the local checkpoint", before.local_checkpoint.get(), status.local_checkpoint.get()),
            ("the stable checkpoint", before.stable_checkpoint.get(), status.stable_checkpoint.get()),
            ("the executed height", before.executed.get(), status.executed.get()),
            ("the committed height", before.committed.get(), status.committed.get()),
            ("the certified height", before.certified.get(), status.certified.get()),
        ] {
            if to < from {
                return fell(what, from, to);
            }
        }
        Ok(())
    }
}
