//! Tests that a program's watch, lock and wait for a lock outlast an outage of the whole ledger.

use quorate_client::{Client, ErrorCode, Operations};
use std::time::Duration;
use support::harness::{Place, TIME_LIMIT};
use tokio::time::timeout;

#[test]
fn a_watch_and_a_lock_outlast_an_outage() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let builder = Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap();
        let builder = builder.key_file(net.dir().join("keys/client.pem")).unwrap();
        let client = builder.endpoints([net.api(0)]).timeout(TIME_LIMIT).connect().await.unwrap();
        let (hasty, lasts) = (client.with_timeout(Duration::from_secs(3)), Duration::from_secs(600));
        let lock = client.lock("job", lasts, "first").await.unwrap();
        let height = client.kv().put("a", "1").await.unwrap().committed().unwrap().verified.height.get();
        let (mut changes, mut blocks) = (client.kv().watch("a", height), client.blocks(height + 1));
        assert_eq!(changes.next().await.unwrap().0, height);
        let rival = hasty.clone();
        let rival = tokio::spawn(async move { rival.lock("job", lasts, "second").await });
        while blocks.next().await.unwrap().transactions.is_empty() {}
        // Outcomes arrive in order, so the rival has its answer once this write has one.
        client.kv().put("b", "1").await.unwrap().committed().unwrap();

        net.succeed(&["testnet", "kill", "0"]);
        assert_eq!(changes.next().await.unwrap_err().code(), ErrorCode::Unreachable);
        // These reads take longer than the rival needs for a read and an attempt to take the lock.
        for _ in 0..3 {
            assert_eq!(hasty.kv().value("a").await.unwrap_err().code(), ErrorCode::TooOld);
        }
        assert!(!rival.is_finished(), "{:?}", rival.await);
        net.succeed(&["testnet", "start", "0"]);

        client.execute(&Operations(vec![lock.guard()])).await.unwrap().committed().unwrap();
        client.kv().put("a", "2").await.unwrap().committed().unwrap();
        assert_eq!(changes.next().await.unwrap().1.value.unwrap(), b"2");
        let fence = lock.fence();
        lock.give_back().await.unwrap();
        assert!(timeout(TIME_LIMIT, rival).await.unwrap().unwrap().unwrap().fence() > fence);
    });
}
