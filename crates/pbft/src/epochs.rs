//! The end of an epoch (G2). A [`Replica`] exists for one epoch only. The host starts a new replica
//! for the next epoch, from the stored state.
//!
//! A replica learns the last slot of its epoch when it executes the block that changes the members.
//! The last slot is the first checkpoint at or above that block. Members that do not know the last
//! slot yet may vote on later slots, and even commit them. But no replica executes those later
//! slots (F1). At each checkpoint, a replica pauses execution until it has the result of the
//! checkpoint's block. By then the replica knows whether the epoch ends at that checkpoint.

use crate::outbox::{Effect, Outbox};
use crate::replica::Replica;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::Signer;
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::probes::hit;
use quorate_types::{Now, PendingWork, ReplicaId, Seq, Status};

impl<S: Signer> Replica<S> {
    /// Stores the time at which the executed state needs its next block. Also stores the epoch's
    /// last slot, if that is known.
    pub(crate) fn apply_pending_work(&mut self, pending_work: PendingWork, out: &mut Outbox) {
        self.obligation = pending_work.obligation;
        // In this epoch's initial state, `pending_work.closes` still names the last slot of the
        // previous epoch. The filter ignores that slot.
        let closes = pending_work.closes.filter(|last| *last > self.config.members.after());
        if self.closes.is_some() || closes.is_none() {
            return;
        }
        self.closes = closes;
        self.void_slots_beyond_end();
        self.reassign_requests();
        self.close_epoch(out);
    }

    /// Discards the commits beyond the epoch's last slot, but keeps the prepared certificates of
    /// those slots. This replica must list the certificates in its VIEW-CHANGEs until it ends the
    /// epoch, because other members may not know yet where the epoch ends. Without the
    /// certificates, a new view could put a different batch into a slot that those members have
    /// already committed (V2, V7).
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

    /// Whether slot `seq` may be executed. This replica learns which epoch a slot belongs to only
    /// after executing up to the preceding checkpoint.
    pub(crate) fn is_of_this_epoch(&self, seq: Seq) -> bool {
        let below = seq.previous();
        let checkpoint = below.minus(below.get() % self.config.parameters.checkpoint_every);
        mutant(Mutant::ExecuteBeyondEpoch)
            || (self.progress.executed() >= checkpoint && self.closes.is_none_or(|last| seq <= last))
    }

    /// Ends the epoch once the local checkpoint is the epoch's last block. At that point, this
    /// replica can prove to lagging peers that the epoch has ended (K2).
    pub(crate) fn close_epoch(&mut self, out: &mut Outbox) {
        if let Some(last) = self.closes
            && self.progress.local_checkpoint() == last
            && last > self.config.members.after()
        {
            hit("an epoch ends");
            out.push(Effect::CloseEpoch { last });
        }
    }

    /// Stores this epoch's initial state, in case this replica's process stopped before storing it.
    /// New members must start from that state. They cannot verify older states or blocks, whose
    /// certificates come from earlier epochs (T1).
    pub(crate) fn store_opening(&self, out: &mut Outbox) {
        let seq = self.config.members.after();
        if seq > Seq::ZERO && self.progress.local_checkpoint() == seq && self.progress.executed() >= seq {
            out.push(Effect::StoreState { seq, certificate: self.config.members.closing().cloned() });
        }
    }

    /// Handles the STATUS of a peer in another epoch. If the peer is in an older epoch, sends it
    /// the proof that the older epoch has ended. If the peer is in a later epoch, fetches blocks
    /// from the peer.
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
            self.peers.fetch.hint = Some(from);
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
