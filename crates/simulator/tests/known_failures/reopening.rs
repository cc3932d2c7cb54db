//! Power cuts at the moments in which a reopening could lose a block, or claim too much (O2, O3).
//! Each function returns the end's height and whether a loss is reported.

use super::world::{World, id, small};
use quorate_pbft::Phase;
use quorate_simulator::checkers::Violation;
use quorate_simulator::cluster::{DiskFault, InFlight};
use quorate_simulator::seed::reopening::survivors::{Kept, judge};
use quorate_types::{Message, Parameters, StatementKind, View};
use std::time::Duration;

type Verdict = Result<(u64, bool), Violation>;

fn world() -> World {
    let mut world = World::new(4, Parameters { depth: 4, ..small() }, 1);
    world.cluster.keep_blocks();
    world.run(Duration::from_millis(100));
    world
}

fn is_vote(flight: &InFlight, kind: StatementKind) -> bool {
    matches!(flight.message(), Message::Vote(signed) if signed.statement.kind() == kind)
}

/// Delivers the messages that `keep` accepts, until `done` holds.
fn run_until(world: &mut World, keep: impl Fn(&InFlight) -> bool, done: impl Fn(&World) -> bool) {
    let is_done = (0..1_000).any(|_| {
        world.step_with(&mut |flight| keep(flight));
        done(world)
    });
    assert!(is_done, "{:#?}", world.present());
}

fn cut_and_keep(mut world: World, members: &[u16]) -> Verdict {
    world.cluster.cut_all_power();
    let kept: Vec<_> = members.iter().map(|member| (id(*member), Kept::Sealed)).collect();
    let end = judge(&world.cluster, &kept)?.expect("the disks have a state");
    Ok((end.header.height.get(), !end.losses.is_empty()))
}

/// Only member 3 has the certificate of block 1, and its disk is lost.
pub(crate) fn only_logs_prove_the_last_block() -> Verdict {
    let mut world = world();
    world.submit(id(3));
    let certifies = |flight: &InFlight| {
        is_vote(flight, StatementKind::Attest)
            || matches!(flight.message(), Message::BlockCertificate(_) | Message::Block(_))
    };
    run_until(&mut world, |flight| flight.to == id(3) || !certifies(flight), |world| world.answered == 1);
    cut_and_keep(world, &[0, 1])
}

/// Only member 3 prepares slot 1 in view 0. The others commit another batch in a later view.
pub(crate) fn a_later_view_has_replaced_a_batch() -> Verdict {
    let mut world = world();
    world.submit(id(0));
    let is_early = |flight: &InFlight| matches!(flight.message(), Message::Vote(signed) if signed.statement.view() == Some(View::ZERO));
    run_until(
        &mut world,
        |flight| flight.to == id(3) || !is_early(flight),
        |world| world.status(3).prepared.get() == 1,
    );
    world.cut.insert(id(3));
    let keep = |flight: &InFlight| !is_early(flight) && !is_vote(flight, StatementKind::Attest);
    run_until(&mut world, keep, |world| world.status(1).executed.get() == 1);
    cut_and_keep(world, &[3, 1])
}

/// Member 3 has a new store. Slot 1 admits it, so the epoch ends with slot 2. Slots 1 to 3 are
/// prepared, and none is committed.
pub(crate) fn a_recovery_is_prepared(kept: &[u16]) -> Verdict {
    let mut world = world();
    world.cluster.crash(id(3));
    world.cluster.replace_store(id(3));
    world.cluster.start(id(3));
    let asked = world.cluster.recover(id(3));
    world.governance_call(id(0), &asked);
    for slot in 1..=3 {
        let keep = |flight: &InFlight| !is_vote(flight, StatementKind::Commit);
        run_until(&mut world, keep, |world| (0..3).all(|member| world.status(member).prepared.get() >= slot));
        world.submit(id(0));
    }
    cut_and_keep(world, kept)
}

/// Member 3 comes back from an old copy of its disk, and finds that out.
pub(crate) fn a_survivor_has_lost_votes() -> Verdict {
    let mut world = world();
    world.cluster.checkers.faulty.insert(id(3));
    world.cluster.back_up(id(3));
    world.submit(id(0));
    world.until("the write is answered", Duration::from_secs(1), |world| world.answered == 1);
    world.cluster.crash(id(3));
    world.cluster.damage(id(3), DiskFault::Old);
    world.cluster.start(id(3));
    world.until("member 3 is a learner", Duration::from_secs(1), |world| {
        world.status(3).phase == Phase::Learner
    });
    cut_and_keep(world, &[0, 3])
}

#[test]
fn o2_the_logs_give_the_committed_blocks_and_no_void_ones() {
    assert_eq!(only_logs_prove_the_last_block(), Ok((1, false)));
    assert_eq!(a_later_view_has_replaced_a_batch(), Ok((1, false)));
    assert_eq!(a_recovery_is_prepared(&[0, 1]), Ok((2, false)));
}

#[test]
fn o3_stores_that_may_lack_votes_do_not_rule_out_a_loss() {
    assert_eq!(a_recovery_is_prepared(&[0, 3]), Ok((2, true)));
    assert_eq!(a_recovery_is_prepared(&[0]), Ok((2, true)));
    assert_eq!(a_survivor_has_lost_votes(), Ok((1, true)));
}
