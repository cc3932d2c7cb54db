//! What a member or a client can gain by sending requests: no view change, and no cover for censorship.

use crate::testing::{Cluster, id, members, sized, transaction};
use crate::{Class, ExecutedSlot, Ignored, Input, Tuning, Verdict};
use quorate_types::{Digest, LedgerTime, Message, Notice, Parameters, PendingWork, Seq, View};
use std::time::Duration;

#[test]
fn c2_no_door_takes_a_request_that_backups_would_refuse() {
    let mut cluster = Cluster::cold(4, Parameters { max_transaction_bytes: 4_096, ..Parameters::default() });
    cluster.deliver_all();
    for member in 0..3 {
        let verdict = cluster.hand(3, member, Message::Forward(vec![sized(1, 0, 5_000)]));
        assert_eq!((verdict, cluster.status(member).pool_requests), (Verdict::Ignored(Ignored::Invalid), 0));
    }
}

#[test]
fn v12_each_request_is_timed_from_its_own_handover() {
    let mut cluster = Cluster::new(4);
    for backup in 1..4 {
        let _ =
            cluster.hand(0, backup, Message::Forward((0..50).map(|number| transaction(1, number)).collect()));
        cluster.request(backup, transaction(2, 0));
    }
    // The primary orders the older requests, each long before a view timeout has passed.
    for number in 0..4 {
        cluster.advance(Duration::from_millis(300));
        cluster.request(0, transaction(1, number));
        cluster.deliver_if(|_, to, message| to != id(0) || !matches!(message, Message::Forward(_)));
    }
    assert_eq!((cluster.status(1).view, cluster.status(1).pool_requests), (View::new(1), 0));
}

#[test]
fn r3_a_large_proposal_goes_out_again_only_after_a_fence() {
    let mut cluster = Cluster::tuned(members(4), Parameters::default(), Tuning::default());
    cluster.deliver_all();
    cluster.request(0, sized(1, 0, 100_000));
    let (mut copies, mut fence) = (0, None);
    // Nothing on the stream of proposals arrives, for now.
    let mut step = |cluster: &mut Cluster| {
        cluster.advance(Duration::from_millis(100));
        while let Some((from, to, message)) = cluster.queue.pop_front() {
            match message {
                Message::Proposal(_) => copies += usize::from(to == id(1)),
                Message::Notice(Notice::Ping { number }) if to == id(1) => fence = Some(number),
                _ if Class::of(&message) == Class::Votes => _ = cluster.hand(from.get(), to.get(), message),
                _ => {}
            }
        }
        (copies, fence)
    };
    let (before, fence) = (0..15).map(|_| step(&mut cluster)).max().unwrap();
    let _ = cluster.hand(1, 0, Message::Notice(Notice::Pong { number: fence.unwrap() }));
    let after = (0..5).map(|_| step(&mut cluster).0).max().unwrap();
    assert_eq!((before, after), (1, 2));
}

#[test]
fn n2_a_backup_on_a_slow_link_does_not_blame_the_primarys_clock() {
    let mut cluster = Cluster::new(4);
    cluster.request(0, transaction(1, 0));
    let is_proposal = |message: &Message| matches!(message, Message::Proposal(_));
    let (.., late) = cluster.queue.iter().find(|(.., message)| is_proposal(message)).unwrap().clone();
    cluster.deliver_if(|_, to, message| to != id(3) || !is_proposal(message));
    cluster.advance(Duration::from_secs(5));
    cluster.queue.clear();
    assert_eq!(cluster.hand(0, 3, late), Verdict::Accepted);
    let suspects = |message: &Message| matches!(message, Message::Notice(Notice::Status(status)) if status.suspicion.is_some());
    assert!(!cluster.queue.iter().any(|(.., message)| suspects(message)));
}

#[test]
fn v12_a_busy_primary_that_passes_over_a_lane_falls_within_3_s() {
    let mut cluster = Cluster::new(4);
    cluster.request(2, transaction(2, 0));
    let mut rounds = 0;
    while cluster.status(1).view == View::ZERO {
        assert!(rounds < 60, "the primary still leads");
        // Each batch is above the floor, which excuses the primary.
        cluster.request(0, sized(1, rounds, 70_000));
        cluster.deliver_if(|_, to, message| to != id(0) || !matches!(message, Message::Forward(_)));
        cluster.advance(Duration::from_millis(50));
        rounds += 1;
    }
    println!("the primary fell after {} ms", rounds * 50);
}

#[test]
fn c6_copies_that_another_gateway_delivers_first_do_not_pile_up_on_a_link() {
    let (mut cluster, mut on_the_link) = (Cluster::new(4), 0);
    for number in 0..20 {
        [1, 0].into_iter().for_each(|gateway| cluster.request(gateway, sized(1, number, 100_000)));
        // Nothing that member 1 forwards arrives, for now.
        on_the_link += cluster.queue.iter().filter(|(.., sent)| matches!(sent, Message::Forward(_))).count();
        cluster.deliver_if(|from, _, message| from != id(1) || Class::of(message) == Class::Votes);
        cluster.advance(Duration::from_millis(10));
    }
    assert_eq!((cluster.executed(1), on_the_link), (20, 1));
    // A primary that answers no fence still gets requests.
    cluster.request(1, transaction(2, 0));
    assert!(cluster.run_until(Duration::from_secs(1), |cluster| cluster.executed(1) == 21));
}

#[test]
fn c6_void_repeats_of_a_keys_requests_do_not_make_it_sit_out() {
    let mut cluster = Cluster::new(4);
    cluster.held = Some(Default::default());
    let repeats = (0..200).map(|number| transaction(1, number)).chain([transaction(2, 0)]);
    let _ = cluster.hand(3, 0, Message::Forward(repeats.collect()));
    cluster.deliver_all();
    let all_void = ExecutedSlot {
        seq: Seq::new(1),
        header_hash: Digest::ZERO,
        time: LedgerTime(0),
        consumed: Vec::new(),
        pending_work: PendingWork { obligation: None, closes: None },
    };
    let _ = cluster.input(1, Input::Executed(all_void));
    cluster.request(1, transaction(1, 200));
    assert!(cluster.queue.iter().any(|(.., message)| matches!(message, Message::Forward(_))));
}
