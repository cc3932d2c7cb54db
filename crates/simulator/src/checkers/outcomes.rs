//! Properties S13 and S14: checks that each answer to a client matches the ledger, has a valid
//! certificate, and is not contradicted later (C3).

use super::Violation;
use quorate_crypto::{Claim, Rule, Verifier, last_linked, transaction_id};
use quorate_engine::{Answer, CertifiedOutcome};
use quorate_ledger::ExecutedBlock;
use quorate_test_signer::TestVerifier;
use quorate_types::{
    BlockCertificate, Epoch, Members, Seq, SignedTransaction, TransactionId, TransactionResult,
};
use std::collections::{BTreeMap, BTreeSet};

/// The outcome of each transaction in the agreed blocks.
#[derive(Debug, Default)]
pub(crate) struct Outcomes {
    ledger: BTreeMap<TransactionId, (Seq, u32, TransactionResult)>,
}

fn violation(what: String) -> Result<(), Violation> {
    Err(Violation { property: "S14 outcome", what })
}

impl Outcomes {
    pub(crate) fn block(&mut self, block: &ExecutedBlock) {
        for (index, (id, _, result)) in (0u32..).zip(block.transactions()) {
            if result.is_outcome() {
                self.ledger.insert(id, (block.header.height, index, result.clone()));
            }
        }
    }

    pub(crate) fn answered(
        &self,
        sets: &BTreeMap<Epoch, Members>,
        asked: &SignedTransaction,
        answer: &Answer,
    ) -> Result<(), Violation> {
        let (outcome, of_another) = match answer {
            Answer::Outcome(outcome) => (outcome, false),
            Answer::Superseded(outcome) => (outcome, true),
            Answer::Refused(_) => return Ok(()),
        };
        certificate(sets, &outcome.certificate)?;
        if !proves(outcome) {
            return violation(format!("the outcome of {} has a certificate for another block", outcome.id));
        }
        let id = transaction_id(&asked.transaction);
        if (outcome.id == id) == of_another {
            return violation(format!(
                "the answer for {id} wrongly names transaction {} (marked as superseded: {of_another})",
                outcome.id
            ));
        }
        let place = outcome.block.transactions().nth(outcome.index as usize);
        let answered =
            place.map(|(_, _, result)| (outcome.block.header.height, outcome.index, result.clone()));
        if answered.as_ref() != self.ledger.get(&outcome.id) {
            return violation(format!(
                "the answer for {} is {answered:?}, but the ledger has {:?}",
                outcome.id,
                self.ledger.get(&outcome.id)
            ));
        }
        Ok(())
    }
}

/// M8: whether the certificate in `outcome` covers the outcome's block. The certificate may be for
/// that block itself, or for a later block whose chain of headers leads back to that block.
fn proves(outcome: &CertifiedOutcome) -> bool {
    let certificate = &outcome.certificate;
    last_linked(&outcome.block.header, &outcome.links) == Some((certificate.height, certificate.header))
}

/// M8: checks that a certificate has q valid signatures from distinct members. In a pair, only
/// the first member's counts (P2).
pub(crate) fn certificate(
    sets: &BTreeMap<Epoch, Members>,
    certificate: &BlockCertificate,
) -> Result<(), Violation> {
    let Some(members) = sets.get(&certificate.epoch) else {
        let what = format!(
            "block {} is certified by epoch {}, which has not begun",
            certificate.height, certificate.epoch
        );
        return Err(Violation { property: "S5 certificate", what });
    };
    let message = certificate.statement().signed_bytes(members.ledger(), certificate.epoch);
    let mut signers = BTreeSet::new();
    for (signer, signature) in &certificate.signatures {
        let Some(member) = members.get(*signer).filter(|_| !members.is_pair() || signer.index() == 0) else {
            continue;
        };
        let claim = Claim::new(member.vote, message.clone(), *signature, Rule::Strict);
        if TestVerifier.verify(&[claim]) == [true] {
            signers.insert(*signer);
        }
    }
    if signers.len() >= members.quorums().strong() {
        return Ok(());
    }
    let what = format!(
        "the certificate for block {} has only {} valid signatures",
        certificate.height,
        signers.len()
    );
    Err(Violation { property: "S5 certificate", what })
}
