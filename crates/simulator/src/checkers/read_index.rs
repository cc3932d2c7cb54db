//! Property X1: a quorum read sees every certified block. Take any q replicas, and let them report
//! their executed heights at the same moment. The highest report must be at least the certified
//! height, even if Byzantine replicas lie.

use super::Violation;
use quorate_pbft::ReplicaStatus;
use quorate_types::{BlockCertificate, Epoch, Members, ReplicaId, Seq};
use std::collections::{BTreeMap, BTreeSet};

/// Checks property X1. The checker tracks the highest certified block. A client may have seen that
/// block, so every up-to-date read must include it.
#[derive(Debug, Default)]
pub(crate) struct ReadIndex {
    certified: Seq,
}

impl ReadIndex {
    pub(crate) fn certified(&mut self, certificate: &BlockCertificate) {
        self.certified = self.certified.max(certificate.height);
    }

    /// Checks that a quorum read would see every certified block (property X1). `members` must hold
    /// the statuses of all members, taken at the same moment.
    pub(crate) fn seen(
        &self,
        sets: &BTreeMap<Epoch, Members>,
        faulty: &BTreeSet<ReplicaId>,
        members: &[ReplicaStatus],
        end: impl Fn(Epoch) -> Option<Seq>,
    ) -> Result<(), Violation> {
        let correct = members.iter().filter(|status| !faulty.contains(&status.me));
        for status in correct.filter(|status| status.may_serve_read_index) {
            // A READ-MARK is a replica's signed report of its height. A replica must stop sending
            // READ-MARKs once it has executed the last block of its epoch. Otherwise a quorum of
            // former members could keep reporting that old height while the next epoch adds blocks.
            // Clients would then read stale data (F3).
            if end(status.epoch).is_some_and(|end| status.executed >= end) {
                let what = format!(
                    "{} sends READ-MARKs in epoch {}, although it has executed the last block of this epoch",
                    status.me, status.epoch
                );
                return Err(Violation { property: "X1 current reads", what });
            }
        }
        for (epoch, set) in sets {
            let correct = members.iter().filter(|status| !faulty.contains(&status.me));
            let may_serve_read_index =
                correct.filter(|status| status.epoch == *epoch && status.may_serve_read_index);
            let mut marks: Vec<Seq> = may_serve_read_index.map(|status| status.executed).collect();
            marks.sort_unstable();
            // Check the worst case for a reader: the quorum that reports the lowest heights. That
            // quorum contains all Byzantine replicas, which may report any height. Its other
            // members are the correct replicas that have executed the fewest blocks.
            let liars = faulty.len().min(usize::from(set.quorums().faults()));
            let highest = marks.get(set.quorums().strong() - liars - 1);
            if let Some(highest) = highest.filter(|highest| **highest < self.certified) {
                let what = format!(
                    "a quorum of epoch {epoch} may report at most height {highest}, but block {} is certified: {marks:?}",
                    self.certified
                );
                return Err(Violation { property: "X1 current reads", what });
            }
        }
        Ok(())
    }
}
