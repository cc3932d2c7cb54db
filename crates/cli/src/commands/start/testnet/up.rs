//! `quorate testnet up`: runs the replicas under a supervisor, in this process or in the
//! background.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::setup::ready_and_raised;
use crate::options::{duration, replica};
use clap::Args;
use quorate_testnet::control::{self, Request, ask};
use quorate_testnet::supervisor::Supervisor;
use quorate_testnet::{Testnet, ready};
use quorate_types::ErrorCode;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

#[derive(Clone, Debug, Args)]
pub(crate) struct UpTestnet {
    #[command(flatten)]
    pub(super) dir: super::Directory,
    /// Run in the background, until `testnet down`
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// How long to wait for the first transaction to commit
    #[arg(long, value_parser = duration, default_value = "30s")]
    pub(crate) wait: Duration,
    /// Start only these replicas, such as 0,1,2
    #[arg(long, value_delimiter = ',', value_parser = replica)]
    pub(crate) only: Vec<usize>,
    /// Simulate the links between replicas, so that `testnet net`, `testnet partition` and
    /// `testnet chaos` can disturb them
    #[arg(long)]
    pub(crate) links: bool,
    /// Leave the terminal, and leave a raise of the application to the process that has started this one
    #[arg(long, hide = true)]
    pub(crate) supervise_only: bool,
}

/// The delay between attempts to reach the new supervisor.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) fn run(context: &Context, dir: &Path, options: &UpTestnet) -> Result {
    if options.supervise_only {
        // This fails only for the leader of a process group, and `detached` starts none.
        let _ = nix::unistd::setsid();
    }
    let testnet = Testnet::load(dir)?;
    // Later, a replica may have good reasons not to vote, such as a new disk.
    let is_new = !Testnet::node_dir(dir, 0).join("node.log").exists();
    if options.detach {
        detached(context, dir, options, is_new)?;
        context.output.note(addresses(dir, &testnet, &options.only));
        return Ok(());
    }
    runtime().block_on(async {
        let supervisor = Supervisor::start(dir, &testnet, &options.only, options.links).await?;
        context.output.note(format!("{} is starting; Ctrl-C stops it", testnet.name));
        context.output.note(addresses(dir, &testnet, &options.only));
        let output = context.output;
        let (directory, limit, start) = (dir.to_owned(), options.wait, Instant::now());
        let sets_up = options.only.is_empty() && !options.supervise_only;
        tokio::spawn(async move {
            let ready = match sets_up {
                true => ready_and_raised(output, &directory, limit, is_new).await,
                false => ready(&directory, limit).await.map_err(Failure::from),
            };
            match ready {
                Ok(_) => output.note(format!("ready in {:.1} s", start.elapsed().as_secs_f64())),
                Err(failure) => output.report(&failure),
            }
        });
        // Whatever stops the supervisor, the command has done its work.
        let _ = supervisor.serve(std::future::pending::<()>()).await;
        Ok(())
    })
}

/// Lists the client API of each replica that is started.
fn addresses(dir: &Path, testnet: &Testnet, only: &[usize]) -> String {
    let all = testnet.node.iter().zip(testnet.gateways(dir)).enumerate();
    let started = all.filter(|(index, _)| only.is_empty() || only.contains(index));
    started
        .map(|(_, (place, api))| format!("  {}  {}", place.name, api.trim_start_matches("http://")))
        .collect::<Vec<_>>()
        .join("\n")
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts")
}

/// Starts a supervisor in the background, and waits until its replicas commit. The supervisor runs
/// in its own Unix session (`setsid`), so it keeps running when the terminal is closed.
fn detached(context: &Context, dir: &Path, options: &UpTestnet, is_new: bool) -> Result {
    if control::is_up(dir) {
        return Err(Failure::new(ErrorCode::StoreLocked)
            .what(format!("the testnet in {} is up already", dir.display()))
            .why("its supervisor holds testnet.lock")
            .fix(format!("quorate testnet down {}", dir.display())));
    }
    let log = dir.join("supervisor.log");
    let mut supervisor = spawn_supervisor(dir, &log, options)?;
    wait_for_supervisor(dir, &log, &mut supervisor, options.wait)?;
    // With `--only`, too few replicas may be running to form a quorum, so do not wait for a commit.
    let all = options.only.is_empty();
    if all {
        runtime().block_on(ready_and_raised(context.output, dir, options.wait, is_new))?;
    }
    let ended: Vec<String> = ask(dir, &Request::Status)?
        .nodes
        .into_iter()
        .enumerate()
        .filter(|(index, node)| node.state == "down" && (all || options.only.contains(index)))
        .map(|(_, node)| format!("{} ended ({})", node.name, node.ended))
        .collect();
    context.output.note(match ended.is_empty() {
        true => "up".to_owned(),
        false => format!("up, but {}; to see what to do, run: quorate why", ended.join(", ")),
    });
    Ok(())
}

fn spawn_supervisor(dir: &Path, log_path: &Path, options: &UpTestnet) -> Result<Child> {
    let log = std::fs::File::create(log_path).map_err(|error| Failure::io(log_path, &error))?;
    let program = std::env::current_exe().map_err(|error| Failure::io(dir, &error))?;
    let mut command = std::process::Command::new(&program);
    command.args(["testnet", "up"]).arg(dir).arg("--supervise-only");
    if !options.only.is_empty() {
        let only: Vec<String> = options.only.iter().map(ToString::to_string).collect();
        command.arg("--only").arg(only.join(","));
    }
    if options.links {
        command.arg("--links");
    }
    command.env_remove("CLICOLOR_FORCE").stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    command.spawn().map_err(|error| Failure::io(&program, &error))
}

fn wait_for_supervisor(dir: &Path, log: &Path, supervisor: &mut Child, limit: Duration) -> Result {
    let deadline = Instant::now() + limit;
    while ask(dir, &Request::Status).is_err() {
        if let Ok(Some(_)) = supervisor.try_wait() {
            let why = std::fs::read_to_string(log).unwrap_or_default();
            return Err(Failure::new(ErrorCode::Io)
                .what("the supervisor ended as soon as it started")
                .why(why.trim().to_owned())
                .fix("correct this error, then start the testnet again"));
        }
        if Instant::now() > deadline {
            return Err(Failure::new(ErrorCode::NoQuorum)
                .what(format!("the supervisor did not answer within {limit:?}"))
                .why("this machine may be overloaded")
                .fix(format!("look at {}, or allow more time with --wait", log.display())));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
