//! Runs Twins scenarios (`--twins`), or prints the events of a single scenario (`--twins-trace`).

use crate::print_text;
use quorate_simulator::twins::{Report, Walk, run, story};
use std::panic::catch_unwind;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The totals over all scenarios that passed.
#[derive(Default)]
struct Total {
    scenarios: u64,
    conflict: u64,
    convicted: u64,
    view_change: u64,
    ended: u64,
    amnesia: u64,
    blocks: u64,
    conflicts: u64,
    view_changes: u64,
    virtual_time: u64,
}

impl Total {
    fn add(&mut self, report: &Report) {
        self.scenarios += 1;
        self.conflict += u64::from(report.conflicts > 0);
        self.convicted += u64::from(report.convicted > 0);
        self.view_change += u64::from(report.view_changes > 0);
        self.ended += u64::from(report.script_ended);
        self.amnesia += u64::from(report.amnesiacs > 0);
        self.blocks += report.height;
        self.conflicts += report.conflicts as u64;
        self.view_changes += report.view_changes as u64;
        self.virtual_time += report.virtual_time;
    }

    fn print(&self, walk: &Walk, seconds: f64) {
        let (small, large) = walk.sizes();
        let rate = self.scenarios as f64 / seconds;
        print_text(&format!("{} scenarios passed in {seconds:.0} s: {rate:.1} a second\n", self.scenarios));
        print_text(&format!(
            "there are {small} scenarios with four members and one twin, \
             and {large} with seven members and two twins\n"
        ));
        for (count, what) in [
            (self.conflict, "with a conflict: correct members got statements that contradict each other"),
            (self.convicted, "with a twinned member whose own statements prove that it equivocated"),
            (self.view_change, "with a view change"),
            (self.ended, "in which all scripted views ended within the time limit"),
            (self.amnesia, "in which a twin found that its log lacks votes signed with its key"),
        ] {
            print_text(&format!(
                "{count} {what} ({:.1} %)\n",
                100.0 * count as f64 / self.scenarios.max(1) as f64
            ));
        }
        print_text(&format!(
            "{} conflicts, {} view changes (counted per replica)\n",
            self.conflicts, self.view_changes
        ));
        print_text(&format!("{} blocks agreed\n", self.blocks));
        print_text(&format!("{} seconds of virtual time\n", self.virtual_time / 1_000_000));
    }
}

/// Runs `count` scenarios, starting at number `from`.
#[expect(clippy::disallowed_types, reason = "times the whole run; the clock does not affect any scenario")]
pub(crate) fn run_all(from: u64, count: u64, jobs: usize, prepare: &(dyn Fn() + Sync)) -> ExitCode {
    let walk = Walk::default();
    let (next, end) = (AtomicU64::new(from), from.saturating_add(count));
    let failed = AtomicBool::new(false);
    let total = Mutex::new(Total::default());
    let start = std::time::Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                prepare();
                while !failed.load(Ordering::Relaxed) {
                    let place = next.fetch_add(1, Ordering::Relaxed);
                    if place >= end {
                        return;
                    }
                    let scenario = walk.scenario(place);
                    let why = match catch_unwind(|| run(&scenario, place)) {
                        Ok(Ok(report)) => {
                            total.lock().expect("no thread panics while it holds the lock").add(&report);
                            continue;
                        }
                        Ok(Err(failure)) => {
                            format!("{}: {}", failure.violation.property, failure.violation.what)
                        }
                        Err(_) => "a panic (see above)".to_owned(),
                    };
                    failed.store(true, Ordering::Relaxed);
                    eprintln!("Twins scenario {place} fails: {why}\n{scenario}replay: quorate-sim --twins-trace {place}");
                }
            });
        }
    });
    if failed.into_inner() {
        return ExitCode::FAILURE;
    }
    total
        .into_inner()
        .expect("no thread panics while it holds the lock")
        .print(&walk, start.elapsed().as_secs_f64());
    ExitCode::SUCCESS
}

/// Prints the events of one scenario.
pub(crate) fn trace(place: u64) -> ExitCode {
    print_text(&format!("Twins scenario {place}\n"));
    story(&Walk::default().scenario(place), place, &mut |line| print_text(&format!("{line}\n")));
    ExitCode::SUCCESS
}
