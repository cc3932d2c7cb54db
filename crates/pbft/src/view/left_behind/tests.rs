use super::INTERVAL_TIMEOUTS;
use crate::outbox::Outbox;
use crate::testing::{Cluster, id, parameters, transaction};
use quorate_types::{Message, Notice, Now, ReplicaId, Status, Suspicion, View};
use std::time::Duration;

/// A cluster in view 1, whose members have all received the NEW-VIEW if `opens` says so.
fn after_a_restart(opens: impl Fn(ReplicaId) -> bool) -> Cluster {
    let mut cluster = Cluster::new(4);
    cluster.request(1, transaction(1, 0));
    cluster.deliver_all();
    cluster.crash(0);
    cluster.start(0);
    for _ in 0..30 {
        cluster.deliver_if(|_, to, message| opens(to) || !matches!(message, Message::NewView(_)));
        cluster.advance(Duration::from_millis(100));
    }
    cluster
}

/// Tells `to` a STATUS of `from`, after `change`.
fn claim(cluster: &mut Cluster, from: u16, to: u16, change: impl Fn(&mut Status)) {
    let mut status =
        cluster.nodes[usize::from(from)].replica.as_ref().expect("the replica runs").own_status();
    change(&mut status);
    let _ = cluster.hand(from, to, Message::Notice(Notice::Status(status)));
}

/// Returns a cluster in which member 3 waits alone in view 2. Only it has heard two members suspect view 1.
fn one_left_behind() -> Cluster {
    let mut cluster = after_a_restart(|_| true);
    for from in [0, 2] {
        claim(&mut cluster, from, 3, |status| status.suspicion = Some(Suspicion::Slow));
    }
    cluster.deliver_all();
    assert_eq!([2, 3].map(|member| cluster.status(member).view.get()), [1, 2]);
    cluster
}

fn all_vote_in(cluster: &Cluster, view: u64) -> bool {
    (0..4).map(|member| cluster.status(member)).all(|status| status.active && status.view == View::new(view))
}

#[test]
fn v13_a_member_left_behind_votes_again_after_the_longest_timeout() {
    let mut cluster = one_left_behind();
    let longest = parameters().view_timeout_max();
    cluster.request(1, transaction(1, 1));
    let others = |cluster: &Cluster| (0..3).all(|member| cluster.status(member).view == View::new(1));
    assert!(!cluster.run_until(longest - Duration::from_secs(1), |cluster| !others(cluster)), "not at once");
    assert!((0..4).all(|member| cluster.executed(member) == 2), "the others go on meanwhile");
    assert!(!cluster.status(3).active);
    assert!(cluster.run_until(longest, |cluster| all_vote_in(cluster, 2)));
    assert!((0..4).all(|member| cluster.status(member).view_timeout_ms == 1_000));
    cluster.assert_safe();
}

/// A faulty member keeps claiming that it is waiting in the next view. After the first few claims,
/// a correct replica must only rarely ask for a view change on its behalf.
#[test]
fn v13_a_member_that_always_waits_changes_views_seldom() {
    let mut cluster = one_left_behind();
    let waiting = cluster.nodes[3].replica.as_ref().expect("the replica runs").own_status();
    let (start, longest) = (cluster.now, parameters().view_timeout_max());
    let replica = cluster.nodes[2].replica.as_mut().expect("the replica runs");
    let mut suspected = Vec::new();
    for round in 0..=3 * INTERVAL_TIMEOUTS {
        let now = Now { monotonic: start.monotonic.plus(longest * round), ..start };
        replica.note_left_behind(now, id(3), &waiting, &mut Outbox::new());
        if replica.view.suspicion().is_some() {
            replica.view.withdraw_suspicion();
            suspected.push(round);
        }
    }
    assert_eq!(suspected, [1, 2, 3, 4, 1 + INTERVAL_TIMEOUTS, 1 + 2 * INTERVAL_TIMEOUTS]);
}

#[test]
fn v13_a_member_that_has_caught_up_causes_no_view_change() {
    let mut cluster = one_left_behind();
    let mut status = cluster.nodes[3].replica.as_ref().expect("the replica runs").own_status();
    let later = cluster.now.monotonic.plus(parameters().view_timeout_max());
    let (now, later) = (cluster.now, Now { monotonic: later, ..cluster.now });
    let replica = cluster.nodes[2].replica.as_mut().expect("the replica runs");
    let mut out = Outbox::new();
    replica.note_left_behind(now, id(3), &status, &mut out);
    replica.note_left_behind(later, id(3), &status, &mut out);
    assert_eq!(replica.view.suspicion(), Some(Suspicion::LeftBehind));
    assert!(!replica.doubts_primary());
    status.view = View::new(1);
    replica.note_left_behind(later, id(3), &status, &mut out);
    assert_eq!(replica.view.suspicion(), None);
}

#[test]
fn v13_an_unsigned_claim_to_wait_changes_neither_view_nor_timeout() {
    let mut cluster = Cluster::new(4);
    for _ in 0..30 {
        for to in 0..3 {
            claim(&mut cluster, 3, to, |status| (status.view, status.active) = (View::new(1), false));
        }
        cluster.advance(Duration::from_secs(1));
        cluster.deliver_if(|from, _, _| from != id(3));
    }
    assert!(all_vote_in(&cluster, 0));
    assert!((0..3).all(|member| cluster.status(member).view_timeout_ms == 1_000));
}

#[test]
fn v6_a_replica_whose_new_view_is_late_doubles_once_and_waits_for_it() {
    let mut cluster = after_a_restart(|to| to != id(3));
    let status = cluster.status(3);
    assert_eq!(
        (status.view.get(), status.suspicion, status.view_timeout_ms),
        (1, Some(Suspicion::RequestTimeout), 2_000)
    );
    assert!(cluster.run_until(Duration::from_secs(1), |cluster| all_vote_in(cluster, 1)));
    assert!((0..4).all(|member| !cluster.status(member).doubted), "the peers have forgotten the suspicion");
}
