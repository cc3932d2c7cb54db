//! Measures the costs that may grow with the number of keys: memory, startup, membership changes,
//! checkpoints, backups, key listings and state transfer.

mod load;

use crate::net::Net;
use crate::processes::{peak, resident_mib, written_mib};
use crate::scrape::scrapes;
use crate::table::spread;
use quorate_client::Client;
use quorate_types::limits;
use std::fmt::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const MEMBERS: usize = 4;
/// The benchmark rotates this member's cryptographic keys and removes its data directory.
const CHANGED: usize = 3;
/// The command-line options for signing as the operator.
const AS_OPERATOR: [&str; 4] = ["--key", "keys/operator.pem", "--timeout", "60s"];
/// How long one step may take with a large state.
const STEP_LIMIT: Duration = Duration::from_secs(1_200);
/// Members prune only whole block files. With small files, they can soon prune the blocks that
/// filled the ledger with keys.
const SMALL_BLOCK_FILES: &str = "\n[storage]\nblock-file-mib = 1\n";
const FEW_BLOCKS: &str = "retain-blocks = 10\n";

/// A figure with its name.
type Figure = (&'static str, f64);

/// For each number in `keys`, fills a new testnet with that many keys and measures the testnet.
///
/// # Errors
/// If a command fails, or a step takes too long.
pub(crate) fn run(program: &Path, keys: &[u64], size: usize) -> Result<String, String> {
    let columns = keys.iter().map(|count| measure(program, *count, size)).collect::<Result<Vec<_>, _>>()?;
    Ok(text(keys, size, &columns))
}

fn measure(program: &Path, keys: u64, size: usize) -> Result<Vec<Figure>, String> {
    let mut figures = Vec::new();
    let mut add = |name: &'static str, value: f64| {
        eprintln!("{keys} keys: {name}: {value:.2}");
        figures.push((name, value));
    };
    let net = Net::new(program, u16::try_from(MEMBERS).expect("16 bits must be enough"))?;
    configure(&net, SMALL_BLOCK_FILES)?;
    net.run(&["testnet", "up", ".", "--detach"])?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|why| why.to_string())?;
    let client = runtime.block_on(net.client())?.with_timeout(STEP_LIMIT);

    let (before, start) = (Checkpoints::read(&net)?, Instant::now());
    runtime.block_on(load::fill(&client, keys, size))?;
    add("filling, s", start.elapsed().as_secs_f64());
    let (seconds, mib) = before.mean_until(&Checkpoints::read(&net)?);
    add("checkpoint while filling, s", seconds);
    add("checkpoint while filling, MiB written", mib);
    store_state(&net, &runtime, &client)?;
    let filled = Checkpoints::read(&net)?;
    store_state(&net, &runtime, &client)?;
    let (seconds, mib) = filled.mean_until(&Checkpoints::read(&net)?);
    add("checkpoint after few changes, s", seconds);
    add("checkpoint after few changes, MiB written", mib);
    let resident = net.pids()?.into_iter().flatten().map(resident_mib).collect::<Result<Vec<_>, _>>()?;
    add("memory of a replica, MiB", spread(resident).0);
    add("start until ready, s", net.restart(0)?);
    // This step must precede all changes of members: a replica fetches no blocks of earlier epochs.
    add("wiped member executes all blocks, s", refill(&net)?);
    admit(&net, &runtime, &client)?;
    add("pause at a change of members, s", pause(&net, &runtime, &client, (keys, size))?);

    let (seconds, mib) = peak(net.spawn(&["backup", "create", "copy", "--dir", "node0"])?)?;
    add("`backup create`, s", seconds);
    add("`backup create`, peak MiB", mib);
    let (_, mib) = peak(net.spawn(&["backup", "verify", "copy"])?)?;
    add("`backup verify`, peak MiB", mib);
    let (seconds, mib) = peak(net.spawn(&["kv", "list"])?)?;
    add("`kv list` of all keys, s", seconds);
    add("`kv list` of all keys, peak MiB", mib);

    // The members prune the blocks that filled the ledger, so a wiped member cannot replay them and
    // must fetch the state.
    configure(&net, FEW_BLOCKS)?;
    (0..MEMBERS).try_for_each(|member| net.restart(member).map(drop))?;
    while (0..CHANGED).any(|member| has_first_block(&net, member)) {
        store_state(&net, &runtime, &client)?;
    }
    add("wiped member fetches the state, s", refill(&net)?);
    if net.logged(&["state_installed"]).is_empty() {
        return Err("the wiped member fetched no state".to_owned());
    }
    net.run(&["testnet", "down", "."])?;
    (0..MEMBERS).try_for_each(|member| net.verify(member, &[]).map(drop))?;
    Ok(figures)
}

/// Adds lines to the configuration of every member.
fn configure(net: &Net<'_>, lines: &str) -> Result<(), String> {
    (0..MEMBERS).try_for_each(|member| {
        let path = net.place.path().join(format!("node{member}/quorate.toml"));
        let text = std::fs::read_to_string(&path).map_err(|why| why.to_string())?;
        std::fs::write(&path, text + lines).map_err(|why| why.to_string())
    })
}

/// The checkpoints that the first member has stored so far.
struct Checkpoints {
    count: f64,
    seconds: f64,
    mib: f64,
}

impl Checkpoints {
    fn read(net: &Net<'_>) -> Result<Self, String> {
        let metrics = scrapes(net.place.path()).next().ok_or("the testnet has no members")?;
        let sample = |what: &str| {
            let name = format!("quorate_storage_fsync_duration_seconds_{what}{{file=\"state\"}} ");
            let value = metrics.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok());
            value.unwrap_or(0.0)
        };
        let pid = net.pids()?.first().copied().flatten().ok_or("the first member does not run")?;
        Ok(Self { count: sample("count"), seconds: sample("sum"), mib: written_mib(pid, "checkpoint")? })
    }

    /// The mean duration and the mean MiB written per checkpoint, between the readings `self` and
    /// `later`.
    fn mean_until(&self, later: &Self) -> (f64, f64) {
        let count = later.count - self.count;
        ((later.seconds - self.seconds) / count, (later.mib - self.mib) / count)
    }
}

/// Sends single small writes until the first member has stored a state that reflects all blocks
/// executed before this call.
fn store_state(net: &Net<'_>, runtime: &Runtime, client: &Client) -> Result<(), String> {
    let executed = net.status_of(0, "executed")?;
    net.wait_until("the state is stored", STEP_LIMIT, |net| {
        let written = runtime.block_on(load::write(client, 64));
        written.is_ok() && net.status_of(0, "stable").is_ok_and(|stable| stable >= executed)
    })?;
    // The member stores the state in the background, so it may not have finished yet.
    let before = Checkpoints::read(net)?.count;
    net.wait_until("the next state is stored", STEP_LIMIT, |net| {
        let written = runtime.block_on(load::write(client, 64));
        written.is_ok() && Checkpoints::read(net).is_ok_and(|now| now.count > before)
    })
}

/// Rotates a member's cryptographic keys while one client writes. Returns the longest gap between
/// commits.
fn pause(net: &Net<'_>, runtime: &Runtime, client: &Client, filled: (u64, usize)) -> Result<f64, String> {
    let epoch = net.status_of(0, "epoch")?;
    let change = || {
        let node = format!("node{CHANGED}");
        net.run(&[&["member", "rotate", "--dir", &node], &AS_OPERATOR[..]].concat())?;
        net.wait_until("all members vote in the next epoch", STEP_LIMIT, |net| {
            // Pause between status requests, which cost the members CPU time.
            std::thread::sleep(Duration::from_millis(100));
            let epochs = net.statuses("epoch").unwrap_or_default();
            epochs.iter().all(|now| *now > Some(epoch)) && net.run(&["status"]).is_ok()
        })
    };
    let over = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        let changed = scope.spawn(|| {
            let changed = change();
            over.store(true, std::sync::atomic::Ordering::Relaxed);
            changed
        });
        let longest = runtime.block_on(load::longest_pause(client, filled, &over));
        changed.join().unwrap_or_else(|_| Err("the thread that changes a member has panicked".to_owned()))?;
        longest
    })
}

/// Removes a member's data directory, and returns how many seconds the member then takes to catch
/// up with the others.
fn refill(net: &Net<'_>) -> Result<f64, String> {
    let node = format!("node{CHANGED}");
    net.stop(CHANGED)?;
    let data = net.place.path().join(&node).join("data");
    std::fs::remove_dir_all(&data).map_err(|why| format!("{}: {why}", data.display()))?;
    net.run(&["node", "recover", "--dir", &node])?;
    let (height, start) = (net.status_of(0, "executed")?, Instant::now());
    net.run(&["testnet", "start", &CHANGED.to_string()])?;
    net.wait_until("the wiped member has all blocks", STEP_LIMIT, |net| {
        net.status_of(CHANGED, "executed").is_ok_and(|executed| executed >= height)
    })?;
    Ok(start.elapsed().as_secs_f64())
}

/// Lets a wiped member vote again.
fn admit(net: &Net<'_>, runtime: &Runtime, client: &Client) -> Result<(), String> {
    let node = format!("node{CHANGED}");
    net.run(&[&["node", "recover", "--dir", &node], &AS_OPERATOR[..]].concat())?;
    net.wait_until("the wiped member votes", STEP_LIMIT, |net| {
        runtime.block_on(load::write(client, 64)).is_ok() && net.run(&["status"]).is_ok()
    })
}

/// Whether a member still has block 1.
fn has_first_block(net: &Net<'_>, member: usize) -> bool {
    net.place.path().join(format!("node{member}/data/blocks/{:016}.blk", 1)).exists()
}

/// The largest number of keys that one transaction can set.
fn keys_in_one(size: usize) -> usize {
    const OVERHEAD: usize = 64;
    let room = limits::MAX_TRANSACTION_BYTES as usize - 1_024;
    (room / (size + OVERHEAD)).clamp(1, limits::MAX_OPERATIONS)
}

/// A table with a column for each number of keys.
fn text(keys: &[u64], size: usize, columns: &[Vec<Figure>]) -> String {
    let mut text = format!("| {MEMBERS} replicas, values of {size} bytes |");
    for count in keys {
        let _ = write!(text, " {count} keys |");
    }
    text += &format!("\n|---|{}\n", "---|".repeat(keys.len()));
    let names = columns.first().into_iter().flatten().map(|(name, _)| name);
    for (row, name) in names.enumerate() {
        let _ = write!(text, "| {name} |");
        for column in columns {
            let value = column[row].1;
            let decimals = if value < 10.0 { 2 } else { 0 };
            let _ = write!(text, " {value:.decimals$} |");
        }
        text.push('\n');
    }
    text
}
