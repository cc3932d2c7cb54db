//! Runs four validators of CometBFT with its `kvstore` application on loopback, and writes to them.
//!
//! `broadcast_tx_commit` would subscribe once for each waiting client, and the node would match
//! every transaction against every subscription. So all clients broadcast through one connection,
//! and one task follows the blocks and wakes each client whose transaction has been executed.

use super::programs::{output, spawn};
use super::relay;
use super::rpc::{self, Answers, Requests};
use crate::net::free_addresses;
use crate::processes::{Guard, Running};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use serde_json::Value;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};

const VALIDATORS: usize = 4;
const START_LIMIT: Duration = Duration::from_secs(60);
const WRITE_LIMIT: Duration = Duration::from_secs(60);

/// A cluster in a temporary directory. Its nodes end when this value is dropped, or when this
/// process ends without dropping it.
pub(super) struct Cometbft {
    nodes: Vec<Running>,
    apis: Vec<SocketAddr>,
    _guard: Guard,
    place: tempfile::TempDir,
}

/// The settings that differ from the defaults. They go the way that CometBFT's "Running in
/// production" advises for a fast private network.
fn configuration(
    api: SocketAddr,
    p2p: SocketAddr,
    peers: &str,
    takes_writes: bool,
    gossip_sleep: usize,
) -> String {
    format!(
        r#"proxy_app = "kvstore"
log_level = "error"

[rpc]
laddr = "tcp://{api}"
max_body_bytes = 8000000
experimental_subscription_buffer_size = 10000
experimental_websocket_write_buffer_size = 10000

[p2p]
laddr = "tcp://{p2p}"
persistent_peers = "{peers}"
pex = false
addr_book_strict = false
allow_duplicate_ip = true
flush_throttle_timeout = "0ms"
max_packet_msg_payload_size = 65536
send_rate = 1000000000
recv_rate = 1000000000

[mempool]
# The node that takes the writes reaches all others, so they need not pass transactions on.
broadcast = {takes_writes}
recheck = false
size = 100000
cache_size = 200000

[consensus]
timeout_commit = "0s"
skip_timeout_commit = true
create_empty_blocks = false
peer_gossip_sleep_duration = "{gossip_sleep}ms"

[storage]
discard_abci_responses = true

[tx_index]
indexer = "null"
"#
    )
}

impl Cometbft {
    /// Starts the nodes, without waiting until they accept writes.
    pub(super) fn start(program: &Path, gossip_sleep: usize) -> Result<Self, String> {
        Self::start_apart(program, gossip_sleep, VALIDATORS, relay::Path::default())
    }

    /// Like [`Self::start`], for `count` validators that reach each other by `path`.
    pub(super) fn start_apart(
        program: &Path,
        gossip_sleep: usize,
        count: usize,
        path: relay::Path,
    ) -> Result<Self, String> {
        let place = tempfile::tempdir().map_err(|why| why.to_string())?;
        let guard = Guard::of(place.path(), &["true".as_ref()])?;
        let home = |number: usize| place.path().join(format!("node{number}"));
        output(program, |command| {
            command.args(["testnet", "--populate-persistent-peers=false", "--v", &count.to_string()]);
            command.arg("--o").arg(place.path()).arg("--home").arg(place.path().join("unused"));
        })?;
        let id = |number| {
            output(program, |command| _ = command.args(["show-node-id", "--home"]).arg(home(number)))
        };
        let ids = (0..count).map(id).collect::<Result<Vec<_>, _>>()?;
        let mut apis = free_addresses(2 * count)?;
        let p2p = apis.split_off(count);
        let public = p2p.iter().map(|peer| path.to(*peer)).collect::<Result<Vec<_>, _>>()?;
        let start = |number: usize| {
            // Only one node of each pair dials. If both did at once, each could drop the other's
            // connection as a duplicate.
            let peers: Vec<String> =
                (0..number).map(|peer| format!("{}@{}", ids[peer], public[peer])).collect();
            let settings =
                configuration(apis[number], p2p[number], &peers.join(","), number == 0, gossip_sleep);
            std::fs::write(home(number).join("config/config.toml"), settings)
                .map_err(|why| why.to_string())?;
            spawn(program, &home(number).join("log"), |command| {
                _ = command.args(["start", "--home"]).arg(home(number))
            })
        };
        let nodes = (0..count).map(start).collect::<Result<_, _>>()?;
        Ok(Self { nodes, apis, _guard: guard, place })
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(|node| node.0.id()).collect()
    }

    /// Connects as soon as each validator has reached all others and takes part in consensus.
    pub(super) async fn connect(&self) -> Result<Store, String> {
        let start = Instant::now();
        for (number, api) in self.apis.iter().enumerate() {
            while let Err(why) = is_ready(*api, self.apis.len()).await {
                if start.elapsed() > START_LIMIT {
                    let log = std::fs::read_to_string(self.place.path().join(format!("node{number}/log")));
                    let last = log.as_deref().unwrap_or_default().lines().next_back().unwrap_or_default();
                    return Err(format!(
                        "validator {number} is not ready: {why}; its log ends with {last:?}"
                    ));
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        let store = Store::connect(self.apis[0]).await.map_err(|why| why.to_string())?;
        store.clone().put(b"first".to_vec(), b"one".to_vec()).await?;
        Ok(store)
    }

    /// Checks that the writes succeeded: the application has counted as many as were confirmed, and
    /// holds the value of the last one. A block alone shows only that they were executed.
    pub(super) async fn verify(&self, store: &Store) -> Result<(), String> {
        let (confirmed, last) = {
            let writes = store.writes();
            (writes.confirmed, BASE64_STANDARD.decode(&writes.last).map_err(|why| why.to_string())?)
        };
        let info = ask(self.apis[0], "abci_info", "").await.map_err(|why| why.to_string())?;
        let counted = &info["response"]["data"];
        if *counted != format!(r#"{{"size":{confirmed}}}"#) {
            return Err(format!("{confirmed} writes were confirmed, but kvstore reports {counted}"));
        }
        let last = String::from_utf8_lossy(&last);
        let (key, value) = last.split_once('=').ok_or("no write was confirmed")?;
        let digits: String = key.bytes().map(|byte| format!("{byte:02x}")).collect();
        let found = ask(self.apis[0], "abci_query", &format!(r#""data":"{digits}""#)).await;
        if found.map_err(|why| why.to_string())?["response"]["value"] != BASE64_STANDARD.encode(value) {
            return Err(format!("kvstore lacks the value that was written to {key}"));
        }
        Ok(())
    }
}

async fn ask(api: SocketAddr, method: &str, params: &str) -> io::Result<Value> {
    let (mut requests, mut answers) = rpc::connect(api).await?;
    requests.send(method, params).await?;
    answers.next().await
}

async fn is_ready(api: SocketAddr, validators: usize) -> io::Result<()> {
    let peers = ask(api, "net_info", "").await?["peers"].as_array().map_or(0, Vec::len);
    let sync = ask(api, "status", "").await?["sync_info"].take();
    if peers == validators - 1 && sync["catching_up"] == false && sync["latest_block_height"] != "0" {
        return Ok(());
    }
    Err(io::Error::other(format!("it has {peers} peers and is at block {}", sync["latest_block_height"])))
}

#[derive(Default)]
struct Writes {
    /// The caller of each transaction that is in no block yet, by the transaction's Base64.
    waiting: HashMap<String, oneshot::Sender<()>>,
    confirmed: u64,
    /// The Base64 of the last confirmed transaction.
    last: String,
    /// Why the connection to the node has ended.
    failure: Option<String>,
}

fn lock(writes: &Mutex<Writes>) -> MutexGuard<'_, Writes> {
    writes.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A client of `kvstore`. Its task ends with the last clone.
#[derive(Clone)]
pub(super) struct Store {
    transactions: mpsc::UnboundedSender<String>,
    writes: Arc<Mutex<Writes>>,
}

impl Store {
    async fn connect(api: SocketAddr) -> io::Result<Self> {
        let (requests, answers) = rpc::connect(api).await?;
        // A node serves one request of a connection at a time, so blocks get their own.
        let blocks = rpc::connect(api).await?;
        let (mut subscription, mut events) = rpc::connect(api).await?;
        // The event `NewBlock` would spare a request, but repeats each value in the results.
        subscription.send("subscribe", r#""query":"tm.event='NewBlockEvents'""#).await?;
        events.next::<Value>().await?;
        let (transactions, outgoing) = mpsc::unbounded_channel();
        let store = Self { transactions, writes: Arc::default() };
        let writes = store.writes.clone();
        tokio::spawn(async move {
            let ended = tokio::select! {
                ended = broadcast(requests, outgoing) => ended,
                ended = check_admissions(answers) => ended,
                ended = follow((subscription, events), blocks, &writes) => ended,
            };
            let mut writes = lock(&writes);
            writes.failure = ended.err().map(|why| why.to_string());
            writes.waiting.clear();
        });
        Ok(store)
    }

    fn writes(&self) -> MutexGuard<'_, Writes> {
        lock(&self.writes)
    }

    /// Sets a key, and waits until the node has committed the block. Key and value must be free of
    /// `=` and `:`, and the pair must be new.
    pub(super) async fn put(self, key: Vec<u8>, value: Vec<u8>) -> Result<(), String> {
        let transaction = BASE64_STANDARD.encode([key, value].join(&b'='));
        let params = format!(r#""tx":"{transaction}""#);
        let (caller, committed) = oneshot::channel();
        self.writes().waiting.insert(transaction, caller);
        if self.transactions.send(params).is_ok()
            && matches!(tokio::time::timeout(WRITE_LIMIT, committed).await, Ok(Ok(())))
        {
            return Ok(());
        }
        Err(self.writes().failure.clone().unwrap_or_else(|| "a transaction came into no block".to_owned()))
    }
}

async fn broadcast(mut requests: Requests, mut outgoing: mpsc::UnboundedReceiver<String>) -> io::Result<()> {
    let mut arrived = Vec::new();
    while outgoing.recv_many(&mut arrived, usize::MAX).await > 0 {
        arrived.drain(..).for_each(|params| requests.add("broadcast_tx_sync", &params));
        requests.flush().await?;
    }
    Ok(())
}

/// Fails as soon as the mempool refuses a transaction.
async fn check_admissions(mut answers: Answers) -> io::Result<()> {
    #[derive(Deserialize)]
    struct Admission {
        code: u32,
    }
    loop {
        let Admission { code } = answers.next().await?;
        if code != 0 {
            return Err(io::Error::other(format!("kvstore refuses a transaction with code {code}")));
        }
    }
}

/// Fetches each block that the node has committed, and wakes the callers of its transactions.
async fn follow(
    (mut subscription, mut events): (Requests, Answers),
    (mut requests, mut blocks): (Requests, Answers),
    writes: &Mutex<Writes>,
) -> io::Result<()> {
    /// A node closes a connection after 30 seconds without a request.
    const KEEP_ALIVE: Duration = Duration::from_secs(10);
    let mut asked = Instant::now();
    loop {
        if asked.elapsed() > KEEP_ALIVE {
            subscription.send("health", "").await?;
            asked = Instant::now();
        }
        let event: Value = events.next().await?;
        let event = &event["data"]["value"];
        if event.is_null() || event["num_txs"] == "0" {
            continue;
        }
        requests.send("block", &format!(r#""height":{}"#, event["height"])).await?;
        let block: Value = blocks.next().await?;
        let transactions = block["block"]["data"]["txs"].as_array().into_iter().flatten();
        let mut writes = lock(writes);
        for transaction in transactions.filter_map(Value::as_str) {
            if let Some((transaction, caller)) = writes.waiting.remove_entry(transaction) {
                writes.confirmed += 1;
                writes.last = transaction;
                let _ = caller.send(());
            }
        }
    }
}
