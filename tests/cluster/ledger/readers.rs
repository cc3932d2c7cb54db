//! Readers that are slow, late or costly, against a ledger with one node.

use crate::ledger::http::send;
use crate::ledger::web;
use quorate_api::v1;
use quorate_api::v1::ledger_client::LedgerClient;
use quorate_api::v1::read_local_request::{KvList, Query, TopicPage, TopicRead};
use quorate_client::{Client, Operation, Operations, Outcome};
use quorate_ledger::KvScan;
use quorate_storage::state_file::{self, StateFile};
use quorate_types::{StateKey, limits};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;
use support::harness::{Net, Place, copy, until};
use tonic::transport::{Channel, Endpoint};

pub(super) const ALONE: [&str; 3] = ["-n", "1", "--allow-crash-only"];
const LARGE: usize = 250_000;
/// The gRPC message that asks for the value of the key `k`.
const GET_K: &[u8] = b"\0\0\0\0\x03\x0a\x01k";

pub(super) async fn client(net: &Net<'_>) -> Client {
    let builder = Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap();
    let builder = builder.key_file(net.dir().join("keys/client.pem")).unwrap();
    builder.endpoints([net.api(0)]).timeout(Duration::from_secs(60)).connect().await.unwrap()
}

/// Returns the height of the transaction's block.
pub(super) async fn commit(client: &Client, operations: impl IntoIterator<Item = Operation>) -> u64 {
    // `Client::sign` would refuse the empty key, which the ledger allows.
    let payload = Operations(operations.into_iter().collect()).to_payload();
    match client.submit(client.sign_payload("kv", payload).unwrap()).await.unwrap() {
        Outcome::Committed(done) => done.verified.height.get(),
        other => panic!("{other:?}"),
    }
}

fn put(key: impl Into<Vec<u8>>, bytes: usize) -> Operation {
    Operation::Put { key: key.into(), value: vec![b'v'; bytes] }
}

/// A new connection on which the node may send `window` bytes of an answer ahead of the reader.
async fn connect(net: &Net<'_>, window: u32) -> LedgerClient<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{}", net.api(0))).unwrap();
    LedgerClient::new(endpoint.initial_stream_window_size(window).connect().await.unwrap())
}

async fn read(api: &mut LedgerClient<Channel>, query: Query) -> v1::ReadLocalResponse {
    api.read_local(v1::ReadLocalRequest { query: Some(query), asked_ms: 0 }).await.unwrap().into_inner()
}

/// Everything that the node sends until it closes the connection.
fn rest(mut stream: TcpStream) -> String {
    let mut bytes = Vec::new();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stream.read_to_end(&mut bytes).unwrap();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Sends the headers of a `ReadLocal` by gRPC-web, but not its body.
fn begin_read(net: &Net<'_>, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(net.api(0)).unwrap();
    let common =
        format!("Content-Type: application/grpc-web\r\nContent-Length: {}\r\nConnection: close", GET_K.len());
    write!(stream, "POST /quorate.v1.Ledger/ReadLocal HTTP/1.1\r\n{headers}{common}\r\n\r\n").unwrap();
    stream
}

/// Follows `next` from the page at `path` to the end, and returns the names on each page.
fn pages(net: &Net<'_>, path: &str, list: &str, name: &str) -> Value {
    let (mut pages, mut next) = (Vec::new(), Some(path.to_owned()));
    while let Some(path) = next {
        assert!(pages.len() < 10, "{path}");
        let answer = rest(send(&net.api(0), &format!("GET {path}"), "Host: localhost\r\n", ""));
        let page: Value = serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap();
        pages.push(page[list].as_array().unwrap().iter().map(|one| one[name].clone()).collect::<Value>());
        next = page["next"].as_str().map(str::to_owned);
    }
    pages.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_client_loses_the_calls_that_it_has_begun() {
    let place = Place::new();
    let net = web::testnet(&place, &[&ALONE[..], &["--private"]].concat());
    let as_operator = |arguments: &[&str]| net.json(&[arguments, &["--key", "keys/operator.pem"]].concat());
    let printed =
        |arguments: &[&str]| String::from_utf8(net.run(arguments).stdout).unwrap().trim().to_owned();
    as_operator(&["client", "add", "shop", &printed(&["key", "new", "--out", "shop.pem"])]);
    let [token, other] = ["shop.pem", "keys/client.pem"].map(|key| printed(&["key", "token", "--key", key]));
    let headers = |token: &str| format!("Host: localhost\r\n{token}\r\n");

    // Each stream stops at its first block, because the client's window is full.
    let (mut api, mut unread) = (connect(&net, 1).await, Vec::new());
    for _ in 0..limits::SUBSCRIPTIONS {
        let mut request = tonic::Request::new(v1::SubscribeRequest::default());
        request.metadata_mut().insert("authorization", token.split_once(": ").unwrap().1.parse().unwrap());
        unread.push(api.subscribe(request).await.unwrap());
    }
    let may_subscribe = || {
        let mut status = [0; 12];
        send(&net.api(0), "GET /v1/events", &headers(&other), "").read_exact(&mut status).unwrap();
        status.ends_with(b"200")
    };
    assert!(!may_subscribe());
    let held = begin_read(&net, &headers(&token));
    let waiting = send(&net.api(0), "GET /v1/proof/k?at_least=9999&wait_ms=30000", &headers(&token), "");

    as_operator(&["client", "remove", "shop"]);
    let (held, waiting) = (rest(held), rest(waiting));
    assert!(held.contains("grpc-status: 16"), "{held}");
    assert!(waiting.starts_with("HTTP/1.1 401"), "{waiting}");
    until("the streams of the removed client are free", may_subscribe);
}

#[test]
fn a_call_needs_a_local_host_name_and_its_body_in_time() {
    let place = Place::new();
    let net = web::testnet(&place, &ALONE);
    let late = begin_read(&net, "Host: localhost\r\n");
    net.succeed(&["kv", "put", "k", "secret"]);
    let mut local = begin_read(&net, "Host: localhost\r\n");
    local.write_all(GET_K).unwrap();
    assert!(rest(local).contains("secret"));
    assert!(rest(begin_read(&net, "Host: other.example\r\n")).starts_with("HTTP/1.1 403"));
    for (path, status) in [("/metrics", 200), ("/livez/", 200), ("/readyz", 200), ("/v1/status", 403)] {
        let answer = rest(send(&net.api(0), &format!("GET {path}"), "Host: other.example\r\n", ""));
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{path}: {answer}");
    }
    let late = rest(late);
    assert!(late.contains("grpc-status: 4"), "{late}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_go_on_after_the_empty_key_and_many_expired_keys() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    let client = client(&net).await;
    let append = |topic: &str| Operation::Append { topic: topic.into(), entry: Vec::new() };
    commit(&client, [put("", 1), put("z", 1), append(""), append("t")]).await;
    // Each write removes an expired key, so the keys expire only after all are written.
    let keys: Vec<Vec<u8>> =
        (0..2 * KvScan::KEYS + 100).map(|number| format!("e{number:05}").into()).collect();
    for some in keys.chunks(1_000) {
        commit(&client, some.iter().map(|key| put(&key[..], 1))).await;
    }
    for some in keys.chunks(1_000) {
        commit(&client, some.iter().map(|key| Operation::Expire { key: key.clone(), lasts_ms: 5_000 })).await;
    }
    until("the keys have expired", || {
        net.succeed(&["kv", "put", "z", "1"]);
        std::thread::sleep(Duration::from_millis(500));
        net.json(&["kv", "list", "e", "--limit", "1"])["entries"] == json!([])
    });

    let expired = pages(&net, "/v1/kv?prefix=e", "entries", "key");
    assert_eq!((&expired[0], &expired[1]), (&json!([]), &json!([])), "one page does not examine them all");
    let mut all = pages(&net, "/v1/kv?limit=1", "entries", "key");
    all.as_array_mut().unwrap().retain(|page| *page != json!([]));
    assert_eq!(all, json!([[""], ["z"]]));
    assert_eq!(pages(&net, "/v1/topics?limit=1", "topics", "topic"), json!([[""], ["t"]]));
    let listed = client.kv().list("").await.unwrap();
    assert_eq!(listed.iter().map(|found| &found.key[..]).collect::<Vec<_>>(), [&b""[..], b"z"]);
    for (command, list, name, second) in [("kv", "entries", "key", "z"), ("topic", "topics", "topic", "t")] {
        let first = net.json(&[command, "list", "--limit", "1"]);
        assert_eq!((&first[list][0][name], &first["next"]), (&json!(""), &json!("")));
        let next = net.json(&[command, "list", "--limit", "1", "--after", ""]);
        assert_eq!((&next[list][0][name], &next["more"]), (&json!(second), &json!(false)));
    }

    // A client without cursors ends at an empty answer, and cannot go on after the empty key.
    let mut api = connect(&net, 1 << 20).await;
    for (after, expected) in [("", &["", "z"][..]), ("a", &["z"])] {
        let answer =
            read(&mut api, Query::KvList(KvList { after: after.into(), limit: 1, ..KvList::default() }))
                .await;
        let keys: Vec<_> = answer.entries.iter().map(|entry| str::from_utf8(&entry.key).unwrap()).collect();
        assert_eq!((&keys[..], answer.more), (expected, Some(false)));
    }
    assert_eq!(
        read(&mut api, Query::TopicPage(TopicPage { limit: 1, ..TopicPage::default() })).await.topics.len(),
        2
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_do_not_read_make_room_for_others() {
    const UNREAD: usize = 80;
    let place = Place::new();
    let net = place.testnet(&ALONE);
    let client = client(&net).await;
    commit(&client, [put("k", LARGE)]).await;
    let height = commit(&client, [Operation::Get { key: "k".into() }]).await;
    let asked = v1::SubscribeRequest { from_height: height, without_outputs: false };

    // These answers exceed their share of the budget, so some of their connections must go.
    let mut unread = Vec::new();
    for _ in 0..UNREAD {
        unread.push(connect(&net, 1 << 10).await.subscribe(asked).await.unwrap().into_inner());
    }
    let streams = || {
        let metrics = rest(send(&net.api(0), "GET /metrics", "Host: localhost\r\n", ""));
        let line = metrics.lines().find(|line| line.starts_with("quorate_api_streams")).unwrap();
        line.rsplit(' ').next().unwrap().parse::<usize>().unwrap()
    };
    let mut api = connect(&net, 1 << 20).await;
    let single =
        api.get_block(v1::GetBlockRequest { height, without_outputs: false }).await.unwrap().into_inner();
    assert!(single.txs[0].result.len() > LARGE);
    until("the node has dropped some unread streams", || streams() < UNREAD);
    assert_eq!(api.subscribe(asked).await.unwrap().into_inner().message().await.unwrap(), Some(single));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_of_a_topic_ends_after_many_bytes_read() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    let client = client(&net).await;
    for _ in 0..36 {
        commit(&client, [put("k", LARGE), Operation::Append { topic: "t".into(), entry: "e".into() }]).await;
    }
    let query = Query::TopicRead(TopicRead { topic: "t".into(), from: 0, limit: 0 });
    let page = read(&mut connect(&net, 1 << 20).await, query).await;
    assert_eq!((page.topic_entries.len(), page.more), (34, Some(true)));
    assert_eq!(client.topic("t").read().await.unwrap().len(), 36);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_fetches_a_large_part_of_the_state_in_slices() {
    let place = Place::new();
    let net = place.testnet(&[&ALONE[..], &["--checkpoint-every", "16"]].concat());
    let client = client(&net).await;
    let is_in_first_part =
        |key: &String| quorate_crypto::sparse::key_hash(&StateKey::Kv(key.as_bytes()).to_bytes()).0[0] == 0;
    for key in (0..).map(|number: u32| number.to_string()).filter(is_in_first_part).take(8) {
        commit(&client, [put(key, LARGE)]).await;
    }
    while commit(&client, [put("k", 1)]).await < 17 {}
    until("the checkpoint is stored", || net.status().1["nodes"][0]["local_checkpoint"] == 16);
    net.succeed(&["testnet", "down"]);
    // A backup asks gateways while a node of an earlier version keeps its state file locked.
    let data = net.dir().join("earlier/data");
    copy(&net.dir().join("node0"), &net.dir().join("earlier"));
    let mut meta: toml::Table = std::fs::read_to_string(data.join("META.toml")).unwrap().parse().unwrap();
    meta["format"] = 2.into();
    std::fs::write(data.join("META.toml"), meta.to_string()).unwrap();
    let _locked = StateFile::open(&data.join(state_file::NAME)).unwrap();
    net.up();
    let made = net.json(&["backup", "create", "copy", "--dir", "earlier", "--endpoint", &net.api(0)]);
    assert_eq!(made["checkpoint"], 16, "{made}");
    net.succeed(&["backup", "verify", "copy", "--replay"]);
}
