//! Checks which approvals count against `docs/reference/vectors/approvals.json`, which the JavaScript SDK
//! also judges.

use quorate_types::PublicKey;
use quorate_types::access::counted_approvals;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

fn key(text: &Value) -> PublicKey {
    PublicKey(hex::decode(text.as_str().unwrap()).unwrap().try_into().unwrap())
}

#[test]
fn a4_approvals_count_as_the_vectors_say() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/vectors/approvals.json");
    let file: Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    let operators = file["operators"].as_array().unwrap().iter();
    let owners: BTreeMap<_, _> = operators.map(|one| (key(&one["key"]), key(&one["person"]))).collect();
    for case in file["cases"].as_array().unwrap() {
        let keys = |field: &str| Vec::from_iter(case[field].as_array().unwrap().iter().map(key));
        let counted = counted_approvals(&keys("approvals"), |key| owners.get(key).copied());
        assert_eq!(Vec::from_iter(counted.into_values()), keys("counted"), "{}", case["what"]);
    }
}
