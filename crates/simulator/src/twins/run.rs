//! Runs one Twins scenario, a test in which some members run as two processes with the same key.
//! First all processes start. Then the network is partitioned, view by view, as the scenario's
//! script prescribes. Finally the partitions end. The checkers look for violated properties.

use super::requests::{CLIENTS, Requests};
use super::{Scenario, Script, Variant};
use crate::checkers::{Violation, progress};
use crate::cluster::{Cluster, CrashPoint, Network, Setup};
use crate::link::LinkFaults;
use crate::story::print_new_events;
use quorate_pbft::{Phase, Report as Event};
use quorate_types::{Parameters, ReplicaId, Seq};
use std::time::Duration;

const STEP: Duration = Duration::from_millis(10);
/// The initial view timeout.
const TIMEOUT_MS: u64 = 200;
/// A scenario sets a network partition for each view. This is how long the partition blocks all
/// messages, in microseconds. After this time, the partition lets through VIEW-CHANGEs and messages
/// that belong to no view, so that the view can end.
const VIEW_LIMIT_MICROS: u64 = 2 * TIMEOUT_MS * 1_000;
/// The maximum duration of a scenario's sequence of network partitions. After this time, the run
/// moves on even if the sequence is unfinished.
const SCRIPT_MICROS: u64 = 8_000_000;
/// How long clients keep sending new requests after the last network partition has ended.
const HEALED_MICROS: u64 = 500_000;
/// The approximate message delay after the network partitions have ended, in microseconds.
const HEALED_DELAY_MICROS: u64 = 1_000;

/// Statistics from one run of a scenario.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// How often a twinned member (one that runs as two processes with the same key) cast two
    /// conflicting votes for the same view and slot. A pair counts if each vote reached a correct
    /// member, not necessarily the same member.
    pub conflicts: usize,
    /// How many times a replica began to work in a view, summed over the replicas.
    pub view_changes: usize,
    /// Whether every view in the scenario's script ended before the run's time limit.
    pub script_ended: bool,
    /// The number of agreed blocks.
    pub height: u64,
    pub answered: u64,
    /// How many members are proven faulty by their own signed statements.
    pub convicted: usize,
    /// The number of heights at which correct members hold different blocks.
    pub disagreements: usize,
    /// How many processes learned from their peers that they had lost votes. A vote counts as lost
    /// if it was signed with the process's key but is missing from the process's log.
    pub amnesiacs: usize,
    /// The virtual time at the end, in microseconds.
    pub virtual_time: u64,
    /// A hash of all sent messages and their times. This hash is the same in all runs of one
    /// scenario with the same seed.
    pub trace: u64,
}

/// The result of a failed run: the violated property, and the statistics collected until then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub report: Report,
    pub violation: Violation,
}

/// A callback that receives the cluster after every step.
type Watcher<'w> = &'w mut dyn FnMut(&mut Cluster);

/// Runs a scenario. The seed determines everything that is random during the run.
///
/// A twinned member runs as two processes with the same key, and counts as faulty. If more than `f`
/// members are twinned, the ledger may fork. After a fork, the run checks that more than `f`
/// members can be proven faulty from their own signed statements. With that many twinned members,
/// the run also skips its final phase, in which the network partitions end.
///
/// # Errors
/// Returns the first property that the run violated.
pub fn run(scenario: &Scenario, seed: u64) -> Result<Report, Box<Failure>> {
    Run::new(scenario, seed).all(&mut |_| {})
}

/// Runs a scenario and passes each event to `print` as a line of text.
pub fn story(scenario: &Scenario, seed: u64, print: &mut dyn FnMut(&str)) {
    print(&scenario.to_string());
    let mut run = Run::new(scenario, seed);
    run.cluster.story = Some(Vec::new());
    let result = run.all(&mut |cluster| print_new_events(cluster, print));
    for (instance, report) in &run.cluster.reports {
        print(&format!("reported by {instance}: {report:?}"));
    }
    match result {
        Ok(report) => print(&format!("passed: {report:#?}")),
        Err(failure) => print(&format!("failed: {}: {}", failure.violation.property, failure.violation.what)),
    }
}

struct Run<'s> {
    scenario: &'s Scenario,
    cluster: Cluster,
    requests: Requests,
    /// Set if the scenario stops a process for a while (see `Variant`). Holds the process, the time
    /// when it stops, and the time when it starts again. Both times are in virtual microseconds.
    victim: Option<(ReplicaId, u64, u64)>,
    script_ended: bool,
}

impl<'s> Run<'s> {
    fn new(scenario: &'s Scenario, seed: u64) -> Self {
        let parameters = Parameters {
            checkpoint_every: 4,
            window: 8,
            depth: 2,
            block_max_transactions: 2,
            view_timeout_ms: TIMEOUT_MS,
            view_timeout_max_ms: 8 * TIMEOUT_MS,
            ..Parameters::default()
        };
        let setup = Setup { parameters, clients: CLIENTS, ..Setup::of(scenario.members) };
        let network =
            Network::Automatic(LinkFaults { min_delay: 200, jitter: 2_000, ..LinkFaults::default() });
        let mut cluster = Cluster::new(&setup, network, seed);
        for member in &scenario.twinned {
            cluster.add_twin(*member);
        }
        if scenario.twinned.len() >= cluster.members().quorums().weak() {
            cluster.checkers.expect_too_many_faults();
        }
        Self { scenario, cluster, requests: Requests::default(), victim: None, script_ended: false }
    }

    fn too_many_twins(&self) -> bool {
        self.scenario.twinned.len() >= self.cluster.members().quorums().weak()
    }

    fn all(&mut self, watch: Watcher<'_>) -> Result<Report, Box<Failure>> {
        self.start(watch)?;
        self.scripted(watch)?;
        if !self.too_many_twins() {
            self.heal(watch)?;
        }
        Ok(self.report())
    }

    /// Starts the processes, and waits until each has finished its start-up HELLO exchange.
    /// Requests and network partitions come only afterwards, so the partitions take effect from the
    /// first proposal on and do not disturb the start-up.
    fn start(&mut self, watch: Watcher<'_>) -> Result<(), Box<Failure>> {
        let late = matches!(self.scenario.variant, Variant::TwinForgets).then_some(self.first_twin());
        for instance in self.cluster.instances() {
            let skew = i64::try_from(self.cluster.random.below(400)).unwrap_or(0) - 200;
            self.cluster.set_clock(instance, skew);
            if Some(instance) != late {
                self.restart(instance);
            }
        }
        while self.cluster.instances().any(|instance| self.is_starting(instance)) {
            self.step(watch, false)?;
        }
        let random = &mut self.cluster.random;
        let from = random.below(1_500_000);
        let pause = random.between(20_000, 600_000);
        let now = self.cluster.now();
        self.victim = match self.scenario.variant {
            Variant::Plain => None,
            Variant::TwinRestarts | Variant::TwinForgets => {
                Some((self.first_twin(), now + from, now + from + pause))
            }
            Variant::MemberRestarts(member) => Some((member, now + from, now + from + pause)),
        };
        Ok(())
    }

    fn first_twin(&self) -> ReplicaId {
        ReplicaId::new(self.scenario.members)
    }

    /// Whether the process is still starting: it waits for its peers to answer its HELLO message.
    fn is_starting(&self, instance: ReplicaId) -> bool {
        self.cluster.status(instance).is_some_and(|status| status.phase == Phase::Starting)
    }

    fn scripted(&mut self, watch: Watcher<'_>) -> Result<(), Box<Failure>> {
        let now = self.cluster.now();
        let who = (self.scenario.members, self.scenario.twinned.as_slice());
        self.cluster.script = Some(Script::new(&self.scenario.views, who, (now, VIEW_LIMIT_MICROS)));
        while self.cluster.now() < now + SCRIPT_MICROS && !self.script_ended {
            self.stop_or_start();
            self.step(watch, true)?;
            self.script_ended = self.cluster.script.as_ref().is_none_or(Script::is_over);
            // With more than f faulty members, a fork of the ledger is not a violation. Once the
            // ledger has forked, the scenario has nothing more to check.
            if self.too_many_twins() && self.disagreements() > 0 {
                break;
            }
        }
        Ok(())
    }

    /// If the scenario schedules a crash of one process, crashes or restarts that process when the
    /// time has come.
    fn stop_or_start(&mut self) {
        let Some((victim, down, up)) = self.victim else { return };
        let now = self.cluster.now();
        let step = u64::try_from(STEP.as_micros()).unwrap_or(0);
        if (down..down + step).contains(&now) && self.cluster.is_up(victim) {
            match self.cluster.random.below(3) {
                0 => self.cluster.crash(victim),
                1 => self.cluster.crash_at(victim, CrashPoint::BeforeSync),
                _ => {
                    let effects = self.cluster.random.index(12);
                    self.cluster.crash_at(victim, CrashPoint::AfterEffects(effects));
                }
            }
        }
        if now >= up && !self.cluster.is_up(victim) {
            self.restart(victim);
        }
    }

    fn restart(&mut self, instance: ReplicaId) {
        if let Err(why) = self.cluster.try_start(instance) {
            let what = format!("{instance} does not start: {why}");
            self.cluster.checkers.violations.push(Violation { property: "D4 starts after a crash", what });
        }
    }

    /// Ends all network partitions and starts all processes, including twins. Then checks that all
    /// waiting requests are answered within the time limit of clause V6.
    fn heal(&mut self, watch: Watcher<'_>) -> Result<(), Box<Failure>> {
        self.cluster.network = Network::Automatic(LinkFaults::healthy(HEALED_DELAY_MICROS));
        if let Some(script) = &mut self.cluster.script {
            script.heal();
        }
        self.cluster.cancel_crashes();
        for instance in self.cluster.instances() {
            self.restart(instance);
        }
        let from = self.cluster.now();
        while self.cluster.now() < from + HEALED_MICROS {
            self.step(watch, true)?;
        }
        let quorums = self.cluster.members().quorums();
        let bound = progress::bound(quorums, &self.cluster.genesis.parameters, 1_000)
            + progress::time_for(self.requests.waiting() as u64, HEALED_DELAY_MICROS);
        for _ in 0..bound.as_millis() / STEP.as_millis() {
            if self.requests.waiting() == 0 && self.converged() {
                return Ok(());
            }
            self.step(watch, false)?;
        }
        let statuses: Vec<_> =
            self.cluster.instances().map(|instance| self.cluster.status(instance)).collect();
        progress::within(bound, self.requests.waiting(), self.converged(), &format!("{statuses:#?}"))
            .map_err(|violation| self.failure(violation))
    }

    fn correct(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        ReplicaId::all(self.scenario.members).filter(|member| !self.scenario.twinned.contains(member))
    }

    fn disagreements(&self) -> usize {
        let block = |member: ReplicaId, height| {
            let process = self.cluster.nodes[member.index()].process.as_ref()?;
            Some(process.blocks.block(Seq::new(height)).ok()??.block.header)
        };
        let splits = |height: &u64| {
            let mut held = self.correct().filter_map(|member| block(member, *height));
            held.next().is_some_and(|first| held.any(|other| other != first))
        };
        (1..=self.cluster.checkers.height()).filter(splits).count()
    }

    /// Property L2: whether every correct member is running, has executed the highest block, and is
    /// not a learner.
    fn converged(&self) -> bool {
        let height = self.cluster.checkers.height();
        self.correct().map(|member| self.cluster.status(member)).all(|status| {
            status.is_some_and(|status| status.executed.get() == height && status.phase != Phase::Learner)
        })
    }

    fn step(&mut self, watch: Watcher<'_>, more: bool) -> Result<(), Box<Failure>> {
        if self.cluster.script.is_some() {
            self.requests.act(&mut self.cluster, more);
        }
        self.cluster.run_for(STEP);
        self.cluster.observe();
        watch(&mut self.cluster);
        match self.cluster.checkers.violations.first().cloned() {
            Some(violation) => Err(self.failure(violation)),
            None => Ok(()),
        }
    }

    fn failure(&self, violation: Violation) -> Box<Failure> {
        Box::new(Failure { report: self.report(), violation })
    }

    fn report(&self) -> Report {
        let count = |wanted: fn(&Event) -> bool| {
            self.cluster.reports.iter().filter(|(_, report)| wanted(report)).count()
        };
        Report {
            conflicts: self.cluster.script.as_ref().map_or(0, Script::conflicts),
            view_changes: count(|report| matches!(report, Event::ViewActive { .. })),
            script_ended: self.script_ended,
            height: self.cluster.checkers.height(),
            answered: self.requests.answered,
            convicted: self.cluster.checkers.offenders().len(),
            disagreements: self.disagreements(),
            amnesiacs: count(|report| matches!(report, Event::Amnesia)),
            virtual_time: self.cluster.now(),
            trace: self.cluster.trace,
        }
    }
}
