use super::{Monitor, Turnaround};
use crate::testing::{Cluster, id, sized, transaction};
use quorate_types::{Message, Monotonic, Suspicion, View};
use std::time::Duration;

/// The value of `Tuning::order_least`.
const ORDER_LEAST: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_secs(1);

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

#[test]
fn v12_the_limit_follows_the_measured_commit_times() {
    const ORDER_LEAST: Duration = Duration::from_millis(100);
    let mut turnaround = Turnaround::default();
    assert_eq!(turnaround.limit(ORDER_LEAST, TIMEOUT), None, "no commit was measured");
    turnaround.sample(ms(2));
    assert_eq!(turnaround.limit(ORDER_LEAST, TIMEOUT), None, "too few commits were measured");
    turnaround.sample(ms(2));
    assert_eq!(
        turnaround.limit(ORDER_LEAST, TIMEOUT),
        Some(ORDER_LEAST),
        "never below the time for collecting requests"
    );
    turnaround.sample(ms(50));
    assert_eq!(
        turnaround.limit(ORDER_LEAST, TIMEOUT),
        Some(ms(200)),
        "four times the worst recent commit time"
    );
    for _ in 0..100 {
        turnaround.sample(ms(30));
    }
    let bound = turnaround.limit(ORDER_LEAST, TIMEOUT).unwrap();
    assert!((ms(235)..ms(245)).contains(&bound), "eight times the usual commit time: {bound:?}");
    let mut monitor = Monitor { turnaround, ..Monitor::new(4, Monotonic::default()) };
    monitor.double_limit();
    assert_eq!(monitor.turnaround.limit(ORDER_LEAST, TIMEOUT), Some(2 * bound));
    monitor.halve_limit();
    let mut turnaround = monitor.turnaround;
    assert_eq!(turnaround.limit(ORDER_LEAST, TIMEOUT), Some(bound));
    turnaround.sample(ms(300));
    assert_eq!(turnaround.limit(ORDER_LEAST, TIMEOUT), None, "the request timer expires sooner");
}

/// Builds a cluster of four members and commits ten requests. Backups derive the primary's time
/// limit from measured commit times, so they need these commits before they can enforce the limit.
/// Commits take no time in these tests, so the limit is `ORDER_LEAST`.
fn experienced() -> Cluster {
    let mut cluster = Cluster::new(4);
    for number in 0..10 {
        cluster.request(1, transaction(1, number));
        cluster.deliver_all();
    }
    assert_eq!(cluster.executed(3), 10);
    cluster
}

/// Delivers all messages except the proposals of member 0, the first primary.
fn deliver_but_proposals(cluster: &mut Cluster) {
    cluster.deliver_if(|from, _, message| !(from == id(0) && matches!(message, Message::Proposal(_))));
}

#[test]
fn v12_a_slow_primary_is_replaced_long_before_the_request_timer() {
    let mut cluster = experienced();
    cluster.request(1, transaction(2, 0));
    cluster.request(2, transaction(3, 0));
    deliver_but_proposals(&mut cluster);
    cluster.advance(ORDER_LEAST - ms(1));
    deliver_but_proposals(&mut cluster);
    assert_eq!(cluster.status(1).suspicion, None);
    cluster.advance(ms(1));
    assert_eq!(cluster.status(1).suspicion, Some(Suspicion::Slow));
    deliver_but_proposals(&mut cluster);
    cluster.deliver_all();
    for member in 1..4 {
        assert_eq!((cluster.status(member).view, cluster.executed(member)), (View::new(1), 11), "{member}");
    }
    cluster.assert_safe();
}

/// Only one backup holds the request. That backup first suspects the primary, and then forwards the
/// request to all members. From then on, all members measure how long the primary lets the request
/// wait.
#[test]
fn v12_a_request_that_one_member_holds_is_forwarded_to_all() {
    let mut cluster = experienced();
    cluster.request(3, transaction(2, 0));
    deliver_but_proposals(&mut cluster);
    cluster.advance(ORDER_LEAST);
    deliver_but_proposals(&mut cluster);
    assert_eq!(cluster.status(3).suspicion, Some(Suspicion::Slow));
    assert_eq!((cluster.status(1).suspicion, cluster.status(1).pool_requests), (None, 1));
    cluster.advance(ORDER_LEAST);
    deliver_but_proposals(&mut cluster);
    assert!((1..4).all(|member| cluster.status(member).view == View::new(1)));
    cluster.assert_safe();
}

/// A backup suspects the primary because a proposal is overdue. If the proposal still arrives in
/// the same view, the backup withdraws its suspicion.
#[test]
fn v12_a_proposal_withdraws_the_suspicion() {
    let mut cluster = experienced();
    cluster.request(3, transaction(2, 0));
    // The primary receives the FORWARD, but the resulting proposal reaches the backups late.
    for (from, to, message) in std::mem::take(&mut cluster.queue) {
        let _ = cluster.hand(from.get(), to.get(), message);
    }
    let late = std::mem::take(&mut cluster.queue);
    assert!(!late.is_empty(), "the primary has proposed");
    cluster.advance(ORDER_LEAST);
    assert_eq!(cluster.status(3).suspicion, Some(Suspicion::Slow));
    cluster.queue.extend(late);
    cluster.deliver_all();
    assert!((0..4).all(|member| cluster.executed(member) == 11 && cluster.status(member).view == View::ZERO));
    assert_eq!(cluster.status(3).suspicion, None);
}

/// If the primary skips a slot, no slot above it can be executed. So members also measure how long
/// a skipped slot stays empty.
#[test]
fn v10_a_slot_passed_over_is_timed() {
    let mut cluster = experienced();
    cluster.request(1, transaction(2, 0));
    deliver_but_proposals(&mut cluster);
    cluster.request(1, transaction(2, 1));
    cluster.deliver_all();
    assert_eq!((cluster.executed(1), cluster.status(1).pool_requests), (10, 2));
    cluster.advance(ORDER_LEAST);
    assert_eq!(cluster.status(1).suspicion, None, "the proposal may have been lost");
    cluster.advance(TIMEOUT - ORDER_LEAST);
    assert_eq!(cluster.status(1).suspicion, Some(Suspicion::RequestTimeout), "slot 11 is missing");
}

/// The parameter `depth` limits the number of uncommitted proposals. No member may suspect a
/// primary that pauses at this limit.
#[test]
fn v12_a_primary_that_may_not_propose_is_not_timed() {
    let mut cluster = experienced();
    let depth = cluster.parameters.depth;
    for number in 0..=depth {
        cluster.request(1, transaction(2, number));
        // Deliver the proposals but not the votes, so that nothing is committed.
        cluster.deliver_if(|_, _, message| !matches!(message, Message::Vote(_)));
    }
    cluster.advance(ORDER_LEAST);
    assert_eq!(cluster.status(1).suspicion, None);
}

/// How long member 1 lets the primary ignore its request, while the primary orders others of `bytes` each.
fn patience(bytes: usize) -> Duration {
    let mut cluster = experienced();
    cluster.request(1, transaction(2, 0));
    let rounds = (0..200).find(|round| {
        cluster.request(0, sized(1, 20 + round, bytes));
        cluster.deliver_if(|_, _, message| !matches!(message, Message::Forward(_)));
        cluster.advance(ms(50));
        cluster.status(1).suspicion.is_some()
    });
    ms(50 * (rounds.expect("no excuse lasts for ever") + 1))
}

#[test]
fn v12_only_a_minimum_window_of_other_work_excuses_the_primary_and_only_until_the_members_turn() {
    assert_eq!((patience(100), patience(70_000)), (ORDER_LEAST, ms(1_200)));
}

#[test]
fn v12_a_primary_that_poses_as_slow_is_excused_until_the_members_turn() {
    let mut cluster = experienced();
    cluster.request(1, transaction(2, 0));
    let rounds = (1..99).find(|round| {
        cluster.request(0, sized(1, 20 + round, 70_000));
        // The proposal is out, and its votes take most of the round.
        for (from, to, message) in std::mem::take(&mut cluster.queue) {
            if !matches!(message, Message::Forward(_)) {
                let _ = cluster.hand(from.get(), to.get(), message);
            }
        }
        cluster.advance(ms(800));
        cluster.deliver_if(|_, _, message| !matches!(message, Message::Forward(_)));
        cluster.status(1).suspicion.is_some()
    });
    assert_eq!(rounds, Some(14));
}
