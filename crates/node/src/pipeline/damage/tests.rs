use super::*;
use quorate_types::{Epoch, ReplicaId, View};

/// A voting replica that has executed block 20. Its last checkpoint is block 16.
pub(in crate::pipeline) fn voting() -> ReplicaStatus {
    let (checkpoint, executed) = (Seq::new(16), Seq::new(20));
    ReplicaStatus {
        me: ReplicaId::new(1),
        epoch: Epoch::ZERO,
        view: View::ZERO,
        active: true,
        primary: ReplicaId::new(0),
        phase: Phase::Normal,
        stable_checkpoint: checkpoint,
        local_checkpoint: checkpoint,
        proposed: executed,
        prepared: executed,
        committed: executed,
        executed,
        certified: executed,
        two_results: None,
        pool_requests: 0,
        pool_bytes: 0,
        waiting: false,
        suspicion: None,
        is_term_overdue: false,
        bad_service: None,
        doubted: false,
        view_timeout_ms: 1_000,
        view_changes: 0,
        hello_missing: 0,
        needs_state: false,
        installing: false,
        may_serve_read_index: true,
        pair: None,
    }
}

#[test]
fn d4_a_repair_waits_until_the_replica_can_continue_from_its_stored_state() {
    let proven = Seq::new(16);
    assert!(can_repair(&voting(), proven));
    assert!(!can_repair(&voting(), Seq::new(8)), "the state of the checkpoint is not stored yet");
    for phase in [Phase::CatchingUp, Phase::Halted] {
        assert!(!can_repair(&ReplicaStatus { phase, ..voting() }, proven), "{phase:?}");
    }
    let learner = ReplicaStatus { phase: Phase::Learner, ..voting() };
    assert!(can_repair(&learner, proven));
    let behind = ReplicaStatus { stable_checkpoint: Seq::new(24), ..learner };
    assert!(!can_repair(&behind, proven), "the learner is about to catch up");
}
