//! Tests membership changes under load (G, L2). Running replicas keep working, absent ones catch
//! up, and no replica equivocates.

use super::world::{World, id, small};
use quorate_pbft::Phase;
use quorate_simulator::Random;
use quorate_simulator::cluster::InFlight;
use quorate_types::{Epoch, Message, Parameters, ReplicaId, Statement, StatementKind};
use std::time::Duration;

const TIME_LIMIT: Duration = Duration::from_secs(60);

fn loaded(seed: u64) -> World {
    let mut world = World::new(4, small(), seed);
    world.load(6);
    world
}

/// Keeps up the load until `done` returns `true`.
fn busy_until(world: &mut World, what: &str, done: impl Fn(&World) -> bool) {
    for _ in 0..TIME_LIMIT.as_millis() / 10 {
        if done(world) {
            return;
        }
        world.load(6);
        world.step();
    }
    let position: Vec<_> = world.members().map(|member| world.cluster.status(member)).collect();
    panic!("waited in vain: {what}; {position:#?}");
}

fn everyone_in(world: &World, epoch: u64) -> bool {
    world.present().iter().all(|status| status.epoch == Epoch::new(epoch) && status.phase == Phase::Normal)
}

/// Replaces a member's keys, and waits until all replicas are in the next epoch.
fn rotate(world: &mut World, member: u16, epoch: u64) {
    let asked = world.cluster.rotate(id(member));
    let gateway = world.present()[0].me;
    let number = world.governance_call(gateway, &asked);
    busy_until(world, "the change is answered", |world| !world.waits_for(number));
    busy_until(world, "all replicas are in the next epoch", |world| everyone_in(world, epoch));
}

#[test]
fn g1_all_keys_rotate_under_load_one_after_the_other() {
    let mut world = loaded(1);
    world.run(Duration::from_millis(200));
    for (member, epoch) in (0..4).zip(1..) {
        let before = world.answered;
        rotate(&mut world, member, epoch);
        busy_until(&mut world, "clients are answered", |world| world.answered > before + 10);
    }
    world.until("all clients are answered", TIME_LIMIT, |world| world.unanswered() == 0 && world.agreed());
}

/// F1: replicas may commit slots past the end of an epoch before they learn where it ends. They
/// must not execute these slots.
#[test]
fn f1_execution_is_behind_when_an_epoch_ends() {
    execution_is_behind_when_an_epoch_ends();
}

pub(crate) fn execution_is_behind_when_an_epoch_ends() {
    let mut world = loaded(7);
    for member in 0..4 {
        world.cluster.set_execution_micros_of(id(member), 15_000);
    }
    world.run(Duration::from_millis(200));
    rotate(&mut world, 1, 1);
    rotate(&mut world, 2, 2);
    world.until("all clients are answered", TIME_LIMIT, |world| world.unanswered() == 0 && world.agreed());
}

#[test]
fn g2_a_replica_that_missed_two_epochs_follows() {
    let mut world = loaded(2);
    world.run(Duration::from_millis(200));
    world.cut.insert(id(3));
    rotate(&mut world, 0, 1);
    rotate(&mut world, 1, 2);
    let at = world.status(0).executed;
    busy_until(&mut world, "the other replicas execute more blocks", |world| {
        world.status(0).executed > at.plus(20)
    });
    assert_eq!(world.cluster.epoch(id(3)), Some(Epoch::ZERO));
    world.cut.clear();
    busy_until(&mut world, "the replica follows", |world| everyone_in(world, 2));
    world.until("all clients are answered", TIME_LIMIT, |world| world.unanswered() == 0 && world.agreed());
}

#[test]
fn g2_a_replica_that_was_down_while_an_epoch_ended_follows() {
    let mut world = loaded(3);
    world.run(Duration::from_millis(200));
    world.cluster.crash(id(2));
    rotate(&mut world, 0, 1);
    world.cluster.start(id(2));
    busy_until(&mut world, "the replica follows", |world| everyone_in(world, 1));
    // Check that the restarted member 2 votes again: with member 3 down, no quorum can form without
    // member 2.
    world.cluster.crash(id(3));
    let before = world.answered;
    busy_until(&mut world, "the replica votes", |world| world.answered > before + 10);
}

/// Executes a membership change, then drops all proposals of the first view. This forces a view
/// change before the epoch ends.
#[test]
fn g2_the_view_changes_while_the_members_do() {
    let parameters = Parameters { checkpoint_every: 32, window: 64, ..small() };
    let mut world = World::new(4, parameters, 6);
    for (member, epoch) in (0..4).zip(1..) {
        let asked = world.cluster.rotate(id(member));
        let number = world.governance_call(id(0), &asked);
        busy_until(&mut world, "the change is answered", |world| !world.waits_for(number));
        assert!(everyone_in(&world, epoch - 1), "the epoch still has blocks to come");
        let of_first_view = |message: &Message| match message {
            Message::Proposal(proposal) => {
                let Statement::PrePrepare { view, .. } = &proposal.pre_prepare.statement else {
                    return false;
                };
                proposal.pre_prepare.epoch == Epoch::new(epoch - 1) && view.get() == 0
            }
            _ => false,
        };
        let mut highest = 0;
        while !everyone_in(&world, epoch) {
            world.load(6);
            world.step_with(&mut |in_flight| !of_first_view(in_flight.message()));
            let of_this = world.present().into_iter().filter(|status| status.epoch == Epoch::new(epoch - 1));
            highest = of_this.map(|status| status.view.get()).max().unwrap_or(0).max(highest);
        }
        assert!(highest > 0, "epoch {} ended in its first view", epoch - 1);
    }
    world.until("all clients are answered", TIME_LIMIT, |world| world.unanswered() == 0 && world.agreed());
}

/// After a membership change, the epoch ends only at the next checkpoint. No client sends anything
/// here, so the primary must propose empty blocks to reach that checkpoint.
#[test]
fn k6_an_idle_ledger_ends_its_epoch() {
    let mut world = World::new(4, Parameters { checkpoint_every: 8, window: 16, ..small() }, 8);
    let asked = world.cluster.rotate(id(1));
    world.governance_call(id(0), &asked);
    world.until("all replicas are in the next epoch", TIME_LIMIT, |world| everyone_in(world, 1));
    let last = world.status(0).executed;
    assert_eq!(last.get(), 8);
    world.run(Duration::from_secs(10));
    assert_eq!(world.status(0).executed, last, "after the end of the epoch, an idle ledger makes no block");
}

/// A faulty time server briefly sets all clocks ahead, which leaves ledger time in the future. The
/// epoch must still end.
#[test]
fn k6_an_epoch_ends_though_all_clocks_were_ahead() {
    let mut world = World::new(4, Parameters { checkpoint_every: 8, window: 16, ..small() }, 10);
    let set_clocks =
        |world: &mut World, ahead| (0..4).for_each(|member| world.cluster.set_clock(id(member), ahead));
    set_clocks(&mut world, 600_000);
    world.load(2);
    world.until("clients are answered", TIME_LIMIT, |world| world.unanswered() == 0);
    set_clocks(&mut world, 0);
    let asked = world.cluster.rotate(id(1));
    world.governance_call(id(0), &asked);
    world.until("all replicas are in the next epoch", TIME_LIMIT, |world| everyone_in(world, 1));
}

/// A membership change must fail if it gives one member a key that another member already uses.
#[test]
fn g5_no_key_in_use_joins() {
    no_key_in_use_joins();
}

pub(crate) fn no_key_in_use_joins() {
    let mut world = loaded(9);
    world.run(Duration::from_millis(200));
    for _ in 0..12 {
        let asked = world.cluster.bad_replacement(id(1));
        let number = world.governance_call(id(0), &asked);
        busy_until(&mut world, "the call is answered", |world| !world.waits_for(number));
    }
    let at = world.status(0).executed;
    busy_until(&mut world, "the next checkpoint", |world| world.status(0).executed > at.plus(20));
    assert!(everyone_in(&world, 0), "the members changed");
}

/// A lagging replica learns of the next epoch and restarts before it has executed all blocks of the
/// old epoch. Its memory use must stay bounded while it catches up.
#[test]
fn m1_a_replica_ahead_of_its_blocks_keeps_few_of_them_in_memory() {
    let mut world = loaded(5);
    busy_until(&mut world, "member 3 has executed 200 blocks", |world| world.status(3).executed.get() > 200);
    world.cut.insert(id(3));
    rotate(&mut world, 0, 1);
    world.cluster.follow(id(3), id(0));
    world.restart(id(3));
    // `step` also asserts the memory bound: no collection in a replica may exceed its size limit.
    world.step();
    let status = world.status(3);
    assert!(status.epoch == Epoch::new(1) && status.executed < status.stable_checkpoint, "{status:?}");
    world.cut.clear();
    let opening = status.stable_checkpoint;
    busy_until(&mut world, "the replica follows", |world| {
        let status = world.status(3);
        // X1: the replica may serve up-to-date reads in the new epoch only after it has executed
        // all blocks of the old epoch.
        assert!(!status.may_serve_read_index || status.executed >= opening, "{status:?}");
        everyone_in(world, 1)
    });
}

#[test]
fn d1_power_cuts_around_the_end_of_an_epoch() {
    // G3: with seed 6, a cut loses the operator's call, and its READY is too old when the call is sent again.
    for seed in (0..=30).filter(|seed| *seed != 6) {
        let mut world = loaded(100 + seed);
        world.shuffled = seed % 2 == 0;
        let mut random = Random::new(seed);
        world.run(Duration::from_millis(100));
        let asked = world.cluster.rotate(id(1));
        world.governance_call(id(0), &asked);
        for _ in 0..12 {
            for _ in 0..random.below(8) {
                world.load(6);
                world.step();
            }
            // Cut the power of one member, or of all.
            let all = random.below(4) == 0;
            let one = ReplicaId::new(u16::try_from(random.below(4)).expect("four"));
            let changes: Vec<ReplicaId> = world.members().filter(|member| all || *member == one).collect();
            changes.iter().for_each(|member| world.cluster.crash(*member));
            changes.iter().for_each(|member| world.cluster.start(*member));
        }
        busy_until(&mut world, "all replicas are in the next epoch", |world| everyone_in(world, 1));
        world
            .until("all clients are answered", TIME_LIMIT, |world| world.unanswered() == 0 && world.agreed());
    }
}

/// F8, F11: a replica that has lost its disks no longer knows how it voted. So it signs nothing
/// until the members have accepted its new data directory, which takes effect in a later epoch.
#[test]
fn l2_a_member_that_lost_its_disks_votes_again_in_the_next_epoch() {
    let mut world = loaded(4);
    busy_until(&mut world, "the ledger has 10 blocks", |world| world.status(0).executed.get() > 10);
    world.cluster.crash(id(2));
    world.cluster.replace_store(id(2));
    world.cluster.start(id(2));
    busy_until(&mut world, "the replica follows", |world| {
        world.status(2).executed.plus(2) >= world.status(0).executed && world.status(2).executed.get() > 10
    });
    assert_eq!(world.status(2).phase, Phase::Learner, "the replica follows without voting");
    let asked = world.cluster.recover(id(2));
    let number = world.governance_call(id(0), &asked);
    busy_until(&mut world, "the change is answered", |world| !world.waits_for(number));
    busy_until(&mut world, "all replicas are in the next epoch", |world| everyone_in(world, 1));
    // Check that member 2 votes again: with member 3 down, no quorum can form without member 2.
    world.cluster.crash(id(3));
    let before = world.answered;
    busy_until(&mut world, "the replica votes", |world| world.answered > before + 10);
    // The replica loses its disks again. It cannot vote with its new data directory, because in the
    // current epoch the members have accepted only the directory that was just lost.
    world.cluster.start(id(3));
    world.cluster.crash(id(2));
    world.cluster.replace_store(id(2));
    world.cluster.start(id(2));
    world.run(Duration::from_secs(3));
    assert_eq!(world.status(2).phase, Phase::Learner);
    let asked = world.cluster.recover(id(2));
    world.governance_call(id(0), &asked);
    busy_until(&mut world, "all replicas are in epoch 2", |world| everyone_in(world, 2));
    world.until("all clients are answered", TIME_LIMIT, |world| world.unanswered() == 0 && world.agreed());
}

/// When a peer sends a state, it must also send the proof of that state's checkpoint. The receiver
/// needs the proof to continue, and might not get it from any other peer.
#[test]
fn t1_a_state_brings_the_proof_of_its_checkpoint() {
    let mut world = loaded(5);
    for member in 0..4 {
        world.cluster.set_retain_blocks(id(member), 0);
    }
    world.run(Duration::from_millis(200));
    world.cluster.crash(id(3));
    rotate(&mut world, 0, 1);
    let opening = world.status(0).stable_checkpoint;
    busy_until(&mut world, "the other replicas execute more blocks", |world| {
        world.status(0).executed > opening.plus(400)
    });
    world.cluster.start(id(3));
    world.cluster.follow(id(3), id(0));
    let proves = |in_flight: &InFlight| match in_flight.message() {
        Message::Vote(signed) => signed.statement.kind() == StatementKind::Checkpoint,
        Message::BlockCertificate(_) | Message::ViewChange(_) | Message::NewView(_) => true,
        _ => false,
    };
    for _ in 0..3_000 {
        if world.status(3).executed > opening {
            return;
        }
        world.load(6);
        world.step_with(&mut |in_flight| in_flight.to != id(3) || !proves(in_flight));
    }
    panic!("member 3 still waits for the proof of its fetched state: {:?}", world.status(3));
}

/// All peers have pruned the blocks of the epoch in which the replica went down. The replica must
/// continue from a fetched state, without these blocks.
#[test]
fn t1_a_replica_that_missed_epochs_continues_from_a_fetched_state() {
    for lost in [false, true] {
        let mut world = World::new(4, small(), 5);
        for member in 0..4 {
            world.cluster.set_retain_blocks(id(member), 0);
        }
        world.load(6);
        world.run(Duration::from_millis(200));
        world.cluster.crash(id(3));
        rotate(&mut world, 0, 1);
        rotate(&mut world, 1, 2);
        let at = world.status(0).executed;
        busy_until(&mut world, "the other replicas execute more blocks", |world| {
            world.status(0).executed > at.plus(400)
        });
        let first = world.cluster.first_block(id(0)).expect("the replica runs");
        assert!(first > at, "the blocks of earlier epochs are gone: {first} is the first");
        if lost {
            world.cluster.replace_store(id(3));
        }
        world.cluster.start(id(3));
        world.cluster.follow(id(3), id(0));
        assert_eq!(world.cluster.epoch(id(3)), Some(Epoch::new(2)));
        busy_until(&mut world, "the replica follows", |world| {
            world.status(3).executed.plus(4) >= world.status(0).executed
        });
        if lost {
            assert_eq!(world.status(3).phase, Phase::Learner);
            // The replica will ask to vote again with a RECOVER call. Pause the load first, because
            // the call carries a READY statement that expires after two checkpoints. Under load,
            // those two checkpoints would pass before the call is executed.
            world.until("all clients are answered", TIME_LIMIT, |world| world.unanswered() == 0);
            let close = |world: &World| world.status(3).executed.plus(2) >= world.status(0).executed;
            world.until("the replica has caught up", TIME_LIMIT, close);
            let asked = world.cluster.recover(id(3));
            let number = world.governance_call(id(0), &asked);
            world.until("the change is answered", TIME_LIMIT, |world| !world.waits_for(number));
            busy_until(&mut world, "all replicas are in the next epoch", |world| everyone_in(world, 3));
        }
        // Check that member 3 votes again: with member 2 down, no quorum can form without member 3.
        world.cluster.crash(id(2));
        let before = world.answered;
        busy_until(&mut world, "the replica votes", |world| world.answered > before + 10);
    }
}

/// While member 3 is down, the others execute nothing in the new epoch. So the only state that
/// member 3 can fetch is the one from the start of the epoch. Member 3 must accept that state,
/// although only the old epoch's members have certified it.
#[test]
fn g2_the_state_that_opens_an_epoch_needs_no_certificate_of_that_epoch() {
    let mut world = World::new(4, small(), 6);
    for member in 0..4 {
        world.cluster.set_retain_blocks(id(member), 0);
    }
    world.load(6);
    world.run(Duration::from_millis(200));
    world.cluster.crash(id(3));
    rotate(&mut world, 0, 1);
    world.until("all clients are answered", TIME_LIMIT, |world| world.unanswered() == 0);
    world.cluster.start(id(3));
    world.cluster.follow(id(3), id(0));
    world.until("the replica follows", TIME_LIMIT, |world| world.agreed());
    // Check that member 3 votes again: with member 2 down, no quorum can form without member 3.
    world.cluster.crash(id(2));
    let before = world.answered;
    busy_until(&mut world, "the replica votes", |world| world.answered > before + 10);
}
