//! Outcomes for the model ledger. Their proofs have no signatures, since a writer checks none.

use crate::submit::{Outcome, ProvenOutcome};
use quorate_crypto::{MerkleTree, transaction_id};
use quorate_proof::{Expiry, ProvenState, Receipt, VerifiedReceipt};
use quorate_types::{
    BlockCertificate, CertificateKind, Digest, Epoch, Header, LedgerId, LedgerTime, Seq, SignedTransaction,
    TransactionResult,
};

fn block(height: u64, time: u64) -> (Header, BlockCertificate) {
    let (epoch, height) = (Epoch::ZERO, Seq::new(height));
    let header = Header { time: LedgerTime(time), ..Header::for_tests(LedgerId([0; 32]), height) };
    let kind = CertificateKind::Attest;
    (header, BlockCertificate { epoch, height, header: Digest::ZERO, kind, signatures: Vec::new() })
}

pub(super) fn executed(
    signed: &SignedTransaction,
    result: TransactionResult,
    height: u64,
    time: u64,
) -> ProvenOutcome {
    let (header, certificate) = block(height, time);
    let verified = VerifiedReceipt {
        id: transaction_id(&signed.transaction),
        height: header.height,
        index: 0,
        time: header.time,
        result: result.clone(),
        signers: Vec::new(),
    };
    let path = MerkleTree::new([[0; 32]]).path(0).expect("one leaf");
    let receipt = Receipt {
        transaction: signed.clone(),
        transaction_path: path.clone(),
        result,
        result_path: path,
        header,
        links: Vec::new(),
        handovers: Vec::new(),
        certificate,
    };
    ProvenOutcome::new(receipt, verified)
}

pub(super) fn expired(signed: &SignedTransaction, height: u64, time: u64) -> Outcome {
    let (header, certificate) = block(height, time);
    let state = ProvenState { header, links: Vec::new(), certificate, leaves: Vec::new() };
    Outcome::Expired(Box::new(Expiry { transaction: signed.clone(), state, handovers: Vec::new() }))
}
