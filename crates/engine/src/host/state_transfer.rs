//! How the host fetches a certified state and offers it to the core (T1 – T3).

use super::{Host, Output, send};
use crate::action::{Action, Answer, Refusal};
use crate::recent_blocks::RecentBlocks;
use quorate_crypto::{CheckedMessage, Signer, Verified};
use quorate_ledger::{AdmissionControl, ResumedTransfer};
use quorate_pbft::{Input, Installed};
use quorate_types::probes::hit;
use quorate_types::{CertificateKind, ErrorCode, Now, ReplicaId, StateParts};

impl<S: Signer> Host<S> {
    /// Resumes a state transfer after a restart. `kept` describes the records that an earlier run
    /// stored ([`Action::KeepTransfer`]).
    pub fn resume_transfer(&mut self, kept: Option<ResumedTransfer>) {
        // Start the transfer over if the partly fetched state is above the stable checkpoint,
        // because the core would refuse that state. This happens only if the log has lost the
        // certificate that made the state's checkpoint stable.
        if let Some(kept) = kept.filter(|kept| kept.header.height <= self.status.stable_checkpoint) {
            self.transfer.resume(kept);
        }
    }

    /// Returns the `StateParts` in `message` if they describe a state above the stable checkpoint.
    /// The core would refuse that state until `prove_checkpoint` or another message makes the
    /// state's checkpoint stable.
    pub(super) fn above_stable_checkpoint<'a>(&self, message: &'a CheckedMessage) -> Option<&'a StateParts> {
        match message {
            CheckedMessage::StateParts(parts) => {
                Some(&**parts).filter(|parts| parts.header.height > self.status.stable_checkpoint)
            }
            _ => None,
        }
    }

    /// T1, T2: continues the transfer of a state, if one is needed.
    pub(super) fn fetch_state(&mut self, now: Now, output: &mut Output) {
        let status = self.status;
        // While a state is being installed, the installer reads the stored transfer records, so the
        // host must not change them.
        if status.installing {
            return;
        }
        self.transfer.drop_superseded(status.committed);
        if self.fetched.take_if(|fetched| fetched.header.height <= status.committed).is_some() {
            self.transfer.over();
        }
        if let Some(seq) = self.fetched.as_ref().map(|fetched| fetched.header.height) {
            // Offer the state only once the stable checkpoint has reached its height. Until then,
            // the core would refuse the state.
            if seq <= status.stable_checkpoint {
                let _ = self.core(now, Input::StateFetched { seq }, output);
            }
            return;
        }
        if !status.needs_state {
            return;
        }
        if let Some(fetched) = self.transfer.finish() {
            self.fetched = Some(Box::new(fetched));
            return self.fetch_state(now, output);
        }
        let peers = self.peers.connected_peers();
        let weak = self.replica.quorums().weak();
        for (peer, ask) in self.transfer.ask(now.monotonic, status.committed, (&peers, weak)) {
            send(peer, ask, output);
        }
    }

    pub(super) fn on_installed(
        &mut self,
        now: Now,
        installed: Installed,
        admission: AdmissionControl,
        output: &mut Output,
    ) {
        self.admission = admission;
        self.recent = RecentBlocks::default();
        self.transfer.over();
        self.input(now, Input::Installed(Box::new(installed)), output);
        // This replica skipped blocks, so it does not know the outcomes of their transactions.
        // Answer `Busy` so that the clients retry at another member.
        for token in self.waiting.take_all() {
            let answer = Answer::Refused(Refusal { code: ErrorCode::Busy, retry_after_ms: 100 });
            output.actions.push(Action::Answer { token, answer });
        }
    }

    /// T1: passes the checkpoint certificate in `message` to the core, so that the checkpoint
    /// becomes stable. Until then, the core would refuse the checkpoint's state. The host cannot
    /// wait for another copy of the certificate, because `from` may be the only peer that has it.
    pub(super) fn prove_checkpoint(
        &mut self,
        now: Now,
        from: ReplicaId,
        message: &Verified<CheckedMessage>,
        output: &mut Output,
    ) {
        let Some(parts) = self.above_stable_checkpoint(message) else { return };
        if parts.certificate.kind != CertificateKind::Checkpoint {
            return;
        }
        if let Some(message) = message.state_certificate() {
            hit("a state proves its checkpoint");
            let _ = self.core(now, Input::Message { from, message }, output);
        }
    }
}
