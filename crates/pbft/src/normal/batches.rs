//! How a replica handles batches: it keeps them in memory, writes them to its log, and fetches
//! missing batches by their digest. See clause V9 and section D of `docs/internals/protocol.md`.

use crate::facts::facts;
use crate::outbox::Outbox;
use crate::replica::Replica;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::{HashedBatch, Signer};
use quorate_types::{Digest, Fetch, Message, Notice, Now, Record, ReplicaId, Seq};
use std::sync::Arc;

/// After this many STATUSes without the batch, a replica asks all its peers.
const LOOKS_UNTIL_ALL: u32 = 16;

impl<S: Signer> Replica<S> {
    /// Keeps a batch in memory, if its slot is in the window.
    pub(crate) fn hold_batch(&mut self, seq: Seq, batch: Arc<HashedBatch>) {
        if let Some(slot) = self.slot_mut(seq) {
            slot.batches.insert(batch.digest(), batch);
        }
    }

    /// Writes a batch to the log, unless the log has it already. The batch must be durable before
    /// this replica sends COMMIT for it (`docs/internals/protocol.md`, section D).
    pub(crate) fn record_batch(&mut self, seq: Seq, digest: Digest, out: &mut Outbox) {
        let Some(slot) = self.slots.get_mut(&seq) else { return };
        if let Some(batch) = slot.batches.get(&digest)
            && slot.recorded_batches.insert(digest)
        {
            out.record(Record::Batch(batch.batch().clone()));
        }
    }

    /// V9: handles a batch that this replica has fetched by its digest.
    pub(crate) fn on_batch(&mut self, now: Now, batch: &Arc<HashedBatch>, out: &mut Outbox) -> Verdict {
        let digest = batch.digest();
        let (view, strong) = (self.view.number(), self.quorums().strong());
        let wanting: Vec<Seq> = self
            .slots
            .iter()
            .filter(|(_, slot)| slot.missing_batch(view, strong) == Some(digest))
            .map(|(seq, _)| *seq)
            .chain(
                self.view
                    .missing_batches()
                    .iter()
                    .filter(|(_, wanted)| **wanted == digest)
                    .map(|(seq, _)| *seq),
            )
            .collect();
        if wanting.is_empty() {
            return Verdict::Ignored(Ignored::Unasked);
        }
        for seq in wanting {
            self.hold_batch(seq, batch.clone());
            // Mark the batch as found only if `hold_batch` kept it, which it does not for a slot
            // outside the window. If a dropped batch were marked as found, `try_new_view` would
            // miss it and request it again at once, in an endless loop.
            if self.slots.get(&seq).is_some_and(|slot| slot.batches.contains_key(&digest)) {
                self.view.found_batch(seq);
            }
            self.prepare_reproposed(seq, out);
            self.advance(seq, out);
        }
        self.try_new_view(now, out);
        Verdict::Accepted
    }

    /// V9, R4: asks for the batch that slot `seq` lacks, at most once between two STATUSes.
    pub(crate) fn fetch_missing_batch(&mut self, seq: Seq, out: &mut Outbox) {
        let (view, strong) = (self.view.number(), self.quorums().strong());
        let Some(slot) = self.slots.get(&seq) else { return };
        let Some(digest) =
            slot.missing_batch(view, strong).filter(|_| !self.flow.is_coming(&self.facts(), seq))
        else {
            return;
        };
        if self.peers.requested_batches.insert(seq, digest) == Some(digest) {
            return;
        }
        let fetch = Message::Notice(Notice::Fetch(Fetch::Batch { seq, digest }));
        if self.facts().is_reproposed(seq) {
            return out.broadcast(fetch);
        }
        // A replica that is behind fetches the certified blocks from one peer (T1), and needs no second source.
        if self.facts().peers_have_certified(seq) {
            self.peers.fetch.is_wanted = true;
            return;
        }
        // Ask the primary first, which knows what it has sent. Each doubling of the wait adds a peer, and
        // those that have voted for the batch come before the others.
        let has_voted = |peer| {
            slot.prepares.get(&peer).or(slot.commits.get(&peer)).is_some_and(|vote| vote.digest == digest)
        };
        let mut peers = Vec::from_iter(ReplicaId::all(self.n()).filter(|peer| *peer != self.me()));
        peers.sort_by_key(|peer| (*peer != self.primary(), !has_voted(*peer)));
        let looks = self.flow.look_for_batch(&facts!(self), seq);
        let count = if looks < LOOKS_UNTIL_ALL { looks.ilog2() as usize + 1 } else { peers.len() };
        peers.into_iter().take(count).for_each(|peer| out.send(peer, fetch.clone()));
    }
}
