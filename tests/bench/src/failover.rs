//! Measures how long a ledger pauses after its primary is killed.

use crate::net::Net;
use crate::processes::{Running, kill_at_once};
use crate::table::percentiles;
use quorate_client::{Client, Outcome};
use std::path::Path;
use std::time::{Duration, Instant};

/// How long the load generator is told to run. The value only needs to be long enough: the
/// benchmark stops the generator after it has killed the primary for the last time.
const LOAD_DURATION: &str = "24h";
const RESTART_TIME_LIMIT: Duration = Duration::from_secs(60);

/// Kills the primary repeatedly under load, and returns the resulting pauses in milliseconds. `kills` is
/// the number of rounds, and `clients` is the number of clients that send transactions meanwhile.
///
/// # Errors
/// If a command fails, a killed member does not vote again in time, or two ledgers differ at the
/// end.
pub(crate) fn pauses(program: &Path, members: u16, kills: usize, clients: u32) -> Result<Vec<f64>, String> {
    let net = Net::new(program, members)?;
    net.run(&["testnet", "up", ".", "--detach"])?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|why| why.to_string())?;
    let probe = runtime.block_on(net.client())?;
    let load = net
        .spawn(&["tx", "bench", "-c", &clients.to_string(), "--keys", "16", "-d", LOAD_DURATION])
        .map(Running)?;
    let mut pauses = Vec::new();
    for round in 1..=kills {
        runtime.block_on(put(&probe))?;
        let primary = net.primary()?;
        let pid = net.pids()?.get(primary).copied().flatten().ok_or("the primary does not run")?;
        kill_at_once(pid)?;
        let start = Instant::now();
        runtime.block_on(put(&probe))?;
        let pause = start.elapsed();
        eprintln!("{round}/{kills} member {primary} was killed: {} ms", pause.as_millis());
        pauses.push(pause.as_secs_f64() * 1_000.0);
        net.run(&["testnet", "start", &primary.to_string()])?;
        net.wait_until("all members vote", RESTART_TIME_LIMIT, |net| net.run(&["status"]).is_ok())?;
    }
    drop(load);
    net.verify_ledgers(&Vec::from_iter(0..usize::from(members)))?;
    Ok(pauses)
}

/// Commits one transaction and verifies its receipt.
async fn put(client: &Client) -> Result<(), String> {
    match client.kv().put("probe", "one").await {
        Ok(Outcome::Committed(_)) => Ok(()),
        other => Err(format!("a transaction did not commit: {other:?}")),
    }
}

pub(crate) fn text(pauses: Vec<f64>) -> String {
    format!(
        "| kills | p50, ms | p90, ms | most, ms |\n|---|---|---|---|\n| {} | {} |\n",
        pauses.len(),
        percentiles(pauses),
    )
}
