use super::*;
use quorate_crypto::{MerkleTree, transaction_id};
use quorate_proof::{Receipt, VerifiedReceipt};
use quorate_types::{
    BlockCertificate, CertificateKind, Digest, Epoch, Header, LedgerId, LedgerTime, Number, Operations,
    PublicKey, Seq, SessionId, Signature, SignedTransaction, Transaction, TransactionResult, operation,
};

/// The outcome of a transaction in block 7. Its receipt has no valid signatures, since these tests
/// check none.
fn outcome(operations: Vec<Operation>, result: TransactionResult) -> Outcome {
    let transaction = Transaction {
        ledger: LedgerId([0; 32]),
        sender: PublicKey([0; 32]),
        session: SessionId::new(0),
        number: Number::ZERO,
        valid_until: LedgerTime(0),
        app: operation::APP.to_owned(),
        payload: Operations(operations).to_payload(),
    };
    let header = Header {
        ledger: transaction.ledger,
        epoch: Epoch::ZERO,
        height: Seq::new(7),
        parent: Digest::ZERO,
        time: LedgerTime(1),
        batch_digest: Digest::ZERO,
        transactions_root: Digest::ZERO,
        results_root: Digest::ZERO,
        state_root: Digest::ZERO,
        members_hash: Digest::ZERO,
        transaction_count: 1,
    };
    let verified = VerifiedReceipt {
        id: transaction_id(&transaction),
        height: header.height,
        index: 0,
        time: header.time,
        result: result.clone(),
        signers: Vec::new(),
    };
    let path = MerkleTree::new([[0; 32]]).path(0).expect("one leaf");
    let receipt = Receipt {
        transaction: SignedTransaction { transaction, signature: Signature([0; 64]) },
        transaction_path: path.clone(),
        result,
        result_path: path,
        certificate: BlockCertificate {
            epoch: header.epoch,
            height: header.height,
            header: Digest::ZERO,
            kind: CertificateKind::Attest,
            signatures: Vec::new(),
        },
        header,
        links: Vec::new(),
        handovers: Vec::new(),
    };
    Outcome::executed(ProvenOutcome::new(receipt, verified))
}

fn failed(reason: FailReason, operation: Operation) -> Outcome {
    outcome(vec![operation], TransactionResult::Failed { reason, operation: 0, output: Vec::new() })
}

#[test]
fn only_a_committed_transaction_is_no_error() {
    let committed = outcome(Vec::new(), TransactionResult::Committed { output: Vec::new() });
    assert_eq!(committed.to_string(), "committed in block 7");
    assert!(committed.committed().is_ok());
    let id = TransactionId([1; 32]);
    let others = [
        failed(FailReason::KeyExists, Operation::PutIfAbsent { key: b"a".to_vec(), value: Vec::new() }),
        Outcome::Rejected { id, code: ErrorCode::TooLarge },
        Outcome::Refused { id, code: ErrorCode::Unregistered, gateways: Vec::new() },
        Outcome::Unknown { id, why: "no gateway has answered".to_owned() },
    ];
    for other in others {
        let (code, is_final) = (other.code(), other.is_final());
        let error = other.clone().committed().expect_err("it did not commit");
        assert_eq!((Some(error.code()), error.may_still_commit()), (code, !is_final));
        assert_eq!(error.into_outcome(), other);
    }
}

#[test]
fn the_error_says_what_happened_and_what_to_do() {
    let put = Operation::PutIfAbsent { key: b"round/1\n".to_vec(), value: b"bob".to_vec() };
    let error = failed(FailReason::KeyExists, put).committed().unwrap_err();
    let text = r#"the transaction failed in block 7: the key "round/1\n" already exists (Q0413); read the value, or use put"#;
    assert_eq!(error.to_string(), text);
    assert_eq!(format!("{error:?}"), text, "a program whose `main` returns the error prints this");

    let id = TransactionId([0xab; 32]);
    let unknown = Outcome::Unknown { id, why: "no gateway has answered".to_owned() };
    let text = unknown.committed().unwrap_err().to_string();
    assert!(text.contains("no gateway has answered") && text.contains("may still commit"), "{text}");
    assert!(text.contains(&id.to_string()), "{text}");
}

#[test]
fn a_long_key_does_not_fill_the_log() {
    let cas = Operation::Cas { key: vec![b'k'; 1_000], expected: None, value: Vec::new() };
    let text = failed(FailReason::CasMismatch, cas).to_string();
    assert!(text.len() < 250 && text.contains('…'), "{text}");
}

#[test]
fn a_denial_names_the_operation_and_its_right_or_the_budget() {
    let failed = |reason, operation, operations| {
        let output = quorate_types::OperationOutput::list_to_bytes(&[]);
        outcome(operations, TransactionResult::Failed { reason, operation, output })
    };
    let put = |key: &[u8]| Operation::Put { key: key.to_vec(), value: Vec::new() };
    let denied = failed(FailReason::Application, 1, vec![put(b"a"), put(b"b\n")]).committed().unwrap_err();
    let why = r#"lack the right to write the key "b\x0a", which operation 1 needs (Q0417); ask an operator"#;
    assert!(denied.to_string().contains(why), "{denied}");

    let limited = |index, operations| failed(FailReason::LimitExceeded, index, operations).denial();
    assert_eq!(limited(0, vec![put(b"a")]), Some(Denial::OverBudget));
    assert_eq!(limited(0, Vec::new()), Some(Denial::OverBudget));
    assert_eq!(limited(0, vec![Operation::Get { key: b"a".to_vec() }]), Some(Denial::OverBudgetOrLimit));
    assert_eq!(limited(0, vec![put(&[7; 2_000])]), None, "the key is too long");
    assert_eq!(limited(1, vec![put(b"a"), put(b"b")]), None);
}
