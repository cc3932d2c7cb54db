//! Runs Byzantine members and clients as real processes, for tests. These processes run the
//! simulator's adversaries with a real key, and add attacks that need real sockets. Behaviours are
//! numbered as in docs/internals/assurance.md. This program is never part of a release.

mod b35_recover_storm;
mod b36_bad_members;
mod b37_retired_key;
mod b40_malformed_frames;
mod b41_lying_lengths;
mod b42_bad_streams;
mod b46_connection_storm;
mod b47_deaf_client;
mod b54_junk_to_peers;
mod client;
mod error;
mod flood;
mod governance;
mod http2;
mod link;
mod member;
mod outgoing;
mod report;

use clap::{Args, Parser, Subcommand};
use error::ByzError;
use report::Report;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

/// Byzantine members and clients, for tests
#[derive(Parser)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a Byzantine member until SIGTERM or SIGINT
    Node {
        /// Directory of the member, as for `quorate node run`
        #[arg(long, default_value = ".")]
        dir: PathBuf,
        /// Configuration file, if it is not in the member's directory
        #[arg(long)]
        config: Option<PathBuf>,
        #[command(flatten)]
        ways: Ways,
    },
    /// Run a Byzantine client until SIGTERM or SIGINT
    Client {
        /// Gateways to attack, HOST:PORT
        #[arg(long, required = true, value_delimiter = ',')]
        endpoint: Vec<String>,
        /// Genesis file of the ledger
        #[arg(long)]
        genesis: PathBuf,
        /// Key file that signs the transactions
        #[arg(long)]
        key: PathBuf,
        #[command(flatten)]
        ways: Ways,
    },
}

#[derive(Args)]
struct Ways {
    /// Byzantine behaviours to run, by their numbers in docs/internals/assurance.md
    #[arg(long, required = true, value_delimiter = ',')]
    behaviour: Vec<u16>,
    /// Seed of all random choices
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Write to this file how often each behaviour occurred
    #[arg(long)]
    report: Option<PathBuf>,
    /// Process id of the parent; this program exits when the parent does
    #[arg(long)]
    with_parent: Option<u32>,
}

fn main() -> ExitCode {
    match run(Cli::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("quorate-byz: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> Result<(), ByzError> {
    let (Command::Node { ways, .. } | Command::Client { ways, .. }) = &command;
    if let Some(parent) = ways.with_parent {
        die_with(parent)?;
    }
    let report = Arc::new(Report::new(ways.report.clone()));
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let done = runtime.block_on(async {
        match &command {
            Command::Node { dir, config, ways } => {
                let config = config.clone().unwrap_or_else(|| dir.join("quorate.toml"));
                member::run(&config, &ways.behaviour, ways.seed, &report).await
            }
            Command::Client { endpoint, genesis, key, ways } => {
                let place = client::Place::read(endpoint.clone(), genesis, key)?;
                client::run(place, &ways.behaviour, ways.seed, &report).await
            }
        }
    });
    // Shut down without waiting for the attack tasks, which may still be busy with their sockets.
    runtime.shutdown_background();
    done?;
    report.write()?;
    println!("{}", report.to_json());
    Ok(())
}

/// Lets this process die when its parent dies, and checks that the parent has not
/// died already.
fn die_with(parent: u32) -> Result<(), ByzError> {
    quorate_system::signal_when_parent_ends(nix::sys::signal::Signal::SIGKILL)?;
    if std::os::unix::process::parent_id() == parent { Ok(()) } else { Err(ByzError::ParentEnded) }
}

/// Resolves when the process receives SIGTERM or SIGINT.
fn stop_signal() -> std::io::Result<impl Future<Output = ()> + Send + 'static> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! { _ = terminate.recv() => {}, _ = interrupt.recv() => {} }
    })
}
