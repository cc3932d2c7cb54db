//! Makes numbered writes, and checks that the ledger has each of them.

use crate::harness::Net;
use serde_json::Value;
use std::collections::BTreeSet;

/// Writes a key whose name contains `number`, and saves the receipt. Returns the height of the
/// block.
pub fn put(net: &Net<'_>, number: usize) -> u64 {
    let receipt = net.dir().join(format!("receipt{number}.json"));
    let key = format!("key{number}");
    let done = net.json(&["kv", "put", &key, "value", "--receipt", receipt.to_str().unwrap()]);
    done["height"].as_u64().unwrap()
}

/// Checks that every acknowledged write is in the ledger exactly once, and that its receipt
/// verifies against the genesis.
pub fn verify_ledger(net: &Net<'_>, acknowledged: usize) {
    for number in 0..acknowledged {
        let receipt = net.dir().join(format!("receipt{number}.json"));
        let verified = net.json(&["receipt", "verify", receipt.to_str().unwrap()]);
        assert_eq!(verified["valid"], Value::Bool(true));
        let found = net.json(&["kv", "get", &format!("key{number}")]);
        assert_eq!(found["value"], "value");
    }
    let newest = net.json(&["block", "show"])["height"].as_u64().unwrap();
    let blocks = net.json(&["block", "list", "--from", "1", "--limit", &newest.to_string()]);
    let mut seen = BTreeSet::new();
    for block in blocks["blocks"].as_array().unwrap() {
        for transaction in block["transactions"].as_array().unwrap() {
            if transaction["result"] == "committed" {
                assert!(seen.insert(transaction["txid"].as_str().unwrap().to_owned()), "executed twice");
            }
        }
    }
}
