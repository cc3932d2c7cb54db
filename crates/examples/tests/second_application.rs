//! A ledger that began with `tokens` reaches the newest rules, and gains `kv`.

use quorate_client::{Client, Denial, Outcome, WriteKind};
use quorate_types::rules::NEWEST;
use std::time::Duration;
use support::harness::{Place, TIME_LIMIT, words};

async fn issue(client: &Client) -> Outcome {
    client.execute_payload("tokens", b"issue 100").await.unwrap()
}

#[tokio::test]
async fn a10_a_ledger_of_tokens_gains_kv() {
    let place = Place::of(crate::PROGRAM);
    let net = place.testnet_with_first_rules(&["--app", "tokens"]);
    let client = net.client().await;
    let (access, kv) = (client.access(), client.kv());
    assert_eq!(issue(&client).await.committed().unwrap().output(), b"100");
    assert_eq!(access.rules_version("").await.unwrap(), 1);
    assert!(!net.run(&words("app add kv --key keys/operator.pem")).status.success(), "the rules are too old");

    net.text("rules raise --key keys/operator.pem");
    assert_eq!(access.rules_version("").await.unwrap(), NEWEST);
    assert_eq!(access.applications().await.unwrap(), ["tokens"]);
    assert!(matches!(kv.put("early", "1").await.unwrap(), Outcome::Failed(_)));

    net.text("app add kv --key keys/operator.pem");
    assert_eq!(access.applications().await.unwrap(), ["tokens", "kv"]);
    assert_eq!(issue(&client).await.committed().unwrap().output(), b"200");
    // Each application has its own keys.
    assert_eq!(kv.value("issuer").await.unwrap(), None);
    net.text("kv put issuer nobody");
    assert_eq!(kv.value("issuer").await.unwrap().unwrap(), b"nobody");
    assert_eq!(issue(&client).await.committed().unwrap().output(), b"300");
    client.topic("log").append("entry").await.unwrap().committed().unwrap();
    assert_eq!(client.topic("log").history().next().await.unwrap().unwrap().value.unwrap(), b"entry");

    // Nobody sends a transaction while the key expires, so `kv` must ask for the block itself.
    kv.put_for("brief", "1", Duration::from_millis(500)).await.unwrap().committed().unwrap();
    let (mut changes, mut seen) = (kv.watch("", 1), Vec::new());
    for _ in 0..3 {
        let (_, change) = tokio::time::timeout(TIME_LIMIT, changes.next()).await.unwrap().unwrap();
        seen.push((change.is_expiry(), change.key));
    }
    assert_eq!(seen, [(false, b"issuer".to_vec()), (false, b"brief".to_vec()), (true, b"brief".to_vec())]);
    assert_eq!(kv.history("brief").next().await.unwrap().unwrap().kind, WriteKind::Expiry);

    net.text("role revoke default all --key keys/operator.pem");
    assert_eq!(issue(&client).await.denial(), Some(Denial::MayNotCall { app: "tokens".into() }));
    net.text("role allow bank call --app tokens --key keys/operator.pem");
    net.text("role give bank client --key keys/operator.pem");
    assert_eq!(issue(&client).await.committed().unwrap().output(), b"400");
    assert!(matches!(kv.put("late", "1").await.unwrap().denial(), Some(Denial::MissingRight { .. })));
    net.text("verify node0 --replay");
}
