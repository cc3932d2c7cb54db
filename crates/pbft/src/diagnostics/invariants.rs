//! Invariants that a replica checks after every input (protocol section S). No message from a peer
//! can violate them.

use crate::pair::Primary;
use crate::replica::Replica;
use quorate_crypto::Signer;
use quorate_types::limits;

impl<S: Signer> Replica<S> {
    /// Checks that the heights in [`Progress`](crate::progress::Progress) are in the required
    /// order. Debug builds also check that no collection exceeds its size limit.
    ///
    /// # Panics
    /// If an invariant is violated. A violation indicates a bug in this replica, so the replica
    /// must stop voting.
    pub(crate) fn check_invariants(&self) {
        self.progress.check(self.facts().window_end(), self.catching_up);
        if cfg!(debug_assertions) {
            for (name, size, bound) in self.sizes() {
                let (progress, catching_up) = (&self.progress, self.catching_up);
                assert!(size <= bound, "{name}: {size} > {bound}; {progress:?}, catching up {catching_up}");
            }
        }
    }

    /// Lists the collections that grow when peers send messages (protocol section S). Each item is
    /// a collection's name, its current size and its upper bound.
    pub fn sizes(&self) -> impl Iterator<Item = (&'static str, usize, usize)> + use<S> {
        let window = usize::try_from(self.config.parameters.window).unwrap_or(usize::MAX);
        let every = usize::try_from(self.config.parameters.checkpoint_every).unwrap_or(usize::MAX);
        let n = usize::from(self.n());
        // The maximum number of slots that a replica keeps above its local checkpoint. The bound
        // allows for six windows of votes. For a replica that is catching up, it also allows for
        // the blocks of four FETCH responses. Two of these responses may be waiting for execution.
        // The other two may be executed but still above the local checkpoint, which can lag behind
        // execution for two reasons. First, a response may have no certificate before its last
        // block. Second, the replica may have restarted before the blocks of a response were
        // durable.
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
            ("blocks that await a standby", self.role.primary().map_or(0, Primary::size), held),
            ("bytes of requests", self.flow.pool.bytes(), limits::POOL_BYTES),
        ]
        .into_iter()
    }
}
