//! The Rust client on a reopened ledger: great heights, and what lies before the opening.

use super::sdk_pair::{connect, works};
use crate::support::harness::Place;
use quorate_client::{Operation, Operations};

const ABOVE: u64 = 1 << 41;

fn appends(entries: &[&str]) -> Operations {
    let append = |entry: &&str| Operation::Append { topic: "log".into(), entry: (*entry).into() };
    Operations(entries.iter().map(append).collect())
}

#[test]
fn histories_end_at_the_opening_and_name_the_predecessor() {
    let place = Place::beside_others(76);
    let net = place.testnet(&[]);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = connect(&net, &[0, 1, 2, 3]).await;
        let old = client.trust().ledger().0;
        client.execute(&appends(&["0", "1"])).await.unwrap().committed().unwrap();
        for key in ["doc", "old"] {
            client.kv().put(key, "old").await.unwrap().committed().unwrap();
        }
        net.succeed(&["testnet", "reopen", "--yes", "--above", &ABOVE.to_string()]);
        let client = connect(&net, &[0, 1, 2, 3]).await;
        client.execute(&appends(&["2", "3", "4"])).await.unwrap().committed().unwrap();
        assert!(works(&client, "new").await > ABOVE << 20);

        let mut log = client.topic("log").history();
        for index in [Some(4), Some(3), Some(2), None] {
            assert_eq!(log.next().await.unwrap().and_then(|write| write.entry), index);
        }
        assert_eq!((log.complete_from(), &log.predecessor().unwrap().ledger_id[..]), (2, &old[..]));
        for (from, unproven) in [(0, &[3, 3, 0, 0, 0][..]), (1, &[4, 0, 0, 0])] {
            let entries = client.topic("log").read_from(from).await.unwrap();
            assert_eq!(Vec::from_iter(entries.iter().map(|entry| entry.unproven().len())), unproven);
        }
        for (key, values) in [("doc", &["new"][..]), ("old", &[])] {
            let mut history = client.kv().history(key);
            for value in values {
                assert_eq!(history.next().await.unwrap().unwrap().value.unwrap(), value.as_bytes());
            }
            assert_eq!(history.next().await.unwrap(), None);
            assert_eq!(history.predecessor().unwrap().ledger_id, old);
        }

        let opening = log.predecessor().unwrap().opening_height;
        for from in [opening, opening + 1] {
            assert_eq!(client.kv().watch("doc", from).next().await.unwrap().1.value.unwrap(), b"new");
        }
        let watched = client.kv().watch("doc", 1).next().await.unwrap_err();
        for error in [watched, client.block(1).await.unwrap_err()] {
            assert!(error.is_pruned() && error.to_string().contains("reopening"), "{error}");
        }
    });
}
