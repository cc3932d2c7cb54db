//! Background load for the attack tests: honest clients send transactions through honest gateways,
//! and keep every receipt.

use crate::harness::TIME_LIMIT;
use quorate_client::{Client, Ed25519Signer, Outcome, Receipt, Session};
use quorate_crypto::Signer as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The longest permitted gap between two commits. Protocol clause V6 allows a gap of n − q + 2 view
/// timeouts, each of at most 8 s. With n = 7 members and a quorum of q = 5, that comes to 32 s. The
/// limit adds 8 s for network round trips.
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

/// A group of clients that run in the background. Each client sends one transaction after another
/// until the test stops it.
pub(crate) struct Load {
    shared: Arc<Shared>,
    clients: JoinHandle<Vec<Receipt>>,
}

impl Load {
    /// Starts `count` clients with new keys. Half of the keys begin with a byte below 128, because
    /// the censorship attack (behaviour 16) targets only clients with such keys.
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

    /// Waits until the total number of acknowledged transactions has risen by `more`. Fails the
    /// test if the time limit [`NEXT_COMMIT`] passes without any new acknowledgement.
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

/// Generates a key pair. The first byte of the public key is below 128 if `lower` is true, and at
/// least 128 otherwise. A Byzantine member that censors clients picks its victims by this byte.
fn key_in_half(lower: bool) -> Ed25519Signer {
    let mut keys = std::iter::repeat_with(Ed25519Signer::generate);
    keys.find(|key| (key.public_key().0[0] < 128) == lower).unwrap()
}

/// Sends one write after another through `client` until the test stops the load. Panics if a write
/// does not commit.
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
