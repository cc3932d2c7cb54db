//! Runs honest clients at honest gateways, and keeps all their receipts.

use crate::harness::TIME_LIMIT;
use quorate_client::{Client, Ed25519Signer, Outcome, Receipt, Session};
use quorate_crypto::Signer as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The longest permitted gap between two commits. V6 allows a gap of n − q + 2 view timeouts, each
/// of at most 8 s. With n = 7 and q = 5, that comes to 32 s. The remaining 8 s allow for round
/// trips.
const NEXT_COMMIT: Duration = Duration::from_secs(40);

/// The state that clients share with the test.
#[derive(Default)]
struct Shared {
    stopped: AtomicBool,
    /// How many transactions have been acknowledged, per client.
    acknowledged: Vec<AtomicU64>,
}

impl Shared {
    fn of(&self, client: usize) -> u64 {
        self.acknowledged[client].load(Ordering::Relaxed)
    }

    fn sum(&self) -> u64 {
        (0..self.acknowledged.len()).map(|client| self.of(client)).sum()
    }
}

/// Running clients. Each sends one transaction after the other until it is stopped.
pub(crate) struct Load {
    shared: Arc<Shared>,
    clients: JoinHandle<Vec<Receipt>>,
}

impl Load {
    /// Starts `count` clients with new keys. Behaviour 16 censors clients whose key begins with a
    /// byte below 128, so half of the clients get a key in that range.
    pub(crate) fn start(net: &Path, endpoints: Vec<String>, count: usize) -> Self {
        let acknowledged = (0..count).map(|_| AtomicU64::default()).collect();
        let shared = Arc::new(Shared { stopped: AtomicBool::default(), acknowledged });
        let (theirs, net) = (shared.clone(), net.to_owned());
        let clients = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                let builder = Client::builder().genesis_file(net.join("genesis.toml")).unwrap();
                let builder = builder.endpoints(endpoints).timeout(3 * TIME_LIMIT).valid_for(6 * TIME_LIMIT);
                let client = builder.connect().await.unwrap();
                let tasks = (0..count).map(|index| {
                    let client = client.signing_as(key_in_half(index % 2 == 0), Session::random());
                    tokio::spawn(one(client, index, theirs.clone()))
                });
                let mut receipts = Vec::new();
                for task in tasks.collect::<Vec<_>>() {
                    receipts.extend(task.await.unwrap());
                }
                receipts
            })
        });
        Self { shared, clients }
    }

    /// Waits until `more` further transactions are acknowledged. Fails if none is acknowledged
    /// within [`NEXT_COMMIT`].
    pub(crate) fn progress(&self, more: u64) {
        self.until_risen(more, || self.shared.sum());
    }

    /// Like [`Load::progress`], but requires progress from every client, so that a censored client
    /// fails the test.
    pub(crate) fn progress_of_everyone(&self, more: u64) {
        for client in 0..self.shared.acknowledged.len() {
            self.until_risen(more, || self.shared.of(client));
        }
    }

    fn until_risen(&self, more: u64, acknowledged: impl Fn() -> u64) {
        let from = acknowledged();
        let (mut last, mut since) = (from, Instant::now());
        while last < from + more {
            std::thread::sleep(Duration::from_millis(5));
            assert!(!self.clients.is_finished(), "a client failed");
            let now = acknowledged();
            if now > last {
                (last, since) = (now, Instant::now());
            }
            let so_far = last - from;
            assert!(
                since.elapsed() < NEXT_COMMIT,
                "{so_far} of {more} transactions were acknowledged, then none for {NEXT_COMMIT:?}"
            );
        }
    }

    /// Stops all clients after their current transaction. Returns all receipts.
    pub(crate) fn stop(self) -> Vec<Receipt> {
        self.shared.stopped.store(true, Ordering::Relaxed);
        self.clients.join().unwrap()
    }
}

/// Generates a key whose first byte is below 128 if `lower` is true, and at least 128 otherwise.
fn key_in_half(lower: bool) -> Ed25519Signer {
    let mut keys = std::iter::repeat_with(Ed25519Signer::generate);
    keys.find(|key| (key.public_key().0[0] < 128) == lower).unwrap()
}

/// Runs one client until the load is stopped. All its writes must commit.
async fn one(client: Client, index: usize, shared: Arc<Shared>) -> Vec<Receipt> {
    let mut receipts = Vec::new();
    while !shared.stopped.load(Ordering::Relaxed) {
        let (key, value) = (format!("client{index}/{}", receipts.len() % 8), receipts.len().to_string());
        match client.kv().put(key, value).await.unwrap() {
            Outcome::Committed(done) => receipts.push(done.receipt),
            other => panic!("client {index}: {other:?}"),
        }
        shared.acknowledged[index].fetch_add(1, Ordering::Relaxed);
    }
    receipts
}
