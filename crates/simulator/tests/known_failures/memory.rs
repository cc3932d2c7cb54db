//! Tests a replica with a flipped bit in its memory.

use super::world::{World, id, small};
use quorate_pbft::Phase;
use quorate_simulator::cluster::InFlight;
use quorate_types::{Message, StatementKind};
use std::time::Duration;

/// Returns a cluster with a corrupted value in member 3's memory. Member 3 will compute different
/// results from its peers.
fn flipped() -> World {
    let mut world = World::new(4, small(), 11);
    world.submit_put(id(0), b"flag".to_vec(), b"up".to_vec());
    world.until("the write has committed", Duration::from_secs(5), |world| {
        world.unanswered() == 0 && world.agreed()
    });
    world.cluster.checkers.faulty.insert(id(3));
    assert!(world.cluster.corrupt_memory(id(3)));
    world
}

/// Returns a cluster whose member 3 has halted, because corrupted memory (see [`flipped`]) made its
/// results differ from those of its peers.
fn failing_memory() -> World {
    let mut world = flipped();
    for _ in 0..400 {
        if world.cluster.status(id(3)).is_some_and(|status| status.phase == Phase::Halted) {
            break;
        }
        world.load(6);
        world.step();
    }
    assert_eq!(world.status(3).phase, Phase::Halted, "the replica stops voting");
    world
}

/// K4: a replica computes wrong blocks because its memory is corrupted. Only that replica may stop,
/// and it must never contradict its earlier statements. After a restart, it must set the wrong
/// blocks aside and execute their slots again. The replica then votes again, and counts towards a
/// quorum.
#[test]
fn k4_a_member_whose_memory_failed_is_alone_and_comes_back() {
    let mut world = failing_memory();
    world.lost.insert(id(3));
    let (at, wrong) = (world.status(0).executed, world.status(3).executed);
    for _ in 0..100 {
        world.load(6);
        world.step();
    }
    assert!(world.status(0).executed > at.plus(10), "the others go on");
    assert_eq!(world.status(3).executed, wrong, "the replica executes nothing more");
    // From now on the memory of member 3 works correctly. The replica must not contradict any of
    // its statements, even those from before the crash.
    world.cluster.crash(id(3));
    world.cluster.checkers.faulty.remove(&id(3));
    world.cluster.start(id(3));
    let disputed = world.cluster.disputed(id(3)).expect("the replica has set its wrong blocks aside");
    assert!(disputed.from <= disputed.to && disputed.to == wrong, "{disputed:?}, {wrong}");
    world.lost.remove(&id(3));
    world.until("the replica has caught up", Duration::from_secs(20), World::agreed);
    world.cut.insert(id(1));
    let at = world.status(3).executed;
    for _ in 0..400 {
        world.load(6);
        world.step();
    }
    assert!(world.status(3).executed > at.plus(20), "the replica is needed, and votes");
    assert!(world.cluster.checkers.offenders().is_empty());
    world.restart(id(3));
    assert_eq!(
        world.cluster.disputed(id(3)),
        Some(disputed),
        "the member still knows the disputed blocks after another restart"
    );
}

/// The replica attests a wrong result and restarts before any peer disputes the result. The replica
/// then executes the block again and gets a different result, which it must not attest.
#[test]
fn k4_a_result_that_changed_after_a_restart_is_not_attested() {
    a_changed_result_is_not_attested();
}

pub(crate) fn a_changed_result_is_not_attested() {
    let mut world = flipped();
    // Drop all ATTESTs and CHECKPOINTs, so that no block gets a certificate.
    let untold = |in_flight: &InFlight| match in_flight.message() {
        Message::Vote(vote) => {
            !matches!(vote.statement.kind(), StatementKind::Attest | StatementKind::Checkpoint)
        }
        _ => true,
    };
    let before = world.status(3).executed;
    while world.status(3).executed == before {
        world.load(1);
        world.step_with(&mut |in_flight| untold(in_flight));
    }
    assert_ne!(world.status(3).phase, Phase::Halted, "the replica has not noticed yet");
    world.cluster.crash(id(3));
    world.cluster.checkers.faulty.remove(&id(3));
    world.cluster.start(id(3));
    assert!(world.cluster.disputed(id(3)).is_some(), "the replica has set its wrong blocks aside");
    for _ in 0..50 {
        world.load(6);
        // The replica attested this block before its restart. After every step, the simulator
        // checks that the replica has not attested a different result for it.
        world.step_with(&mut |in_flight| untold(in_flight));
    }
    assert!(world.status(3).executed > before, "the replica has executed that block again");
    assert!(world.cluster.checkers.offenders().is_empty());
    world.until("all replicas agree", Duration::from_secs(20), World::agreed);
}
