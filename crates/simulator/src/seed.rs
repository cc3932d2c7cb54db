//! Runs one seed: draws a configuration and runs a cluster in two phases, first with faults and
//! then without (the healing phase). The checkers look for violations in both phases.

pub mod contracts;
pub mod greedy;
pub mod pairs;
pub mod reopening;
mod report;
pub mod roles;
pub mod trades;

pub use report::{Failure, Report};

use crate::checkers::{Violation, progress};
use crate::clients::Clients;
use crate::cluster::{Cluster, CrashPoint, DiskFault, Network, Setup};
use crate::council::Council;
use crate::draw::{Draw, HardwareFault};
use crate::kills::{Kills, ProcessFault};
use crate::link::LinkFaults;
use quorate_pbft::{Phase, ReplicaStatus, Report as Event};
use quorate_types::{Epoch, ReplicaId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Draws a configuration from a seed and runs it.
///
/// # Errors
/// Returns the first property that the run violated.
pub fn run_seed(seed: u64) -> Result<Report, Box<Failure>> {
    run_draw(seed, &Draw::of(seed))
}

/// Runs a cluster with the configuration in `draw`. All random choices during the run derive from
/// `seed`.
///
/// # Errors
/// Returns the first property that the run violated.
pub fn run_draw(seed: u64, draw: &Draw) -> Result<Report, Box<Failure>> {
    Run::new(seed, draw).all(&mut |_| {})
}

/// From here on, every eighth seed begins with a genesis of format 3. Tests pin what lower seeds do.
pub const FOUNDED_FROM: u64 = 1_000_000_000;

/// The rules that the genesis of `seed` names, if it has format 3. Runs that need later rules raise them.
pub fn founding_rules(seed: u64) -> Option<u32> {
    (seed >= FOUNDED_FROM && seed % 8 == 7).then_some(crate::council::RULES)
}

/// A run in progress.
pub(crate) struct Run<'d> {
    pub(crate) cluster: Cluster,
    clients: Clients,
    council: Council,
    draw: &'d Draw,
    kills: Kills,
    report: Report,
    /// How often each membership attack was tried, keyed by behaviour number.
    abused: BTreeMap<u16, u64>,
}

/// The fault phase ends early once the ledger has the number of blocks given by [`Draw::blocks`],
/// but not before it has run this many steps.
const MIN_STEPS: u64 = 75;
const STEP: Duration = Duration::from_millis(20);

/// A callback that receives the cluster after every step.
type Watcher<'w> = &'w mut dyn FnMut(&mut Cluster);

impl<'d> Run<'d> {
    pub(crate) fn new(seed: u64, draw: &'d Draw) -> Self {
        Self::of(seed, draw, Setup::of(draw.n))
    }

    fn of(seed: u64, draw: &'d Draw, members: Setup) -> Self {
        let (parameters, rules) = (draw.parameters.clone(), founding_rules(seed));
        let setup = Setup { parameters, rules, clients: draw.workload.clients, ..members };
        let _ = quorate_types::probes::take();
        let report = Report {
            seed,
            n: draw.n,
            liars: draw.liars.len(),
            faulty_hardware: draw.faulty_hardware.len(),
            too_many_liars: draw.too_many_liars,
            ..Report::default()
        };
        let cluster = Cluster::new(&setup, Network::Automatic(draw.faults.clone()), seed);
        let mut clients = Clients::new(draw.workload.clone());
        let longest = draw.parameters.view_timeout_max_ms;
        let council = Council::new(&cluster, &mut clients, draw.access_changes, longest);
        let kills = Kills::new(seed, draw.kills);
        Self { cluster, clients, council, draw, kills, report, abused: BTreeMap::new() }
    }

    /// Runs the fault phase and then the healing phase, which checks progress. Skips the healing
    /// phase if more than `f` members are Byzantine, because such a cluster need not make progress.
    pub(crate) fn all(&mut self, watch: Watcher<'_>) -> Result<Report, Box<Failure>> {
        self.prepare();
        self.safety(watch)?;
        if !self.draw.too_many_liars {
            self.liveness(watch)?;
        }
        let report = self.count();
        match progress::calm(self.draw.has_faults(), &self.cluster.reports) {
            Ok(()) => Ok(report),
            Err(violation) => Err(self.failure(violation)),
        }
    }

    fn prepare(&mut self) {
        let draw = self.draw;
        let cluster = &mut self.cluster;
        for (member, ways) in &draw.liars {
            cluster.corrupt(*member, ways);
        }
        for (member, _) in &draw.faulty_hardware {
            cluster.checkers.faulty.insert(*member);
        }
        if draw.too_many_liars {
            cluster.checkers.expect_too_many_faults();
        }
        cluster.set_repair_bytes(draw.repair_bytes);
        cluster.set_gather_requests(draw.gather_requests);
        for (member, blocks) in ReplicaId::all(draw.n).zip(&draw.retain_blocks) {
            if let Some(blocks) = blocks {
                cluster.set_retain_blocks(member, *blocks);
            }
        }
        cluster.cut_installs = if draw.crashes + draw.view_change_crashes > 0 { 200 } else { 0 };
        for (at, member) in ReplicaId::all(draw.n).enumerate() {
            let skew = i64::try_from(cluster.random.below(400)).unwrap_or(0) - 200;
            cluster.set_clock(member, skew);
            cluster.set_clock_rate(member, draw.clock_rates[at]);
            cluster.set_sync_micros_of(member, draw.syncs[at]);
            cluster.set_execution_micros_of(member, draw.executions[at]);
            cluster.set_rotation(member, draw.term, draw.decliners.contains(&member));
            cluster.start(member);
        }
    }

    /// The fault phase. It checks safety; progress is not required.
    fn safety(&mut self, watch: Watcher<'_>) -> Result<(), Box<Failure>> {
        for step in 0..self.draw.steps {
            if step >= MIN_STEPS && self.cluster.checkers.height() >= self.draw.blocks {
                break;
            }
            self.inject_faults();
            self.change_members();
            self.attack_membership();
            self.council.act(&mut self.cluster, &mut self.clients);
            self.step(watch)?;
        }
        Ok(())
    }

    /// Occasionally makes the operator rotate a member's keys, unless another membership change is
    /// pending (G1).
    fn change_members(&mut self) {
        if !self.cluster.random.permille(self.draw.changes) || self.clients.awaits_governance() {
            return;
        }
        let cluster = &mut self.cluster;
        let member = ReplicaId::new(u16::try_from(cluster.random.below(u64::from(self.draw.n))).unwrap_or(0));
        if cluster.is_up(member) && !cluster.checkers.faulty.contains(&member) {
            let asked = cluster.rotate(member);
            self.clients.governance_call(cluster, &asked);
        }
    }

    /// Sometimes attacks the membership with one of these behaviours (`docs/internals/assurance.md`):
    /// - 35: a member that has lost nothing asks to vote with a new store.
    /// - 36: the operator proposes a member with a key that is already in use.
    /// - 37: the operator replaces the key of a Byzantine replica, which goes on signing with the
    ///   old one.
    fn attack_membership(&mut self) {
        let membership_attacks = &self.draw.membership_attacks;
        if membership_attacks.is_empty()
            || self.clients.awaits_governance()
            || !self.cluster.random.permille(30)
        {
            return;
        }
        let cluster = &mut self.cluster;
        let way = membership_attacks[cluster.random.index(membership_attacks.len())];
        let liar = self.draw.liars.first().map(|(liar, _)| *liar);
        let member = liar.unwrap_or(ReplicaId::new(0));
        if !cluster.is_up(member) {
            return;
        }
        let asked = match way {
            35 => cluster.recover_without_loss(member),
            36 => cluster.bad_replacement(member),
            _ => cluster.rotate(member),
        };
        self.clients.governance_call(cluster, &asked);
        if way != 37 {
            *self.abused.entry(way).or_default() += 1;
        }
    }

    /// Sometimes lets members that are in an earlier epoch catch up. They learn the members of the
    /// later epochs by fetching the handovers from one random member, as real nodes do over the
    /// client API.
    fn follow(&mut self) {
        if !self.draw.has_epochs() || !self.cluster.random.permille(20) {
            return;
        }
        let members: Vec<ReplicaId> = ReplicaId::all(self.draw.n).collect();
        let other = members[self.cluster.random.index(members.len())];
        for member in members {
            let behind = self.cluster.epoch(member) < self.cluster.epoch(other);
            if behind && self.cluster.is_up(member) && !self.has_faulty_disks(member) {
                self.cluster.follow(member, other);
            }
        }
    }

    fn step(&mut self, watch: Watcher<'_>) -> Result<(), Box<Failure>> {
        self.clients.act(&mut self.cluster);
        self.cluster.send_unsolicited();
        self.follow();
        self.cluster.run_for(STEP);
        self.cluster.observe();
        watch(&mut self.cluster);
        self.report.states.insert(self.cluster.abstract_state());
        match self.cluster.checkers.violations.first().cloned().or_else(|| self.contradiction()) {
            Some(violation) => Err(self.failure(violation)),
            None => Ok(()),
        }
    }

    fn failure(&mut self, violation: Violation) -> Box<Failure> {
        let report = self.count();
        Box::new(Failure { report, violation })
    }

    /// Draws the faults of this step and applies them.
    fn inject_faults(&mut self) {
        let members: Vec<ReplicaId> = ReplicaId::all(self.draw.n).collect();
        self.inject_process_faults(&members);
        self.kill(&members);
        self.inject_machine_faults(&members);
        self.damage_hardware();
        for member in &members {
            if !self.cluster.is_up(*member) && self.cluster.random.permille(40) {
                self.restart(*member);
            }
        }
        if self.cluster.random.permille(self.draw.partitions) {
            self.partition(&members);
        }
        if self.cluster.random.permille(self.draw.clogs) {
            let random = &mut self.cluster.random;
            let link = (members[random.index(members.len())], members[random.index(members.len())]);
            let until = self.cluster.now() + self.cluster.random.below(5_000_000);
            if let Network::Automatic(faults) = &mut self.cluster.network {
                faults.clogged.insert(link, until);
            }
        }
    }

    fn in_view_change(&self) -> bool {
        let changes = |member| self.cluster.status(member).is_some_and(|status| !status.active);
        ReplicaId::all(self.draw.n).any(changes)
    }

    /// Sometimes crashes one member or all of them, and sometimes pauses one.
    fn inject_process_faults(&mut self, members: &[ReplicaId]) {
        let hunted = self.in_view_change();
        let random = &mut self.cluster.random;
        if random.permille(self.draw.crashes) || (hunted && random.permille(self.draw.view_change_crashes)) {
            let victim = members[random.index(members.len())];
            // One crash in ten cuts the power to all members at once.
            let all = random.permille(100);
            let point = match random.below(3) {
                0 => None,
                1 => Some(CrashPoint::BeforeSync),
                _ => Some(CrashPoint::AfterEffects(random.index(12))),
            };
            for member in members.iter().copied().filter(|member| all || *member == victim) {
                self.report.crashes += 1;
                self.report.crashes_in_view_changes += u64::from(hunted && self.cluster.is_up(member));
                match point {
                    None => self.cluster.crash(member),
                    Some(point) => self.cluster.crash_at(member, point),
                }
            }
        }
        let random = &mut self.cluster.random;
        if random.permille(self.draw.pauses) {
            let victim = members[random.index(members.len())];
            let micros = random.below(3_000 * self.draw.parameters.view_timeout_ms);
            self.cluster.pause(victim, micros);
        }
    }

    /// Applies the faults that [`Kills`] has planned for this step.
    fn kill(&mut self, members: &[ReplicaId]) {
        for (member, fault) in self.kills.due_faults(members) {
            match fault {
                ProcessFault::Kill(None) => self.cluster.kill(member),
                ProcessFault::Kill(Some(point)) => self.cluster.kill_at(member, point),
                ProcessFault::FailBlocks | ProcessFault::FailState(_) if !self.cluster.is_up(member) => {}
                ProcessFault::FailState(operations) => self.cluster.fail_state_after(member, operations),
                ProcessFault::FailBlocks => self.cluster.fail_block_syncs(member),
                ProcessFault::Restart => {
                    self.cluster.kill(member);
                    self.restart(member);
                }
                ProcessFault::CutPower => self.cluster.crash(member),
            }
        }
    }

    /// Sometimes injects a jump of the wall clock, a failure to sync, or a full disk.
    fn inject_machine_faults(&mut self, members: &[ReplicaId]) {
        let random = &mut self.cluster.random;
        let victim = members[random.index(members.len())];
        if random.permille(self.draw.clock_jumps) {
            let ahead = i64::try_from(random.below(20_000)).unwrap_or(0) - 10_000;
            // Sometimes all clocks jump together, as if they followed the same wrong time server.
            let common = self.cluster.random.permille(200);
            for member in members.iter().filter(|member| common || **member == victim) {
                self.cluster.set_clock(*member, if common { ahead * 60 } else { ahead });
            }
        }
        let up = self.cluster.is_up(victim);
        if self.cluster.random.permille(self.draw.sync_failures) && up {
            self.cluster.fail_syncs(victim);
        }
        if self.cluster.random.permille(self.draw.full_disks) && up {
            let room = self.cluster.random.index(30_000);
            self.cluster.fill_disks(victim, room);
        }
    }

    /// Injects the hardware faults that were drawn for this run. Crashes a member before damaging
    /// its disks. The first [`DiskFault::Old`] only copies the member's disks. Each later one rolls
    /// the disks back to that copy.
    fn damage_hardware(&mut self) {
        for (member, fault) in &self.draw.faulty_hardware {
            let due = self.cluster.random.permille(10);
            match fault {
                HardwareFault::Memory if due => {
                    self.cluster.corrupt_memory(*member);
                }
                HardwareFault::LyingSync if self.cluster.is_up(*member) => {
                    self.cluster.lie_about_syncs(*member)
                }
                HardwareFault::Damage(DiskFault::Old) if !self.cluster.has_backup(*member) && due => {
                    self.cluster.back_up(*member);
                }
                HardwareFault::Damage(fault) if due => {
                    self.cluster.crash(*member);
                    self.cluster.damage(*member, *fault);
                }
                _ => {}
            }
        }
    }

    fn hardware_fault(&self, member: ReplicaId) -> Option<HardwareFault> {
        self.draw.faulty_hardware.iter().find(|(other, _)| *other == member).map(|(_, fault)| *fault)
    }

    fn has_faulty_disks(&self, member: ReplicaId) -> bool {
        self.hardware_fault(member).is_some_and(|fault| fault != HardwareFault::Memory)
    }

    /// Whether the member has faulty memory. Such a member may sign wrong results without noticing,
    /// but it never contradicts a statement in its log (K4).
    fn has_faulty_memory(&self, member: ReplicaId) -> bool {
        self.hardware_fault(member) == Some(HardwareFault::Memory)
    }

    /// Checks that no member with faulty memory contradicts a statement in its log (K4). The check
    /// allows two conflicting ATTESTs, because a member does not log its ATTESTs. If a power cut
    /// erases a block, the member executes the block again, and its faulty memory may produce a
    /// different result. The member cannot know that it has already attested another one.
    fn contradiction(&self) -> Option<Violation> {
        let mut offenders = self.cluster.checkers.against_log().into_iter();
        let offender = offenders.find(|offender| self.has_faulty_memory(*offender))?;
        let what = format!("{offender} signed a statement that contradicts one in its log");
        Some(Violation { property: "K4 no vote on disputed blocks", what })
    }

    /// Starts a member. Only a member with faulty disks may refuse to start. A refusal by any other
    /// member is a violation.
    fn restart(&mut self, member: ReplicaId) {
        let faulty_hardware = self.has_faulty_disks(member);
        match self.cluster.try_start(member) {
            Err(why) if !faulty_hardware => {
                let what = format!("{member} does not start: {why}");
                self.cluster
                    .checkers
                    .violations
                    .push(Violation { property: "D4 starts after a crash", what });
            }
            _ => {}
        }
    }

    fn partition(&mut self, members: &[ReplicaId]) {
        let random = &mut self.cluster.random;
        let mut cut = LinkFaults::default();
        match random.below(4) {
            0 => {}
            1 => {
                let alone = members[random.index(members.len())];
                let others: Vec<ReplicaId> =
                    members.iter().copied().filter(|other| *other != alone).collect();
                cut.split(&[alone], &others);
            }
            2 => {
                let (one, other): (Vec<ReplicaId>, Vec<ReplicaId>) =
                    members.iter().copied().partition(|_| random.permille(500));
                cut.split(&one, &other);
            }
            _ => {
                // Cut one link in one direction.
                let (from, to) = (members[random.index(members.len())], members[random.index(members.len())]);
                cut.cut.insert((from, to));
            }
        }
        if let Network::Automatic(faults) = &mut self.cluster.network {
            faults.cut = cut.cut;
        }
    }

    /// The healing phase: faults stop, except that Byzantine members keep lying and some members
    /// stay down. Every waiting transaction must get its outcome within the time limit that follows
    /// from the view timeouts (V6).
    fn liveness(&mut self, watch: Watcher<'_>) -> Result<(), Box<Failure>> {
        self.cluster.network = Network::Automatic(LinkFaults {
            no_new_views_of: self.draw.no_new_views_of.iter().copied().collect(),
            ..LinkFaults::healthy(self.draw.healed_delay)
        });
        self.cluster.cancel_crashes();
        for member in ReplicaId::all(self.draw.n) {
            let skew = i64::try_from(self.cluster.random.below(400)).unwrap_or(0) - 200;
            self.cluster.set_clock(member, skew);
            self.cluster.set_sync_micros_of(member, 300);
            self.cluster.set_execution_micros_of(member, 0);
            if self.draw.dead.contains(&member) {
                self.cluster.crash(member);
            } else {
                self.cluster.mend_disks(member);
                if self.has_faulty_memory(member) {
                    self.cluster.crash(member);
                }
                self.restart(member);
            }
        }
        self.clients.stopped = !self.draw.load_while_healing;
        let before = self.clients.marks();
        let slowest = self.draw.clock_rates.iter().copied().min().unwrap_or(1_000);
        let quorums = self.cluster.members().quorums();
        let bound = progress::bound(quorums, &self.draw.parameters, slowest)
            + progress::time_for(self.clients.waiting(&self.cluster) as u64, self.draw.healed_delay);
        let steps = bound.as_millis() / STEP.as_millis();
        for _ in 0..steps {
            if self.clients.waiting_since(&self.cluster, &before) == 0 {
                break;
            }
            self.step(watch)?;
        }
        // Property L1: transactions submitted before the healing phase must get their outcomes in
        // time, even if clients go on sending new ones. After that check, the clients start no more
        // transactions. All remaining transactions must then get outcomes, and all members must
        // reach the same height (L2).
        let waiting = self.clients.waiting_since(&self.cluster, &before);
        if waiting > 0 {
            return progress::within(bound, waiting, false, &self.positions())
                .map_err(|violation| self.failure(violation));
        }
        self.clients.stopped = true;
        let steps = steps
            + progress::time_for(self.clients.waiting(&self.cluster) as u64, self.draw.healed_delay)
                .as_millis()
                / STEP.as_millis();
        for _ in 0..steps {
            if self.clients.waiting(&self.cluster) == 0 && self.converged() {
                self.changes_take_effect(watch, slowest)?;
                return self.all_vote(watch, slowest);
            }
            self.step(watch)?;
        }
        progress::within(bound, self.clients.waiting(&self.cluster), self.converged(), &self.positions())
            .map_err(|violation| self.failure(violation))
    }

    /// Checks that a membership change takes effect even if no client sends transactions (L4).
    fn changes_take_effect(&mut self, watch: Watcher<'_>, slowest_clock: u64) -> Result<(), Box<Failure>> {
        let quorums = self.cluster.members().quorums();
        let bound = progress::bound_of_changes(quorums, &self.draw.parameters, slowest_clock)
            + progress::time_for(self.draw.parameters.checkpoint_every, self.draw.healed_delay);
        for _ in 0..bound.as_millis() / STEP.as_millis() {
            let latest = Some(self.cluster.checkers.latest_epoch());
            if self.who_should_vote().all(|status| self.cluster.epoch(status.me) == latest)
                && self.converged()
            {
                return Ok(());
            }
            self.step(watch)?;
        }
        Err(self.failure(progress::kept_waiting(bound, &self.positions())))
    }

    /// Checks that every honest, running member eventually votes again (V13). A view change that
    /// lets one member vote again can leave another behind, so there are two time limits. Each
    /// member must resume voting within `bound` after it stopped. And within `ROUNDS * bound`,
    /// there must be a moment at which all of them are voting.
    fn all_vote(&mut self, watch: Watcher<'_>, slowest_clock: u64) -> Result<(), Box<Failure>> {
        let bound = progress::bound_of_votes(&self.draw.parameters, self.draw.term, slowest_clock);
        const ROUNDS: u128 = 4;
        let steps = bound.as_millis() / STEP.as_millis();
        let mut absent_since = std::collections::BTreeMap::new();
        for step in 0..ROUNDS * steps {
            let absent = self.who_should_vote().filter(|status| status.phase != Phase::Normal);
            absent_since =
                absent.map(|status| (status.me, *absent_since.get(&status.me).unwrap_or(&step))).collect();
            let Some(earliest) = absent_since.values().min() else { return Ok(()) };
            if step - earliest >= steps {
                break;
            }
            self.step(watch)?;
        }
        Err(self.failure(progress::left_out(bound, &self.positions())))
    }

    fn positions(&self) -> String {
        let statuses: Vec<_> =
            ReplicaId::all(self.draw.n).map(|member| self.cluster.status(member)).collect();
        format!("{statuses:#?}")
    }

    /// Property L2: whether every member that should vote has executed the highest block and is not
    /// a learner.
    fn converged(&self) -> bool {
        let height = self.cluster.checkers.height();
        self.who_should_vote().all(|status| status.executed.get() == height && status.phase != Phase::Learner)
    }

    /// The status of each honest, running member. Members with faulty memory are included, because
    /// they must catch up as well (K4).
    fn who_should_vote(&self) -> impl Iterator<Item = ReplicaStatus> {
        ReplicaId::all(self.draw.n)
            .filter(|member| {
                !self.cluster.checkers.faulty.contains(member) || self.has_faulty_memory(*member)
            })
            .filter_map(|member| self.cluster.status(member))
    }

    fn count(&mut self) -> Report {
        let reports = &self.cluster.reports;
        let count =
            |wanted: fn(&Event) -> bool| reports.iter().filter(|(_, report)| wanted(report)).count() as u64;
        self.report.view_changes = count(|report| matches!(report, Event::ViewActive { .. }));
        self.report.catch_ups = count(|report| matches!(report, Event::CatchingUp { .. }));
        let epochs = ReplicaId::all(self.draw.n).filter_map(|member| self.cluster.epoch(member));
        self.report.epoch = epochs.max().map_or(0, Epoch::get);
        self.report.height = self.cluster.checkers.height();
        self.report.answered = self.clients.answered;
        self.report.lost_power_after_kill = self.cluster.lost_power_after_kill();
        self.report.lies = self.cluster.lies();
        self.report.lies.extend(&self.abused);
        self.report.virtual_time = self.cluster.now();
        for (name, hits) in quorate_types::probes::take() {
            *self.report.probes.entry(name).or_default() += hits;
        }
        self.report.events = self.cluster.events;
        self.report.trace = self.cluster.trace;
        self.report.clone()
    }
}
