//! State transfer: the host fetches a certified copy of the ledger's state from peers, and offers
//! that copy to the core (T1 – T3).

use super::{Host, Output, send};
use crate::action::{Action, Answer, Refusal};
use crate::recent_blocks::RecentBlocks;
use quorate_crypto::{CheckedMessage, Signer, Verified};
use quorate_ledger::{AdmissionControl, ResumedTransfer};
use quorate_pbft::{Input, Installed};
use quorate_types::probes::hit;
use quorate_types::{CertificateKind, ErrorCode, Now, ReplicaId, StateParts};

impl<S: Signer> Host<S> {
    /// Resumes a state transfer after a restart. `kept` describes the partly fetched state that the
    /// replica saved before the restart (see [`Action::KeepTransfer`]).
    pub fn resume_transfer(&mut self, kept: Option<ResumedTransfer>) {
        // The core refuses a state that is newer than its stable checkpoint, so do not resume
        // fetching such a state. The kept state can be newer only if the log lost the latest
        // checkpoint certificate, which moves the stable checkpoint back.
        if let Some(kept) = kept.filter(|kept| kept.header.height <= self.status.stable_checkpoint) {
            self.transfer.resume(kept);
        }
    }

    /// Returns the `StateParts` in `message` if they describe a state above the stable checkpoint.
    /// The core refuses such a state until it has the certificate of that state's checkpoint. The
    /// certificate can come from `prove_checkpoint` or from another message.
    pub(super) fn above_stable_checkpoint<'a>(&self, message: &'a CheckedMessage) -> Option<&'a StateParts> {
        match message {
            CheckedMessage::StateParts(parts) => {
                Some(&**parts).filter(|parts| parts.header.height > self.status.stable_checkpoint)
            }
            _ => None,
        }
    }

    /// Takes the next step of a state transfer, if this replica needs a state from its peers (T1,
    /// T2).
    pub(super) fn fetch_state(&mut self, now: Now, output: &mut Output) {
        let status = self.status;
        // Do nothing while a fetched state is being installed. The installation reads the data that
        // the transfer has stored, and the steps below could change that data.
        if status.installing {
            return;
        }
        self.transfer.drop_superseded(status.committed);
        if self.fetched.take_if(|fetched| fetched.header.height <= status.committed).is_some() {
            self.transfer.over();
        }
        if let Some(seq) = self.fetched.as_ref().map(|fetched| fetched.header.height) {
            // The core refuses a state that is newer than its stable checkpoint. So keep the
            // fetched state until the stable checkpoint has caught up.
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
        // A peer that lacks the state stays silent, and the transfer would take that for a slow link.
        let height = self.transfer.progress().map_or(status.committed.next(), |(height, ..)| height);
        let mut peers = self.peers.connected_peers();
        peers.retain(|peer| !self.replica.lacks_state(*peer, height));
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
        // By installing the state, this replica skipped blocks. The transactions of waiting clients
        // may have been in those blocks, and then this replica never learns their outcomes. Answer
        // `Busy` so that the clients retry at another member.
        for token in self.waiting.take_all() {
            let answer = Answer::Refused(Refusal::new(ErrorCode::Busy, 100));
            output.actions.push(Action::Answer { token, answer });
        }
    }

    /// If `message` offers a state together with its checkpoint certificate, passes that
    /// certificate to the core (T1). This makes the checkpoint stable, which the core requires
    /// before it accepts the state. The core might never receive the certificate in another way,
    /// because the sender of `message` may be the only peer that has it.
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
