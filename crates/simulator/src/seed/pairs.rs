//! Runs a seed of `quorate-sim --pairs`: a pair, or an ordinary cluster of one to three members.
//!
//! An ordinary small cluster runs like any other seed. A ledger with `standby` has three machines,
//! whose seats the operator keeps changing while the faults last. The healing phase then
//! first leaves the primary alone, and brings the others back afterwards.

mod healing;
mod operator;

use super::{Failure, MIN_STEPS, Report, Run, Watcher};
use crate::checkers::Violation;
use crate::cluster::Setup;
use crate::draw::Draw;
use crate::random::Random;
use quorate_pbft::Report as Event;
use quorate_types::{Epoch, Members, ReplicaId};

/// How many machines a ledger with `standby` has.
const MACHINES: u16 = 3;

/// What a seed can reach, and the share of seeds that must reach it in a long run, in percent.
pub const REACHED: [(&str, u64); 15] = [
    ("with one to three ordinary members", 10),
    ("with a pair", 70),
    ("with a primary that went on alone", 50),
    ("with a primary that waited again", 40),
    ("with a primary that had to heal alone", 20),
    ("with a promotion", 20),
    ("with new keys in a pair", 15),
    ("with a raise of the rules", 15),
    ("with a lost disk of a standby", 10),
    ("with a new store in a pair", 10),
    ("with a pair that became three", 10),
    ("with three that became a pair", 10),
    ("with a fetched state", 20),
    ("with a damaged state of a primary", 10),
    ("with an old copy of a primary", 10),
];

/// The configuration of one run of `--pairs`. Rates are in permille for each step, as in [`Draw`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PairDraw {
    /// The faults and the load. Its `n` counts machines, and its `changes` is the rate of all the
    /// operator's calls.
    pub draw: Draw,
    /// How many members the genesis has.
    pub members: u16,
    /// Whether the genesis sets `standby`.
    pub standby: bool,
    /// Whether members also join and leave.
    pub resizes: bool,
    /// Whether the operator raises the rules.
    pub raises: bool,
    /// The rate at which the standby loses its disk.
    pub lost_disks: u64,
    /// If the run ends with a primary on an old copy of its disk: how many promotions come between
    /// the copy and its start.
    pub old_copy: Option<u64>,
}

impl PairDraw {
    /// Generates the configuration for `seed`. It takes the faults of the ordinary seed, without
    /// those that crash-only clusters do not tolerate.
    pub fn of(seed: u64) -> Self {
        let random = &mut Random::new(seed ^ 0x9A12_5EED);
        let standby = random.permille(850);
        let mut draw = Draw::of(seed);
        let resizes = standby && !draw.calm && draw.access_changes == 0 && random.permille(450);
        let members = match (standby, resizes) {
            (false, _) => random.pick(&[1, 2, 3]),
            (true, false) => 2,
            (true, true) => random.pick(&[1, 2, 2, 2, 3]),
        };
        draw.n = if standby { MACHINES } else { members };
        let machines = usize::from(draw.n);
        for each in [&mut draw.clock_rates, &mut draw.syncs, &mut draw.executions] {
            each.truncate(machines);
        }
        (draw.liars, draw.faulty_hardware, draw.membership_attacks) = Default::default();
        draw.too_many_liars = false;
        draw.dead =
            ReplicaId::all(draw.n).filter(|id| !standby && id.get() == 2 && random.permille(500)).collect();
        let retained = random.permille(500).then(|| random.pick(&[0, 0, 4, 20]));
        draw.retain_blocks = vec![retained; machines];
        let is_faulty_pair = standby && !draw.calm;
        if is_faulty_pair {
            // A primary needs no round trip for a block, so a run needs more blocks to last for
            // several view timeouts.
            draw.blocks = random.between(150, 350);
            draw.workload.clients = draw.workload.clients.min(3);
            draw.partitions = draw.partitions.max(random.pick(&[0, 5, 15]));
            draw.changes = if resizes || random.permille(600) { random.between(10, 80) } else { 0 };
        }
        // People who change access rights may remove the operator.
        let has_operator = standby && draw.access_changes == 0;
        let loses_disks = has_operator && is_faulty_pair && random.permille(350);
        Self {
            members,
            standby,
            resizes,
            raises: has_operator && random.permille(300),
            lost_disks: if loses_disks { random.between(3, 20) } else { 0 },
            old_copy: (has_operator && random.permille(300)).then(|| random.pick(&[0, 0, 1, 2])),
            draw,
        }
    }
}

/// Draws a pair or a small cluster from a seed, and runs it.
///
/// # Errors
/// Returns the first property that the run violated.
pub fn run_pair_seed(seed: u64) -> Result<Report, Box<Failure>> {
    run_pair_draw(seed, &PairDraw::of(seed))
}

/// Runs the configuration `drawn`. All random choices during the run derive from `seed`. The
/// report's `probes` have a 1 for each entry of [`REACHED`] that applies.
///
/// # Errors
/// Returns the first property that the run violated.
pub fn run_pair_draw(seed: u64, drawn: &PairDraw) -> Result<Report, Box<Failure>> {
    PairRun::new(seed, drawn).all(&mut |_| {})
}

/// A run of `--pairs` in progress.
pub(crate) struct PairRun<'d> {
    pub(crate) run: Run<'d>,
    drawn: &'d PairDraw,
    /// The sender of raises among the clients.
    raiser: usize,
}

impl<'d> PairRun<'d> {
    pub(crate) fn new(seed: u64, drawn: &'d PairDraw) -> Self {
        let mut run =
            Run::of(seed, &drawn.draw, Setup { standby: drawn.standby, ..Setup::of(drawn.members) });
        (drawn.members..drawn.draw.n).for_each(|_| run.cluster.add_spare());
        let raiser = run.clients.join();
        Self { run, drawn, raiser }
    }

    pub(crate) fn all(&mut self, watch: Watcher<'_>) -> Result<Report, Box<Failure>> {
        if !self.drawn.standby {
            self.reach("with one to three ordinary members");
            return self.run.all(watch);
        }
        self.run.prepare();
        self.safety(watch)?;
        self.heal(watch)?;
        self.note_reached();
        Ok(self.run.count())
    }

    /// The fault phase.
    fn safety(&mut self, watch: Watcher<'_>) -> Result<(), Box<Failure>> {
        let draw = &self.drawn.draw;
        for step in 0..draw.steps {
            if step >= MIN_STEPS && self.run.cluster.checkers.height() >= draw.blocks {
                break;
            }
            self.run.inject_faults();
            self.operate();
            self.run.council.act(&mut self.run.cluster, &mut self.run.clients);
            self.step(watch)?;
        }
        if draw.calm && self.reported(|report| matches!(report, Event::Alone { .. })) {
            return Err(self.fail("L3 in step without faults", "the primary went on alone"));
        }
        Ok(())
    }

    /// One step, in which a machine may also learn of the epochs that it has missed.
    fn step(&mut self, watch: Watcher<'_>) -> Result<(), Box<Failure>> {
        let cluster = &mut self.run.cluster;
        for machine in ReplicaId::all(MACHINES) {
            let asks = cluster.is_up(machine) || cluster.nodes[machine.index()].is_outside;
            if asks && cluster.random.permille(20) {
                cluster.learn_epochs(machine);
            }
        }
        self.run.step(watch)
    }

    fn fail(&mut self, property: &'static str, what: &str) -> Box<Failure> {
        let what = format!("{what}: {}", self.run.positions());
        self.run.failure(Violation { property, what })
    }

    fn reported(&self, wanted: impl Fn(&Event) -> bool) -> bool {
        self.run.cluster.reports.iter().any(|(_, report)| wanted(report))
    }

    fn reach(&mut self, what: &'static str) {
        debug_assert!(REACHED.iter().any(|(name, _)| *name == what), "{what:?} is not listed");
        self.run.report.probes.insert(what, 1);
    }

    /// Notes what the run has reached, by the epochs that have begun and the replicas' reports.
    fn note_reached(&mut self) {
        let checkers = &self.run.cluster.checkers;
        let sets: Vec<&Members> = (0..).map_while(|epoch| checkers.members_of(Epoch::new(epoch))).collect();
        let mut reached: Vec<_> = sets.windows(2).filter_map(|two| kind_of_change(two[0], two[1])).collect();
        let others = [
            ("with a pair", sets.iter().any(|members| members.is_pair())),
            ("with a raise of the rules", checkers.rules_version() > 1),
            (
                "with a primary that went on alone",
                self.reported(|report| matches!(report, Event::Alone { .. })),
            ),
            (
                "with a primary that waited again",
                self.reported(|report| matches!(report, Event::AwaitsStandby { .. })),
            ),
            ("with a fetched state", self.reported(|report| matches!(report, Event::StateInstalled { .. }))),
        ];
        reached.extend(others.into_iter().filter_map(|(what, applies)| applies.then_some(what)));
        reached.into_iter().for_each(|what| self.reach(what));
    }
}

/// The entry of [`REACHED`] for a change from the members `before` to those `after`.
fn kind_of_change(before: &Members, after: &Members) -> Option<&'static str> {
    let seats = || before.iter().zip(after.iter()).map(|((_, before), (_, after))| (before, after));
    match (before.count(), after.count()) {
        (2, 3) => Some("with a pair that became three"),
        (3, 2) => Some("with three that became a pair"),
        (2, 2) if seats().all(|(before, after)| before.name != after.name) => Some("with a promotion"),
        (2, 2) if seats().all(|(before, after)| before.vote == after.vote) => {
            Some("with a new store in a pair")
        }
        (2, 2) if seats().all(|(before, after)| before.name == after.name) => Some("with new keys in a pair"),
        _ => None,
    }
}
