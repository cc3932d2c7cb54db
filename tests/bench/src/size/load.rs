//! Fills a ledger with keys, and sends writes while the member set changes.

use super::keys_in_one;
use quorate_client::{Client, Operation, Operations, Outcome};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tokio::task::JoinSet;

/// The minimum number of transactions used to fill a ledger, so that checkpoints occur while it
/// fills.
const TRANSACTIONS: u64 = 1_000;
const IN_FLIGHT: usize = 4;

/// Writes `keys` keys in scattered order, each with a value of `size` bytes.
pub(super) async fn fill(client: &Client, keys: u64, size: usize) -> Result<(), String> {
    let most = keys_in_one(size);
    let in_one = usize::try_from(keys / TRANSACTIONS).unwrap_or(most).clamp(1, most);
    let (mut tasks, mut next) = (JoinSet::new(), 0);
    while next < keys || !tasks.is_empty() {
        if next < keys && tasks.len() < IN_FLIGHT {
            let end = keys.min(next + in_one as u64);
            let put = |number| Operation::Put { key: key(number), value: vec![b'x'; size] };
            let operations = Operations((next..end).map(put).collect());
            let client = client.clone();
            tasks.spawn(async move { commit(&client, operations).await });
            next = end;
        } else if let Some(done) = tasks.join_next().await {
            done.map_err(|why| why.to_string())??;
        }
    }
    Ok(())
}

/// Maps each `number` to a distinct key. Multiplying by an odd factor turns neighbouring numbers
/// into keys that are far apart.
fn key(number: u64) -> Vec<u8> {
    format!("size/{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15)).into_bytes()
}

async fn commit(client: &Client, operations: Operations) -> Result<(), String> {
    match client.execute(&operations).await {
        Ok(Outcome::Committed(_)) => Ok(()),
        other => Err(format!("a transaction did not commit: {other:?}")),
    }
}

/// Overwrites one key `count` times, one transaction after the other.
pub(super) async fn write(client: &Client, count: usize) -> Result<(), String> {
    for _ in 0..count {
        let put = Operation::Put { key: b"light".to_vec(), value: b"load".to_vec() };
        commit(client, Operations(vec![put])).await?;
    }
    Ok(())
}

/// Overwrites some of the `keys` keys in each transaction, until `over` is set. Returns the longest
/// time between two commits, in seconds.
pub(super) async fn longest_pause(
    client: &Client,
    (keys, size): (u64, usize),
    over: &AtomicBool,
) -> Result<f64, String> {
    const KEYS_PER_WRITE: usize = 100;
    let mut puts =
        (0..keys).cycle().map(|number| Operation::Put { key: key(number), value: vec![b'y'; size] });
    let (mut longest, mut last) = (0.0, Instant::now());
    while !over.load(Ordering::Relaxed) {
        commit(client, Operations(puts.by_ref().take(KEYS_PER_WRITE.min(keys_in_one(size))).collect()))
            .await?;
        longest = f64::max(longest, last.elapsed().as_secs_f64());
        last = Instant::now();
    }
    Ok(longest)
}
