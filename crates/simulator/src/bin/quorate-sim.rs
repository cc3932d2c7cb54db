//! Runs simulator seeds on all cores, prints the events of one seed, and shrinks failing seeds.

#[path = "quorate-sim/twins.rs"]
mod twins;

#[path = "quorate-sim/worst.rs"]
mod worst;

#[path = "quorate-sim/mutants.rs"]
mod mutants;

use quorate_simulator::campaign::{Campaign, Total, publish};
use quorate_simulator::draw::Draw;
use quorate_simulator::mutants::{BUILT_IN, Mutant, NOT_BUILT_IN, activate};
use quorate_simulator::seed::contracts::{contracts_draw, run_contracts_draw};
use quorate_simulator::seed::pairs::{PairDraw, run_pair_draw};
use quorate_simulator::seed::roles::{roles_draw, run_roles_draw};
use quorate_simulator::seed::{contracts, greedy, reopening, roles, trades};
use quorate_simulator::worst::Plan;
use quorate_simulator::{
    Failure, Report, contracts_story, pair_story, roles_story, run_contracts_seed, run_draw, run_pair_seed,
    run_reopening_seed, run_roles_seed, run_seed, shrink, story, trades_story,
};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const USAGE: &str = "\
quorate-sim [--from SEED] [--count N] [--jobs N]  run seeds on N threads (default: one per core)
quorate-sim --seed SEED                           run one seed and print its report
quorate-sim --trace SEED                          print the events of a seed
quorate-sim --shrink SEED                         find the smallest configuration that still fails
quorate-sim --twins N [--from I]                  run N Twins scenarios, starting at number I
quorate-sim --twins-trace I                       print the events of a Twins scenario
quorate-sim --worst SECONDS [--members N]         search for the worst faulty members (default: 4 members)
quorate-sim --plan FILE... [--rounds N]           play plans that --worst has printed, for N rounds of primaries

--worst runs one search on each thread, with the seeds from --from on. It fails if a plan does more
harm than the security model allows. With one --plan or more, it begins with those.

With --pairs, the seeds draw pairs and clusters of one to three members. It goes with all options
but --campaign and those of Twins. The markers for --into then say `pairs`.

With --reopen, each seed cuts all power, and opens a new ledger from the disks that survive. It goes
with --count, --seed and --mutants. The markers for --into then say `reopen`.

With --roles, operators change roles and budgets while the faults last. It goes with the same
options as --pairs. The markers for --into then say `roles`.

With --contracts, operators also deploy, upgrade and pause contracts, and clients call them. The
markers for --into then say `contracts`.

With --trades, clients trade two tokens through an escrow, and replace their keys. The markers for
--into then say `trades`.

With --greedy, clients overload slow links and slow execution. It goes with the same options as
--reopen. The markers for --into then say `greedy`.

With --count:
  --traces FILE    write each seed's trace (a hash of its messages) to FILE. A refactoring must
                   not change any trace.
  --campaign FILE  continue the campaign in FILE with --count more seeds. FILE is saved after every
                   1,000 seeds. A campaign cannot continue after the simulated code has changed.
  --into FILE      also write a short result between the lines `<!-- begin campaign -->` and
                   `<!-- end campaign -->` of FILE. With --mutants, these markers say `mutants`
                   instead of `campaign`.

A run of 1,000 seeds or more fails if it injected too few faults. With the feature `probes`, a run
of 20,000 seeds or more also fails if an event listed in crates/types/src/probes.rs never occurred.

In target/mutants, the copy of the sources that `.ci/full mutants` makes:
  --mutant m11     run with this deliberate bug of tests/mutants/table.toml
  --mutants N      count how many seeds it takes to detect each deliberate bug (at most N)
  --starts N       repeat --mutants with N different first seeds (default 5)";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Task {
    Run,
    Trace,
    Shrink,
    Twins,
    TwinsTrace,
    Mutants,
    Worst,
}

/// What the seeds draw.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Ordinary,
    Pairs,
    Reopen,
    Roles,
    Contracts,
    Trades,
    Greedy,
}

impl Kind {
    fn has_story(self) -> bool {
        !matches!(self, Self::Reopen | Self::Greedy)
    }
}

/// The options that choose a kind of seed. They take no value.
const KINDS: [(&str, Kind); 6] = [
    ("--pairs", Kind::Pairs),
    ("--reopen", Kind::Reopen),
    ("--roles", Kind::Roles),
    ("--contracts", Kind::Contracts),
    ("--trades", Kind::Trades),
    ("--greedy", Kind::Greedy),
];

struct Options {
    from: u64,
    count: u64,
    jobs: usize,
    starts: u64,
    members: u16,
    plans: Vec<Plan>,
    mutant: Option<Mutant>,
    into: Option<PathBuf>,
    campaign: Option<PathBuf>,
    traces: Option<PathBuf>,
    task: Task,
    kind: Kind,
}

impl Options {
    /// The default options, which run 200 seeds on all cores.
    fn new() -> Self {
        Self {
            from: 0,
            count: 200,
            jobs: 0,
            starts: 5,
            members: 4,
            plans: Vec::new(),
            mutant: None,
            into: None,
            campaign: None,
            traces: None,
            task: Task::Run,
            kind: Kind::Ordinary,
        }
    }

    /// The options for running just one seed, or just one scenario of the Twins test.
    fn one(number: u64, mutant: Option<Mutant>, task: Task) -> Self {
        Self { from: number, count: 1, jobs: 1, starts: 1, mutant, task, ..Self::new() }
    }
}

fn options() -> Result<Options, String> {
    let mut options = Options::new();
    let mut arguments = std::env::args().skip(1).filter(|name| KINDS.iter().all(|(flag, _)| name != flag));
    while let Some(name) = arguments.next() {
        if name == "--help" {
            println!("{USAGE}");
            std::process::exit(0);
        }
        let value = arguments.next().ok_or_else(|| format!("{name} needs a value\n{USAGE}"))?;
        if matches!(name.as_str(), "--mutant" | "--mutants") && !BUILT_IN {
            return Err(NOT_BUILT_IN.to_owned());
        }
        if name == "--mutant" {
            let unknown = || format!("there is no mutant {value:?}; tests/mutants/table.toml lists them");
            options.mutant = Some(Mutant::of_id(&value).ok_or_else(unknown)?);
            continue;
        }
        if name == "--into" {
            options.into = Some(PathBuf::from(value));
            continue;
        }
        if name == "--campaign" {
            options.campaign = Some(PathBuf::from(value));
            continue;
        }
        if name == "--traces" {
            options.traces = Some(PathBuf::from(value));
            continue;
        }
        if name == "--plan" {
            options.plans.push(worst::read(&value).map_err(|why| format!("{value}: {why}"))?);
            continue;
        }
        let number: u64 = value.parse().map_err(|_| format!("{value:?} is not a number"))?;
        let mutant = options.mutant;
        let one = |task| Options::one(number, mutant, task);
        match name.as_str() {
            "--from" => options.from = number,
            "--count" => options.count = number,
            "--jobs" => options.jobs = usize::try_from(number).unwrap_or(0),
            "--starts" => options.starts = number.max(1),
            "--seed" => options = one(Task::Run),
            "--trace" => options = one(Task::Trace),
            "--shrink" => options = one(Task::Shrink),
            "--twins" => (options.count, options.task) = (number, Task::Twins),
            "--worst" => (options.count, options.task) = (number, Task::Worst),
            "--rounds" => options.plans.iter_mut().for_each(|plan| plan.rounds = number),
            "--members" => {
                let members = u16::try_from(number).ok().filter(|members| (4..=31).contains(members));
                options.members = members.ok_or("--members must be from 4 to 31")?;
            }
            "--twins-trace" => options = one(Task::TwinsTrace),
            "--mutants" => (options.count, options.task) = (number, Task::Mutants),
            _ => return Err(format!("unknown option {name}\n{USAGE}")),
        }
    }
    for (flag, kind) in KINDS.into_iter().filter(|(flag, _)| std::env::args().any(|name| name == *flag)) {
        if options.kind != Kind::Ordinary {
            return Err("choose only one of --pairs, --reopen, --roles, --contracts, --trades and --greedy"
                .to_owned());
        }
        if options.campaign.is_some() || matches!(options.task, Task::Twins | Task::TwinsTrace | Task::Worst)
        {
            return Err(format!("{flag} goes with none of --campaign, --worst and Twins"));
        }
        options.kind = kind;
    }
    if !options.kind.has_story() && !matches!(options.task, Task::Run | Task::Mutants) {
        return Err("--reopen and --greedy go only with --count, --seed and --mutants".to_owned());
    }
    if options.jobs == 0 {
        options.jobs = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    }
    Ok(options)
}

/// The result of a seed: a report, a violated property, or a panic.
enum Ended {
    Passed(Box<Report>),
    Failed(Box<Failure>),
    Panicked,
}

fn run(seed: u64, options: &Options) -> Ended {
    let run = match options.kind {
        Kind::Ordinary => run_seed,
        Kind::Pairs => run_pair_seed,
        Kind::Reopen => run_reopening_seed,
        Kind::Roles => run_roles_seed,
        Kind::Contracts => run_contracts_seed,
        Kind::Trades => trades::run_trades_seed,
        Kind::Greedy => greedy::run_greedy_seed,
    };
    match catch_unwind(|| run(seed)) {
        Ok(Ok(report)) => Ended::Passed(Box::new(report)),
        Ok(Err(failure)) => Ended::Failed(failure),
        Err(_) => Ended::Panicked,
    }
}

/// Runs seeds on several threads. Returns whether all passed.
#[expect(clippy::disallowed_types, reason = "times the whole run; the clock does not affect any seed")]
fn run_seeds(
    seeds: std::ops::Range<u64>,
    options: &Options,
    total: &mut Total,
    traces: &mut BTreeMap<u64, u64>,
) -> bool {
    let next = AtomicU64::new(seeds.start);
    let failed = AtomicBool::new(false);
    let start = std::time::Instant::now();
    let sums = Mutex::new((&mut *total, traces));
    std::thread::scope(|scope| {
        for _ in 0..options.jobs {
            scope.spawn(|| {
                activate(options.mutant);
                while !failed.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        return;
                    }
                    let why = match run(seed, options) {
                        Ended::Passed(report) => {
                            if options.count == 1 {
                                let report = Report { states: BTreeSet::new(), ..(*report).clone() };
                                print_text(&format!("{report:#?}\n"));
                            }
                            let mut sums = sums.lock().expect("no thread panics while it holds the lock");
                            sums.1.insert(seed, report.trace);
                            sums.0.add(*report);
                            continue;
                        }
                        Ended::Failed(failure) => {
                            format!("{}: {}", failure.violation.property, failure.violation.what)
                        }
                        Ended::Panicked => "a panic (see above)".to_owned(),
                    };
                    failed.store(true, Ordering::Relaxed);
                    let flag = KINDS.iter().find(|(_, kind)| *kind == options.kind);
                    let kind = flag.map(|(flag, _)| format!(" {flag}")).unwrap_or_default();
                    let more = if options.kind.has_story() { "; see --trace and --shrink" } else { "" };
                    eprintln!("seed {seed} fails: {why}\nreplay: quorate-sim{kind} --seed {seed}{more}");
                }
            });
        }
    });
    total.took(start.elapsed(), options.jobs);
    !failed.into_inner()
}

fn run_all(options: &Options) -> ExitCode {
    let (mut total, mut traces) = (Total::default(), BTreeMap::new());
    if !run_seeds(options.from..options.from + options.count, options, &mut total, &mut traces) {
        return ExitCode::FAILURE;
    }
    let lines: String = traces.iter().map(|(seed, trace)| format!("{seed} {trace:016x}\n")).collect();
    if let Some(path) = &options.traces
        && let Err(why) = std::fs::write(path, lines)
    {
        eprintln!("error: {}: {why}", path.display());
        return ExitCode::FAILURE;
    }
    let (text, table) = match options.kind {
        Kind::Ordinary => (total.text(), total.table()),
        Kind::Pairs => (total.text_of_pairs(), total.table_of_pairs()),
        Kind::Reopen => (total.text_of(&reopening::REACHED), total.table_of(&reopening::REACHED)),
        Kind::Roles => (total.text_of(&roles::REACHED), total.table_of(&roles::REACHED)),
        Kind::Contracts => (total.text_of(&contracts::REACHED), total.table_of(&contracts::REACHED)),
        Kind::Trades => (total.text_of(&trades::REACHED), total.table_of(&trades::REACHED)),
        Kind::Greedy => (total.text_of(&greedy::REACHED), total.table_of(&greedy::REACHED)),
    };
    finish(options, &total, &text, &table)
}

/// Runs a campaign (a long run over many seeds) in parts of `PART` seeds. Saves the progress to
/// `path` after each part that passes, so that an interruption loses at most one part.
fn run_campaign(options: &Options, path: &Path) -> io::Result<ExitCode> {
    const PART: u64 = 1_000;
    let mut campaign = Campaign::open(path, options.from)?;
    let end = campaign.next() + options.count;
    while campaign.next() < end {
        let part = campaign.next()..end.min(campaign.next() + PART);
        if !run_seeds(part, options, &mut campaign.total, &mut BTreeMap::new()) {
            return Ok(ExitCode::FAILURE);
        }
        campaign.keep(path)?;
    }
    Ok(finish(options, &campaign.total, &campaign.text(), &campaign.table()))
}

/// Prints `text`, and writes `table` to the file named by `--into`, if any. Fails if the seeds
/// together tested too little, for example because they injected too few faults.
fn finish(options: &Options, total: &Total, text: &str, table: &str) -> ExitCode {
    print_text(text);
    let (missing, section) = match options.kind {
        Kind::Ordinary => (total.shortfalls(), "campaign"),
        Kind::Pairs => (total.shortfalls_of_pairs(), "pairs"),
        Kind::Reopen => (total.shortfalls_of(&reopening::REACHED), "reopen"),
        Kind::Roles => (total.shortfalls_of(&roles::REACHED), "roles"),
        Kind::Contracts => (total.shortfalls_of(&contracts::REACHED), "contracts"),
        Kind::Trades => (total.shortfalls_of(&trades::REACHED), "trades"),
        Kind::Greedy => (total.shortfalls_of(&greedy::REACHED), "greedy"),
    };
    for what in &missing {
        eprintln!("{what}");
    }
    let published = publish_result(options, section, table);
    if missing.is_empty() { published } else { ExitCode::FAILURE }
}

/// Prints `text`. Exits the program if the reader has closed the pipe.
fn print_text(text: &str) {
    if io::stdout().write_all(text.as_bytes()).is_err() {
        std::process::exit(0);
    }
}

/// Writes `text` into the file named by `--into`, in the section called `section`. Does nothing if
/// `--into` was not given.
fn publish_result(options: &Options, section: &str, text: &str) -> ExitCode {
    let Some(path) = &options.into else { return ExitCode::SUCCESS };
    match publish(path, section, text) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("error: {}: {why}", path.display());
            ExitCode::FAILURE
        }
    }
}

/// Runs the seed with the configuration given in `draw`, and returns the violated property, if any.
/// A panic counts as a violation.
fn failing(options: &Options, draw: &Draw) -> Option<String> {
    let seed = options.from;
    let run = || match options.kind {
        Kind::Pairs => {
            let mut drawn = PairDraw::of(seed);
            drawn.draw = draw.clone();
            run_pair_draw(seed, &drawn)
        }
        Kind::Roles => run_roles_draw(seed, draw),
        Kind::Contracts => run_contracts_draw(seed, draw),
        Kind::Trades => trades::run_trades_draw(seed, draw),
        Kind::Ordinary | Kind::Reopen | Kind::Greedy => run_draw(seed, draw),
    };
    match catch_unwind(AssertUnwindSafe(run)) {
        Ok(Ok(_)) => None,
        Ok(Err(failure)) => Some(failure.violation.property.to_owned()),
        Err(_) => Some("a panic".to_owned()),
    }
}

fn main() -> ExitCode {
    let options = match options() {
        Ok(options) => options,
        Err(why) => {
            eprintln!("error: {why}");
            return ExitCode::from(2);
        }
    };
    match options.task {
        Task::Run if !options.plans.is_empty() => worst::replay(&options),
        Task::Run => match &options.campaign {
            None => run_all(&options),
            Some(path) => run_campaign(&options, path).unwrap_or_else(|why| {
                eprintln!("error: {}: {why}", path.display());
                ExitCode::FAILURE
            }),
        },
        Task::Trace => {
            activate(options.mutant);
            let story = match options.kind {
                Kind::Pairs => pair_story,
                Kind::Roles => roles_story,
                Kind::Contracts => contracts_story,
                Kind::Trades => trades_story,
                Kind::Ordinary | Kind::Reopen | Kind::Greedy => story,
            };
            story(options.from, &mut |line| print_text(&format!("{line}\n")));
            ExitCode::SUCCESS
        }
        Task::Twins => {
            let mutant = options.mutant;
            twins::run_all(options.from, options.count, options.jobs, &|| activate(mutant))
        }
        Task::Worst => worst::search(&options),
        Task::TwinsTrace => {
            activate(options.mutant);
            twins::trace(options.from)
        }
        Task::Mutants => mutants::measure(&options),
        Task::Shrink => {
            activate(options.mutant);
            let draw = match options.kind {
                Kind::Pairs => PairDraw::of(options.from).draw,
                Kind::Roles => roles_draw(options.from),
                Kind::Contracts => contracts_draw(options.from),
                Kind::Trades => trades::trades_draw(options.from),
                Kind::Ordinary | Kind::Reopen | Kind::Greedy => Draw::of(options.from),
            };
            let Some(property) = failing(&options, &draw) else {
                println!("seed {} passes", options.from);
                return ExitCode::SUCCESS;
            };
            let fails = |draw: &Draw| failing(&options, draw).as_deref() == Some(&property);
            let (small, tries) = shrink(&draw, fails);
            println!(
                "{tries} configurations tried; the smallest that still violates {property}:\n{small:#?}"
            );
            ExitCode::FAILURE
        }
    }
}
