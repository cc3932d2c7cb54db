//! D1, D4: the state store survives a crash at any write, and a replica repairs a damaged store.

use super::world::{World, id, small};
use quorate_pbft::Phase;
use quorate_simulator::cluster::DiskFault;
use quorate_types::Seq;
use std::collections::BTreeSet;
use std::time::Duration;

/// Writes `count` values. The values are large enough that the state outgrows the cache, which
/// forces replicas to read pages from disk.
fn write(world: &mut World, count: u16) {
    for _ in 0..count {
        let key = world.cluster.random.below(60);
        world.submit_put(id(0), format!("key{key}").into_bytes(), vec![7; 600]);
        world.run(Duration::from_millis(20));
    }
}

fn filled(retain_blocks: Option<u64>) -> World {
    let mut world = World::new(4, small(), 5);
    if let Some(blocks) = retain_blocks {
        (0..4).for_each(|member| world.cluster.set_retain_blocks(id(member), blocks));
    }
    world.until("all members run", Duration::from_secs(5), |world| world.present().len() == 4);
    write(&mut world, 80);
    world
}

/// Checks that member 3 votes. To do so, stops another member and waits for a transaction to
/// commit, which now needs member 3's vote.
fn votes(mut world: World) {
    world.cluster.crash(id(1));
    world.lost = BTreeSet::from([id(1)]);
    let number = world.submit(id(3));
    world.until("a transaction commits", Duration::from_secs(60), |world| !world.waits_for(number));
    assert!(world.cluster.checkers.violations.is_empty(), "{:?}", world.cluster.checkers.violations);
}

/// Checks that a crash while writing a checkpoint never damages the stored state. The test kills
/// member 3 again and again, each time at a later disk write. It then cuts the member's power,
/// either at once or just after restarting the member. The checkers report a violation if the
/// member ever finds its state damaged.
pub(crate) fn crashes_damage_no_state() {
    let mut world = filled(None);
    for (operations, restarts) in (0..24).flat_map(|operations| [(operations, false), (operations, true)]) {
        world.cluster.fail_state_after(id(3), operations);
        let ended = (0..100).any(|_| {
            write(&mut world, 1);
            !world.cluster.is_up(id(3))
        });
        assert!(ended, "the replica must write its state");
        if restarts {
            world.cluster.start(id(3));
        }
        world.cluster.crash(id(3));
        world.cluster.start(id(3));
    }
    votes(world);
}

#[test]
fn d1_a_crash_at_any_write_leaves_a_whole_state() {
    crashes_damage_no_state();
}

/// Flips bits in member 3's state store and checks that the member recovers. The test does not mark
/// the member as faulty, so the checkers still require it to behave like a correct member.
pub(crate) fn damage_is_repaired(retain_blocks: Option<u64>) {
    let mut world = filled(retain_blocks);
    assert_eq!(world.cluster.first_block(id(3)) > Some(Seq::new(1)), retain_blocks.is_some());
    let mut stops = 0;
    for round in 0..40 {
        // A start notices most damage, so go on until the running replica has met some too.
        if round >= 5 && stops > 0 {
            break;
        }
        world.cluster.crash(id(3));
        world.cluster.damage(id(3), DiskFault::StateBits);
        world.cluster.start(id(3));
        for _ in 0..60 {
            write(&mut world, 1);
            stops += usize::from(!world.cluster.is_up(id(3)));
            world.cluster.start(id(3));
            assert!(![Phase::Learner, Phase::Halted].contains(&world.status(3).phase));
        }
    }
    assert!(stops > 0, "the running replica must have read a damaged page");
    votes(world);
}

#[test]
fn d4_a_damaged_state_is_rebuilt_from_the_blocks() {
    damage_is_repaired(None);
}

#[test]
fn d4_a_damaged_state_is_fetched_if_blocks_were_removed() {
    damage_is_repaired(Some(4));
}
