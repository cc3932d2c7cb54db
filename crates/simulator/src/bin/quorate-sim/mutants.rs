//! Measures how many seeds it takes to detect each mutant (a deliberately injected bug). A seed
//! detects a mutant if the run violates a property with the mutant active and passes on the
//! unmodified code. A panic does not count as a detection.

use crate::{Kind, Options, publish_result};
use quorate_simulator::mutants::{
    Detection, Mutant, OF_CONTRACTS, OF_GREED, OF_PAIRS, OF_REOPENING, OF_ROLES, OF_TRADES, activate,
    noticed_by_seeds, run_against, table,
};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// Prints which properties each mutant violates and how many seeds it takes to detect the mutant.
/// `--into` writes a shorter version of this table into docs/internals/assurance.md.
pub(crate) fn measure(options: &Options) -> ExitCode {
    // Panics do not count as detections, so hide their messages.
    std::panic::set_hook(Box::new(|_| {}));
    let is_wanted = |mutant: &Mutant| {
        options.mutant.is_none_or(|wanted| wanted == *mutant)
            && match options.kind {
                Kind::Ordinary => true,
                Kind::Pairs => OF_PAIRS.contains(mutant),
                Kind::Reopen => OF_REOPENING.contains(mutant),
                Kind::Greedy => OF_GREED.contains(mutant),
                Kind::Roles => OF_ROLES.contains(mutant),
                Kind::Contracts => OF_CONTRACTS.contains(mutant),
                Kind::Trades => OF_TRADES.contains(mutant),
            }
    };
    let wanted: Vec<Mutant> = noticed_by_seeds().filter(is_wanted).collect();
    let next = AtomicU64::new(0);
    let kills: Mutex<BTreeMap<(usize, u64), Kill>> = Mutex::default();
    std::thread::scope(|scope| {
        for _ in 0..options.jobs {
            scope.spawn(|| {
                loop {
                    let job = next.fetch_add(1, Ordering::Relaxed);
                    let (at, start) =
                        (usize::try_from(job / options.starts).unwrap_or(usize::MAX), job % options.starts);
                    let Some(mutant) = wanted.get(at) else { return };
                    let kill = seeds_to_kill(*mutant, options.from + start * 1_000_000, options.count);
                    kills.lock().expect("no thread panics while it holds the lock").insert((at, start), kill);
                }
            });
        }
    });
    let kills = kills.into_inner().expect("no thread panics while it holds the lock");
    let mut detections = Vec::new();
    println!(
        "| mutant | name | property that fails first | seeds needed, for each first seed | median |\n|---|---|---|---|---|"
    );
    for (at, mutant) in wanted.iter().enumerate() {
        let starts: Vec<Kill> = kills.range((at, 0)..(at + 1, 0)).map(|(_, kill)| *kill).collect();
        let mut seeds: Vec<u64> =
            starts.iter().map(|kill| kill.map_or(u64::MAX, |(seeds, _)| seeds)).collect();
        let text = |seeds: u64| if seeds == u64::MAX { "none".to_owned() } else { seeds.to_string() };
        let listed: Vec<String> = seeds.iter().map(|seeds| text(*seeds)).collect();
        seeds.sort_unstable();
        let properties: BTreeSet<&str> = starts.iter().flatten().map(|(_, property)| *property).collect();
        let median = seeds[seeds.len() / 2];
        println!(
            "| {} | {mutant:?} | {} | {} | {} |",
            mutant.id(),
            Vec::from_iter(properties.iter().copied()).join("; "),
            listed.join(", "),
            text(median)
        );
        let seeds = (median != u64::MAX).then_some(median);
        detections.push(Detection { mutant: *mutant, properties, seeds });
    }
    let published = publish_result(options, "mutants", &table(&detections));
    if detections.iter().any(|found| found.seeds.is_none()) { ExitCode::FAILURE } else { published }
}

/// How many seeds it took to detect a mutant, and which property failed. `None` if no seed detected
/// the mutant.
type Kill = Option<(u64, &'static str)>;

/// Runs consecutive seeds until one detects `mutant`. `from` is the first seed, and `most` is the
/// maximum number of seeds to try.
fn seeds_to_kill(mutant: Mutant, from: u64, most: u64) -> Kill {
    for count in 1..=most {
        let seed = from + count - 1;
        activate(Some(mutant));
        let failed = catch_unwind(|| run_against(mutant, seed));
        activate(None);
        let Ok(Err(failure)) = failed else { continue };
        if catch_unwind(|| run_against(mutant, seed).is_ok()).unwrap_or(false) {
            return Some((count, failure.violation.property));
        }
    }
    None
}
