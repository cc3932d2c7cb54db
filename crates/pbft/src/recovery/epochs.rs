//! The end of an epoch (G2). A [`Replica`] exists for one epoch only. The host starts a new replica
//! for the next epoch, from the stored state.
//!
//! When a block changes the members, the epoch ends at the first checkpoint at or above that block.
//! A replica learns this only by executing the block. Until then it may vote on slots beyond the
//! end of the epoch, and even commit them. But it never executes those slots (F1), because it
//! starts no slot after a checkpoint until it has the result of the checkpoint's block. That result
//! tells the replica whether the epoch ends there.

use crate::outbox::{Effect, Outbox};
use crate::replica::Replica;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::Signer;
use quorate_types::probes::hit;
use quorate_types::{Now, PendingWork, ReplicaId, Seq, Status};

impl<S: Signer> Replica<S> {
    /// Stores the time at which a block is due even without new transactions. Also stores the
    /// epoch's last slot, if that is known.
    pub(crate) fn apply_pending_work(&mut self, pending_work: PendingWork, out: &mut Outbox) {
        self.obligation = pending_work.obligation;
        // When an epoch begins, `pending_work.closes` still holds the last slot of the previous
        // epoch. Ignore that old value: it is not the end of the current epoch.
        let closes = pending_work.closes.filter(|last| *last > self.config.members.after());
        let (None, Some(last)) = (self.closes, closes) else { return };
        self.closes = closes;
        self.void_slots_beyond_end();
        self.flow.pool.unassign_above(last);
        self.close_epoch(out);
    }

    /// Discards the COMMITs for slots after the epoch's last slot, but keeps the prepared
    /// certificates of those slots. Other members may not know yet where the epoch ends, and may
    /// have committed such a slot. So this replica must list the prepared certificates in its
    /// VIEW-CHANGEs until it ends the epoch. Otherwise a new view could put a different batch into
    /// a committed slot (V2, V7).
    pub(crate) fn void_slots_beyond_end(&mut self) {
        let Some(last) = self.closes else { return };
        for (_, slot) in self.slots.range_mut(last.next()..) {
            hit("slots beyond the end of the epoch are void");
            slot.committed = None;
            slot.commit_certificate = None;
            slot.commits.clear();
        }
    }

    /// Whether a slot is known to belong to the next epoch.
    pub(crate) fn is_beyond_end(&self, seq: Seq) -> bool {
        self.closes.is_some_and(|last| seq > last)
    }

    /// Whether slot `seq` is known to belong to this epoch, and so may be executed. An epoch can
    /// end at any checkpoint, so the answer is false until this replica has executed the last
    /// checkpoint before `seq`.
    pub(crate) fn is_of_this_epoch(&self, seq: Seq) -> bool {
        let below = seq.previous();
        let checkpoint = below.minus(below.get() % self.config.parameters.checkpoint_every);
        self.progress.executed() >= checkpoint && self.closes.is_none_or(|last| seq <= last)
    }

    /// Ends the epoch once the local checkpoint has reached the epoch's last block. This replica
    /// then holds that block's certificate, so it can prove to lagging peers that the epoch has
    /// ended (K2).
    pub(crate) fn close_epoch(&mut self, out: &mut Outbox) {
        if let Some(last) = self.closes
            && self.progress.local_checkpoint() == last
            && last > self.config.members.after()
        {
            hit("an epoch ends");
            out.push(Effect::CloseEpoch { last });
        }
    }

    /// After a restart, stores the state with which this epoch began, because the previous process
    /// may have stopped before storing it. New members need to fetch exactly that state. They
    /// cannot verify older states or blocks, because members of earlier epochs certified those
    /// (T1).
    pub(crate) fn store_opening(&self, out: &mut Outbox) {
        let seq = self.config.members.after();
        if seq > Seq::ZERO && self.progress.local_checkpoint() == seq && self.progress.executed() >= seq {
            out.push(Effect::StoreState { seq, certificate: self.config.members.closing().cloned() });
        }
    }

    /// Handles the STATUS of a peer in another epoch. A peer in an earlier epoch is sent the proof
    /// that its epoch has ended. A peer in a later epoch makes this replica fetch blocks.
    pub(crate) fn on_status_of_other_epoch(
        &mut self,
        now: Now,
        from: ReplicaId,
        status: &Status,
        out: &mut Outbox,
    ) -> Verdict {
        // The peer is not in this epoch now, so forget any STATUS stored for it.
        self.peers.status.remove(&from);
        if status.epoch > self.epoch() {
            self.peers.fetch.is_wanted = true;
            return Verdict::Ignored(Ignored::OtherEpoch);
        }
        if self.may_repair(from, now) {
            out.push(Effect::SupplyHandover { to: from, epoch: status.epoch });
        }
        Verdict::Accepted
    }
}

#[cfg(test)]
mod tests;
