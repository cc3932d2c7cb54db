//! Measures testnets of real processes on this machine. `quorate verify` checks every ledger
//! afterwards.

mod age;
mod attack;
mod clients;
mod contents;
mod contracts;
mod copying;
mod elect;
mod failover;
mod functions;
mod hot;
mod import;
mod keys;
mod net;
mod old_ledger;
mod peers;
mod plot;
mod processes;
mod reopen;
mod scale;
mod size;
mod soak;
mod speed;
mod standard;
mod table;
mod verdict;
mod verify;
mod worst;
mod writers;

use clap::{Args, Parser, Subcommand};
use quorate_simulator::campaign::publish;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// Measure testnets of real processes.
#[derive(Debug, Parser)]
struct Options {
    /// The `quorate` program to measure; by default, the `quorate` in the same directory as this
    /// benchmark program
    #[arg(long, global = true)]
    quorate: Option<PathBuf>,
    /// Write the table of results into this file, between the lines `<!-- begin NAME -->` and
    /// `<!-- end NAME -->`. NAME is the subcommand, or `busy` for `soak --busy`. For `peers` with the
    /// system `proxy` it is `proxy`, and with `--reads` it is `reads`
    #[arg(long, global = true)]
    into: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Measure the standard cases, which vary the value size and the number of clients, keys and
    /// members. For comparison, each run also measures what signatures and disk syncs alone cost;
    /// the report calls this lower bound the floor
    Standard {
        #[command(flatten)]
        runs: Runs,
        /// Write a chart of the figures to this SVG file
        #[arg(long)]
        svg: Option<PathBuf>,
    },
    /// Measure the throughput while one member or one client attacks the ledger; the program
    /// `quorate-byz` must be in the same directory as `quorate`
    Attack {
        #[command(flatten)]
        runs: Runs,
    },
    /// Measure the hot functions without a testnet
    Functions,
    /// Kill the primary repeatedly under load and measure the time until the next transaction
    /// commits
    Failover {
        #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(4..))]
        members: u16,
        #[arg(long, default_value_t = 50)]
        kills: usize,
        /// The number of clients that send transactions
        #[arg(long, default_value_t = 32)]
        clients: u32,
    },
    /// Measure the failover time of `quorate elect`: repeatedly kill the leader, and time how long
    /// a standby takes to start its command
    Elect {
        /// How many times to kill the leader with each signal: first SIGKILL, then SIGTERM
        #[arg(long, default_value_t = 20)]
        kills: usize,
        /// The values of `quorate elect --ttl` to measure
        #[arg(long, value_delimiter = ',', default_value = "5s,15s")]
        ttl: Vec<String>,
    },
    /// Measure how fast `quorate verify` checks a stored ledger, on one core and on all cores
    Verify {
        /// Seconds of load before the ledger is verified
        #[arg(long, default_value_t = 30)]
        seconds: u64,
        /// How many times to verify the ledger
        #[arg(long, default_value_t = 5)]
        runs: usize,
    },
    /// Use the simulator to predict the performance of larger clusters, from an estimated CPU cost
    /// for each step
    Scale,
    /// Compare two ledgers, one with few registered clients and one with many. Measures the
    /// admission of transactions, the throughput, and a replica's startup time and memory
    Clients {
        /// How many clients to register in the first ledger
        #[arg(long, default_value_t = 100, value_parser = at_least_one)]
        few: usize,
        /// How many clients to register in the second ledger
        #[arg(long, default_value_t = 100_000, value_parser = at_least_one)]
        many: usize,
        /// How many times to measure each ledger
        #[arg(long, default_value_t = 5)]
        runs: usize,
        /// Seconds of load in each run
        #[arg(long, default_value_t = 3)]
        seconds: u64,
        /// Name all clients in the genesis, instead of adding them with `quorate client add`
        #[arg(long)]
        in_genesis: bool,
        /// Give the clients of the second ledger this many roles with budgets
        #[arg(long, default_value_t = 0)]
        roles: usize,
    },
    /// Compare write performance with etcd and CometBFT under the same load, with and without
    /// joined writes, or `quorate proxy` with etcd. `tests/bench/install-peers` builds their programs
    Peers(peers::Plan),
    /// Measure writes between members with a round trip of 80 ms, on thin and lossy links, beside etcd and
    /// CometBFT. Fail if a view ends early, a write fails, or four members use too little of their links
    Wide(peers::wide::Plan),
    /// Fill ledgers with keys, and measure the costs that may grow with the number of keys: memory,
    /// startup, membership changes, checkpoints, backups, key listings and state transfer
    Size(size::Plan),
    /// Measure the costs that may grow with the number of blocks: starts, repairs, a new member, backups,
    /// a reopening and a client's first calls. Fail if a member of the last ledger needs over twice the time
    /// to vote again, or much more memory. Also fail if its restore takes over three times as long as copying
    /// and hashing its files
    Age(age::Plan),
    /// Give a new testnet a long ledger of small blocks, such as `age` measures
    OldLedger(old_ledger::Plan),
    /// Compare the throughput of writes to random keys in ledgers with few and with many keys
    Keys(keys::Plan),
    /// Import files with few and with many keys. Fail if the command's memory grows
    Import(import::Plan),
    /// Reopen ledgers with few and with many keys. Fail if the time grows over a fifth faster than the
    /// number of keys, if the command takes over 256 MiB above the cache, or if it shows no progress
    Reopen(reopen::Plan),
    /// Compare transfers of a token with puts. Then let one client flood an endless contract, and fail if a
    /// view ends early or an honest call fails
    Contracts(contracts::Plan),
    /// Measure this program and a released one in turns. Fail if a median is over a tenth slower than
    /// the released program's slowest run
    Speed(speed::Plan),
    /// Keep a testnet under load for a long time, and record its memory and disk usage; fail if a
    /// view ends early
    Soak(soak::Plan),
    /// Execute the costliest valid blocks on a state on disk, without a testnet. Fail if one takes
    /// over 4 times the CPU time of a full block of small puts (twice, for a block of `coord`), or
    /// over 256 MiB above the cache
    Worst(worst::Plan),
}

/// How many measurements to take, and how long each one lasts.
#[derive(Debug, Args)]
struct Runs {
    /// How many times to measure each case
    #[arg(long, default_value_t = 5)]
    runs: usize,
    /// Seconds of each measurement, after one second of warm-up
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Measure only the cases whose name contains this text
    #[arg(long)]
    only: Option<String>,
}

impl Runs {
    fn duration(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    fn wants(&self, name: &str) -> bool {
        self.only.as_ref().is_none_or(|part| name.contains(part))
    }
}

/// The order in which to measure two things. The order is reversed whenever `run` is odd.
fn order(run: usize) -> [usize; 2] {
    if run.is_multiple_of(2) { [0, 1] } else { [1, 0] }
}

fn at_least_one(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) => Err("it must be at least 1".to_owned()),
        Ok(number) => Ok(number),
        Err(why) => Err(format!("{why}")),
    }
}

/// Use a fast allocator. The load generator shares the CPU cores with the systems that it measures,
/// so it must take little CPU time from them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    match measure(&Options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("error: {why}");
            ExitCode::FAILURE
        }
    }
}

fn measure(options: &Options) -> Result<(), String> {
    let mut broken = Vec::new();
    let (name, text) = match &options.command {
        Command::Functions => {
            functions::print();
            return Ok(());
        }
        Command::Standard { runs, svg } => {
            ("standard", standard::run(&program(options)?, runs, svg.as_deref())?)
        }
        Command::Attack { runs } => ("attack", attack::run(&program(options)?, runs)?),
        Command::Scale => ("scale", scale::run(&program(options)?)?),
        Command::Failover { members, kills, clients } => {
            ("failover", failover::text(failover::pauses(&program(options)?, *members, *kills, *clients)?))
        }
        Command::Elect { kills, ttl } => ("elect", elect::run(&program(options)?, *kills, ttl)?),
        Command::Verify { seconds, runs } => {
            ("verify", verify::run(&program(options)?, Duration::from_secs(*seconds), *runs)?)
        }
        Command::Clients { few, many, runs, seconds, in_genesis, roles } => {
            let plan = clients::Plan {
                clients: [*few, *many],
                runs: *runs,
                duration: Duration::from_secs(*seconds),
                in_genesis: *in_genesis,
                roles: *roles,
            };
            (if *roles == 0 { "clients" } else { "roles" }, clients::run(&program(options)?, &plan)?)
        }
        Command::Peers(plan) => {
            let report = peers::run(&program(options)?, plan)?;
            broken = report.broken;
            (plan.section(), report.text)
        }
        Command::Wide(plan) => {
            let text;
            (text, broken) = peers::wide::run(&program(options)?, plan)?;
            ("wide", text)
        }
        Command::Size(plan) => ("size", size::run(&program(options)?, plan)?),
        Command::Age(plan) => {
            let text;
            (text, broken) = age::run(&program(options)?, plan)?;
            ("age", text)
        }
        Command::OldLedger(plan) => return old_ledger::run(plan),
        Command::Keys(plan) => ("keys", keys::run(&program(options)?, plan)?),
        Command::Import(plan) => {
            let text;
            (text, broken) = import::run(&program(options)?, plan)?;
            ("import", text)
        }
        Command::Reopen(plan) => {
            let text;
            (text, broken) = reopen::run(&program(options)?, plan)?;
            ("reopen", text)
        }
        Command::Contracts(plan) => {
            let report = contracts::run(&program(options)?, plan)?;
            broken = report.broken;
            ("contracts", report.text)
        }
        Command::Speed(plan) => {
            let text;
            (text, broken) = speed::run(&program(options)?, plan)?;
            ("speed", text)
        }
        Command::Worst(plan) => {
            let report = worst::run(plan)?;
            broken = report.broken;
            ("worst", report.text)
        }
        Command::Soak(plan) => {
            (if plan.busy { "busy" } else { "soak" }, soak::run(&program(options)?, plan)?)
        }
    };
    print!("{text}");
    if let Some(path) = &options.into {
        publish(path, name, &text).map_err(|why| format!("{}: {why}", path.display()))?;
    }
    if broken.is_empty() { Ok(()) } else { Err(broken.join("; ")) }
}

/// Makes the path of `program` absolute. A relative path would break, because commands run in the
/// testnet's directory.
fn absolute(program: &Path) -> Result<PathBuf, String> {
    program.canonicalize().map_err(|why| format!("{}: {why}", program.display()))
}

fn program(options: &Options) -> Result<PathBuf, String> {
    let beside = || std::env::current_exe().ok().map(|own| own.with_file_name("quorate"));
    let named = options.quorate.clone().or_else(beside);
    named
        .filter(|path: &PathBuf| Path::is_file(path))
        .ok_or_else(|| {
            "this program's directory has no `quorate`: build it in the same profile, or pass --quorate"
                .to_owned()
        })
        .and_then(|path| absolute(&path))
}

#[cfg(test)]
mod tests;
