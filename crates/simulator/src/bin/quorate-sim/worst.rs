//! Searches for the worst faulty members (`--worst`), or plays known plans (`--plan`).

use crate::{Options, activate, print_text};
use quorate_simulator::worst::{Finding, Plan, Search, Verdict, play};
use std::panic::catch_unwind;
use std::process::ExitCode;

/// Runs one search on each thread, from consecutive seeds. Fails if any has a finding.
pub(crate) fn search(options: &Options) -> ExitCode {
    let seeds = (options.from..).take(options.jobs);
    let passed = std::thread::scope(|scope| {
        let threads = Vec::from_iter(seeds.map(|seed| scope.spawn(move || search_from(seed, options))));
        threads.into_iter().all(|thread| thread.join().unwrap_or(false))
    });
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

#[expect(clippy::disallowed_types, reason = "ends the search; the clock does not affect any plan")]
fn search_from(seed: u64, options: &Options) -> bool {
    activate(options.mutant);
    let play = |plan: &Plan| catch_unwind(|| play(plan)).unwrap_or_else(|_| Verdict::of_panic());
    let (mut search, start, mut passed) =
        (Search::new(options.members, seed, play), std::time::Instant::now(), true);
    let mut known = options.plans.iter().cloned();
    while start.elapsed().as_secs() < options.count {
        let found = match known.next() {
            Some(plan) => search.begin_with(plan),
            None => search.step(),
        };
        if let Some(Finding { plan, harm, what }) = found {
            let (json, tactics) = (serde_json::json!(plan), plan.tactics());
            print_text(&format!(
                "seed {seed}, plan {}: {harm:?}: {what}, by {tactics:?}\n{json}\n",
                search.plans
            ));
            passed = false;
        }
    }
    print_text(&format!(
        "seed {seed}: the worst of {} plans within the limits, {} of them with whole rounds\n{}",
        search.plans,
        search.with_rounds,
        text(&search.worst)
    ));
    passed
}

pub(crate) fn read(path: &str) -> std::io::Result<Plan> {
    Ok(serde_json::from_slice(&std::fs::read(path)?)?)
}

pub(crate) fn replay(options: &Options) -> ExitCode {
    activate(options.mutant);
    let verdicts = Vec::from_iter(options.plans.iter().map(play));
    print_text(&Vec::from_iter(verdicts.iter().map(text)).join("\n"));
    if verdicts.iter().all(|verdict| verdict.excess().is_none()) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn text(verdict: &Verdict) -> String {
    let lines =
        verdict.harms.iter().map(|(harm, (percent, what))| format!("{percent:>5} % {harm:?}: {what}\n"));
    lines.collect()
}
