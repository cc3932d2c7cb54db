//! Runs the old ledger up to the moment at which all its machines lose power.

use crate::cluster::{Cluster, DiskFault};
use crate::random::Random;
use crate::seed::pairs::PairRun;
use crate::seed::{Failure, STEP};
use quorate_pbft::Report as Event;
use quorate_types::{ReplicaId, Seq};

/// For how many further steps a run waits for its aim.
const PATIENCE: u64 = 150;

/// What the cut waits for. It then comes a random number of events later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aim {
    Anywhere,
    ViewChange,
    EpochEnd,
    Transfer,
}

/// What happens to one member's disk before the cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mishap {
    /// The member goes on with a new store, and may have it admitted later (L2).
    LostDisk,
    /// The member goes on with an earlier copy of its disk (L1).
    OldCopy,
}

pub(super) fn has_installed(cluster: &Cluster) -> bool {
    cluster.reports.iter().any(|(_, report)| matches!(report, Event::StateInstalled { .. }))
}

fn machines(cluster: &Cluster) -> impl Iterator<Item = ReplicaId> + use<> {
    ReplicaId::all(cluster.machines())
}

fn is_fetching(cluster: &Cluster) -> bool {
    machines(cluster).any(|machine| cluster.transfer(machine).is_some())
}

/// Whether the last block of an epoch is next or executed, and some member has not left that epoch.
fn is_closing(cluster: &Cluster) -> bool {
    let latest = cluster.checkers.latest_epoch();
    let last = cluster.checkers.end_of(latest.previous());
    last.is_some_and(|last| last <= Seq::new(cluster.checkers.height() + 1))
        && machines(cluster).any(|machine| cluster.epoch(machine) == Some(latest.previous()))
}

impl Aim {
    /// `heard` is the number of reports that are too old to count.
    fn is_met(self, cluster: &Cluster, heard: usize) -> bool {
        match self {
            Self::Anywhere => true,
            Self::ViewChange => cluster.reports[heard..]
                .iter()
                .any(|(_, report)| matches!(report, Event::ViewChangeStarted { .. } | Event::Alone { .. })),
            Self::EpochEnd => is_closing(cluster),
            Self::Transfer => is_fetching(cluster),
        }
    }
}

/// The run of the old ledger.
struct Before<'r, 'd> {
    pair: &'r mut PairRun<'d>,
    random: &'r mut Random,
    /// The mishap that is still to come, and the member that suffers it.
    mishap: Option<Mishap>,
    victim: ReplicaId,
}

/// Runs the old ledger and cuts the power. Returns what it has reached.
pub(super) fn run_until_cut(
    pair: &mut PairRun<'_>,
    (aim, mishap): (Aim, Option<Mishap>),
    random: &mut Random,
) -> Result<Vec<&'static str>, Box<Failure>> {
    let draw = pair.run.draw;
    pair.run.cluster.keep_blocks();
    pair.run.prepare();
    let victim =
        machines(&pair.run.cluster).nth(random.index(usize::from(draw.n))).expect("the machine exists");
    let mut before = Before { pair, random, mishap, victim };
    for _ in 0..draw.steps {
        if before.pair.run.cluster.checkers.height() >= draw.blocks {
            break;
        }
        before.step(|_| false)?;
    }
    let cluster = &mut before.pair.run.cluster;
    let heard = cluster.reports.len();
    // A primary that restarts gives up its view (V11).
    if let Some(status) =
        cluster.status(victim).filter(|_| aim == Aim::ViewChange && !cluster.genesis.standby)
    {
        cluster.kill(status.primary);
        before.pair.run.restart(status.primary);
    }
    let most = before.random.pick(&[10, 60, 300]);
    let (mut events, mut is_met) = (before.random.below(most), false);
    for _ in 0..PATIENCE {
        let is_ready = before.mishap.is_none();
        let is_cut = before.step(|cluster| {
            is_met = is_met || (is_ready && aim.is_met(cluster, heard));
            events = events.saturating_sub(u64::from(is_met));
            is_met && events == 0
        })?;
        if is_cut {
            break;
        }
    }
    let run = &mut before.pair.run;
    let cluster = &run.cluster;
    let events = [
        ("with a pair", cluster.genesis.standby),
        ("with a Byzantine member", !draw.liars.is_empty()),
        ("with a view change", cluster.reports.iter().any(|(_, it)| matches!(it, Event::ViewActive { .. }))),
        ("with a cut inside a view change", run.in_view_change()),
        ("with a cut while an epoch ends", is_closing(cluster)),
        ("with a state transfer", has_installed(cluster) || is_fetching(cluster)),
        ("with a cut inside a state transfer", is_fetching(cluster)),
    ];
    run.cluster.cut_all_power();
    Ok(events.into_iter().filter_map(|(name, applies)| applies.then_some(name)).collect())
}

impl Before<'_, '_> {
    /// One step with faults, which ends early as soon as `cuts` holds. Returns whether it did.
    fn step(&mut self, mut cuts: impl FnMut(&Cluster) -> bool) -> Result<bool, Box<Failure>> {
        self.pair.run.inject_faults();
        self.strike();
        if self.pair.run.cluster.genesis.standby {
            self.pair.operate();
        } else {
            self.pair.run.change_members();
            self.pair.run.attack_membership();
        }
        self.follow();
        let run = &mut self.pair.run;
        run.council.act(&mut run.cluster, &mut run.clients);
        run.clients.act(&mut run.cluster);
        run.cluster.send_unsolicited();
        let until = run.cluster.now() + u64::from(STEP.subsec_micros());
        let mut is_cut = false;
        while !is_cut && run.cluster.step(until) {
            is_cut = cuts(&run.cluster);
        }
        run.cluster.observe();
        match run.cluster.checkers.violations.first().cloned() {
            Some(violation) => Err(run.failure(violation)),
            None => Ok(is_cut),
        }
    }

    /// Sometimes tells a machine of the epochs that it has missed.
    fn follow(&mut self) {
        for machine in machines(&self.pair.run.cluster) {
            let run = &mut self.pair.run;
            let asks = run.cluster.is_up(machine) || run.cluster.nodes[machine.index()].is_outside;
            if asks && !run.has_faulty_disks(machine) && self.random.permille(100) {
                run.cluster.learn_epochs(machine);
            }
        }
    }

    /// Lets the mishap happen once the ledger has some blocks, and sometimes has a new store admitted.
    fn strike(&mut self) {
        let (run, victim) = (&mut self.pair.run, self.victim);
        let cluster = &mut run.cluster;
        let is_due = cluster.checkers.height() > 2 && self.random.permille(200);
        match self.mishap.filter(|_| is_due) {
            Some(Mishap::OldCopy) if !cluster.has_backup(victim) => cluster.back_up(victim),
            Some(mishap) => {
                self.mishap = None;
                cluster.checkers.faulty.insert(victim);
                cluster.crash(victim);
                match mishap {
                    Mishap::LostDisk => cluster.replace_store(victim),
                    Mishap::OldCopy => cluster.damage(victim, DiskFault::Old),
                }
                run.restart(victim);
            }
            None if is_due && !cluster.genesis.standby && cluster.is_up(victim) => {
                let (members, is_settled) = cluster.latest_members();
                let member = members.get(victim).expect("a machine keeps its seat");
                if is_settled && !cluster.is_admitted(member) && !run.clients.awaits_governance() {
                    run.clients.governance_call(cluster, &cluster.admission(member));
                }
            }
            None => {}
        }
    }
}
