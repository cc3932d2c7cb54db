//! Determines the outcome of a client's transaction. The client either verifies a receipt, or finds
//! a defect in the transaction itself that prevents its execution.

use super::outcome::{Outcome, ProvenOutcome};
use crate::gateways::Trust;
use quorate_api::{receipt_from, v1};
use quorate_proof::{Receipt, TrustRoot, is_signed};
use quorate_types::{ErrorCode, SignedTransaction, TransactionId};

/// Checks `signed` locally for a defect that makes it permanently invalid (C3). Returns an error
/// code if the transaction is for another ledger, is too large, or has an invalid signature.
pub(crate) fn permanent_fault(trust: &TrustRoot, signed: &SignedTransaction) -> Option<ErrorCode> {
    let transaction = &signed.transaction;
    if transaction.ledger != trust.ledger() {
        return Some(ErrorCode::ForAnotherLedger);
    }
    if !transaction.within_limits(trust.genesis().parameters.max_transaction_bytes) {
        return Some(ErrorCode::TooLarge);
    }
    (!is_signed(signed)).then_some(ErrorCode::BadSignature)
}

/// Checks a receipt, and returns the outcome that it proves for the transaction `sent`. If
/// `supersedes` is true, the receipt must be for another transaction with the same number.
pub(crate) fn outcome_from(
    receipt: v1::Receipt,
    trust: &Trust,
    sent: &SignedTransaction,
    id: TransactionId,
    supersedes: bool,
) -> Result<Outcome, String> {
    if !supersedes {
        return outcome_of(receipt, trust, id, Some(sent));
    }
    let proven = verified(receipt, trust, Some(sent))?;
    let sent = &sent.transaction;
    if proven.verified.id == id || sent.nonce() != proven.receipt.transaction.transaction.nonce() {
        return Err("it does not show another transaction with the same number".to_owned());
    }
    if !trust.root().genesis().parameters.excludes(sent.valid_until, proven.verified.time) {
        return Err("its block is so late that the ledger may have forgotten the transaction".to_owned());
    }
    Ok(Outcome::Superseded(Box::new(proven)))
}

/// Checks a receipt, and returns the outcome that it proves for the transaction with `id`. If this
/// client submitted the transaction itself, the caller passes the transaction as `sent`.
pub(crate) fn outcome_of(
    receipt: v1::Receipt,
    trust: &Trust,
    id: TransactionId,
    sent: Option<&SignedTransaction>,
) -> Result<Outcome, String> {
    let proven = verified(receipt, trust, sent)?;
    if proven.verified.id != id {
        return Err("it is for another transaction".to_owned());
    }
    Ok(Outcome::executed(proven))
}

fn verified(
    receipt: v1::Receipt,
    trust: &Trust,
    sent: Option<&SignedTransaction>,
) -> Result<ProvenOutcome, String> {
    let mut receipt: Receipt = receipt_from(receipt).map_err(|error| error.to_string())?;
    let verified = trust.verify(&mut receipt, sent).map_err(|error| error.to_string())?;
    Ok(ProvenOutcome::new(receipt, verified))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_api::receipt_to;
    use quorate_crypto::{Ed25519Signer, MerkleTree, Signer, header_hash, members_hash, transaction_id};
    use quorate_types::{
        BlockCertificate, CertificateKind, Epoch, Genesis, GenesisMember, Header, LedgerTime, Number,
        ReplicaId, Seq, SessionId, Statement, Transaction, TransactionResult,
    };

    fn signer(seed: u8) -> Ed25519Signer {
        Ed25519Signer::from_seed(&[seed; 32])
    }

    /// The receipt of a transaction in a block that three of four members have signed.
    fn receipt(root: &TrustRoot, transaction: SignedTransaction) -> Receipt {
        let id = transaction_id(&transaction.transaction);
        let result = TransactionResult::Committed { output: Vec::new() };
        let transactions = MerkleTree::new([[&id.0[..], &transaction.signature.0[..]].concat()]);
        let results = MerkleTree::new([result.leaf_bytes(&id)]);
        let header = Header {
            transactions_root: transactions.root(),
            results_root: results.root(),
            members_hash: members_hash(root.members()),
            transaction_count: 1,
            ..Header::for_tests(root.ledger(), Seq::new(7))
        };
        let (epoch, height, hash) = (Epoch::ZERO, header.height, header_hash(&header));
        let statement = Statement::Attest { seq: height, header: hash }.signed_bytes(&root.ledger(), epoch);
        let signatures = (0..3).map(|id| (ReplicaId::new(id.into()), signer(id).sign(&statement))).collect();
        let kind = CertificateKind::Attest;
        Receipt {
            transaction,
            transaction_path: transactions.path(0).unwrap(),
            result,
            result_path: results.path(0).unwrap(),
            certificate: BlockCertificate { epoch, height, header: hash, kind, signatures },
            header,
            links: Vec::new(),
            handovers: Vec::new(),
        }
    }

    /// A lying quorum could certify a block with a transaction that its sender never signed. So the
    /// client must check the sender's signature in a receipt, even if somebody else submitted the
    /// transaction.
    #[test]
    fn a_receipt_proves_a_transaction_only_if_the_sender_signed_it() {
        let member = |id: u8| {
            GenesisMember::new(format!("r{id}"), signer(id).public_key(), signer(100 + id).public_key())
        };
        let genesis = Genesis::new("test", LedgerTime(1), (0..4).map(member).collect());
        let root = TrustRoot::from_genesis(genesis).unwrap();
        let transaction = Transaction {
            ledger: root.ledger(),
            sender: signer(50).public_key(),
            session: SessionId::new(1),
            number: Number::ZERO,
            valid_until: LedgerTime(9),
            app: "kv".to_owned(),
            payload: Vec::new(),
        };
        let (id, trust) = (transaction_id(&transaction), Trust::new(root));
        let found = |by: u8| {
            let signature = signer(by).sign(&transaction.signed_bytes());
            let signed = SignedTransaction { transaction: transaction.clone(), signature };
            outcome_of(receipt_to(&receipt(&trust.root(), signed)), &trust, id, None)
        };
        assert!(matches!(found(50), Ok(Outcome::Committed(_))), "{:?}", found(50));
        assert_eq!(found(51).unwrap_err(), "the transaction's signature is not valid");
    }
}
