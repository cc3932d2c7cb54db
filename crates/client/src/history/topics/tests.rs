use super::*;
use quorate_types::{LedgerId, LedgerTime, Number, Operations, PublicKey, Seq, SessionId};

fn append(topic: &str, entry: &str) -> Operation {
    Operation::Append { topic: topic.into(), entry: entry.into() }
}

/// Builds a transaction from `operations`, and returns the entries that `appended` finds in it for
/// the topic `log`. In the made-up result, the operations get the indexes 7, 8, and so on.
fn entries(operations: Vec<Operation>, committed: bool) -> Vec<(u64, Option<Vec<u8>>)> {
    let outputs: Vec<_> =
        (7..).take(operations.len()).map(|index| OperationOutput::Appended { index }).collect();
    let output = OperationOutput::list_to_bytes(&outputs);
    let transaction = Transaction {
        ledger: LedgerId([0; 32]),
        sender: PublicKey([1; 32]),
        session: SessionId::ZERO,
        number: Number::ZERO,
        valid_until: LedgerTime(1),
        app: "kv".to_owned(),
        payload: Operations(operations).to_payload(),
    };
    let result = match committed {
        true => TransactionResult::Committed { output },
        false => {
            TransactionResult::Failed { reason: quorate_types::FailReason::KeyExists, operation: 0, output }
        }
    };
    let verified = VerifiedReceipt {
        id: TransactionId([2; 32]),
        height: Seq::new(3),
        index: 4,
        time: LedgerTime(5),
        result,
        signers: Vec::new(),
    };
    let found = appended(&transaction, &verified, b"log").into_iter();
    found.map(|(index, write)| (index, write.value)).collect()
}

#[test]
fn a_receipt_proves_the_entries_that_its_transaction_appended_to_the_topic() {
    let operations = || vec![append("log", "a"), append("other", "b"), append("log", "c")];
    assert_eq!(entries(operations(), true), [(7, Some(b"a".to_vec())), (9, Some(b"c".to_vec()))]);
    assert_eq!(entries(operations(), false), [], "a failed transaction appends nothing");
}

/// A client builds a page of topic entries from the receipts of the transactions that a gateway
/// lists. If the gateway lists the wrong transactions, an entry is missing, and the client must
/// refuse the page.
#[test]
fn a_page_with_a_gap_is_refused() {
    assert_eq!(in_order(0..0, Vec::new(), b"log"), Some(Vec::new()));
    assert_eq!(in_order(3..5, Vec::new(), b"log"), None);
}
