//! `quorate testnet chaos`: clients send transactions and reads while replicas are killed, paused
//! and cut off. The command then checks all answers, and the ledgers of all replicas.

mod checks;
mod disturbance;
mod history;
mod ledger;
mod reads;
mod register;
mod rounds;
mod workload;

use super::ready::{all_answer, ready};
use crate::clock::millis;
use crate::context::{Context, read_genesis};
use crate::failure::{Failure, Result};
use crate::testnet::Testnet;
use crate::testnet::control::{Request, ask};
use crate::testnet::links::Rule;
use checks::Run;
use disturbance::Kind;
use history::{History, Workers};
use quorate_proof::TrustRoot;
use quorate_types::ErrorCode;
use reads::{Read, Readers};
use rounds::{Chaos, Event, Schedule};
use serde_json::json;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long the testnet may take to commit a first transaction.
const READY_LIMIT: Duration = Duration::from_secs(30);

/// The options of the command.
pub(super) struct Plan {
    pub(super) time: Duration,
    pub(super) seed: Option<u64>,
    pub(super) faults: Option<usize>,
    pub(super) load: u32,
}

pub(super) fn run(context: &Context, dir: &Path, plan: &Plan) -> Result {
    let testnet = Testnet::load(dir)?;
    super::net::need_links(dir)?;
    if ask(dir, &Request::Status)?.links.iter().any(|link| link.rule != Rule::default()) {
        ask(dir, &Request::Heal)?;
        context.output.note("note: some links were cut or disturbed; chaos has healed them");
    }
    let trust = read_genesis(&dir.join("genesis.toml"))?;
    let faults = faults(context, plan, &trust);
    let seed = match plan.seed {
        Some(seed) => seed,
        None => random_seed()?,
    };
    context.output.note(format!(
        "seed {seed}: {} s, {} transactions per second",
        plan.time.as_secs(),
        plan.load
    ));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime starts");
    let (events, history, reads) = runtime.block_on(disturb(context, dir, &testnet, plan, (seed, faults)))?;
    let left =
        Run { dir, testnet: &testnet, trust: &trust, events: &events, history: &history, reads: &reads };
    let checks = left.check()?;
    report(context, seed, &events, &history, &checks);
    match events.iter().any(|event| event.had_effect) {
        true => Ok(()),
        false => Err(Failure::new(ErrorCode::Usage)
            .what("no disturbance had an effect")
            .why("a run tests the ledger only if it disturbs the replicas")
            .fix("run it for longer: --for 60s")),
    }
}

/// Returns how many replicas may be disturbed at a time. Without `--faults`, uses the number of
/// failures that the ledger tolerates. The result is at least 1.
fn faults(context: &Context, plan: &Plan, trust: &TrustRoot) -> usize {
    let tolerated = usize::from(trust.members().count()) - trust.members().quorums().strong();
    let faults = plan.faults.unwrap_or(tolerated).max(1);
    if faults > tolerated {
        context.output.note(format!(
            "note: up to {faults} replicas are disturbed at a time, but the ledger tolerates only \
             {tolerated}, so the ledger will sometimes stop committing"
        ));
    }
    faults
}

fn random_seed() -> Result<u64> {
    let mut seed = [0; 8];
    getrandom::fill(&mut seed).map_err(|error| Failure::new(ErrorCode::Internal).what(error.to_string()))?;
    // Keep only 32 bits, so that the seed is short enough to type.
    Ok(u64::from_le_bytes(seed) >> 32)
}

/// Runs the clients and disturbs the replicas at the same time. Returns when the clients have
/// stopped and all replicas have recovered.
async fn disturb(
    context: &Context,
    dir: &Path,
    testnet: &Testnet,
    plan: &Plan,
    (seed, faults): (u64, usize),
) -> Result<(Vec<Event>, History, Vec<Read>)> {
    let client = ready(dir, READY_LIMIT).await?;
    all_answer(dir, &client, READY_LIMIT).await?;
    let begin = Instant::now();
    let workers = Workers::start(&client, dir, plan.load, begin)?;
    let readers = Readers::start(dir, testnet, begin).await?;
    let chaos = Chaos { context, dir, testnet, client: &client, workers: &workers, readers: &readers };
    let events = chaos.disturb(&Schedule { begin, time: plan.time, seed, faults }).await;
    // Heal the testnet even if a round failed.
    let healed = chaos.undo_all();
    let (history, reads) = (workers.stop().await, readers.stop().await);
    healed?;
    chaos.settle().await?;
    Ok((events?, history, reads))
}

fn report(context: &Context, seed: u64, events: &[Event], history: &History, checks: &[String]) {
    let (unknown, longest) = (history.unknown(), history.longest_wait());
    let document = json!({
        "schema": "quorate.testnet.chaos.v1", "seed": seed,
        "events": events.iter().map(Event::document).collect::<Vec<_>>(),
        "acknowledged": history.acknowledged(), "unknown": unknown, "longest_wait_ms": millis(longest),
        "checks": checks,
    });
    context.output.data(&document, || {
        let mut lines = vec![format!(
            "{} disturbances; {} transactions acknowledged, {unknown} without an outcome; the longest wait \
             was {:.1} s",
            events.len(),
            history.acknowledged(),
            longest.as_secs_f64()
        )];
        lines.extend(Kind::ALL.iter().filter_map(|kind| summary(*kind, events)));
        lines.extend(checks.iter().map(|check| format!("holds: {check}")));
        lines.join("\n")
    });
}

/// Summarises the `events` of the given `kind` in one line. Returns `None` if there are none.
fn summary(kind: Kind, events: &[Event]) -> Option<String> {
    let of_kind: Vec<&Event> = events.iter().filter(|event| event.disturbance.kind == kind).collect();
    let slowest = of_kind.iter().map(|event| event.recovered).max()?;
    let without = of_kind.iter().filter(|event| !event.had_effect).count();
    Some(format!(
        "  {:<9} {:>3} times, {without} without effect; recovered within {:.1} s",
        kind.name(),
        of_kind.len(),
        slowest.as_secs_f64()
    ))
}
