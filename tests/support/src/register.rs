//! One client counts a key up while others read it, and each read is checked for linearizability.
//!
//! With a single writer, a history is linearizable exactly if each read returns a value that was
//! sent before the read ended, and none below what had been acknowledged or read before it began.

use crate::harness::{Net, TIME_LIMIT, until};
use quorate_client::Client;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::JoinHandle;

#[derive(Default)]
struct Seen {
    is_stopped: AtomicBool,
    sent: AtomicU64,
    /// The highest value that was acknowledged or read.
    settled: AtomicU64,
    reads: AtomicU64,
}

pub struct Register {
    seen: Arc<Seen>,
    clients: JoinHandle<()>,
}

impl Register {
    pub fn start(net: &Net<'_>) -> Self {
        let (dir, seen) = (net.dir(), Arc::<Seen>::default());
        let shared = seen.clone();
        let clients = std::thread::spawn(move || {
            let connect = async || {
                let builder = Client::builder().genesis_file(dir.join("genesis.toml")).unwrap();
                let builder = builder.key_file(dir.join("keys/client.pem")).unwrap();
                builder.timeout(TIME_LIMIT).valid_for(2 * TIME_LIMIT).connect().await.unwrap()
            };
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            // Each client learns of a new epoch on its own.
            runtime.block_on(async {
                let (writer, one, other) = (connect().await, connect().await, connect().await);
                tokio::join!(write(&writer, &shared), read(&one, &shared), read(&other, &shared));
            });
        });
        Self { seen, clients }
    }

    /// Waits for some more writes and reads.
    pub fn progress(&self) {
        let counts = || [&self.seen.settled, &self.seen.reads].map(|count| count.load(SeqCst));
        let [written, read] = counts();
        until("the clients write and read", || {
            assert!(!self.clients.is_finished(), "a client failed");
            counts()[0] >= written + 5 && counts()[1] >= read + 5
        });
    }

    pub fn stop(self) {
        self.seen.is_stopped.store(true, SeqCst);
        self.clients.join().unwrap();
    }
}

async fn write(client: &Client, seen: &Seen) {
    while !seen.is_stopped.load(SeqCst) {
        let value = seen.sent.fetch_add(1, SeqCst) + 1;
        client.kv().put("register", value.to_string()).await.unwrap().committed().unwrap();
        seen.settled.fetch_max(value, SeqCst);
    }
}

async fn read(client: &Client, seen: &Seen) {
    while !seen.is_stopped.load(SeqCst) {
        let least = seen.settled.load(SeqCst);
        let value = client.kv().value("register").await.unwrap();
        let value = value.map_or(0, |value| String::from_utf8(value).unwrap().parse().unwrap());
        let most = seen.sent.load(SeqCst);
        assert!((least..=most).contains(&value), "a read returned {value}, outside of {least} to {most}");
        seen.settled.fetch_max(value, SeqCst);
        seen.reads.fetch_add(1, SeqCst);
    }
}
