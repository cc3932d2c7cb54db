//! Measures signed lists of 50,000 keys, with the optimised program in `QUORATE_FAST`.

use super::sql::{fast, run, spread};
use quorate_client::{Client, ClientError, Operation, Operations};
use std::io::Read;
use std::process::Stdio;
use std::time::{Duration, Instant};
use support::harness::{Net, Place};
use support::process::{Process, peak_kib};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

const KEYS: usize = 50_000;
const RUNS: usize = 9;
/// The two places of the key that moves: before and after all others.
const PLACES: [&str; 2] = ["k/!", "k/~"];

fn testnet<'p>(place: &'p Place, options: &str) -> Net<'p> {
    let net = place.new_testnet(&[]);
    run(&net, &format!("testnet up --detach{options}"));
    let rows = String::from_iter((0..KEYS).map(|number| format!("k/{number:05},{}\n", "x".repeat(100))));
    std::fs::write(net.dir().join("keys.csv"), format!("key,value\n{},x\n{rows}", PLACES[0])).unwrap();
    run(&net, "kv import keys.csv");
    net
}

#[test]
#[ignore = "takes minutes: `.ci/full lists` runs it"]
fn a_signed_list_takes_little_longer_than_a_local_one() {
    let ratio = |net: &Net<'_>, links: &str| {
        let ms = |level: &str| {
            let (mut list, begun) = (fast(net, &format!("kv list k/ --consistency {level}")), Instant::now());
            assert!(list.stdout(Stdio::null()).status().unwrap().success());
            begun.elapsed().as_secs_f64() * 1e3
        };
        let times = [(); RUNS].map(|()| (ms("local"), ms("agreed")));
        let (ratio, text) = spread(times.map(|(local, signed)| signed / local).into());
        let (local, signed) = times.into_iter().unzip();
        println!("{links}: local {} ms, signed {} ms, ratio {text}", spread(local).1, spread(signed).1);
        ratio
    };
    assert!(ratio(&testnet(&Place::new(), ""), "loopback") <= 1.5);
    let place = Place::new();
    let net = testnet(&place, " --links");
    (0..4).for_each(|node| drop(run(&net, &format!("testnet net {node} --delay 20ms"))));
    ratio(&net, "20 ms on each link");
}

/// Reads ten keys at a time, and begins again after `pages` of them. So members always keep a state for it.
async fn pin_states(client: Client, pages: usize, pause: Duration) {
    loop {
        let (mut from, mut at) = (Vec::new(), None);
        for _ in 0..pages {
            let keys = client.kv().keys("k/").from(from).limit(10);
            match at.into_iter().fold(keys, |keys, height| keys.at(height)).all().await {
                Ok(part) => (from, at) = (part.rest.unwrap(), Some(part.height)),
                Err(ClientError::StateGone(_)) => break,
                Err(error) => panic!("{error}"),
            }
            sleep(pause).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: `.ci/full lists` runs it"]
async fn writes_cost_no_more_beside_a_reader() {
    let mut costs = [Vec::new(), Vec::new()];
    for readers in [0, 1].repeat(RUNS) {
        // A pin outlasts its reader, so each run has a ledger of its own.
        let place = Place::new();
        let (net, mut tasks) = (testnet(&place, ""), JoinSet::new());
        for _ in 0..readers {
            tasks.spawn(pin_states(net.client().await, 10, Duration::from_millis(100)));
        }
        let report = run(&net, "tx bench -c 256 -d 4s --warmup 1s");
        assert!(tasks.try_join_next().is_none(), "the reader has failed");
        costs[readers].push(report["replica_cpu_seconds_per_1000_txs"].as_f64().unwrap() * 1e3);
        tasks.shutdown().await;
    }
    let highest = costs[0].iter().copied().fold(0.0, f64::max);
    let [(alone, alone_text), (beside, beside_text)] = costs.map(spread);
    println!(
        "µs for a write: {alone_text} alone, {beside_text} beside a reader; ratio {:.2}",
        beside / alone
    );
    assert!(beside <= highest.max(1.05 * alone));
}

/// Gives each connection to the next node.
async fn balance(listener: TcpListener, nodes: [String; 4]) {
    for node in nodes.iter().cycle() {
        let (mut client, mut node) =
            (listener.accept().await.unwrap().0, TcpStream::connect(node).await.unwrap());
        [&client, &node].iter().for_each(|end| end.set_nodelay(true).unwrap());
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut node).await });
    }
}

async fn move_a_key(client: Client) {
    for [from, to] in [PLACES, [PLACES[1], PLACES[0]]].into_iter().cycle() {
        let put = Operation::Put { key: to.into(), value: Vec::new() };
        let moved = client.execute(&Operations(vec![Operation::Delete { key: from.into() }, put])).await;
        moved.unwrap().committed().unwrap();
    }
}

/// The highest peak of a node's memory, in MiB.
fn peak_mib(net: &Net<'_>) -> u64 {
    let peak = |node: &serde_json::Value| peak_kib(&node["pid"]) >> 10;
    run(net, "testnet status")["nodes"].as_array().unwrap().iter().map(peak).max().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: `.ci/full lists` runs it"]
async fn a_key_that_moves_at_full_load_is_listed_once_beside_readers_that_pin_states() {
    let place = Place::new();
    let (net, mut tasks) = (testnet(&place, ""), JoinSet::new());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let list = format!("--follow-members never --endpoint {} kv list k/", listener.local_addr().unwrap());
    tasks.spawn(balance(listener, [0, 1, 2, 3].map(|node| net.api(node))));
    tasks.spawn(move_a_key(net.client().await));
    // This fills the caches, whose memory does not count.
    run(&net, "tx bench -c 1000 -d 30s");
    let before = peak_mib(&net);
    let mut load = Process(fast(&net, "tx bench -c 1000 -d 600s").stdout(Stdio::null()).spawn().unwrap());
    for reader in 0..100 {
        tasks.spawn(pin_states(net.client().await, 1 + reader % 30, Duration::from_secs(1)));
    }
    let (mut seen, begun) = ([0, 0], Instant::now());
    for round in 0..100 {
        let mut command = Process(fast(&net, &list).stdout(Stdio::piped()).spawn().unwrap());
        // Every tenth list waits for a slow consumer.
        sleep(Duration::from_secs(if round % 10 == 0 { 3 } else { 0 })).await;
        let mut text = String::new();
        command.0.stdout.take().unwrap().read_to_string(&mut text).unwrap();
        assert!(command.0.wait().unwrap().success(), "list {round}");
        let found = PLACES.map(|key| text.matches(key).count());
        assert_eq!((text.matches("\"k/").count(), found[0] + found[1]), (KEYS + 1, 1), "list {round}");
        seen[found[1]] += 1;
    }
    assert!(tasks.try_join_next().is_none() && load.0.try_wait().unwrap().is_none(), "a client has ended");
    let after = peak_mib(&net);
    println!("{:.0?}, the key's places: {seen:?}; peak MiB: {before}, then {after}", begun.elapsed());
    assert!(!seen.contains(&0) && after <= before + 160);
    tasks.shutdown().await;
}
