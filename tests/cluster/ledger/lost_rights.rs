//! Revokes clients' permissions while those clients are using all gateways.

use crate::ledger::http::send;
use crate::promises::released_clients::can_read;
use quorate_client::{
    Client, ErrorCode, Outcome, PublicKey, Session, Signer, TransactionResult, VoidReason, transaction_id,
};
use quorate_crypto::Ed25519Signer;
use quorate_storage::StoredBlock;
use std::collections::BTreeMap;
use std::io::Read;
use std::ops::RangeInclusive;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use support::harness::{Net, Place, all_equal, until};
use support::ledgers::{read, trust, verify_members};
use support::load::Load;
use tokio::task::JoinHandle;

/// The options that make a command sign with the operator's key.
const OPERATOR: [&str; 2] = ["--key", "keys/operator.pem"];
/// How many transactions a client has in flight at each gateway.
const AT_ONCE: usize = 4;
/// After this many refusals, a client stops using a gateway.
const REFUSALS: usize = 10;

/// A client that keeps several transactions in flight at each gateway. It stops once all gateways
/// refuse it.
struct Insistent {
    committed: Arc<AtomicU64>,
    writers: Vec<JoinHandle<u64>>,
}

impl Insistent {
    async fn start(net: &Net<'_>, key: &Ed25519Signer) -> Self {
        let (committed, mut writers) = (Arc::default(), Vec::new());
        for node in 0..4 {
            let builder = Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap();
            let client = builder.key(key.clone()).endpoints([net.api(node)]).connect().await.unwrap();
            for writer in 0..AT_ONCE {
                let client = client.signing_as(key.clone(), Session::random());
                let name = format!("insistent/{node}/{writer}");
                writers.push(tokio::spawn(insist(client, name, Arc::clone(&committed))));
            }
        }
        Self { committed, writers }
    }

    /// Waits until every gateway has refused the client `REFUSALS` times. Returns the last block in
    /// which one of the client's transactions committed.
    async fn end(self) -> u64 {
        let mut last = 0;
        for writer in self.writers {
            last = last.max(writer.await.unwrap());
        }
        last
    }
}

/// Writes until the gateway has refused [`REFUSALS`] transactions. Returns the block of the last
/// write that committed.
async fn insist(client: Client, name: String, committed: Arc<AtomicU64>) -> u64 {
    let (mut last, mut refusals) = (0, 0);
    while refusals < REFUSALS {
        match client.kv().put(&*name, "x").await.unwrap() {
            Outcome::Committed(done) => {
                assert_eq!(refusals, 0, "{name} was refused and then committed");
                last = done.verified.height.get();
                committed.fetch_add(1, Ordering::Relaxed);
            }
            Outcome::Refused { code: ErrorCode::Unregistered, .. } => refusals += 1,
            other => panic!("{name}: {other:?}"),
        }
    }
    last
}

/// Runs a command as an operator. Returns the height of the block that executes the change.
fn change(net: &Net<'_>, arguments: &[&str]) -> u64 {
    let changed = net.json(&[arguments, &OPERATOR].concat());
    changed["effective_from"].as_u64().unwrap_or_else(|| panic!("{changed}")) - 1
}

/// Creates a key file and registers the key as a client. Returns the key and the height of the
/// block that registered it.
fn admit(net: &Net<'_>, name: &str) -> (Ed25519Signer, u64) {
    let file = format!("{name}.pem");
    let printed = net.run(&["key", "new", "--out", &file]).stdout;
    let public = String::from_utf8(printed).unwrap();
    let added = change(net, &["client", "add", name, public.trim()]);
    (Ed25519Signer::read_file(&net.dir().join(file), None).unwrap(), added)
}

/// For each key, the ranges of block heights in which the key may write. The test learns these
/// heights from the output of the commands that change the permissions.
type Rights = BTreeMap<PublicKey, Vec<RangeInclusive<u64>>>;

/// Checks the transactions in `blocks` against `rights`. The ledger must have executed a
/// transaction if and only if its sender was allowed to write at that height. Returns each sender's
/// number of void transactions (included in a block but not executed).
fn judge(blocks: &[StoredBlock], rights: &Rights) -> BTreeMap<PublicKey, usize> {
    let mut void = BTreeMap::new();
    for block in blocks {
        let height = block.block.header.height.get();
        let transactions = block.block.batch.iter().flat_map(|batch| &batch.transactions);
        for (signed, result) in transactions.zip(&block.results) {
            let sender = signed.transaction.sender;
            let may_write =
                rights.get(&sender).is_none_or(|all| all.iter().any(|some| some.contains(&height)));
            let is_refused = *result == TransactionResult::Void { reason: VoidReason::Unregistered };
            let id = transaction_id(&signed.transaction);
            assert_eq!(is_refused, !may_write, "{id} in block {height}: {result:?}");
            if is_refused {
                *void.entry(sender).or_default() += 1;
            }
        }
    }
    void
}

/// An operator removes one client, and then freezes (suspends) another. Each of the two has
/// transactions in flight at all gateways when it loses its rights. Meanwhile, other clients keep
/// writing through one gateway, and none of their transactions may fail.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_lose_their_rights_while_they_use_them() {
    let place = Place::new();
    let net = place.testnet(&["--private"]);
    let load = Load::start_at(&net, 2, vec![net.api(0)]);
    let mut rights = Rights::new();
    for (name, how) in [("mallory", "remove"), ("trent", "freeze")] {
        let (key, added) = admit(&net, name);
        // The client can write at once: when `admit` returns, all gateways know the new key.
        let insistent = Insistent::start(&net, &key).await;
        until("the client has written", || insistent.committed.load(Ordering::Relaxed) > 50);
        let reader = Reader::start(&net, &format!("{name}.pem"));
        let lost = change(&net, &["client", how, name]);
        reader.ends(&net);
        assert!(insistent.end().await <= lost, "{name} wrote after block {lost}");
        rights.insert(key.public_key(), vec![added + 1..=lost]);
        if how == "freeze" {
            let again = change(&net, &["client", "unfreeze", name]);
            net.json(&["kv", "put", "thawed", "1", "--key", "trent.pem"]);
            rights.get_mut(&key.public_key()).unwrap().push(again + 1..=u64::MAX);
        }
    }
    load.progress(10);
    let receipts = load.stop();
    until("all replicas have the same blocks", || all_equal(&net));
    net.succeed(&["testnet", "down"]);
    verify_members(&net.dir(), &[0, 1, 2, 3], &receipts).unwrap();
    let blocks = read(&net.dir(), 0, &trust(&net.dir())).unwrap();
    can_read(&blocks);
    let void = judge(&blocks, &rights);
    // Once a client has lost its rights, the gateways refuse its new transactions, which therefore
    // never reach a block. Only the transactions already in flight can end up void: at most
    // `AT_ONCE` at each of the four gateways.
    assert!(void.values().all(|count| *count <= 4 * AT_ONCE), "{void:?}");
}

/// A client that reads a private ledger in three ways: through a command, a streaming HTTP request,
/// and one-off HTTP requests to each gateway.
struct Reader {
    watch: std::process::Child,
    events: std::thread::JoinHandle<String>,
    token: String,
}

impl Reader {
    fn start(net: &Net<'_>, key: &str) -> Self {
        let printed = net.run(&["key", "token", "--key", key]).stdout;
        let token = format!("{}\r\n", String::from_utf8(printed).unwrap().trim());
        let seen = net.dir().join(format!("{key}.blocks"));
        let watch = net
            .command(&["-o", "jsonl", "--key", key, "block", "watch", "--from", "1"])
            .stdout(std::fs::File::create(&seen).unwrap())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let api = net.api(1);
        let mut stream = send(&api, "GET /v1/events?from=1", &format!("Host: {api}\r\n{token}"), "");
        let mut begin = [0; 1_000];
        stream.read_exact(&mut begin).unwrap();
        assert!(begin.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&begin));
        let events = std::thread::spawn(move || {
            let mut rest = String::new();
            stream.read_to_string(&mut rest).unwrap();
            rest
        });
        until("the command prints blocks", || std::fs::metadata(&seen).unwrap().len() > 1_000);
        let reader = Self { watch, events, token };
        assert!((0..4).all(|node| reader.asks(net, node) == 200));
        reader
    }

    /// Sends a read request to gateway `node` and returns the HTTP status.
    fn asks(&self, net: &Net<'_>, node: usize) -> u16 {
        let api = net.api(node);
        let mut text = String::new();
        let headers = format!("Host: {api}\r\n{}", self.token);
        send(&api, "GET /v1/blocks/1", &headers, "").read_to_string(&mut text).unwrap();
        text.split(' ').nth(1).unwrap().parse().unwrap()
    }

    /// Checks that the client can no longer read the ledger, even though its access token has not
    /// expired (a token lasts an hour).
    fn ends(self, net: &Net<'_>) {
        until("every gateway refuses the token", || (0..4).all(|node| self.asks(net, node) == 401));
        until("the stream of events ends", || self.events.is_finished());
        let watched = self.watch.wait_with_output().unwrap();
        let text = String::from_utf8_lossy(&watched.stderr).into_owned();
        assert_eq!(watched.status.code(), Some(8), "{text}");
        assert!(text.contains("Q0304"), "{text}");
    }
}
