//! Invariants that a replica checks after every input (S). No message from a peer can violate them.

use crate::replica::Replica;
use quorate_crypto::Signer;
use quorate_types::limits;
use quorate_types::mutants::{Mutant, mutant};

impl<S: Signer> Replica<S> {
    /// Checks the ordering invariant of [`Progress`](crate::progress::Progress). Debug builds also
    /// check the size of every collection.
    ///
    /// # Panics
    /// If an invariant is violated. A violation indicates a bug in this replica, so the replica
    /// must stop voting.
    pub(crate) fn check_invariants(&self) {
        let broken_on_purpose = [
            Mutant::RollBackInNewView,
            Mutant::LocalCheckpointBeforeExecution,
            Mutant::KeepAllFutureMessages,
            Mutant::ExecuteBeyondEpoch,
        ];
        if broken_on_purpose.into_iter().any(mutant) {
            // These deliberately injected bugs break the invariants. The simulator's checkers must
            // detect the bugs without the help of this function.
            return;
        }
        self.progress.check(self.window_end(), self.catching_up);
        if cfg!(debug_assertions) {
            for (name, size, bound) in self.sizes() {
                let (progress, catching_up) = (&self.progress, self.catching_up);
                assert!(size <= bound, "{name}: {size} > {bound}; {progress:?}, catching up {catching_up}");
            }
        }
    }

    /// The name, size and upper bound of each collection that peers' messages can grow (S).
    pub fn sizes(&self) -> impl Iterator<Item = (&'static str, usize, usize)> + use<S> {
        let window = usize::try_from(self.config.parameters.window).unwrap_or(usize::MAX);
        let every = usize::try_from(self.config.parameters.checkpoint_every).unwrap_or(usize::MAX);
        let n = usize::from(self.n());
        // The maximum number of slots that a replica keeps above its local checkpoint. The bound
        // covers six windows of votes and, during a catch-up, the blocks from four FETCH responses.
        // The blocks of two responses may be waiting for execution. The blocks of two more may be
        // executed already, because the local checkpoint can lag behind execution. The local
        // checkpoint can lag by one response if only the last block of that response has a
        // certificate. It can lag by a second response if the replica restarted before the blocks
        // were durable.
        let held = 6 * window + 4 * limits::FETCH_BLOCKS;
        let attests =
            self.attestations.tallies.values().map(std::collections::BTreeMap::len).max().unwrap_or(0);
        [
            ("slots", self.slots.len(), held),
            ("view changes", self.view.view_changes().len(), n),
            ("batches missing for a NEW-VIEW", self.view.missing_batches().len(), held),
            ("evidence", self.evidence.len(), n),
            ("signed statements", self.safety.counts(), 6 * held + limits::RECENT_BLOCKS),
            ("checkpoint tallies", self.checkpoints.tallies.len(), window / every + 1),
            ("checkpoints beyond the window", self.checkpoints.beyond.len(), n),
            ("attest tallies", self.attestations.tallies.len(), 2 * held + limits::RECENT_BLOCKS),
            ("attests of a slot", attests, n),
            ("recent certificates", self.attestations.certificates.len(), held + limits::RECENT_BLOCKS),
            ("headers", self.headers.len(), 2 * held + limits::RECENT_BLOCKS),
            ("peers without old blocks", self.peers.pruned_count(), n),
            ("requested batches", self.peers.requested_batches.len(), held),
            ("early messages", self.peers.most_future(), limits::FUTURE_MESSAGES_PER_PEER),
            ("bytes of requests", self.pool.bytes(), limits::POOL_BYTES),
        ]
        .into_iter()
    }
}
