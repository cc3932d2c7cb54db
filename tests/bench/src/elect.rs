//! Measures how long `quorate elect` takes to elect a new leader after the leader's process ends.

use crate::net::Net;
use crate::processes::Running;
use crate::table::percentiles;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::path::Path;
use std::time::{Duration, Instant};

const ELECTION_TIME_LIMIT: Duration = Duration::from_secs(120);
/// The script that an elected candidate runs. It appends the candidate's process id to the file
/// `terms`, then sleeps. The candidate is the script's grandparent process, so the script reads
/// that id from `/proc/$PPID/stat`.
const PROGRAM: &str =
    "read -r _ _ _ candidate _ < /proc/$PPID/stat; echo $candidate >> terms; exec sleep 100000";

/// Repeatedly kills the leader while two other candidates wait, and measures the time until one of
/// them is elected. For each lease duration in `ttls`, runs one series with SIGKILL and one with
/// SIGTERM. `kills` is the number of kills in a series.
///
/// # Errors
/// If a command fails, or no candidate is elected in time.
pub(crate) fn run(program: &Path, kills: usize, ttls: &[String]) -> Result<String, String> {
    let net = Net::new(program, 4)?;
    net.run(&["testnet", "up", ".", "--detach"])?;
    let mut text = String::from(
        "| signal to the holder | `--ttl` | p50, ms | p90, ms | most, ms |\n|---|---|---|---|---|\n",
    );
    for ttl in ttls {
        for signal in [Signal::SIGKILL, Signal::SIGTERM] {
            let pauses = pauses(&net, kills, ttl, signal)?;
            text += &format!("| {signal} | {ttl} | {} |\n", percentiles(pauses));
        }
    }
    Ok(text)
}

fn pauses(net: &Net<'_>, kills: usize, ttl: &str, signal: Signal) -> Result<Vec<f64>, String> {
    let terms = net.place.path().join("terms");
    let _ = std::fs::remove_file(&terms);
    // Each newly elected candidate adds a line with its process id to the file `terms`.
    let elected = || std::fs::read_to_string(&terms).unwrap_or_default();
    let candidate = || net.spawn(&["elect", "job", "--ttl", ttl, "--", "sh", "-c", PROGRAM]).map(Running);
    let mut candidates = vec![candidate()?, candidate()?, candidate()?];
    let mut pauses = Vec::new();
    for round in 0..=kills {
        let before = elected().lines().count();
        let start = Instant::now();
        if let Some(leader) = elected().lines().last() {
            let pid = leader.parse().map_err(|why| format!("{leader}: {why}"))?;
            kill(Pid::from_raw(pid), signal).map_err(|why| why.to_string())?;
        }
        net.wait_until("another process is elected", ELECTION_TIME_LIMIT, |_| {
            std::thread::sleep(Duration::from_millis(1));
            elected().lines().count() > before
        })?;
        let pause = start.elapsed();
        if round > 0 {
            eprintln!("{signal} {round}/{kills} {ttl}: {} ms", pause.as_millis());
            pauses.push(pause.as_secs_f64() * 1_000.0);
            candidates.push(candidate()?);
        }
    }
    Ok(pauses)
}
