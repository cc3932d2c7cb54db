//! Tests view changes: at every checkpoint, while a replica catches up, after one replica was cut
//! off, and in runs without faults.

use super::short_views;
use super::world::{World, id, small};
use quorate_simulator::draw::Draw;
use quorate_simulator::run_seed;
use quorate_types::{Message, ReplicaId};
use std::time::Duration;
use support::sizes::size;

/// The highest local checkpoint among the replicas in `world.present()`.
fn local_checkpoint(world: &World) -> u64 {
    world.present().iter().map(|status| status.local_checkpoint.get()).max().unwrap_or(0)
}

/// The lowest view among the replicas in `world.present()`, or zero if any of them is still waiting
/// for its view to begin.
fn active_view(world: &World) -> u64 {
    let view = |status: &quorate_pbft::ReplicaStatus| if status.active { status.view.get() } else { 0 };
    world.present().iter().map(view).min().unwrap_or(0)
}

/// Replaces the primary at each checkpoint. The test either cuts the primary off or restarts it. A
/// restarted primary steps down.
fn change_the_view_at_every_checkpoint(n: u16, changes: u64) {
    let mut world = World::new(n, small(), u64::from(n));
    let (mut view, mut last) = (0, 0);
    while view < changes {
        while local_checkpoint(&world) <= last {
            world.load(6);
            world.step();
        }
        last = local_checkpoint(&world);
        let primary = world.primary();
        if view % 5 == 4 {
            world.cut.insert(primary);
        } else {
            world.restart(primary);
        }
        world.load(6);
        world.until("all replicas are in the next view", Duration::from_secs(30), |world| {
            active_view(world) > view
        });
        view = active_view(&world);
        world.cut.clear();
    }
    world.until("all clients are answered", Duration::from_secs(30), |world| {
        world.unanswered() == 0 && world.agreed()
    });
    assert!(world.status(0).executed.get() >= changes, "on average, each view must execute a block");
    let wanted = world.answered;
    assert!(wanted >= changes, "{wanted} answered in {view} views");
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn v2_to_v9_a_view_change_at_every_checkpoint_a_thousand_times() {
    // A debug build runs fewer view changes, because a thousand would take minutes.
    change_the_view_at_every_checkpoint(4, if cfg!(debug_assertions) { 200 } else { 1_050 });
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn v2_to_v9_a_view_change_at_every_checkpoint_with_seven_members() {
    change_the_view_at_every_checkpoint(7, 60);
}

const SEEDS: u64 = 6;

/// One replica lags several windows behind when the others start a view change. Because f members
/// are down, neither a NEW-VIEW nor a commit is possible without the lagging replica. Messages
/// arrive in random order.
fn catch_up_during_a_view_change(n: u16) {
    let dead: Vec<ReplicaId> = (0..(n - 1) / 3).map(id).collect();
    let laggard = n - 1;
    let mut together = 0;
    for seed in 0..SEEDS {
        let mut world = World::new(n, small(), seed);
        world.cut.insert(id(laggard));
        while local_checkpoint(&world) < 14 {
            world.load(4);
            world.step();
        }
        world.load(4);
        for member in &dead {
            world.cluster.crash(*member);
            world.lost.insert(*member);
        }
        world.until("the other replicas leave the view", Duration::from_secs(10), |world| {
            world.present().iter().all(|status| !status.active)
        });
        assert_eq!(world.status(laggard).executed.get(), 0);
        let height = world.cluster.checkers.height();
        world.shuffled = true;
        world.cut.clear();
        let mut both = false;
        for _ in 0..2_000 {
            let status = world.status(laggard);
            both |= !status.active && status.executed.get() < height;
            if both || world.agreed() {
                break;
            }
            world.cluster.observe();
            match world.take() {
                Some(message) => world.cluster.deliver(&message),
                None => world.cluster.run_for(Duration::from_millis(1)),
            }
        }
        together += u64::from(both);
        world.until("all clients are answered", Duration::from_secs(20), |world| {
            world.unanswered() == 0 && world.agreed()
        });
        assert!(world.cluster.checkers.height() > height, "new blocks need the laggard's votes");
        // Check that the replica that lagged now votes without delay. The other running members
        // cannot form a quorum without it, so a quick answer proves that it voted.
        world.load(1);
        world.until("one more request is answered", Duration::from_secs(2), |world| world.unanswered() == 0);
    }
    println!("n={n}: in {together} of {SEEDS} runs the laggard was in a view change before it had caught up");
    assert!(together > SEEDS / 3, "n={n}: {together} of {SEEDS}");
}

#[test]
fn t1_v2_catching_up_during_a_view_change_with_four_members() {
    catch_up_during_a_view_change(4);
}

#[test]
fn t1_v2_catching_up_during_a_view_change_with_seven_members() {
    catch_up_during_a_view_change(7);
}

/// Cuts off each member in turn for 3 seconds. A view change is allowed only if the isolated member
/// is the primary.
#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn v10_a_replica_that_was_cut_off_disturbs_no_other() {
    for n in size(vec![4], vec![4, 7]) {
        let mut world = World::new(n, small(), 1);
        for alone in ReplicaId::all(n) {
            let (view, was_primary) = (active_view(&world), world.primary() == alone);
            world.cut.insert(alone);
            for _ in 0..300 {
                world.load(4);
                world.step();
            }
            world.cut.clear();
            world.until("the cut-off replica is back", Duration::from_secs(3), |world| {
                world.unanswered() == 0 && world.agreed()
            });
            world.run(Duration::from_secs(3));
            assert_eq!(active_view(&world), view + u64::from(was_primary), "n={n}, {alone} was cut off");
        }
    }
}

/// Drops all NEW-VIEWs for 20 seconds, so that view numbers and timeouts grow. Then client traffic
/// stops, and either q members or all members restart at once. All members must then reach the same
/// view within the time that V6 allows.
#[test]
fn v6_restarted_replicas_meet_in_one_view_after_failed_ones() {
    for (n, all) in [(4, false), (4, true), (7, false), (7, true)] {
        for seed in 0..3 {
            let mut world = World::new(n, small(), seed);
            world.load(3);
            world.cut.insert(id(0));
            for step in 0..2_000 {
                if step == 600 {
                    world.cut.clear();
                }
                world.load(3);
                world.step_with(&mut |in_flight| !matches!(in_flight.message(), Message::NewView(_)));
            }
            let views: Vec<u64> = world.present().iter().map(|status| status.view.get()).collect();
            assert!(views.iter().all(|view| *view >= 3), "{views:?}");
            world.no_new_traffic();
            let strong = u16::try_from(world.cluster.members().quorums().strong()).unwrap();
            let restarted = if all { n } else { strong };
            ((n - restarted)..n).for_each(|member| world.restart(id(member)));
            let rounds = u64::from(n - strong) + 2;
            let bound = Duration::from_millis(rounds * small().view_timeout_max_ms + 2_000);
            world.until("all are in one view", bound, World::agreed);
            world.ask_everyone_again();
            world.until("all clients are answered", bound, |world| world.unanswered() == 0);
        }
    }
}

/// V6: the timeout grows after views that commit nothing, just as it does after failed view
/// changes.
#[test]
fn v6_timeouts_grow_if_views_open_but_commit_nothing() {
    assert!(short_views::late_proposals_are_ordered());
    let longest = small().view_timeout_max_ms;
    assert!(!short_views::are_ordered_after(longest * 3 / 2), "no timeout is long enough");
}

/// V6: the timeout stays the same if one primary orders nothing, because that primary may simply be
/// faulty. If two primaries in a row order nothing, the timeout may be too short, so it grows.
#[test]
fn v6_one_faulty_primary_keeps_the_timeout() {
    let first = small().view_timeout_ms;
    assert_eq!([1, 2].map(short_views::timeout_after), [first, 2 * first]);
}

/// V11: seeds without faults have no view change, unless their terms are short.
#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn v11_calm_seeds_change_no_view() {
    let is_calm = |seed: &u64| matches!(Draw::of(*seed), Draw { calm: true, term: None, .. });
    let calm: Vec<u64> = (0..).filter(is_calm).take(size(4, 12)).collect();
    for seed in calm {
        let report = run_seed(seed).unwrap_or_else(|failure| panic!("seed {seed}: {:?}", failure.violation));
        assert_eq!(report.view_changes, 0, "seed {seed}");
        assert!(report.height > 0, "seed {seed}");
    }
}
