//! Replaces this replica's state with a state fetched from peers (T1, T3, T4).
//!
//! The host fetches the state and checks it. The replica installs only a state whose height is at
//! or below the stable checkpoint. The installation skips slots, and the replica forgets its own
//! votes in them. That is safe, because no member votes at or below the stable checkpoint any more.
//! If the replica restarts before the state is installed, the log still names the stable
//! checkpoint, so the replica can resume catching up.

use crate::outbox::{Effect, Outbox, Report};
use crate::replica::Replica;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::{Signer, header_hash};
use quorate_types::probes::hit;
use quorate_types::{BlockCertificate, Digest, Header, LedgerTime, PendingWork, Seq};

/// A fetched state that this replica has stored durably.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed {
    /// The height of the last block applied to the state.
    pub seq: Seq,
    pub header_hash: Digest,
    pub time: LedgerTime,
    /// Why the ledger needs further blocks even without new transactions. The state may schedule a
    /// change, such as a key's expiry (K6). A membership change may also have fixed the last slot
    /// of the epoch (G1).
    pub pending_work: PendingWork,
    /// The verified certificate for `header_hash`.
    pub certificate: BlockCertificate,
}

impl Installed {
    /// Describes the state after the block that `header` belongs to. `certificate` must prove
    /// `header`.
    pub fn of(header: &Header, certificate: BlockCertificate, pending_work: PendingWork) -> Self {
        let (seq, time, header_hash) = (header.height, header.time, header_hash(header));
        Self { seq, header_hash, time, pending_work, certificate }
    }
}

impl<S: Signer> Replica<S> {
    /// T3: called when the host has fetched from peers the state as of block `seq`. Returns
    /// `TooFarAhead` if `seq` is above the stable checkpoint. In that case, the host tries again
    /// with the same state after the next checkpoint.
    pub(crate) fn on_state_fetched(&mut self, seq: Seq, out: &mut Outbox) -> Verdict {
        if self.halted || self.installing.is_some() {
            return Verdict::Ignored(Ignored::NotVoting);
        }
        if seq <= self.progress.committed() {
            return Verdict::Ignored(Ignored::Stale);
        }
        if seq > self.progress.stable_checkpoint() {
            return Verdict::Ignored(Ignored::TooFarAhead);
        }
        self.installing = Some(seq);
        // The host does not install the state at once. It first waits until the stable checkpoint
        // is durable in the log (D1), and until all slots queued so far are executed.
        out.push(Effect::InstallState { seq });
        Verdict::Accepted
    }

    /// T3, T4: the fetched state is installed and durable.
    pub(crate) fn on_installed(&mut self, installed: Installed, out: &mut Outbox) -> Verdict {
        let Installed { seq, header_hash, time, pending_work, certificate } = installed;
        if self.installing.take() != Some(seq) {
            return Verdict::Ignored(Ignored::Unasked);
        }
        let proven =
            self.header_of(self.progress.stable_proof()).filter(|_| seq == self.progress.stable_checkpoint());
        if let Some(certified) = proven.filter(|proven| *proven != header_hash) {
            self.halt(Report::Diverged { seq, own: header_hash, certified }, out);
            return Verdict::Accepted;
        }
        hit("a fetched state is installed");
        self.progress.install(seq, time);
        self.apply_pending_work(pending_work, out);
        self.headers.insert(seq, header_hash);
        // K2: the installed state needs its own certificate to become the local checkpoint. Keep
        // that certificate, because the stable checkpoint may have moved to a higher block by now.
        self.attestations.start_at(seq.previous());
        self.keep_certificate(certificate, out);
        // Empty the pool, because this replica cannot know which requests were executed in the
        // blocks that it skipped. Clients that got no outcome submit their requests again.
        self.flow.pool.clear();
        self.peers.forget_pruned();
        self.peers.fetch.shortcut.installed();
        out.report(Report::StateInstalled { seq });
        Verdict::Accepted
    }
}

#[cfg(test)]
mod tests;
