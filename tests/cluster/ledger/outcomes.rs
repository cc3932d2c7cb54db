//! Tests transactions that expire before they are ordered (C3).

use crate::tools::commands::check;
use std::time::{Duration, Instant};
use support::harness::{Net, Place, until};

/// Signs a transaction, and waits until it has expired. Returns it in hexadecimal.
pub(crate) fn late(net: &Net<'_>) -> String {
    let file = net.dir().join("late.json");
    std::fs::write(file, r#"{"operations":[{"put":{"key":"late","value":"1"}}]}"#).unwrap();
    let dry = net.json(&["tx", "submit", "--dry-run", "--valid-for", "200ms", "--file", "late.json"]);
    let signed = Instant::now();
    until("the transaction has expired", || signed.elapsed() > Duration::from_millis(200));
    dry["hex"].as_str().unwrap().to_owned()
}

#[test]
fn c3_an_expired_transaction_is_proven_never_to_commit() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let hex = late(&net);
    net.json(&["kv", "put", "a", "1"]);
    let submit = ["-o", "json", "-q", "tx", "submit", "--hex", &hex, "--receipt", "expiry.json"];
    let refused = net.run(&submit);
    let text = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert_eq!(refused.status.code(), Some(5), "{text}");
    assert!(text.contains("Q0405") && text.contains("never will be"), "{text}");
    assert_eq!(net.run(&["receipt", "verify", "expiry.json"]).status.code(), Some(4));
    let verified = net.json(&["receipt", "verify", "expiry.json", "--expect", "any"]);
    assert_eq!(verified["outcome"], "expired");
    check(&place, &verified);
    check(&place, &net.json(&["receipt", "show", "expiry.json"]));
    let path = net.dir().join("expiry.json");
    let good = std::fs::read(&path).unwrap();
    for at in (0..good.len()).step_by(good.len() / 25) {
        let mut bad = good.clone();
        bad[at] ^= 1;
        std::fs::write(&path, bad).unwrap();
        assert_eq!(net.run(&["receipt", "verify", "expiry.json"]).status.code(), Some(6), "byte {at}");
    }
}

/// The client wants proof that its expired transaction will never commit. A block with a time after
/// the expiry would prove this, but an idle ledger produces no blocks. So the client sends an empty
/// transaction with the same number in the same session. Once that number is used, the expired
/// transaction can never commit.
#[test]
fn c3_on_an_idle_ledger_another_transaction_uses_the_number() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let hex = late(&net);
    let error = net.run(&["-o", "json", "-q", "tx", "submit", "--hex", &hex]);
    let text = String::from_utf8_lossy(&error.stderr).into_owned();
    assert!(error.status.code() == Some(5) && text.contains("Q0416"), "{text}");
    let absent = net.run(&["kv", "get", "late"]);
    assert_eq!(absent.status.code(), Some(3));
}
