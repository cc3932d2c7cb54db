//! Tests signed pages on real replicas: lists beside writers, behind one address, and without some members (X8).

use quorate_client::{Client, ClientError, Operation, Operations};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use support::harness::{Net, Place};

/// With these values, a list takes several requests.
const KEYS: u32 = 3_000;
const VALUE_BYTES: usize = 2_000;

fn key(number: u32) -> Vec<u8> {
    format!("k/{number:05}").into_bytes()
}

async fn commit(client: &Client, operations: Vec<Operation>) {
    client.execute(&Operations(operations)).await.unwrap().committed().unwrap();
}

async fn behind(net: &Net<'_>, node: usize) -> Client {
    net.builder().endpoints([net.api(node)]).follow_members(false).connect().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_shows_one_block_while_a_key_moves() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let writer = net.client().await;
    for first in (0..KEYS).step_by(100) {
        let put = |number| Operation::Put { key: key(number), value: vec![7; VALUE_BYTES] };
        commit(&writer, (first..first + 100).map(put).collect()).await;
    }
    let places = [b"k/!".to_vec(), b"k/~".to_vec()];
    commit(&writer, vec![Operation::Put { key: places[0].clone(), value: Vec::new() }]).await;
    let (readers, is_done) = ([behind(&net, 1).await, behind(&net, 2).await], AtomicBool::new(false));
    let moves = async {
        for [from, to] in
            [[0, 1], [1, 0]].into_iter().cycle().take_while(|_| !is_done.load(Ordering::Relaxed))
        {
            let (from, to) = (places[from].clone(), places[to].clone());
            commit(
                &writer,
                vec![Operation::Delete { key: from }, Operation::Put { key: to, value: Vec::new() }],
            )
            .await;
            // Another reader leaves a state pinned.
            readers[0].kv().keys("k/").limit(1).all().await.unwrap();
        }
    };
    let lists = async {
        let mut heights = Vec::new();
        while heights.len() < 6 {
            let list = readers[heights.len() % 2].kv().listing("k/").await.unwrap();
            let moving = list.entries.iter().filter(|entry| places.contains(&entry.key)).count();
            assert_eq!((list.entries.len(), moving), (KEYS as usize + 1, 1), "at block {}", list.height);
            heights.push(list.height);
            heights.dedup();
        }
        is_done.store(true, Ordering::Relaxed);
    };
    tokio::join!(moves, lists);

    // A list goes on at another gateway, in the state in which it began.
    let begun = readers[0].kv().keys("k/0").without_values().limit(10).all().await.unwrap();
    assert_eq!(begun.rest, Some(key(10)));
    commit(&writer, vec![Operation::Delete { key: key(10) }]).await;
    let rest = |height| writer.kv().keys("k/0").without_values().from(key(10)).at(height).all();
    let found = rest(begun.height).await.unwrap();
    assert_eq!(
        (found.height, &found.entries[0].key, found.entries.len()),
        (begun.height, &key(10), KEYS as usize - 10)
    );
    assert!(matches!(rest(1).await, Err(ClientError::StateGone(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_needs_a_quorum_unless_it_is_local() {
    let place = Place::new();
    let net = place.testnet(&[]);
    commit(&net.client().await, vec![Operation::Put { key: key(1), value: b"one".to_vec() }]).await;
    let reader = behind(&net, 0).await;
    let height = reader.kv().listing("k/").await.unwrap().height;

    net.succeed(&["testnet", "pause", "1"]);
    let list = reader.kv().listing("k/").await.unwrap();
    assert!(list.entries.len() == 1 && list.unproven().is_empty(), "a silent peer is replaced");

    net.succeed(&["testnet", "pause", "2"]);
    let hasty = reader.with_timeout(Duration::from_secs(1));
    let error = hasty.kv().list("k/").await.unwrap_err();
    assert!(matches!(error, ClientError::NotAgreed(_)) && error.to_string().contains("`local`"), "{error}");
    assert_eq!(
        reader.kv().keys("k/").since(height).all().await.unwrap().entries.len(),
        1,
        "two members can sign"
    );

    net.succeed(&["testnet", "pause", "3"]);
    assert!(matches!(hasty.kv().keys("k/").since(height).all().await, Err(ClientError::NotAgreed(_))));
    let list = reader.kv().keys("k/").local().all().await.unwrap();
    assert_eq!((list.entries.len(), list.unproven()), (1, &["*"][..]));
    for node in ["1", "2", "3"] {
        net.succeed(&["testnet", "resume", node]);
    }
}
