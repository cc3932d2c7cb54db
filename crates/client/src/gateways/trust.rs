//! What a client trusts: the genesis, the members of later epochs, and certificates it has checked.

use super::auth::Api;
use quorate_api::{handover_from, v1};
use quorate_proof::{CertificateError, Receipt, ReceiptError, TrustRoot, VerifiedReceipt};
use quorate_types::{BlockCertificate, Epoch, ReplicaId, SignedTransaction};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;

/// How many checked certificates are remembered. A new one replaces the oldest.
const CACHED_CERTIFICATES: usize = 256;
/// How long a gateway may take to send handovers. A handover names the members of the next epoch,
/// and is signed by members of the outgoing epoch.
const HANDOVERS_TIMEOUT: Duration = Duration::from_secs(2);

/// Checks receipts and certificates, and tracks the membership across epochs. It remembers valid
/// certificates, so that it need not verify their signatures again.
#[derive(Debug)]
pub(crate) struct Trust {
    root: RwLock<Arc<TrustRoot>>,
    checked: Mutex<VecDeque<(BlockCertificate, Vec<ReplicaId>)>>,
}

impl Trust {
    pub(crate) fn new(root: TrustRoot) -> Self {
        Self { root: RwLock::new(Arc::new(root)), checked: Mutex::default() }
    }

    /// Returns the trust root, which holds the genesis and the members of every known epoch.
    pub(crate) fn root(&self) -> Arc<TrustRoot> {
        self.root.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Fetches the membership of `epoch` from a gateway. The client needs the membership to verify
    /// any answer from that epoch (G4). If the gateway cannot prove the membership, the trust root
    /// stays unchanged. Answers from `epoch` then fail verification.
    /// Returns `false` if the gateway has not answered, so that such a failure would show no lie.
    pub(crate) async fn learn(&self, api: &mut Api, epoch: u64) -> bool {
        let mut asked = None;
        loop {
            let from_epoch = self.root().members().epoch().get();
            if epoch <= from_epoch || asked.replace(from_epoch) == Some(from_epoch) {
                return true;
            }
            let answer = api.get_handovers(v1::GetHandoversRequest { from_epoch });
            let Ok(Ok(answer)) = tokio::time::timeout(HANDOVERS_TIMEOUT, answer).await else { return false };
            self.follow(&answer.into_inner().handovers);
        }
    }

    fn follow(&self, handovers: &[v1::Handover]) {
        let mut root = (*self.root()).clone();
        for handover in handovers.iter().map_while(|handover| handover_from(handover).ok()) {
            if root.follow(&handover).is_err() {
                break;
            }
        }
        let mut held = self.root.write().unwrap_or_else(PoisonError::into_inner);
        // A concurrent call may have stored a later epoch. Never replace it with an earlier one.
        if root.members().epoch() > held.members().epoch() {
            *held = Arc::new(root);
        }
    }

    /// Like [`Receipt::verify`], but does not check a certificate's signatures again if the
    /// certificate is in the cache. This method also adds to `receipt` all handovers from the
    /// genesis to the receipt's epoch, so that the receipt can later be checked offline. `sent` is
    /// the transaction that this client submitted, if any. If the receipt's transaction equals
    /// `sent`, this method also skips the check of the sender's signature.
    pub(crate) fn verify(
        &self,
        receipt: &mut Receipt,
        sent: Option<&SignedTransaction>,
    ) -> Result<VerifiedReceipt, ReceiptError> {
        let root = self.root();
        let contents = receipt.verify_without_certificate(&root, sent)?;
        let signers = self.confirm(&mut receipt.certificate).map_err(ReceiptError::Certificate)?;
        receipt.handovers = root.handovers_to(receipt.certificate.epoch);
        Ok(VerifiedReceipt { signers, ..contents })
    }

    /// Like [`Trust::signers`], and removes the signatures that do not count, which anyone can add.
    pub(crate) fn confirm(
        &self,
        certificate: &mut BlockCertificate,
    ) -> Result<Vec<ReplicaId>, CertificateError> {
        let signers = self.signers(certificate)?;
        let mut valid = signers.iter().peekable();
        certificate.signatures.retain(|(signer, _)| valid.next_if_eq(&signer).is_some());
        Ok(signers)
    }

    /// Checks a certificate, and returns the members that signed it.
    pub(crate) fn signers(&self, certificate: &BlockCertificate) -> Result<Vec<ReplicaId>, CertificateError> {
        let known = self
            .lock()
            .iter()
            .rev()
            .find(|(held, _)| held == certificate)
            .map(|(_, signers)| signers.clone());
        if let Some(signers) = known {
            return Ok(signers);
        }
        let signers = self.root().check_certificate(certificate)?;
        let mut checked = self.lock();
        if checked.len() == CACHED_CERTIFICATES {
            checked.pop_front();
        }
        checked.push_back((certificate.clone(), signers.clone()));
        Ok(signers)
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(BlockCertificate, Vec<ReplicaId>)>> {
        self.checked.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the epoch whose membership the client needs in order to verify `outcome`.
pub(crate) fn epoch_of(outcome: &v1::Outcome) -> u64 {
    match &outcome.result {
        Some(v1::outcome::Result::Receipt(receipt) | v1::outcome::Result::Superseded(receipt)) => {
            receipt.certificate.as_ref().map_or(Epoch::ZERO.get(), |certificate| certificate.epoch)
        }
        _ => 0,
    }
}
