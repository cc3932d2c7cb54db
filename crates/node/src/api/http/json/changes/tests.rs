use super::*;
use quorate_types::{Operation, OperationOutput, Operations, TransactionResult};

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

fn effects_of(operations: Vec<(Operation, OperationOutput)>) -> Vec<Effect> {
    let (operations, outputs): (Vec<_>, Vec<_>) = operations.into_iter().unzip();
    let result = TransactionResult::Committed { output: OperationOutput::list_to_bytes(&outputs) };
    quorate_types::effects::effects("kv", &Operations(operations).to_payload(), &result)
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
