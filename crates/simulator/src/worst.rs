//! An adversary that searches for the worst that f faulty members can do to honest clients.
//!
//! - A [`Plan`] has a ledger's settings, its clients, and the tactics of the faulty members in each phase.
//! - [`play`] runs a plan. Its judge knows only the settings and what clients see, and gives each [`Harm`] as
//!   a percentage of what the security model allows.
//! - A [`Search`] keeps and varies the plans that do most harm, and shrinks those beyond a limit.

mod clients;
mod judge;
mod plan;
mod player;
mod search;
mod share;
mod variation;

pub use judge::{Harm, Verdict};
pub use plan::Plan;
pub use search::{Finding, Search};

use crate::cluster::pipes::Pipes;
use crate::cluster::{Cluster, Network, Setup};
use crate::link::LinkFaults;
use clients::Clients;
use judge::Judge;
use player::Player;
use quorate_types::ReplicaId;
use std::time::Duration;

/// How often clients, the judge and the faulty members' timers act.
const STEP_MS: u64 = 20;

/// Runs `plan` until a harm exceeds its limit, or its rounds are over.
///
/// # Panics
/// If the plan's settings make no genesis, or if it names a member that does not exist.
pub fn play(plan: &Plan) -> Verdict {
    let mut cluster = start(plan);
    let mut clients = Clients::new(plan);
    // The backups time some commits, so that their limits are short.
    for _ in 0..3 {
        clients.begin(&mut cluster, 0);
        cluster.run_for(Duration::from_millis(STEP_MS + 8 * plan.delay_ms));
    }

    let (mut player, mut judge) = (Player::new(plan, &mut cluster), Judge::new(plan, &cluster));
    while !judge.has_seen_enough() {
        clients.act(&mut cluster);
        player.run_step(&mut cluster);
        judge.look(&mut cluster, clients.waits_since());
    }
    Verdict { writes: clients.written, ..judge.verdict() }
}

fn start(plan: &Plan) -> Cluster {
    let setup = Setup {
        parameters: plan.parameters(),
        clients: plan.clients.len() + usize::from(plan.members),
        ..Setup::of(plan.members)
    };
    let mut cluster = Cluster::new(&setup, Network::Automatic(LinkFaults::default()), 1);
    cluster.pipes = Some(Pipes::new(plan.megabits * 125_000, plan.delay_ms * 1_000, false));
    cluster.set_durability_checks(0);
    for member in ReplicaId::all(plan.members) {
        const FOR_EVER_MS: u64 = 1 << 40;
        let term_ms = if plan.faulty.contains(&member.get()) { Some(FOR_EVER_MS) } else { plan.term_ms };
        cluster.set_rotation(member, term_ms.map(Duration::from_millis), false);
        cluster.start(member);
    }
    cluster.run_for(Duration::from_secs(1));
    cluster
}

fn now_ms(cluster: &Cluster) -> u64 {
    cluster.now() / 1_000
}

#[cfg(test)]
mod tests;
