//! Generates keys and values, and fills a benchmark's ledger with them.

use quorate_client::{Client, Operation, Operations, Outcome};
use quorate_types::limits;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;
use tokio::task::JoinSet;

/// All keys begin with this text.
pub(crate) const PREFIX: &str = "size/";
/// How long one transaction may take while a ledger fills.
const COMMIT_LIMIT: Duration = Duration::from_secs(1_200);
/// The minimum number of transactions in which the benchmark writes the keys of a large ledger.
/// With only a few transactions, all keys would be written before the ledger reached a checkpoint.
const TRANSACTIONS: u64 = 1_000;
const IN_FLIGHT: usize = 4;

/// The keys of a ledger and their values.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contents {
    pub(crate) keys: u64,
    /// Bytes per value.
    pub(crate) size: usize,
    /// How many times the benchmark has changed all values.
    pub(crate) generation: u64,
}

impl Contents {
    pub(crate) fn new(keys: u64, size: usize) -> Self {
        Self { keys, size, generation: 0 }
    }

    /// Generates the key and the value of the entry with index `number`. The value is derived from
    /// the key and from `self.generation`, so a reader notices if it gets an old value or the value
    /// of another key.
    pub(crate) fn entry(self, number: u64) -> (Vec<u8>, Vec<u8>) {
        let mut value = (scatter(number) ^ self.generation).to_le_bytes().repeat(self.size.div_ceil(8));
        value.truncate(self.size);
        (format!("{PREFIX}{:016x}", scatter(number)).into_bytes(), value)
    }

    /// Chooses an entry uniformly at random.
    pub(crate) fn random_entry(self) -> (Vec<u8>, Vec<u8>) {
        self.entry(random_below(self.keys))
    }

    /// The numbers of all entries, in the order of their keys.
    pub(crate) fn in_order(self) -> Vec<u64> {
        let mut numbers: Vec<u64> = (0..self.keys).collect();
        numbers.sort_unstable_by_key(|number| scatter(*number));
        numbers
    }

    /// Rewrites `count` random entries in one transaction, or fewer if `count` entries do not fit.
    /// The keys keep their values and get new revisions.
    pub(crate) async fn rewrite(self, client: &Client, count: usize) -> Result<(), String> {
        commit(client, puts((0..count.min(keys_in_one(self.size))).map(|_| self.random_entry()))).await
    }

    /// Writes all entries, in the order of their keys, as an import would. Sorted writes do not
    /// make the benchmark easier for the Merkle tree. The tree places each key by its hash, so the
    /// writes still land in random parts of the tree.
    pub(crate) async fn fill(self, client: &Client) -> Result<(), String> {
        let in_one = usize::try_from(self.keys / TRANSACTIONS)
            .unwrap_or(usize::MAX)
            .max(32)
            .min(keys_in_one(self.size));
        let (mut tasks, numbers) = (JoinSet::new(), self.in_order());
        let mut batches = numbers.chunks(in_one);
        while batches.len() > 0 || !tasks.is_empty() {
            if tasks.len() < IN_FLIGHT
                && let Some(batch) = batches.next()
            {
                let operations = puts(batch.iter().map(|number| self.entry(*number)));
                let client = client.with_timeout(COMMIT_LIMIT);
                tasks.spawn(async move { commit(&client, operations).await });
            } else if let Some(done) = tasks.join_next().await {
                done.map_err(|why| why.to_string())??;
            }
        }
        Ok(())
    }
}

/// Maps neighbouring numbers to numbers that are far apart. Multiplying by an odd factor is
/// invertible modulo 2^64, so different numbers give different results.
fn scatter(number: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// A random number below `end`.
pub(crate) fn random_below(end: u64) -> u64 {
    RandomState::new().hash_one(end) % end
}

fn puts(entries: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Operations {
    Operations(entries.map(|(key, value)| Operation::Put { key, value }).collect())
}

async fn commit(client: &Client, operations: Operations) -> Result<(), String> {
    match client.execute(&operations).await {
        Ok(Outcome::Committed(_)) => Ok(()),
        other => Err(format!("a transaction did not commit: {other:?}")),
    }
}

/// The largest number of keys that one transaction can set.
fn keys_in_one(size: usize) -> usize {
    const OVERHEAD: usize = 64;
    let room = limits::MAX_TRANSACTION_BYTES as usize - 1_024;
    (room / (size + OVERHEAD)).clamp(1, limits::MAX_OPERATIONS)
}
