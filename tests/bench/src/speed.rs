//! `quorate-bench speed`: fails if this program is slower than the previous release. The programs take turns in one
//! run, so the verdict holds on any processor.

use crate::attack::{self, ATTACKS, Attack};
use crate::peers::Kind;
use crate::table::spread;
use crate::verdict::Better;
use crate::{Runs, absolute, clients, contracts, failover, import, peers, reopen};
use clap::{Args, value_parser};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// The released `quorate`, built with the same profile
    #[arg(long, value_name = "PROGRAM")]
    old: PathBuf,
    #[command(flatten)]
    runs: Runs,
    /// How many keys to import, and to reopen a ledger with
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u64).range(1..))]
    keys: u64,
    /// The module of the template `token`. Without it, contracts are not measured
    #[arg(long, value_name = "FILE")]
    token: Option<PathBuf>,
}

/// One measured value, with its unit.
type Figure = (&'static str, Better, f64);

enum Case<'p> {
    Writes {
        kind: Kind,
        clients: usize,
        size: usize,
    },
    Roles,
    Import,
    Reopen,
    Contracts {
        token: &'p Path,
    },
    Failover,
    /// Both programs face the attacker that lies beside the `new` one.
    Attack {
        attack: &'static Attack,
        new: &'p Path,
    },
}

impl Case<'_> {
    /// Measures `program` once, on a new ledger.
    fn measure(&self, program: &Path, plan: &Plan) -> Result<Vec<Figure>, String> {
        let duration = plan.runs.duration();
        let rate = |value| vec![("writes/s", Better::Higher, value)];
        let time = |seconds: f64| vec![("ms", Better::Lower, 1e3 * seconds)];
        match *self {
            Self::Writes { kind, clients, size } => {
                let sample = peers::sample(program, kind, clients, size, duration)?;
                Ok([
                    rate(sample.writes_per_second),
                    vec![("µs of CPU a write", Better::Lower, 1e3 * sample.cpu)],
                ]
                .concat())
            }
            Self::Roles => clients::rate_with_roles(program, 100_000, 1_000, duration).map(rate),
            Self::Import => import::measure(program, plan.keys).map(|[seconds, ..]| time(seconds)),
            Self::Reopen => reopen::seconds(program, plan.keys).map(time),
            Self::Contracts { token } => {
                let report = contracts::run(program, &contracts::Plan::once(token, plan.runs.seconds))?;
                if let Some(why) = report.broken.first() {
                    return Err(why.clone());
                }
                Ok(vec![
                    ("transfers/s", Better::Higher, report.transfers_per_second),
                    ("honest p99 in a flood, ms", Better::Lower, report.honest_p99_ms),
                ])
            }
            Self::Failover => failover::pauses(program, 4, 5, 32)
                .map(|pauses| vec![("ms", Better::Lower, spread(pauses).0)]),
            Self::Attack { attack, new } => {
                attack::measure(program, new, attack, duration).map(|run| rate(run.sample.throughput))
            }
        }
    }
}

/// The chosen cases, with their names.
fn cases<'p>(new: &'p Path, plan: &'p Plan) -> Vec<(String, Case<'p>)> {
    let mut cases = Vec::new();
    for (name, kind) in [("plain", Kind::Quorate), ("writer", Kind::Writer), ("proxy", Kind::Proxy)] {
        for (clients, size) in [(1, 128), (256, 128), (1_000, 128), (256, 1_024), (1_000, 1_024)] {
            cases.push((format!("{name} clients={clients} B={size}"), Case::Writes { kind, clients, size }));
        }
    }
    cases.push(("roles".to_owned(), Case::Roles));
    cases.push((format!("import keys={}", plan.keys), Case::Import));
    cases.push((format!("reopen keys={}", plan.keys), Case::Reopen));
    cases.extend(plan.token.as_deref().map(|token| ("contracts".to_owned(), Case::Contracts { token })));
    cases.push(("failover".to_owned(), Case::Failover));
    cases.extend(
        ATTACKS.iter().map(|attack| (format!("attack: {}", attack.name), Case::Attack { attack, new })),
    );
    cases.retain(|(name, _)| plan.runs.wants(name));
    cases
}

/// Returns the table, and a sentence for each figure in which `program` is slower.
///
/// # Errors
/// If the plan measures nothing, or a measurement fails.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<(String, Vec<String>), String> {
    let (cases, programs) = (cases(program, plan), [program.to_owned(), absolute(&plan.old)?]);
    if cases.is_empty() || plan.runs.runs == 0 || plan.runs.seconds == 0 {
        return Err(
            "there is nothing to measure: --runs and --seconds must be at least 1, and --only must be part \
                    of a case's name: plain, writer, proxy, roles, import, reopen, failover, attack, or contracts with --token"
                .to_owned(),
        );
    }
    plan.token.as_deref().map(absolute).transpose()?;
    let mut text = String::from(
        "| case | figure | new (least–most) | old (least–most) | new / old |\n|---|---|---|---|---|\n",
    );
    let mut slower = Vec::new();
    for (name, case) in cases {
        let mut series = [Vec::new(), Vec::new()];
        // Each run begins with another program.
        for at in (0..plan.runs.runs).flat_map(|run| [run % 2, 1 - run % 2]) {
            let (which, program) = (programs[at].display(), &programs[at]);
            let figures = case.measure(program, plan).map_err(|why| format!("{name}, {which}: {why}"))?;
            figures.iter().for_each(|(unit, _, value)| eprintln!("{name}, {which}: {value:.0} {unit}"));
            series[at].push(figures);
        }
        slower.extend(judge(&name, &series, &mut text));
    }
    Ok((text, slower))
}

/// Adds a row to `table` for each figure. `series` has the runs of the new program, then of the release.
fn judge(name: &str, series: &[Vec<Vec<Figure>>; 2], table: &mut String) -> Vec<String> {
    let mut slower = Vec::new();
    for (at, (unit, better, _)) in series[0][0].iter().enumerate() {
        let of = |runs: &Vec<Vec<Figure>>| spread(runs.iter().map(|run| run[at].2).collect());
        let [new, old] = series.each_ref().map(of);
        let [now, before] =
            [new, old].map(|(median, least, most)| format!("{median:.0} ({least:.0}–{most:.0})"));
        let _ = writeln!(table, "| {name} | {unit} | {now} | {before} | {:.2} |", new.0 / old.0);
        if !better.keeps_up(new, old) {
            slower.push(format!("{name} has become slower: {now} {unit}, against {before}"));
        }
    }
    slower
}

#[cfg(test)]
mod tests {
    use super::{Better, judge};

    #[test]
    fn a_median_a_tenth_slower_than_every_old_run_fails() {
        let run = |rate, time| vec![("writes/s", Better::Higher, rate), ("ms", Better::Lower, time)];
        let slower = |rate, time| {
            let new = vec![run(1.0, 9e9), run(rate, time), run(9e9, 1.0)];
            let old = vec![run(1_000.0, 80.0), run(800.0, 90.0), run(1_100.0, 70.0)];
            judge("it", &[new, old], &mut String::new())
        };
        assert_eq!(slower(721.0, 99.0), [""; 0]);
        assert!(
            matches!(&slower(719.0, 99.0)[..], [one] if one.ends_with("writes/s, against 1000 (800–1100)"))
        );
        assert!(matches!(&slower(721.0, 101.0)[..], [one] if one.ends_with("ms, against 80 (70–90)")));
    }

    #[test]
    fn a_figure_that_was_not_measured_fails() {
        for (new, old) in [(f64::NAN, 1.0), (1.0, f64::NAN), (1.0, 0.0)] {
            let series = [new, old].map(|value| vec![vec![("writes/s", Better::Higher, value)]]);
            assert_eq!(judge("it", &series, &mut String::new()).len(), 1);
        }
    }
}
