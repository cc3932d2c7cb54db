//! M9: a ledger whose genesis has format 3 makes block 1 without a transaction.

use crate::parallel;
use quorate_simulator::cluster::Network;
use quorate_simulator::seed::{FOUNDED_FROM, founding_rules};
use quorate_simulator::{Cluster, LinkFaults, Setup, run_pair_seed, run_seed};
use quorate_types::{ReplicaId, View, rules};
use std::time::Duration;
use support::sizes::size;

fn founded(setup: Setup) -> Cluster {
    let setup = Setup { rules: Some(rules::RELEASED), ..setup };
    Cluster::new(&setup, Network::Automatic(LinkFaults::healthy(1_000)), 1)
}

/// Starts `members`, and runs the cluster for `millis`. Returns the height that it has reached.
fn run(cluster: &mut Cluster, members: &[u16], millis: u64) -> u64 {
    members.iter().for_each(|member| cluster.start(ReplicaId::new(*member)));
    cluster.run_for(Duration::from_millis(millis));
    assert_eq!(cluster.checkers.violations, []);
    cluster.checkers.height()
}

fn view(cluster: &Cluster) -> View {
    cluster.status(ReplicaId::new(1)).expect("it runs").view
}

#[test]
fn m9_block_1_waits_for_no_tick_and_stays_alone() {
    for (n, standby) in [(1, false), (2, false), (2, true), (4, false)] {
        let mut setup = Setup { standby, ..Setup::of(n) };
        setup.parameters.tick_ms = 30_000;
        let mut cluster = founded(setup);
        assert_eq!(run(&mut cluster, &Vec::from_iter(0..n), 1_000), 1, "{n} members");
        assert_eq!(run(&mut cluster, &[], 100_000), 1, "{n} members");
    }
    let mut older = Cluster::new(&Setup::of(4), Network::Automatic(LinkFaults::healthy(1_000)), 1);
    assert_eq!(run(&mut older, &[0, 1, 2, 3], 10_000), 0);
}

#[test]
fn m9_members_that_start_one_after_another_keep_their_primary() {
    let mut cluster = founded(Setup::of(4));
    assert_eq!(run(&mut cluster, &[1, 2], 63_000), 0);
    assert_eq!(run(&mut cluster, &[3], 4_000), 0);
    assert_eq!(run(&mut cluster, &[0], 30_000), 1);
    assert_eq!(view(&cluster), View::ZERO);
}

#[test]
fn m9_block_1_comes_without_the_first_primary_or_the_standby() {
    let mut cluster = founded(Setup::of(4));
    assert_eq!(run(&mut cluster, &[1, 2, 3], 10_000), 1);
    assert_ne!(view(&cluster), View::ZERO);
    assert_eq!(run(&mut founded(Setup { standby: true, ..Setup::of(2) }), &[0], 30_000), 1);
}

#[test]
fn m9_block_1_comes_after_a_power_cut_at_any_moment_before_it() {
    for (n, standby) in [(1, false), (2, true), (4, false)] {
        let all = Vec::from_iter(0..n);
        for millis in 0..12 {
            let mut cluster = founded(Setup { standby, ..Setup::of(n) });
            run(&mut cluster, &all, millis);
            ReplicaId::all(n).for_each(|member| cluster.crash(member));
            assert_eq!(run(&mut cluster, &all, 30_000), 1, "{n} members, cut after {millis} ms");
        }
    }
}

#[test]
fn seeds_that_begin_with_format_3_pass() {
    let seeds = (FOUNDED_FROM..).filter(|seed| founding_rules(*seed).is_some());
    parallel::map(&Vec::from_iter(seeds.take(size(4, 40))), |seed| {
        for run in [run_seed, run_pair_seed] {
            run(*seed).unwrap_or_else(|failure| panic!("seed {seed}: {:?}", failure.violation));
        }
    });
}
