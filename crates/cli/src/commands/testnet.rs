//! `quorate testnet`: runs replicas on this machine and injects faults. Unlike `quorate dev`, a
//! testnet keeps its files when it stops.

mod chaos;
mod net;
pub(crate) mod ready;
mod up;

use crate::args::{NewTestnet, OneNode, Testnet as Command};
use crate::clock::millis;
use crate::context::{Context, read_genesis};
use crate::failure::{Failure, Result};
use crate::names::check_new;
use crate::testnet::control::{self, NodeState, Request, ask};
use crate::testnet::links::Rule;
use crate::testnet::{Plan, Testnet, create};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The maximum time that `testnet down` waits for the supervisor process to unlock the testnet's
/// directory.
const RELEASE_LIMIT: Duration = Duration::from_secs(10);

pub(crate) fn run(context: &Context, command: Command) -> Result {
    match command {
        Command::New(options) => new(context, options),
        Command::Up(options) => up::run(context, &absolute(&options.dir)?, &options),
        Command::Down { dir } => {
            ask(&dir, &Request::Down)?;
            wait_until_free(&dir);
            context.output.note("stopped");
            Ok(())
        }
        Command::Status { dir } => status(context, &dir),
        Command::Logs { nodes, dir, lines } => logs(&dir, &nodes, lines),
        Command::Kill { node, signal, dir } => act(context, &dir, &Request::Signal { node, signal }),
        Command::Start(OneNode { node, dir }) => act(context, &dir, &Request::Start { node }),
        Command::Restart(OneNode { node, dir }) => act(context, &dir, &Request::Restart { node }),
        Command::Pause(OneNode { node, dir }) => {
            act(context, &dir, &Request::Signal { node, signal: "STOP".to_owned() })
        }
        Command::Resume(OneNode { node, dir }) => {
            act(context, &dir, &Request::Signal { node, signal: "CONT".to_owned() })
        }
        Command::Net { node, to, delay, jitter, loss, duplicate, rate, dir } => {
            let rule = Rule {
                delay_ms: millis(delay),
                jitter_ms: millis(jitter),
                loss_percent: loss,
                duplicate_percent: duplicate,
                rate,
                cut: false,
            };
            net::set_rule(context, &resolve(&dir), node, to, rule)
        }
        Command::Partition { groups, time, dir } => net::partition(context, &resolve(&dir), &groups, time),
        Command::Heal { dir } => net::heal(context, &resolve(&dir)),
        Command::Chaos { time, seed, faults, load, dir } => {
            chaos::run(context, &resolve(&dir), &chaos::Plan { time, seed, faults, load })
        }
    }
}

fn absolute(dir: &Path) -> Result<PathBuf> {
    std::path::absolute(dir).map_err(|error| Failure::io(dir, &error))
}

/// Finds the testnet that a command should act on. If the user gave no directory, searches the
/// working directory and its ancestors, then falls back to the running dev network.
fn resolve(dir: &Path) -> PathBuf {
    if dir == Path::new(".") && !dir.join(Testnet::FILE).exists() {
        Context::local_network().unwrap_or_else(|| dir.to_owned())
    } else {
        dir.to_owned()
    }
}

fn new(context: &Context, options: NewTestnet) -> Result {
    let dir = options.dir;
    let from_dir = || dir.file_name().map(|name| name.to_string_lossy().into_owned());
    let plan = Plan {
        name: options.chain_name.or_else(from_dir).unwrap_or_else(|| "testnet".to_owned()),
        app: options.ledger.app,
        n: options.n,
        base_port: options.base_port,
        address: options.address,
        registry: options.ledger.registry.into(),
        faults: options.ledger.faults,
        allow_crash_only: options.ledger.allow_crash_only,
        operators: options.operators,
        checkpoint_every: options.checkpoint_every,
    };
    check_new(&plan.name)?;
    let testnet = create(&dir, &plan)?;
    let trust = read_genesis(&dir.join("genesis.toml"))?;
    let arithmetic = trust.members().quorums().explain();
    let document = json!({
        "schema": "quorate.testnet.new.v1", "dir": dir.display().to_string(), "name": testnet.name,
        "ledger": testnet.ledger, "arithmetic": arithmetic, "endpoints": testnet.endpoints(),
    });
    context.output.data(&document, || {
        format!(
            "created {} (ledger {})\n{arithmetic}\nnext: quorate testnet up {}",
            dir.display(),
            testnet.ledger,
            dir.display()
        )
    });
    Ok(())
}

fn act(context: &Context, dir: &Path, request: &Request) -> Result {
    let dir = resolve(dir);
    let reply = ask(&dir, request)?;
    if let Request::Signal { node, .. } | Request::Start { node } | Request::Restart { node } = request
        && let Some(state) = reply.nodes.get(*node)
    {
        context.output.note(describe(state));
    }
    Ok(())
}

fn describe(node: &NodeState) -> String {
    match node.pid {
        Some(pid) => format!("{} {} (pid {pid})", node.name, node.state),
        None => format!("{} {} ({})", node.name, node.state, node.ended),
    }
}

fn status(context: &Context, dir: &Path) -> Result {
    let dir = resolve(dir);
    let reply = ask(&dir, &Request::Status)?;
    let document = json!({
        "schema": "quorate.testnet.status.v1", "dir": dir.display().to_string(),
        "nodes": reply.nodes.iter().map(node_document).collect::<Vec<_>>(),
        "links": reply.links.iter().map(net::document).collect::<Vec<_>>(),
    });
    let dash = || "-".to_owned();
    let rows: Vec<Vec<String>> = reply
        .nodes
        .iter()
        .map(|node| {
            let since = humantime::format_duration(Duration::from_secs(node.since_ms / 1_000)).to_string();
            let pid = node.pid.map_or_else(dash, |pid| pid.to_string());
            vec![node.name.clone(), node.state.clone(), pid, since, node.ended.clone()]
        })
        .collect();
    context.output.table(&document, &["NODE", "PROCESS", "PID", "SINCE", "ENDED"], &rows);
    for link in reply.links.iter().filter(|link| link.rule != Rule::default()) {
        context.output.note(net::describe(link));
    }
    Ok(())
}

fn node_document(node: &NodeState) -> Value {
    json!({
        "name": node.name, "state": node.state, "pid": node.pid, "since_ms": node.since_ms, "ended": node.ended,
    })
}

fn logs(dir: &Path, nodes: &[usize], lines: usize) -> Result {
    let dir = resolve(dir);
    let testnet = Testnet::load(&dir)?;
    let all: Vec<usize> = (0..testnet.node.len()).collect();
    for index in if nodes.is_empty() { &all } else { nodes } {
        let path = Testnet::node_dir(&dir, *index).join("node.log");
        let text = std::fs::read_to_string(&path).map_err(|error| Failure::io(&path, &error))?;
        let found: Vec<&str> = text.lines().collect();
        for line in &found[found.len().saturating_sub(lines)..] {
            crate::output::line(&format!("node{index}  {line}"));
        }
    }
    Ok(())
}

fn wait_until_free(dir: &Path) {
    let deadline = Instant::now() + RELEASE_LIMIT;
    while control::is_up(dir) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(10));
    }
}
