//! Generates load from many clients, with one write per transaction. The clients send either at a
//! fixed rate or in a closed loop, where each waits for an answer before it sends again.

use crate::net::Net;
use crate::processes::cpu_seconds;
use quorate_client::{Client, Outcome, Session};
use quorate_crypto::Ed25519Signer;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// How many different signing keys the benchmark's clients use. Clients with the same key share one
/// session.
const KEYS: usize = 16;
const WRITE_LIMIT: Duration = Duration::from_secs(60);
const WARM_UP: Duration = Duration::from_secs(1);

/// The figures of one run.
pub(crate) struct Sample {
    pub(crate) writes_per_second: f64,
    /// The median latency of a write, in milliseconds.
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    /// CPU seconds of all nodes per 1,000 writes.
    pub(crate) cpu: f64,
}

/// Creates [`KEYS`] clients, each with its own key. All of them use the same connections.
pub(crate) async fn signing(net: &Net<'_>) -> Result<Vec<Client>, String> {
    let client = net.client().await?.with_timeout(WRITE_LIMIT);
    Ok((0..KEYS).map(|_| client.signing_as(Ed25519Signer::generate(), Session::random())).collect())
}

/// Writes `value` under `key`, and verifies the receipt.
pub(crate) async fn put(client: Client, key: Vec<u8>, value: Vec<u8>) -> Result<(), String> {
    match client.kv().put(key, value).await {
        Ok(Outcome::Committed(_)) => Ok(()),
        other => Err(format!("a transaction did not commit: {other:?}")),
    }
}

/// Runs `clients` clients, each a task that sends one write at a time. `write` is called with the
/// client's index and the write's sequence number.
pub(crate) async fn load<F>(
    clients: usize,
    duration: Duration,
    nodes: &[u32],
    write: impl Fn(usize, u64) -> F + Send + Sync + 'static,
) -> Result<Sample, String>
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    load_after(WARM_UP, clients, duration, nodes, write).await
}

/// Like [`load`], with another time before the measurement begins.
pub(crate) async fn load_after<F>(
    warm_up: Duration,
    clients: usize,
    duration: Duration,
    nodes: &[u32],
    write: impl Fn(usize, u64) -> F + Send + Sync + 'static,
) -> Result<Sample, String>
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    let cpu = || nodes.iter().map(|pid| cpu_seconds(*pid)).sum::<Result<f64, String>>();
    let from = Instant::now() + warm_up;
    let until = from + duration;
    let (write, mut tasks) = (Arc::new(write), JoinSet::new());
    for client in 0..clients {
        let write = write.clone();
        tasks.spawn(async move {
            let (mut latencies, mut start, mut number) = (Vec::new(), Instant::now(), 0);
            while start < until {
                write(client, number).await?;
                let now = Instant::now();
                if (from..until).contains(&now) {
                    latencies.push(1_000.0 * (now - start).as_secs_f64());
                }
                (start, number) = (now, number + 1);
            }
            Ok::<_, String>(latencies)
        });
    }
    tokio::time::sleep_until(from.into()).await;
    let before = cpu()?;
    tokio::time::sleep_until(until.into()).await;
    let (used, mut latencies) = (cpu()? - before, Vec::new());
    while let Some(done) = tasks.join_next().await {
        latencies.extend(done.map_err(|why| why.to_string())??);
    }
    if latencies.is_empty() {
        return Err("no write finished in time".to_owned());
    }
    let count = latencies.len() as f64;
    latencies.sort_by(f64::total_cmp);
    let at = |percent: usize| latencies.get(percent * latencies.len() / 100).copied().unwrap_or(f64::NAN);
    Ok(Sample {
        writes_per_second: count / duration.as_secs_f64(),
        p50: at(50),
        p99: at(99),
        cpu: 1_000.0 * used / count,
    })
}

/// Starts `rate` writes per second for `duration`, in groups of `burst`. The rate is lower if the
/// ledger cannot keep up. Passes each write's sequence number to `write`. Returns how many writes
/// committed.
pub(crate) async fn at_rate<F>(
    (rate, burst): (u32, usize),
    duration: Duration,
    write: impl Fn(usize) -> F,
) -> Result<usize, String>
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    const IN_FLIGHT: usize = 1_024;
    let (mut writes, mut count, start) = (JoinSet::new(), 0, tokio::time::Instant::now());
    while start.elapsed() < duration || !writes.is_empty() {
        if start.elapsed() < duration && writes.len() < IN_FLIGHT {
            writes.spawn(write(count));
            count += 1;
            if count % burst == 0 {
                tokio::time::sleep_until(start + Duration::from_secs_f64(count as f64 / f64::from(rate)))
                    .await;
            }
        } else if let Some(done) = writes.join_next().await {
            done.map_err(|why| why.to_string())??;
        }
    }
    Ok(count)
}
