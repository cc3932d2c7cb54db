//! A replica's progress: its checkpoints, and the counters on which its safety depends.

use quorate_types::{BlockCertificate, CheckpointProof, LedgerTime, Seq};

/// Invariant: `local checkpoint ≤ executed ≤ committed ≤ stable checkpoint + window`. None of these
/// numbers ever decreases. The stable checkpoint is above `executed` only while the replica catches
/// up (S, F12).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Progress {
    stable: CheckpointProof,
    local: CheckpointProof,
    durable: Seq,
    committed: Seq,
    executed: Seq,
    ledger_time: LedgerTime,
}

impl Progress {
    /// The progress of a replica that has just started. It has executed all blocks up to
    /// `executed`. Its latest known checkpoint is `opening`, the start of the epoch.
    pub(crate) fn new(opening: CheckpointProof, executed: Seq, ledger_time: LedgerTime) -> Self {
        let durable = opening.height();
        Self { stable: opening.clone(), local: opening, durable, committed: executed, executed, ledger_time }
    }

    /// The highest checkpoint with a certificate (K2). Replicas vote in the slots of the window
    /// above it.
    pub(crate) fn stable_checkpoint(&self) -> Seq {
        self.stable.height()
    }

    pub(crate) fn stable_proof(&self) -> &CheckpointProof {
        &self.stable
    }

    /// The highest checkpoint whose state this replica can restore from its disk. The replica has
    /// forgotten the slots up to this checkpoint (K3).
    pub(crate) fn local_checkpoint(&self) -> Seq {
        self.local.height()
    }

    pub(crate) fn local_proof(&self) -> &CheckpointProof {
        &self.local
    }

    /// The height up to which all blocks are durable. After a restart, the replica can rebuild the
    /// state at that height by executing the blocks again (K1).
    pub(crate) fn durable(&self) -> Seq {
        self.durable
    }

    /// The slot up to which all slots have been committed and handed to execution, in order (N9).
    pub(crate) fn committed(&self) -> Seq {
        self.committed
    }

    /// The slot up to which all slots have been executed.
    pub(crate) fn executed(&self) -> Seq {
        self.executed
    }

    /// The time of the last executed block (N11).
    pub(crate) fn ledger_time(&self) -> LedgerTime {
        self.ledger_time
    }

    /// K2: advances the stable checkpoint to the one that `certificate` proves.
    pub(crate) fn prove_checkpoint(&mut self, certificate: BlockCertificate) {
        assert!(
            certificate.height > self.stable_checkpoint(),
            "K2: a new stable checkpoint must be above the last one"
        );
        self.stable = CheckpointProof::Checkpoint(certificate);
    }

    /// K3: advances the local checkpoint to the one that `proof` proves. This replica must be able
    /// to restore that checkpoint's state from disk.
    pub(crate) fn reach_checkpoint(&mut self, proof: CheckpointProof) {
        assert!(
            proof.height() > self.local_checkpoint(),
            "K3: a new local checkpoint must be above the last one"
        );
        self.local = proof;
    }

    /// K1: records that the blocks up to `seq` are durable.
    pub(crate) fn make_durable(&mut self, seq: Seq) {
        self.durable = self.durable.max(seq);
    }

    /// N9: records that slot `seq` has been committed and handed to execution.
    pub(crate) fn commit(&mut self, seq: Seq) {
        assert_eq!(seq, self.committed.next(), "N9: slots must be committed in order, each once");
        self.committed = seq;
    }

    /// N9: records that block `seq`, whose timestamp is `time`, has been executed.
    pub(crate) fn execute(&mut self, seq: Seq, time: LedgerTime) {
        assert_eq!(seq, self.executed.next(), "N9: slots must be executed in order, each once");
        assert!(seq <= self.committed, "N9: {seq} was executed without being committed");
        (self.executed, self.ledger_time) = (seq, time);
    }

    /// T3: records that a state transfer has finished. The state at height `seq`, fetched from
    /// peers, is now on disk and has replaced this replica's own state.
    pub(crate) fn install(&mut self, seq: Seq, time: LedgerTime) {
        assert!(seq > self.committed, "T3: an installed state must be above all committed slots");
        (self.executed, self.committed, self.ledger_time) = (seq, seq, time);
        self.make_durable(seq);
    }

    /// D2: restores the stable and the local checkpoint from the first record of the log.
    pub(crate) fn restore(&mut self, stable: CheckpointProof, local: CheckpointProof) {
        self.durable = local.height();
        (self.stable, self.local) = (stable, local);
    }

    /// D2: restores the stable checkpoint from a `certificate` found in the log.
    pub(crate) fn restore_stable(&mut self, certificate: BlockCertificate) {
        self.stable = CheckpointProof::Checkpoint(certificate);
    }

    /// D2: restores the local checkpoint from a `proof` found in the log.
    pub(crate) fn restore_local(&mut self, proof: CheckpointProof) {
        self.durable = proof.height();
        self.local = proof;
    }

    /// # Panics
    /// If the ordering invariant of `Progress` is violated. That would be a bug in this replica,
    /// which must not go on voting.
    pub(crate) fn check(&self, window_end: Seq, catching_up: bool) {
        let (stable, local) = (self.stable_checkpoint(), self.local_checkpoint());
        let Self { committed, executed, .. } = self;
        assert!(
            local <= *executed,
            "the local checkpoint {local} must not be above the last executed slot {executed}"
        );
        assert!(
            executed <= committed,
            "the last executed slot {executed} must not be above the last committed one {committed}"
        );
        assert!(local <= stable, "the local checkpoint {local} must not be above the stable one {stable}");
        assert!(
            *committed <= window_end,
            "the last committed slot {committed} must not be above the end of the window {window_end}"
        );
        assert!(
            stable <= *executed || catching_up,
            "the stable checkpoint {stable} may be above the last executed slot {executed} only during a catch-up"
        );
    }
}
