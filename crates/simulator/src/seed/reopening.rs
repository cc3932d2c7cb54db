//! Runs a seed of `quorate-sim --reopen` (section O of `docs/internals/protocol.md`).
//!
//! A cluster or a pair runs briefly with faults, until all machines lose power at once. The real
//! code then searches several sets of the surviving disks for the end, and [`survivors`] judges each
//! result. A new ledger opens at one of these ends, and runs like any other seed.

mod cut;
pub mod survivors;

use super::pairs::{PairDraw, PairRun};
use super::{Failure, Report};
use crate::checkers::Violation;
use crate::cluster::Cluster;
use crate::draw::Draw;
use crate::random::Random;
use cut::{Aim, Mishap};
use quorate_storage::reopen::End;
use quorate_types::{Epoch, ReplicaId};
use survivors::Kept;

/// What a seed can reach, and the share of seeds that must reach it in a long run, in percent.
pub const REACHED: [(&str, u64); 17] = [
    ("with a pair", 10),
    ("with a Byzantine member", 15),
    ("with a view change", 25),
    ("with a cut inside a view change", 10),
    ("with an epoch's end", 15),
    ("with a cut while an epoch ends", 10),
    ("with a state transfer", 5),
    ("with a cut inside a state transfer", 1),
    ("with a learner's store", 5),
    ("with a store that has lost votes", 2),
    ("with nothing lost", 70),
    ("with nothing lost from u disks", 60),
    ("with blocks that only logs had", 30),
    ("with a reported loss", 50),
    ("with a true loss", 5),
    ("with a new ledger", 95),
    ("with a new member that fetched the opening", 10),
];

/// Keeps the run that `seed` draws short, and makes its rare events common.
fn drawn(seed: u64, random: &mut Random) -> (PairDraw, Aim, Option<Mishap>) {
    let mut drawn = PairDraw::of(seed);
    if random.permille(750) {
        let draw = Draw::of(seed);
        (drawn.members, drawn.standby, drawn.draw) = (draw.n, false, draw);
    }
    let aim = random.pick(&[Aim::Anywhere, Aim::ViewChange, Aim::EpochEnd, Aim::EpochEnd, Aim::Transfer]);
    let tolerates_faults = !drawn.standby && drawn.members >= 4;
    let mishaps: &[Option<Mishap>] = match aim {
        _ if !tolerates_faults => &[None],
        Aim::Transfer => &[Some(Mishap::LostDisk)],
        _ => &[None, None, None, None, Some(Mishap::LostDisk), Some(Mishap::OldCopy)],
    };
    let mishap = random.pick(mishaps);
    let draw = &mut drawn.draw;
    if draw.too_many_liars || mishap.is_some() {
        (draw.liars, draw.faulty_hardware, draw.membership_attacks) = Default::default();
    }
    (draw.too_many_liars, draw.calm, drawn.old_copy) = (false, false, None);
    (draw.steps, draw.blocks) = (random.between(5, 60), random.between(3, 30));
    draw.workload.starts = draw.workload.starts.max(500);
    (draw.workload.clients, draw.workload.burst) = (draw.workload.clients.min(3), false);
    draw.workload.under_way = draw.workload.under_way.min(5);
    if aim != Aim::Anywhere {
        draw.faults.loss = draw.faults.loss.min(100);
        draw.faults.jitter = draw.faults.jitter.min(10_000);
    }
    if aim == Aim::EpochEnd || aim == Aim::Transfer {
        draw.changes = draw.changes.max(100);
        draw.parameters.checkpoint_every = draw.parameters.checkpoint_every.min(8);
    }
    (drawn, aim, mishap)
}

/// Draws the disks that survive, several times over: a blocking set of sound disks, any set, and
/// a set with backups, stores that nobody has sealed, and damage.
fn disasters(cluster: &Cluster, random: &mut Random) -> Vec<Vec<(ReplicaId, Kept)>> {
    let mut machines: Vec<ReplicaId> = ReplicaId::all(cluster.machines()).collect();
    for at in (1..machines.len()).rev() {
        machines.swap(at, random.index(at + 1));
    }
    let (members, _) = cluster.latest_members();
    let votes = |machine: &ReplicaId| {
        let mut voters = members.iter().filter(|(seat, _)| members.counts(*seat));
        voters.any(|(_, member)| cluster.machine_of(member) == *machine)
    };
    let (mut sound, unsound): (Vec<_>, Vec<_>) = machines
        .iter()
        .copied()
        .filter(votes)
        .partition(|machine| !cluster.checkers.faulty.contains(machine));
    let blocking = members.quorums().blocking();
    sound.truncate(blocking);
    let sealed = |machines: &[ReplicaId]| machines.iter().map(|machine| (*machine, Kept::Sealed)).collect();
    let mut disasters: Vec<Vec<_>> = vec![sealed(&sound)];
    if let Some(other) = unsound.first() {
        disasters.push(sealed(&[&sound[..sound.len().min(blocking - 1)], &[*other]].concat()));
    }
    let some: Vec<_> = machines.iter().copied().filter(|_| random.permille(500)).collect();
    disasters.push(sealed(&some));
    let ways = [Kept::Sealed, Kept::Sealed, Kept::Unsealed, Kept::Backup, Kept::Damaged(random.any())];
    let count = 1 + random.index(machines.len());
    disasters.push(machines.iter().rev().take(count).map(|machine| (*machine, random.pick(&ways))).collect());
    disasters.retain(|kept| !kept.is_empty());
    disasters
}

/// Draws a disaster from a seed, and reopens the ledger. The report is that of the new ledger, and
/// its `probes` have a 1 for each entry of [`REACHED`] that applies.
///
/// # Errors
/// Returns the first property that either ledger or the reopening violated.
pub fn run_reopening_seed(seed: u64) -> Result<Report, Box<Failure>> {
    let random = &mut Random::new(seed ^ 0x0E0B_E415);
    let (drawn, aim, mishap) = drawn(seed, random);
    let mut old = PairRun::new(seed, &drawn);
    let mut reached = cut::run_until_cut(&mut old, (aim, mishap), random)?;
    let ends = judge_disasters(&old.run.cluster, random, &mut reached).map_err(|why| old.run.failure(why))?;
    let mut report = match ends.get(random.index(ends.len())) {
        Some(end) => reopen((seed, &drawn), (&mut old, end), random, &mut reached)?,
        None => old.run.count(),
    };
    report.probes = reached.into_iter().map(|name| (name, 1)).collect();
    debug_assert!(report.probes.keys().all(|name| REACHED.iter().any(|(listed, _)| listed == name)));
    Ok(report)
}

/// Returns the ends that the disasters lead to.
fn judge_disasters(
    cluster: &Cluster,
    random: &mut Random,
    reached: &mut Vec<&'static str>,
) -> Result<Vec<End>, Violation> {
    let mut ends = Vec::new();
    for kept in disasters(cluster, random) {
        let Some(end) = survivors::judge(cluster, &kept)? else { continue };
        let is_whole = end.losses.is_empty();
        let blocking =
            cluster.checkers.members_of(end.header.epoch).map(|members| members.quorums().blocking());
        let nodes = || kept.iter().map(|(machine, _)| &cluster.nodes[machine.index()]);
        let events = [
            ("with nothing lost", is_whole),
            ("with nothing lost from u disks", is_whole && Some(kept.len()) == blocking),
            ("with blocks that only logs had", !end.later.is_empty()),
            ("with a reported loss", !is_whole),
            ("with a true loss", end.header.height.get() < cluster.checkers.height()),
            ("with a learner's store", nodes().any(|node| node.stores_before > 0)),
            ("with a store that has lost votes", nodes().any(|node| !node.lost_votes_in.is_empty())),
            (
                "with an epoch's end",
                end.state
                    .read()
                    .member_set(Epoch::new(1))
                    .is_some_and(|next| next.after <= end.header.height),
            ),
        ];
        reached.extend(events.into_iter().filter_map(|(name, applies)| applies.then_some(name)));
        ends.push(end);
    }
    Ok(ends)
}

/// Opens a new ledger at `end`, and runs it with the faults of the old one.
fn reopen(
    (seed, drawn): (u64, &PairDraw),
    (old, end): (&mut PairRun<'_>, &End),
    random: &mut Random,
    reached: &mut Vec<&'static str>,
) -> Result<Report, Box<Failure>> {
    let mut drawn = drawn.clone();
    let draw = &mut drawn.draw;
    (draw.steps, draw.blocks, draw.healed_delay) = (random.between(5, 25), u64::MAX, 1_000);
    (draw.changes, draw.load_while_healing) = (draw.changes / 4, false);
    let mut new = PairRun::new(random.any(), &drawn);
    new.run.report.seed = seed;
    let spare = usize::from(new.run.cluster.members.count()) - new.run.cluster.members.quorums().strong();
    let without_state = if random.permille(300) { spare } else { 0 };
    let pause_micros = random.below(3_000_000);
    let opened = new.run.cluster.reopen(&old.run.cluster, end, (pause_micros, without_state));
    let first = opened.map_err(|violation| old.run.failure(violation))?;
    new.run.clients.resume(&new.run.cluster, &end.state.read(), &old.run.clients);
    let mut report = new.all(&mut |_| {})?;
    reached.push("with a new ledger");
    if without_state > 0 && cut::has_installed(&new.run.cluster) {
        reached.push("with a new member that fetched the opening");
    }
    report.height -= first.get();
    report.trace ^= old.run.cluster.trace;
    Ok(report)
}
