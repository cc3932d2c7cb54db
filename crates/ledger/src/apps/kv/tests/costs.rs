//! What operations on large values read and write.

use super::*;
use quorate_state::testing::MemoryLog;

const KEYS: u8 = 20;
/// Larger than the cache of a test ledger, so every use of a value is a read.
const LARGE: usize = 100_000;

fn name(number: u8) -> String {
    format!("large {number}")
}

fn for_each_key(operation: impl Fn(&str) -> Operation) -> Vec<Operation> {
    (0..KEYS).map(|number| operation(&name(number))).collect()
}

fn expire(key: &str, lasts_ms: u64) -> Operation {
    Operation::Expire { key: key.into(), lasts_ms }
}

fn failing(mut operations: Vec<Operation>) -> Vec<Operation> {
    operations.push(Operation::Guard { name: vec![], fence: 1 });
    operations
}

/// A ledger with large values that expire after 100 ms.
fn filled() -> (MemoryLog, Ledger) {
    let log = MemoryLog::default();
    let mut ledger = Ledger::in_log(&log);
    let puts = for_each_key(|key| put(key, &"x".repeat(LARGE)));
    outputs(&ledger.run((1, 0, 0), [puts, for_each_key(|key| expire(key, 100))].concat()));
    ledger.machine.take_checkpoint(ledger.machine.height()).unwrap();
    (log, ledger)
}

/// Executes one block `after_ms` later. Returns about how many large values it read and wrote.
fn cost(after_ms: u64, transactions: Vec<Vec<Operation>>) -> (usize, usize) {
    let (log, mut ledger) = filled();
    let written = log.disk().bytes.len();
    log.disk().bytes_read = 0;
    let sign = |(number, operations)| ledger.transaction((2, 0, number), operations);
    let transactions = (0..).zip(transactions).map(sign).collect();
    let block = ledger.block(ledger.time() + after_ms, transactions);
    assert!(block.results.iter().all(TransactionResult::is_outcome));
    let cost = {
        let disk = log.disk();
        (disk.bytes_read / LARGE, (disk.bytes.len() - written) / LARGE)
    };
    ledger.snapshot().tree.verify().unwrap();
    cost
}

#[test]
fn a_value_that_is_not_returned_is_not_read() {
    let neighbours = |operation: fn(&str) -> Operation| (0..200).map(move |n| operation(&n.to_string()));
    for (what, after_ms, transactions) in [
        ("deletes", 0, vec![for_each_key(delete)]),
        ("puts", 0, vec![for_each_key(|key| put(key, ""))]),
        ("failing deletes", 0, vec![failing(for_each_key(delete)); 10]),
        ("failing renewals", 0, vec![failing(for_each_key(|key| expire(key, 5))); 10]),
        ("failing gets", 0, vec![failing(vec![get(&name(0)), get(&name(1))]); 10]),
        ("gets beyond the limit", 0, vec![for_each_key(get); 10]),
        ("gets of expired values", 200, vec![for_each_key(get)]),
        ("sweeps", 200, vec![vec![put("small", ""); KEYS.into()]]),
        ("puts of other keys", 0, vec![neighbours(|key| put(key, "")).collect()]),
        ("gets of other keys", 0, vec![neighbours(get).collect()]),
        ("deletes of other keys", 0, vec![neighbours(delete).collect()]),
    ] {
        assert_eq!(cost(after_ms, transactions), (0, 0), "{what}");
    }
}

#[test]
fn failed_conditions_read_only_what_the_block_may_return() {
    let returned = quorate_types::rules::first().max_block_output_bytes / LARGE;
    for condition in [cas(&name(0), Some("other"), ""), cas(&name(0), None, ""), put_if_absent(&name(0), "")]
    {
        assert_eq!(cost(0, vec![vec![condition]; 3 * returned]), (returned, 0));
    }
}

#[test]
fn a_block_rewrites_a_renewed_value_once() {
    assert_eq!(cost(0, vec![vec![expire(&name(0), 500); 100]; 10]), (1, 1));
}

#[test]
fn an_outline_tells_what_decoding_would() {
    let time = LedgerTime(5);
    for (length, expires) in
        [0, 1, 8, 30].into_iter().flat_map(|length| [None, Some(5), Some(6)].map(|at| (length, at)))
    {
        let stored =
            StoredValue { value: vec![1; length], height: 2, index: 3, expires: expires.map(LedgerTime) };
        let bytes = [stored.to_bytes(), vec![1; 9]].concat();
        for leaf in (0..=bytes.len()).map(|end| &bytes[..end]) {
            let decoded = StoredValue::from_bytes(leaf).ok().filter(|stored| stored.holds_at(time));
            let outline = quorate_state::Outline::of(leaf);
            let hollow = decoded.clone().map(|stored| StoredValue { value: Vec::new(), ..stored });
            assert_eq!(without_value(&outline, time), hollow);
            assert_eq!(entry::live_length(&outline, time), decoded.map(|stored| stored.value.len()));
        }
    }
}

#[test]
fn a_list_of_keys_reads_no_large_value() {
    let (log, ledger) = filled();
    log.disk().bytes_read = 0;
    assert_eq!(ledger.snapshot().kv_page(b"", None, 100, false).unwrap().entries.len(), usize::from(KEYS));
    assert!(log.disk().bytes_read < LARGE);
}

/// The microseconds that the ledger counts for one transaction.
fn counted(operations: Vec<Operation>) -> u32 {
    let (_log, mut ledger) = filled();
    let signed = ledger.transaction((2, 0, 0), operations);
    // The repeat is void.
    let block = ledger.block(ledger.time(), vec![signed.clone(), signed]);
    assert_eq!(block.costs.len(), 1);
    block.costs[0]
}

#[test]
fn c6_a_transaction_costs_what_it_reads_and_rewrites() {
    for (what, operations, micros) in [
        ("a small put", vec![put("small", "x")], 8..40),
        ("puts over large values", for_each_key(|key| put(key, "")), 160..400),
        ("deletes", for_each_key(delete), 160..200),
        ("a get", vec![get(&name(0))], 500..510),
        ("renewals", for_each_key(|key| expire(key, 500)), 8_000..8_600),
        ("renewals of one value", vec![expire(&name(0), 500); 20], 400..600),
        ("failing renewals", failing(for_each_key(|key| expire(key, 500))), 40..200),
    ] {
        let found = counted(operations);
        assert!(micros.contains(&found), "{what}: {found}");
    }
}

#[test]
fn c6_a_cost_does_not_depend_on_the_cache() {
    let cost = |mut ledger: Ledger| {
        outputs(&ledger.run((1, 0, 0), for_each_key(|key| put(key, &"x".repeat(LARGE)))));
        ledger.machine.take_checkpoint(ledger.machine.height()).unwrap();
        let operations = vec![put(&name(0), ""), get(&name(1)), expire(&name(2), 500), delete(&name(3))];
        let signed = ledger.transaction((2, 0, 0), operations);
        ledger.block(ledger.time(), vec![signed]).costs.clone()
    };
    assert_eq!(cost(Ledger::new()), cost(Ledger::in_log(&MemoryLog::default())));
}
