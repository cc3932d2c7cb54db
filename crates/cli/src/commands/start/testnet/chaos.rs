//! `quorate testnet chaos`: clients send transactions and reads while replicas are killed, paused
//! and cut off. The command then checks all answers, and the ledgers of all replicas.

use super::documents::{Chaos, Disturbed, TESTNET_CHAOS};
use crate::context::{Context, read_genesis};
use crate::failure::{Failure, Result};
use quorate_proof::TrustRoot;
use quorate_testnet::Testnet;
use quorate_testnet::chaos::{self, Event, History, Kind};
use quorate_testnet::control::{Request, ask};
use quorate_testnet::links::Rule;
use quorate_types::ErrorCode;
use quorate_types::time::millis;
use std::path::Path;
use std::time::Duration;

/// The options of the command.
pub(super) struct Plan {
    pub(super) time: Duration,
    pub(super) seed: Option<u64>,
    pub(super) faults: Option<usize>,
    pub(super) load: u32,
    pub(super) usual: Rule,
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
    let plan = chaos::Plan { time: plan.time, seed, faults, load: plan.load, usual: plan.usual };
    let record =
        runtime.block_on(chaos::run(dir, &testnet, &plan, |event| context.output.note(line(event))))?;
    let checks = record.check(dir, &testnet, &trust)?;
    report(context, seed, &record.events, &record.history, &checks);
    match record.events.iter().any(|event| event.had_effect) {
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
    let tolerated = trust.members().quorums().crashes();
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

fn report(context: &Context, seed: u64, events: &[Event], history: &History, checks: &[String]) {
    let (unknown, longest) = (history.unknown(), history.longest_wait());
    let document = TESTNET_CHAOS.of(&Chaos {
        seed,
        events: events.iter().map(Disturbed::of).collect(),
        acknowledged: history.acknowledged(),
        unknown,
        longest_wait_ms: millis(longest),
        checks: checks.to_vec(),
    });
    context.output.checks(&document, || {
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

fn line(event: &Event) -> String {
    format!(
        "{:6.1} s  {} for {:.1} s: {}; {} transactions acknowledged meanwhile; recovered after {:.1} s",
        event.at.as_secs_f64(),
        event.disturbance,
        event.lasts.as_secs_f64(),
        event.effect,
        event.acknowledged,
        event.recovered.as_secs_f64()
    )
}
