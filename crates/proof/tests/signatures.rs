//! Checks both rules for signatures against `docs/reference/vectors/signatures.json`, which the other
//! SDKs also judge.

use quorate_crypto::{Claim, Ed25519Verifier, Rule, Verifier};
use quorate_types::{PublicKey, Signature};
use serde_json::Value;
use std::path::Path;

fn claim(case: &Value, rule: Rule) -> Claim {
    let bytes = |field: &str| hex::decode(case[field].as_str().unwrap()).unwrap();
    let key = PublicKey(bytes("key").try_into().unwrap());
    Claim::new(key, bytes("message"), Signature(bytes("signature").try_into().unwrap()), rule)
}

#[test]
fn m8_both_rules_judge_every_signature_as_the_vectors_say() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/vectors/signatures.json");
    let cases: Vec<Value> = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    assert!(cases.iter().any(|case| case["strict"] != case["zip215"]));
    for (rule, field) in [(Rule::Strict, "strict"), (Rule::Zip215, "zip215")] {
        let claims: Vec<Claim> = cases.iter().map(|case| claim(case, rule)).collect();
        let together = Ed25519Verifier.verify(&claims);
        for ((case, claim), together) in cases.iter().zip(claims).zip(together) {
            let alone = Ed25519Verifier.verify(&[claim])[0];
            let expected = case[field].as_bool().unwrap();
            assert_eq!((alone, together), (expected, expected), "{rule:?}: {}", case["what"]);
        }
    }
}
