use crate::testing::{Cluster, id, members, parameters, signed, sized, transaction};
use crate::{Report, Signal, Tuning, ViewChangeReason};
use quorate_crypto::HashedBatch;
use quorate_types::{
    Batch, LedgerTime, Message, Notice, Parameters, Proposal, ReplicaId, Seq, Statement, Status, Suspicion,
    View,
};
use std::sync::Arc;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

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

/// A cluster in which member 3 waits alone in view 2. Only it has heard two members suspect view 1.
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
    let running = cluster.nodes.iter().filter(|node| node.replica.is_some());
    running.map(|node| node.status()).all(|status| status.active && status.view == View::new(view))
}

fn reasons(cluster: &Cluster, member: usize) -> Vec<ViewChangeReason> {
    let reason = |report: &Report| match report {
        Report::ViewChangeStarted { reason, .. } => Some(*reason),
        _ => None,
    };
    cluster.nodes[member].reports.iter().filter_map(reason).collect()
}

/// Writes once a second at `gateway`. Returns the second in which each view began there, and its number.
fn write_for(cluster: &mut Cluster, gateway: u16, seconds: u64) -> Vec<(u64, u64)> {
    let mut views = Vec::new();
    for second in 1..=seconds {
        let (view, executed) = (cluster.status(gateway).view, cluster.executed(gateway));
        cluster.request(gateway, transaction(1, cluster.now.wall.0));
        cluster.run_until(SECOND, |_| false);
        assert!(cluster.executed(gateway) > executed, "the write of second {second} waits");
        views.extend(Some((second, cluster.status(gateway).view.get())).filter(|(_, now)| *now > view.get()));
    }
    views
}

fn cluster_of(n: u16, checkpoint_every: u64, term: Option<u64>) -> Cluster {
    let parameters = Parameters { checkpoint_every, window: 2 * checkpoint_every, ..parameters() };
    let tuning = Tuning { gather_requests: 0, term: term.map(Duration::from_secs), ..Tuning::default() };
    let mut cluster = Cluster::tuned(members(n), parameters, tuning);
    cluster.deliver_all();
    cluster
}

#[test]
fn v15_a_primary_leaves_at_a_checkpoint_after_100_s_or_else_after_120_s() {
    for (checkpoint_every, ends) in [(8, 104), (128, 120)] {
        let mut cluster = cluster_of(4, checkpoint_every, None);
        assert_eq!(write_for(&mut cluster, 2, 125), [(ends, 1)]);
        assert!((0..4).all(|member| reasons(&cluster, member) == [ViewChangeReason::Term]));
        cluster.assert_safe();
    }
}

#[test]
fn v15_a_rotation_between_checkpoints_has_time_to_repeat_its_slots() {
    let mut cluster = cluster_of(4, 128, None);
    assert_eq!(write_for(&mut cluster, 2, 120), [(120, 1)]);
    cluster.request(2, transaction(2, 0));
    let suspects = |cluster: &mut Cluster| {
        cluster.deliver_if(|_, _, message| !matches!(message, Message::Vote(_)));
        cluster.advance(SECOND / 10);
        cluster.status(2).suspicion.is_some()
    };
    let steps = (0..100).take_while(|_| !suspects(&mut cluster)).count();
    assert!((40..55).contains(&steps), "{steps}");
}

#[test]
fn v15_an_idle_ledger_keeps_its_view() {
    let mut cluster = Cluster::new(4);
    write_for(&mut cluster, 1, 1);
    for _ in 0..600 {
        cluster.advance(SECOND);
        cluster.deliver_all();
        assert!((0..4).all(|member| cluster.status(member).suspicion.is_none()));
    }
    assert!(all_vote_in(&cluster, 0));
}

#[test]
fn v15_a_single_member_has_no_term() {
    assert_eq!(write_for(&mut cluster_of(1, 4, Some(2)), 0, 10), []);
}

#[test]
fn v15_a_doubled_timeout_recovers_although_no_term_has_enough_blocks() {
    let mut cluster = cluster_of(4, 16, Some(6));
    cluster.nodes[2].replica.as_mut().unwrap().double_timeout();
    assert!(write_for(&mut cluster, 2, 20).len() >= 3);
    assert_eq!(cluster.status(2).view_timeout_ms, 1_000);
}

/// The test plays the primary. It proposes once in 1.9 s, and announces a large proposal as its excuse (R4).
#[test]
fn v15_a_primary_that_delays_every_write_leads_for_one_term() {
    let mut cluster = Cluster::tuned(members(4), Parameters::default(), Tuning::default());
    cluster.deliver_all();
    let began = cluster.now.monotonic;
    write_for(&mut cluster, 1, 3);
    cluster.crash(0);
    let tell = |cluster: &mut Cluster, message: Message| {
        cluster.queue.extend((1..4).map(|to| (id(0), id(to), message.clone())));
    };
    let (view, mut seq, mut forwarded) = (View::ZERO, Seq::new(3), Vec::new());
    for step in 0..6_500 {
        if cluster.status(2).view > view {
            break;
        }
        if step % 95 == 0 {
            seq = seq.next();
            let transactions = std::mem::take(&mut forwarded);
            let batch = Arc::new(Batch { time: LedgerTime(cluster.now.wall.0), transactions });
            let digest = HashedBatch::new(batch.clone()).digest();
            let pre_prepare = signed(0, Statement::PrePrepare { view, seq, digest });
            tell(&mut cluster, Message::Proposal(Proposal { pre_prepare, batch }));
            tell(&mut cluster, Signal::Coming { view: 0, seq: seq.next(), bytes: 256 << 10 }.message());
            cluster.deliver_all();
            cluster.request(1, sized(1, seq.get(), 128));
        }
        while let Some((from, to, message)) = cluster.queue.pop_front() {
            match message {
                Message::Forward(requests) if to == id(0) => forwarded = requests,
                message => _ = cluster.hand(from.get(), to.get(), message),
            }
        }
        cluster.advance(Duration::from_millis(20));
    }
    assert_eq!(cluster.now.monotonic.since(began).as_secs(), 122);
    assert!(cluster.run_until(SECOND, |cluster| all_vote_in(cluster, 1)));
    assert_eq!(
        (reasons(&cluster, 2), cluster.status(2).view_timeout_ms),
        (vec![ViewChangeReason::Term], 1_000)
    );
}

#[test]
fn v16_members_that_are_down_or_only_learn_are_skipped_without_a_timeout() {
    for learns in [false, true] {
        let mut cluster = cluster_of(7, 128, Some(6));
        for member in [1, 2] {
            cluster.crash(member);
            cluster.nodes[usize::from(member)].may_vote = false;
            learns.then(|| cluster.start(member));
        }
        let views = write_for(&mut cluster, 4, 8);
        assert_eq!(views.last().map(|(_, view)| *view), Some(3));
        let [term, skipped] = [ViewChangeReason::Term, ViewChangeReason::Skipped];
        assert_eq!(
            (reasons(&cluster, 4), cluster.status(4).view_timeout_ms),
            (vec![term, skipped, skipped], 1_000)
        );
    }
}

#[test]
fn v16_a_member_that_had_nothing_to_sign_is_awaited() {
    let mut cluster = Cluster::new(4);
    write_for(&mut cluster, 2, 1);
    // A node drops the ATTESTs that it no longer needs, so member 1 signs nothing after the block.
    cluster.request(2, transaction(2, 0));
    cluster.deliver_if(|from, _, message| match message {
        Message::Vote(signed) if from == id(1) => matches!(signed.statement, Statement::Prepare { .. }),
        _ => true,
    });
    cluster.run_until(10 * SECOND, |_| false);
    cluster.crash(0);
    cluster.start(0);
    for _ in 0..5 {
        while let Some(next) = cluster.queue.iter().position(|(_, to, _)| *to != id(1)) {
            cluster.deliver_at(next);
        }
        cluster.advance(SECOND / 10);
    }
    assert_eq!(cluster.status(2).view_changes, 3);
    cluster.deliver_all();
    assert!(all_vote_in(&cluster, 1));
}

fn with_decliners(decliners: &[usize]) -> Cluster {
    let tuning = Tuning { gather_requests: 0, term: Some(6 * SECOND), ..Tuning::default() };
    let mut cluster = Cluster::tuned(members(4), Parameters::default(), tuning);
    for member in decliners {
        cluster.nodes[*member].replica.as_mut().unwrap().config.tuning.declines_to_lead = true;
    }
    cluster.deliver_all();
    cluster
}

#[test]
fn v16_a_member_that_declines_never_leads() {
    let mut cluster = with_decliners(&[0, 2]);
    assert!(all_vote_in(&cluster, 1));
    let views = write_for(&mut cluster, 2, 20);
    assert_eq!(Vec::from_iter(views.iter().map(|(_, view)| *view)), [3, 5, 7]);
    assert!(reasons(&cluster, 3)[1..].iter().all(|reason| reason.is_planned()));
}

#[test]
fn v16_a_ledger_works_although_all_members_decline() {
    assert!(write_for(&mut with_decliners(&[0, 1, 2, 3]), 2, 20).len() >= 3);
}

#[test]
fn v13_a_member_left_behind_votes_again_after_a_term_even_without_writes() {
    let mut cluster = one_left_behind();
    assert!(!cluster.run_until(99 * SECOND, |cluster| cluster.status(1).view.get() > 1));
    assert!(cluster.run_until(22 * SECOND, |cluster| all_vote_in(cluster, 2)));
    assert!((0..4).all(|member| cluster.status(member).view_timeout_ms == 1_000));
}

#[test]
fn v13_a_member_left_behind_votes_again_when_a_quorum_needs_it() {
    let mut cluster = one_left_behind();
    cluster.crash(0);
    cluster.request(2, transaction(1, 1));
    assert!(cluster.run_until(SECOND * 11 / 10, |cluster| cluster.executed(3) == 2));
}

#[test]
fn v13_a_withdrawn_suspicion_that_a_member_has_counted_is_renewed() {
    let mut cluster = after_a_restart(|_| true);
    let mut out = crate::Outbox::new();
    let replica = cluster.nodes[2].replica.as_mut().unwrap();
    replica.suspect(Suspicion::Silence, &mut out);
    replica.withdraw_suspicion(&mut out);
    for from in [0, 2] {
        claim(&mut cluster, from, 3, |status| status.suspicion = Some(Suspicion::Silence));
    }
    cluster.deliver_all();
    assert!(all_vote_in(&cluster, 2));
}

#[test]
fn v13_an_unsigned_claim_to_wait_starts_no_term() {
    let mut cluster = cluster_of(4, 4, Some(6));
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

#[test]
fn v6_a_primary_that_was_kept_behind_gets_time_to_fetch_its_batches() {
    let mut cluster = Cluster::new(4);
    let withholds = |_: ReplicaId, to: ReplicaId, message: &Message| {
        to != id(1) || !matches!(message, Message::Proposal(_) | Message::Batch(_) | Message::Block(_))
    };
    cluster.request(2, sized(1, 0, 200_000));
    cluster.deliver_if(withholds);
    cluster.crash(0);
    cluster.start(0);
    for _ in 0..20 {
        cluster.deliver_if(withholds);
        cluster.advance(SECOND / 10);
    }
    assert_eq!((cluster.executed(2), cluster.status(2).active), (1, false));
    assert!(cluster.run_until(SECOND / 2, |cluster| all_vote_in(cluster, 1)));
}
