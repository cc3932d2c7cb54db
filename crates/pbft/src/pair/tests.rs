use crate::testing::{Cluster, id, members, parameters, transaction};
use crate::{Input, PairState, Phase, Report, Verdict};
use quorate_types::{Digest, Epoch, Message, Notice, Record, Seq, StatementKind};
use std::time::Duration;

const PRIMARY: u16 = 0;
const STANDBY: u16 = 1;
const STEP: Duration = Duration::from_millis(10);

fn cold() -> Cluster {
    Cluster::of(members(2).with_standby(true), parameters())
}

fn pair() -> Cluster {
    let mut pair = cold();
    assert!(pair.run_until(timeout() / 2, |pair| state(pair, PRIMARY) == PairState::InStep));
    pair
}

fn timeout() -> Duration {
    parameters().view_timeout()
}

fn state(pair: &Cluster, member: u16) -> PairState {
    pair.status(member).pair.expect("a pair").state
}

fn certified(pair: &Cluster) -> u64 {
    pair.status(PRIMARY).certified.get()
}

fn reported(pair: &Cluster, member: u16, wanted: impl Fn(&Report) -> bool) -> usize {
    pair.nodes[usize::from(member)].reports.iter().filter(|report| wanted(report)).count()
}

fn lost_votes(pair: &Cluster) -> bool {
    reported(pair, PRIMARY, |report| *report == Report::Amnesia) > 0
}

fn write(pair: &mut Cluster, numbers: std::ops::Range<u64>) {
    for number in numbers {
        pair.request(PRIMARY, transaction(1, number));
        pair.deliver_all();
    }
}

/// Lets `time` pass while no message arrives.
fn cut_for(pair: &mut Cluster, time: Duration) {
    for _ in 0..time.as_millis() / STEP.as_millis() {
        pair.queue.clear();
        pair.advance(STEP);
    }
    pair.queue.clear();
}

/// The STORED that names the primary's block `height`.
fn stored(pair: &Cluster, height: u64) -> Message {
    let header = pair.nodes[0].blocks[usize::try_from(height).expect("small") - 1].1;
    Message::Notice(Notice::Stored { epoch: Epoch::ZERO, height: Seq::new(height), header })
}

/// A pair whose primary has just restarted from a copy of its disk. The copy has block 1, and the
/// standby `ahead` blocks more.
fn outdated(ahead: u64) -> Cluster {
    let mut pair = pair();
    write(&mut pair, 0..1);
    let node = &pair.nodes[0];
    let copy = (node.log.clone(), node.blocks.clone(), node.certificates.clone());
    write(&mut pair, 1..1 + ahead);
    pair.crash(PRIMARY);
    let node = &mut pair.nodes[0];
    (node.log, node.blocks, node.certificates) = copy;
    pair.start(PRIMARY);
    pair
}

#[test]
fn the_standby_forwards_and_stores_but_signs_nothing() {
    let mut pair = pair();
    for number in 0..9 {
        pair.request(STANDBY, transaction(1, number));
        pair.deliver_all();
    }
    let standby = pair.status(STANDBY);
    assert_eq!((standby.certified.get(), standby.local_checkpoint.get()), (9, 8));
    assert_eq!((standby.phase, standby.may_serve_read_index), (Phase::Normal, false));
    assert_eq!((state(&pair, PRIMARY), state(&pair, STANDBY)), (PairState::InStep, PairState::Following));
    assert!(pair.sent.iter().all(|signed| signed.signer == id(PRIMARY)));
    assert!(!pair.nodes[0].log.durable.iter().any(|record| matches!(record, Record::Reserved(_))));
    pair.assert_safe();
}

#[test]
fn attests_and_checkpoints_wait_for_a_matching_stored() {
    let mut pair = pair();
    (0..5).for_each(|number| pair.request(PRIMARY, transaction(1, number)));
    assert_eq!((pair.executed(PRIMARY), certified(&pair)), (5, 0));
    let other = Notice::Stored { epoch: Epoch::ZERO, height: Seq::new(5), header: Digest([9; 32]) };
    let _ = pair.hand(STANDBY, PRIMARY, Message::Notice(other));
    assert_eq!(certified(&pair), 0);
    let _ = pair.hand(STANDBY, PRIMARY, stored(&pair, 3));
    assert_eq!((certified(&pair), pair.status(PRIMARY).stable_checkpoint.get()), (3, 0));
    let _ = pair.hand(STANDBY, PRIMARY, stored(&pair, 4));
    assert_eq!((certified(&pair), pair.status(PRIMARY).stable_checkpoint.get()), (4, 4));
    assert_eq!(state(&pair, PRIMARY), PairState::InStep);
    let _ = pair.hand(STANDBY, PRIMARY, stored(&pair, 1));
    assert_eq!(state(&pair, PRIMARY), PairState::Alone, "only the latest STORED counts");
}

#[test]
fn a_standby_that_executes_first_releases_each_block_in_turn() {
    let mut pair = pair();
    pair.held = Some(std::collections::VecDeque::new());
    write(&mut pair, 0..3);
    let held = pair.held.as_mut().expect("held");
    let own: Vec<_> = held.iter().filter(|(member, ..)| *member == PRIMARY).cloned().collect();
    held.retain(|(member, ..)| *member == STANDBY);
    (0..3).for_each(|_| pair.execute_next());
    pair.deliver_all();
    pair.held = Some(own.into());
    for height in 1..=3 {
        pair.execute_next();
        assert_eq!(certified(&pair), height);
    }
}

#[test]
fn the_primary_goes_on_alone_after_a_view_timeout_and_forgives_once_per_cap() {
    let mut pair = pair();
    for number in 0..2 {
        pair.request(PRIMARY, transaction(1, number));
        cut_for(&mut pair, timeout() - STEP);
        assert_eq!((certified(&pair), state(&pair, PRIMARY)), (number, PairState::InStep));
        cut_for(&mut pair, STEP);
        assert_eq!((certified(&pair), state(&pair, PRIMARY)), (number + 1, PairState::Alone));
        let is_back = pair.run_until(timeout() * 2, |pair| state(pair, PRIMARY) == PairState::InStep);
        assert_eq!(is_back, number == 0);
    }
    assert!(
        pair.run_until(parameters().view_timeout_max(), |pair| state(pair, PRIMARY) == PairState::InStep)
    );
    assert_eq!(pair.status(PRIMARY).view.get(), 0);
}

#[test]
fn a_standby_that_lags_by_many_blocks_but_little_time_is_awaited_again() {
    let mut pair = cold();
    cut_for(&mut pair, timeout());
    let awaited =
        |pair: &Cluster| reported(pair, PRIMARY, |report| matches!(report, Report::AwaitsStandby { .. }));
    for (round, pause) in [(1, timeout()), (2, timeout()), (3, STEP), (4, STEP)] {
        assert_eq!(awaited(&pair), usize::from(round == 4), "round {round}");
        (round * 10 - 10..round * 10).for_each(|number| pair.request(PRIMARY, transaction(1, number)));
        cut_for(&mut pair, pause);
        let _ = pair.hand(STANDBY, PRIMARY, stored(&pair, (round * 10 - 10).max(1)));
    }
}

#[test]
fn both_members_of_an_idle_pair_notice_a_cut() {
    let mut pair = pair();
    assert!(!pair.run_until(timeout() * 10, |pair| {
        (state(pair, PRIMARY), state(pair, STANDBY)) != (PairState::InStep, PairState::Following)
    }));
    cut_for(&mut pair, timeout() * 3);
    assert_eq!((state(&pair, PRIMARY), state(&pair, STANDBY)), (PairState::Alone, PairState::PrimaryAway));
    assert!(pair.run_until(timeout() * 2, |pair| state(pair, PRIMARY) == PairState::InStep));
    assert_eq!(pair.input(STANDBY, Input::PrimarySilent), Verdict::Accepted);
    assert_eq!(state(&pair, STANDBY), PairState::PrimaryAway);
}

#[test]
fn a_restarted_primary_keeps_its_view_and_needs_no_standby() {
    let mut pair = pair();
    write(&mut pair, 0..2);
    pair.crash(STANDBY);
    pair.crash(PRIMARY);
    pair.start(PRIMARY);
    cut_for(&mut pair, timeout() - STEP);
    assert_eq!(pair.status(PRIMARY).phase, Phase::Starting);
    cut_for(&mut pair, STEP);
    write(&mut pair, 2..20);
    assert_eq!((certified(&pair), state(&pair, PRIMARY)), (20, PairState::Alone));
    pair.start(STANDBY);
    assert!(pair.run_until(timeout() * 5, |pair| state(pair, PRIMARY) == PairState::InStep));
    assert!(!lost_votes(&pair));
    assert!(pair.sent.iter().all(|signed| signed.statement.kind() != StatementKind::ViewChange));
    pair.assert_safe();
}

#[test]
fn a_restart_releases_no_block_that_the_standby_lacks() {
    let mut pair = pair();
    (0..4).for_each(|number| pair.request(PRIMARY, transaction(1, number)));
    pair.queue.clear();
    pair.crash(PRIMARY);
    pair.start(PRIMARY);
    let _ = pair.input(STANDBY, Input::PeerConnected { peer: id(PRIMARY) });
    pair.deliver_if(|_, _, message| matches!(message, Message::Notice(_)));
    let status = pair.status(PRIMARY);
    assert_eq!(
        (status.phase, status.certified, status.stable_checkpoint),
        (Phase::Normal, Seq::ZERO, Seq::ZERO)
    );
    assert!(pair.run_until(timeout() / 2, |pair| pair.status(PRIMARY).stable_checkpoint.get() == 4));
}

#[test]
fn each_kind_of_message_reveals_an_outdated_primary() {
    type Kind = fn(&Message) -> bool;
    let kinds: [(u64, Kind); 5] = [
        (1, |message| matches!(message, Message::Notice(Notice::Status(_)))),
        (1, |message| matches!(message, Message::Notice(Notice::Stored { .. }))),
        (1, |message| matches!(message, Message::Notice(Notice::HelloReply(_)))),
        (1, |message| matches!(message, Message::CommitCertificate(_))),
        (5, |message| matches!(message, Message::BlockCertificate(_))),
    ];
    for (index, (ahead, kind)) in kinds.into_iter().enumerate() {
        let mut pair = outdated(ahead);
        pair.advance(STEP * 3);
        let _ = pair.input(STANDBY, Input::PeerConnected { peer: id(PRIMARY) });
        let _ = pair.input(PRIMARY, Input::PeerConnected { peer: id(STANDBY) });
        pair.deliver_if(|from, _, message| from == id(PRIMARY) || kind(message));
        assert!(lost_votes(&pair), "kind {index}");
        pair.request(PRIMARY, transaction(2, 0));
        assert!(!pair.run_until(timeout() * 3, |pair| pair.executed(PRIMARY) > 1 + ahead));
        assert_eq!(pair.status(PRIMARY).phase, Phase::Learner);
        pair.assert_safe();
    }
}

#[test]
fn a_late_answer_to_hello_reveals_a_fork() {
    let mut pair = outdated(1);
    cut_for(&mut pair, timeout());
    pair.request(PRIMARY, transaction(2, 0));
    pair.queue.clear();
    assert_eq!((pair.executed(PRIMARY), pair.executed(STANDBY), lost_votes(&pair)), (2, 2, false));
    assert!(pair.run_until(timeout() * 2, lost_votes));
}

#[test]
fn a_standby_in_a_later_epoch_shows_lost_votes_unless_the_primary_ended_its_own() {
    for has_ended in [false, true] {
        let mut pair = pair();
        pair.change = has_ended.then_some((Seq::new(1), Seq::new(4)));
        write(&mut pair, 0..1);
        let later = Notice::Stored { epoch: Epoch::new(1), height: Seq::new(4), header: Digest::ZERO };
        let _ = pair.hand(STANDBY, PRIMARY, Message::Notice(later));
        assert_eq!(lost_votes(&pair), !has_ended);
        assert!(!pair.status(PRIMARY).may_serve_read_index);
    }
}

#[test]
fn a_closing_epoch_is_filled_at_once_and_handed_over_only_after_stored() {
    for stays in [false, true] {
        let mut pair = pair();
        pair.change = Some((Seq::new(1), Seq::new(4)));
        pair.request(PRIMARY, transaction(1, 0));
        assert_eq!((pair.executed(PRIMARY), state(&pair, PRIMARY)), (4, PairState::HandingOver));
        cut_for(&mut pair, parameters().view_timeout_max() * 2);
        assert_eq!((certified(&pair), pair.nodes[0].closed.len()), (4, 0));
        let _ = if stays {
            pair.input(PRIMARY, Input::StaysPrimary)
        } else {
            pair.hand(STANDBY, PRIMARY, stored(&pair, 4))
        };
        assert_eq!(pair.nodes[0].closed, [Seq::new(4)]);
    }
}

#[test]
fn a_standby_with_other_results_halts_and_the_primary_goes_on() {
    let mut pair = pair();
    pair.compute_otherwise(&[STANDBY]);
    write(&mut pair, 0..1);
    assert_eq!(certified(&pair), 0);
    assert!(pair.run_until(timeout(), |pair| certified(pair) == 1));
    assert_eq!(pair.status(STANDBY).phase, Phase::Halted);
    assert!(!pair.run_until(timeout() * 10, |pair| state(pair, PRIMARY) != PairState::Alone));
}

#[test]
fn the_standby_reports_a_clock_that_is_ahead_once_and_follows() {
    let mut pair = pair();
    let ahead_ms = parameters().max_clock_skew_ms + 1;
    for number in 0..2 {
        pair.now.wall.0 += ahead_ms;
        pair.request(PRIMARY, transaction(1, number));
        pair.now.wall.0 -= ahead_ms;
        pair.deliver_all();
    }
    assert_eq!(certified(&pair), 2);
    assert_eq!(reported(&pair, STANDBY, |report| matches!(report, Report::PrimaryClockAhead { .. })), 1);
    assert!(pair.nodes[1].reports.contains(&Report::PrimaryClockAhead { seq: Seq::new(1), ahead_ms }));
}

#[test]
fn a_restarted_standby_gets_its_blocks_back_from_its_log_alone() {
    let mut pair = pair();
    write(&mut pair, 0..3);
    pair.crash(PRIMARY);
    pair.crash(STANDBY);
    pair.nodes[1].blocks.clear();
    pair.nodes[1].certificates.clear();
    pair.start(STANDBY);
    assert!(pair.run_until(timeout(), |pair| pair.executed(STANDBY) == 3));
    pair.assert_safe();
}

#[test]
fn p4_a_standby_that_stores_block_after_block_stays_in_step() {
    let mut pair = pair();
    (0..3).for_each(|number| pair.request(PRIMARY, transaction(1, number)));
    // The link carries one proposal in two thirds of the view timeout.
    let sent = pair.queue.iter().map(|(.., message)| message.clone());
    let is_vote = |_, _, message: &Message| crate::Class::of(message) == crate::Class::Votes;
    for proposal in Vec::from_iter(sent.filter(|message| matches!(message, Message::Proposal(_)))) {
        pair.deliver_if(is_vote);
        pair.advance(timeout() * 2 / 3);
        let _ = pair.hand(PRIMARY, STANDBY, proposal);
    }
    pair.deliver_if(is_vote);
    assert_eq!(
        (certified(&pair), reported(&pair, PRIMARY, |report| matches!(report, Report::Alone { .. }))),
        (3, 0)
    );
}
