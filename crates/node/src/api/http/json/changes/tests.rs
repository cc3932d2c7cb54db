use super::*;
use quorate_types::{Operation, OperationOutput, Operations, TransactionId};

const DONE: OperationOutput = OperationOutput::Done { existed: true };

fn put(key: &str, value: &str) -> (Operation, OperationOutput) {
    (Operation::Put { key: key.into(), value: value.into() }, DONE)
}

fn expire(key: &str, lasts_ms: u64) -> (Operation, OperationOutput) {
    (Operation::Expire { key: key.into(), lasts_ms }, DONE)
}

fn delete(key: &str, existed: bool) -> (Operation, OperationOutput) {
    (Operation::Delete { key: key.into() }, OperationOutput::Done { existed })
}

/// Builds a block that contains one transaction for the application `app`. The block's timestamp is
/// `time_ms`.
fn block(time_ms: u64, app: &str, operations: Vec<(Operation, OperationOutput)>) -> v1::Block {
    let (operations, outputs): (Vec<_>, Vec<_>) = operations.into_iter().unzip();
    let output = OperationOutput::list_to_bytes(&outputs);
    let payload = Operations(operations).to_payload();
    v1::Block {
        header: Some(v1::Header { time_ms, ..Default::default() }),
        txs: vec![v1::BlockTransaction {
            tx: Some(v1::Transaction { app: app.to_owned(), payload, ..Default::default() }),
            result: TransactionResult::Committed { output }.leaf_bytes(&TransactionId([7; 32])),
        }],
        ..Default::default()
    }
}

fn effects_of(operations: Vec<(Operation, OperationOutput)>) -> Vec<Effect> {
    let included = block(0, "kv", operations).txs.remove(0);
    effects(
        "kv",
        &included.tx.unwrap().payload,
        &TransactionResult::from_leaf_bytes(&included.result).unwrap().1,
    )
}

#[test]
fn the_last_change_of_a_key_counts() {
    let append = Operation::Append { topic: b"log".to_vec(), entry: b"\xff".to_vec() };
    let operations = vec![
        put("a", "1"),
        put("b", "1"),
        put("a", "2"),
        expire("a", 500),
        delete("b", true),
        delete("none", false),
        (append, OperationOutput::Appended { index: 4 }),
    ];
    let (changes, appended) = changes(effects_of(operations), LedgerTime(1_000));
    let changes = serde_json::to_value(changes).unwrap();
    let expected = serde_json::json!([
        { "key": "a", "value": "2", "expires_ms": 1_500 },
        { "key": "b", "value": null, "expires_ms": null },
    ]);
    assert_eq!(changes, expected);
    let appended = serde_json::to_value(appended).unwrap();
    assert_eq!(appended, serde_json::json!([{ "topic": "log", "index": 4, "entry": { "hex": "ff" } }]));
}

#[test]
fn a_key_expires_once_and_only_if_nobody_has_set_it_again() {
    let mut expiries = Expiries::default();
    expiries.set(b"old".to_vec(), Some(LedgerTime(1_200)));
    let keys = |expired: Vec<Vec<u8>>| expired.concat();
    let first = vec![put("a", "1"), expire("a", 500), put("b", "1"), expire("b", 500)];
    assert_eq!(keys(follow(&mut expiries, &block(1_000, "kv", first))), b"");
    assert_eq!(keys(follow(&mut expiries, &block(1_199, "kv", vec![put("b", "2")]))), b"");
    assert_eq!(keys(follow(&mut expiries, &block(1_200, "kv", vec![]))), b"old");
    // Key `a` gets a new time-to-live, so it expires at 1,900 ms instead of 1,500 ms.
    assert_eq!(keys(follow(&mut expiries, &block(1_400, "kv", vec![expire("a", 500)]))), b"");
    assert_eq!(keys(follow(&mut expiries, &block(1_899, "kv", vec![]))), b"");
    assert_eq!(keys(follow(&mut expiries, &block(1_900, "kv", vec![]))), b"a");
    assert_eq!(keys(follow(&mut expiries, &block(9_000, "kv", vec![]))), b"");
}

#[test]
fn the_payload_of_another_application_is_no_list_of_operations() {
    let mut expiries = Expiries::default();
    follow(&mut expiries, &block(1_000, "tokens", vec![put("a", "1"), expire("a", 1)]));
    assert!(follow(&mut expiries, &block(2_000, "kv", vec![])).is_empty());
}
