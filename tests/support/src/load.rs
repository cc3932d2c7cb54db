//! Runs many clients and keeps all their receipts. Tests later check the ledger against the
//! receipts.

use crate::harness::{Net, TIME_LIMIT};
use quorate_client::{Client, Outcome, Receipt, Session};
use quorate_crypto::Ed25519Signer;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Running clients. Each client sends transactions one at a time until it is stopped.
pub struct Load {
    stopped: Arc<AtomicBool>,
    /// How many transactions have been acknowledged, per client.
    acknowledged: Arc<[AtomicU64]>,
    longest_gap: Duration,
    clients: JoinHandle<Vec<Receipt>>,
}

impl Load {
    /// Starts `count` clients with the testnet's client key, each with its own session.
    pub fn start(net: &Net<'_>, count: usize) -> Self {
        Self::start_at(net, count, Vec::new())
    }

    /// Like [`Load::start`], but the clients use `gateways`. If `gateways` is empty, the clients
    /// use the gateways in the genesis.
    pub fn start_at(net: &Net<'_>, count: usize, gateways: Vec<String>) -> Self {
        let key = Ed25519Signer::read_file(&net.dir().join("keys/client.pem"), None).unwrap();
        Self::with_keys(net.dir(), vec![key; count], gateways)
    }

    /// Like [`Load::start_at`], with a client for each of `keys`, on the testnet in `dir`.
    pub fn with_keys(dir: PathBuf, keys: Vec<Ed25519Signer>, gateways: Vec<String>) -> Self {
        Self::paced(dir, keys, gateways, Duration::ZERO)
    }

    /// Starts one client that makes a `pause` after each write.
    pub fn light(net: &Net<'_>, pause: Duration) -> Self {
        let key = Ed25519Signer::read_file(&net.dir().join("keys/client.pem"), None).unwrap();
        Self::paced(net.dir(), vec![key], Vec::new(), pause)
    }

    fn paced(dir: PathBuf, keys: Vec<Ed25519Signer>, gateways: Vec<String>, pause: Duration) -> Self {
        let (stopped, acknowledged) = (Arc::default(), keys.iter().map(|_| AtomicU64::new(0)).collect());
        let shared = (Arc::clone(&stopped), Arc::clone(&acknowledged));
        let clients = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                let builder = Client::builder().genesis_file(dir.join("genesis.toml")).unwrap();
                let builder = builder.timeout(3 * TIME_LIMIT).valid_for(6 * TIME_LIMIT);
                let builder = if gateways.is_empty() { builder } else { builder.endpoints(gateways) };
                let client = builder.connect().await.unwrap();
                let tasks = keys.into_iter().enumerate().map(|(index, key)| {
                    let client = client.signing_as(key, Session::random());
                    tokio::spawn(one(client, index, pause, shared.clone()))
                });
                let mut receipts = Vec::new();
                for task in tasks.collect::<Vec<_>>() {
                    receipts.extend(task.await.unwrap());
                }
                receipts
            })
        });
        Self { stopped, acknowledged, longest_gap: Duration::MAX, clients }
    }

    /// Lets a wait for progress fail if `longest_gap` passes without an acknowledgement.
    pub fn with_longest_gap(self, longest_gap: Duration) -> Self {
        Self { longest_gap, ..self }
    }

    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.iter().map(|count| count.load(Ordering::Relaxed)).sum()
    }

    /// Waits until the count of acknowledged transactions has grown by `more`. Returns how long
    /// that took.
    pub fn progress(&self, more: u64) -> Duration {
        self.until_risen(more, || self.acknowledged())
    }

    /// Like [`Load::progress`], but requires progress from every client, so that a censored client
    /// fails the test.
    pub fn progress_of_everyone(&self, more: u64) {
        for count in &*self.acknowledged {
            self.until_risen(more, || count.load(Ordering::Relaxed));
        }
    }

    fn until_risen(&self, more: u64, acknowledged: impl Fn() -> u64) -> Duration {
        let (start, from) = (Instant::now(), acknowledged());
        let (mut done, mut since) = (0, start);
        while done < more {
            assert!(!self.clients.is_finished(), "a client failed");
            let gap = since.elapsed();
            assert!(
                start.elapsed() < 2 * TIME_LIMIT && gap < self.longest_gap,
                "{done} of {more} acknowledged, the last {gap:?} ago"
            );
            std::thread::sleep(Duration::from_millis(5));
            let now = acknowledged() - from;
            if now > done {
                (done, since) = (now, Instant::now());
            }
        }
        start.elapsed()
    }

    /// Stops all clients after their current transaction. Returns all receipts.
    pub fn stop(self) -> Vec<Receipt> {
        self.stopped.store(true, Ordering::Relaxed);
        self.clients.join().unwrap()
    }
}

/// Runs one client until the load is stopped. All its writes must commit.
async fn one(
    client: Client,
    index: usize,
    pause: Duration,
    shared: (Arc<AtomicBool>, Arc<[AtomicU64]>),
) -> Vec<Receipt> {
    let (stopped, acknowledged) = shared;
    let mut receipts = Vec::new();
    while !stopped.load(Ordering::Relaxed) {
        let (key, value) = (format!("client{index}/{}", receipts.len() % 8), receipts.len().to_string());
        match client.kv().put(key, value).await.unwrap() {
            Outcome::Committed(done) => receipts.push(done.receipt),
            other => panic!("client {index}: {other:?}"),
        }
        acknowledged[index].fetch_add(1, Ordering::Relaxed);
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }
    receipts
}
