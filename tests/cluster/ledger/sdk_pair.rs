//! The Rust client with a primary and a standby.

use crate::support::harness::{Net, Place, TIME_LIMIT, until};
use quorate_client::{Client, ClientError, Freshness, Operation, Operations, StateKey};

pub(super) async fn connect(net: &Net<'_>, nodes: &[usize]) -> Client {
    let builder = Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap();
    let builder = builder.key_file(net.dir().join("keys/client.pem")).unwrap();
    let builder = builder.endpoints(nodes.iter().map(|node| net.api(*node))).follow_members(nodes.len() > 1);
    builder.timeout(TIME_LIMIT).valid_for(8 * TIME_LIMIT).connect().await.unwrap()
}

/// Writes under a lock, and sees the write by a current read and by a watch. Returns the fence.
pub(super) async fn works(client: &Client, value: &str) -> u64 {
    let lock = client.lock("job", 2 * TIME_LIMIT, "").await.unwrap();
    let put = Operation::Put { key: "doc".into(), value: value.into() };
    let written = client.execute(&Operations(vec![lock.guard(), put])).await.unwrap().committed().unwrap();
    let fence = lock.fence();
    lock.give_back().await.unwrap();
    assert_eq!(client.kv().value("doc").await.unwrap().unwrap(), value.as_bytes());
    assert_eq!(client.kv().agreed_list("doc").await.unwrap().entries[0].value, value.as_bytes());
    let (_, change) = client.kv().watch("doc", written.verified.height.get()).next().await.unwrap();
    assert_eq!(change.value.unwrap(), value.as_bytes());
    fence
}

#[test]
fn a_client_goes_on_without_the_standby_and_follows_a_promotion() {
    let place = Place::beside_others(75);
    let net = place.testnet(&["--standby"]);
    let in_step = || until("the pair is in step", || net.run(&["status"]).status.success());
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        in_step();
        let lone = connect(&net, &[1]).await;
        let height =
            lone.kv().put("doc", "forwarded").await.unwrap().committed().unwrap().verified.height.get();
        assert!(matches!(lone.kv().value("doc").await, Err(ClientError::NotCurrent(1))));
        let proven = lone.read_proven(&[StateKey::Kv(b"doc")], Freshness { height, max_age: None }).await;
        assert_eq!(proven.unwrap().kv(0).unwrap().value, b"forwarded");

        let client = connect(&net, &[1, 0]).await;
        let mut changes = client.kv().watch("doc", height + 1);
        net.succeed(&["testnet", "pause", "1"]);
        works(&client, "alone").await;
        assert_eq!(changes.next().await.unwrap().1.value.unwrap(), b"alone");
        net.succeed(&["testnet", "resume", "1"]);

        in_step();
        net.succeed(&[
            "member",
            "promote",
            "--dir",
            "node1",
            "--key",
            "keys/operator.pem",
            "--timeout",
            "60s",
        ]);
        works(&client, "promoted").await;
        assert_eq!(lone.kv().value("doc").await.unwrap().unwrap(), b"promoted");
        net.succeed(&["testnet", "kill", "0"]);
        works(&client, "alone again").await;
        for value in ["promoted", "alone again"] {
            assert_eq!(changes.next().await.unwrap().1.value.unwrap(), value.as_bytes());
        }
    });
}
