//! T1 to T3: a replica returns after a long absence. Its peers have pruned the blocks that it
//! missed, so the replica must catch up by state transfer.

use super::world::{World, id, small};
use quorate_pbft::Report;
use quorate_simulator::cluster::{DiskFault, InFlight};
use quorate_types::{Digest, Fetch, Message, Notice, Seq};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Builds a cluster in which member 3 has fallen far behind. The other members have pruned the
/// blocks that it lacks, so it needs a state transfer.
fn gone_for_long() -> World {
    far_behind(4, &[3])
}

/// Like [`gone_for_long`], for the members `gone` of `n`. The first three stay.
fn far_behind(n: u16, gone: &[u16]) -> World {
    let mut world = World::new(n, small(), 7);
    for member in 0..n {
        world.cluster.set_retain_blocks(id(member), 4);
    }
    world.until("all members run", Duration::from_secs(5), |world| world.present().len() == usize::from(n));
    for member in gone {
        world.cluster.crash(id(*member));
        world.lost.insert(id(*member));
    }
    for request in 0..150 {
        world.submit(id(request % 3));
        world.run(Duration::from_millis(20));
    }
    world.until("the other replicas remove old blocks", Duration::from_secs(60), |world| {
        (0..3).all(|member| world.cluster.first_block(id(member)) > Some(Seq::new(20)))
    });
    world
}

fn installed(world: &World) -> usize {
    let of_it = |(member, report): &&(quorate_types::ReplicaId, Report)| {
        *member == id(3) && matches!(report, Report::StateInstalled { .. })
    };
    world.cluster.reports.iter().filter(of_it).count()
}

fn comes_back(world: &mut World) {
    world.cluster.start(id(3));
    world.lost.clear();
    world.until("the replica has caught up", Duration::from_secs(60), |world| {
        world.cluster.status(id(3)).is_some_and(|status| status.executed >= world.status(0).executed)
    });
}

#[test]
fn t1_a_replica_that_was_away_for_long_continues_from_a_fetched_state() {
    let mut world = gone_for_long();
    comes_back(&mut world);
    assert_eq!(installed(&world), 1);
    assert!(world.cluster.first_block(id(3)) > Some(Seq::new(20)), "the replica never had the blocks");
    // Check that the replica votes again. With member 1 down, no quorum can form without the
    // replica.
    world.cluster.crash(id(1));
    world.lost = BTreeSet::from([id(1)]);
    let answered = world.answered;
    world.submit(id(3));
    world.until("a transaction commits", Duration::from_secs(60), |world| world.answered > answered);
    assert!(world.cluster.checkers.violations.is_empty(), "{:?}", world.cluster.checkers.violations);
}

/// A replica that catches up by state transfer skips blocks instead of executing them. It must
/// still remove the requests of the skipped blocks from its request pool.
#[test]
fn m1_requests_in_skipped_slots_are_dropped() {
    let mut world = gone_for_long();
    world.cluster.start(id(3));
    world.lost.clear();
    let mut most = 0;
    for request in 0..300 {
        world.submit(id(request % 3));
        for _ in 0..2 {
            let leaves = |in_flight: &InFlight| {
                matches!(in_flight.message(), Message::StateLeaves(_) | Message::StateSlice(_))
            };
            world.step_with(&mut |in_flight| in_flight.to != id(3) || !leaves(in_flight));
        }
        most = most.max(world.status(3).pool_requests);
    }
    assert!(installed(&world) == 0 && most < 100, "{most} requests");
}

/// Kills the replica repeatedly while it fetches a state.
#[test]
fn t2_a_transfer_survives_kills() {
    let mut world = gone_for_long();
    for kill in 0..5 {
        world.cluster.start(id(3));
        world.run(Duration::from_millis(60 + 70 * kill));
        world.cluster.crash(id(3));
    }
    comes_back(&mut world);
    assert!(world.cluster.checkers.violations.is_empty(), "{:?}", world.cluster.checkers.violations);
}

/// A new replica fetches a state, because its peers have removed the first blocks. The state
/// arrives in parts. One of the peers sends wrong parts, and the replica is killed five times.
/// After a kill, the replica must not refetch the parts that it already had.
#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn t2_a_new_replica_fetches_each_part_once_despite_wrong_parts() {
    let (needed, fetched) = fresh_member();
    assert!(
        needed > 100 && (fetched - needed) * 20 < needed,
        "{fetched} parts were fetched, {needed} needed"
    );
}

/// Identifies the piece of state in `message` by height, part index and, for a slice, its starting
/// position.
fn place_of(message: &Message) -> Option<(Seq, u32, Option<Digest>)> {
    match message {
        Message::StateLeaves(part) if part.too_large_part().is_none() => {
            Some((part.height, part.index, None))
        }
        Message::StateSlice(slice) => Some((slice.height, slice.index, Some(slice.from))),
        _ => None,
    }
}

/// Runs a state transfer to a new replica. Returns how many pieces (parts and slices) the replica
/// needed, and how many it received from honest peers, including duplicates.
pub(crate) fn fresh_member() -> (usize, usize) {
    let mut world = World::new(4, small(), 11);
    for member in 0..4 {
        world.cluster.set_retain_blocks(id(member), 4);
    }
    world.until("all members run", Duration::from_secs(5), |world| world.present().len() == 4);
    world.cluster.crash(id(3));
    world.lost.insert(id(3));
    world.cluster.damage(id(3), DiskFault::Lost);
    world.cluster.checkers.faulty.remove(&id(3));
    for key in 0..200_u16 {
        let value = vec![key.to_be_bytes()[1]; 50_000];
        world.submit_put(id(key % 3), format!("large{key}").into_bytes(), value);
        world.run(Duration::from_millis(20));
    }
    world.until("the other replicas remove old blocks", Duration::from_secs(60), |world| {
        (0..3).all(|member| world.cluster.first_block(id(member)) > Some(Seq::new(20)))
    });
    world.cluster.corrupt(id(0), &[30]);

    let mut parts = BTreeMap::<_, usize>::new();
    let mut kills = 0;
    world.cluster.start(id(3));
    for _ in 0..60_000 {
        while let Some(flight) = world.take() {
            if flight.to == id(3)
                && flight.from != id(0)
                && !world.cluster.is_lost(&flight)
                && let Some(place) = place_of(flight.message())
            {
                *parts.entry(place).or_default() += 1;
            }
            world.cluster.deliver(&flight);
            let here = world.cluster.transfer(id(3)).map_or(0, |(_, held, _)| held);
            if kills < 5 && here > 18 * (kills + 1) {
                kills += 1;
                world.cluster.kill(id(3));
                // Run one step while the replica is down, so that the messages in flight to it are
                // lost. A broken connection would lose them too.
                world.step();
                world.cluster.start(id(3));
                let kept = world.cluster.transfer(id(3)).map_or(0, |(_, held, _)| held);
                assert_eq!(kept, here, "the replica keeps the parts that it had before kill {kills}");
            }
        }
        world.pass();
        if world.cluster.status(id(3)).is_some_and(|status| status.executed >= world.status(1).executed) {
            break;
        }
    }
    assert_eq!((kills, installed(&world)), (5, 1));
    assert!(world.cluster.lies()[&30] > 0, "member 0 sent no wrong part");
    assert!(world.cluster.checkers.violations.is_empty(), "{:?}", world.cluster.checkers.violations);
    (parts.len(), parts.values().sum())
}

/// One of three peers never answers a request for a state. The replica must fetch the state from
/// the other two peers without delay.
#[test]
fn t2_a_peer_that_sends_no_state_delays_nothing() {
    let mut world = gone_for_long();
    world.cluster.start(id(3));
    world.lost.clear();
    let mut keep = |flight: &quorate_simulator::cluster::InFlight| {
        flight.from != id(0)
            || !matches!(
                flight.message(),
                Message::StateParts(_) | Message::StateLeaves(_) | Message::StateSlice(_)
            )
    };
    for _ in 0..6_000 {
        world.step_with(&mut keep);
        let caught_up =
            world.cluster.status(id(3)).is_some_and(|status| status.executed >= world.status(0).executed);
        if caught_up {
            break;
        }
    }
    assert_eq!(installed(&world), 1);
    assert!(world.cluster.checkers.violations.is_empty(), "{:?}", world.cluster.checkers.violations);
}

/// Two replicas need a state, and for a while none arrives. A request to the other one would cost a
/// whole timeout.
#[test]
fn t2_a_peer_that_is_behind_is_not_asked_for_a_state() {
    let mut world = far_behind(7, &[5, 6]);
    world.cluster.start(id(5));
    world.cluster.start(id(6));
    let mut asked = BTreeSet::new();
    for _ in 0..900 {
        world.step_with(&mut |flight| {
            if matches!(flight.message(), Message::Notice(Notice::Fetch(Fetch::StateParts { .. }))) {
                asked.insert(flight.to.get());
            }
            !matches!(flight.message(), Message::StateParts(_))
        });
    }
    assert_eq!(Vec::from_iter(asked), [0, 1, 2, 3, 4]);
    world.lost.clear();
    world.until("both have caught up", Duration::from_secs(5), World::agreed);
}
