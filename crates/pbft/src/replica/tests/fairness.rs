//! What a member or a client can gain by sending requests: no view change, and no cover for censorship.

use crate::testing::{Cluster, id, members, sized, transaction};
use crate::{Class, ExecutedSlot, Ignored, Input, Report, Tuning, Verdict};
use quorate_crypto::HashedTransaction;
use quorate_types::{
    Digest, LedgerTime, Message, Notice, Parameters, PendingWork, Seq, SignedTransaction, TransactionId, View,
};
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
fn v12_each_request_is_timed_from_when_it_was_forwarded() {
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
fn r3_a_large_proposal_goes_out_again_only_after_a_barrier() {
    let mut cluster = Cluster::tuned(members(4), Parameters::default(), Tuning::default());
    cluster.deliver_all();
    cluster.request(0, sized(1, 0, 100_000));
    let (mut copies, mut barrier) = (0, None);
    // Nothing on the stream of proposals arrives, for now.
    let mut step = |cluster: &mut Cluster| {
        cluster.advance(Duration::from_millis(100));
        while let Some((from, to, message)) = cluster.queue.pop_front() {
            match message {
                Message::Proposal(_) => copies += usize::from(to == id(1)),
                Message::Notice(Notice::Ping { number }) if to == id(1) => barrier = Some(number),
                _ if Class::of(&message) == Class::Votes => _ = cluster.hand(from.get(), to.get(), message),
                _ => {}
            }
        }
        (copies, barrier)
    };
    let (before, barrier) = (0..15).map(|_| step(&mut cluster)).max().unwrap();
    let _ = cluster.hand(1, 0, Message::Notice(Notice::Pong { number: barrier.unwrap() }));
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
fn v12_a_busy_primary_that_passes_over_a_members_requests_falls_within_3_s() {
    let mut cluster = Cluster::new(4);
    cluster.request(2, transaction(2, 0));
    let mut rounds = 0;
    while cluster.status(1).view == View::ZERO {
        assert!(rounds < 60, "the primary still leads");
        // Each batch is above the minimum window, which excuses the primary.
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
    // A primary that answers no barrier still gets requests.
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
        costs: Vec::new(),
        pending_work: PendingWork { obligation: None, closes: None },
    };
    let _ = cluster.input(1, Input::Executed(all_void));
    cluster.request(1, transaction(1, 200));
    assert!(cluster.queue.iter().any(|(.., message)| matches!(message, Message::Forward(_))));
}

const STEP_MS: u64 = 5;
/// What a block takes beside its costly requests.
const BLOCK_MS: u64 = 10;
const COSTLY_BYTES: usize = 5_000;

fn cost(signed: &SignedTransaction) -> u32 {
    if signed.transaction.payload.len() == COSTLY_BYTES { 180_000 } else { 50 }
}

/// A key that keeps requests open, and a light one that writes beside it.
#[derive(Clone, Copy, Debug)]
struct Neighbours {
    members: u16,
    /// The gateway of each request that the costly key keeps open.
    open: &'static [u16],
    /// One in this many of its requests is costly.
    every: u64,
    /// How long a costly request takes.
    takes_ms: u64,
    /// The light key's gateway, and its pause between writes.
    light: Option<(u16, u64)>,
    seconds: u64,
}

const FIVE_OPEN: Neighbours =
    Neighbours { members: 4, open: &[1; 5], every: 1, takes_ms: 180, light: None, seconds: 12 };

impl Neighbours {
    /// Returns the light key's median wait after the first second, and the percentage of the time that costly
    /// requests took. Checks that nobody has complained of the primary.
    fn run(self) -> (u64, u64) {
        let mut cluster = Cluster::tuned(members(self.members), Parameters::default(), Tuning::default());
        cluster.deliver_all();
        cluster.held = Some(Default::default());
        cluster.cost = cost;
        let send = |cluster: &mut Cluster, gateway: u16, signed: SignedTransaction| {
            cluster.request(gateway, signed.clone());
            HashedTransaction::new(signed).id()
        };
        let waits_at = |cluster: &Cluster, gateway: u16, id: &TransactionId| {
            cluster.nodes[usize::from(gateway)].replica.as_ref().unwrap().has_request(id)
        };
        let (mut open, mut number) = (vec![None::<TransactionId>; self.open.len()], 0_u64);
        let (mut write, mut next_write, mut waits) = (None::<(TransactionId, u64)>, 0, Vec::new());
        let (mut worked, mut costly_ms) = (vec![0_u64; self.members.into()], 0);
        for now in (0..self.seconds * 1_000 / STEP_MS).map(|step| step * STEP_MS) {
            for (&gateway, id) in self.open.iter().zip(&mut open) {
                if !id.is_some_and(|id| waits_at(&cluster, gateway, &id)) {
                    let bytes = if number.is_multiple_of(self.every) { COSTLY_BYTES } else { 4 };
                    *id = Some(send(&mut cluster, gateway, sized(1, number, bytes)));
                    number += 1;
                }
            }
            if let Some((gateway, pause)) = self.light {
                if let Some((_, since)) = write.take_if(|(id, _)| !waits_at(&cluster, gateway, id)) {
                    waits.extend((since >= 1_000).then_some(now - since));
                    next_write = now + pause;
                }
                if write.is_none() && now >= next_write {
                    write = Some((send(&mut cluster, gateway, transaction(2, now)), now));
                }
            }
            cluster.deliver_all();
            cluster.advance(Duration::from_millis(STEP_MS));
            for (member, worked) in (0_u16..).zip(&mut worked) {
                let Some((.., batch)) = cluster.held.iter().flatten().find(|(of, ..)| *of == member) else {
                    continue;
                };
                let all = batch.iter().flat_map(|batch| &batch.batch().transactions);
                let needed = self.takes_ms * all.filter(|one| cost(one) > 50).count() as u64;
                *worked += STEP_MS;
                if *worked >= BLOCK_MS + needed {
                    (*worked, costly_ms) = (0, costly_ms + needed);
                    cluster.execute_next_at(member);
                }
            }
        }
        for (member, node) in (0..).zip(&cluster.nodes) {
            let suspects = node.reports.iter().any(|report| matches!(report, Report::Suspects { .. }));
            assert!(!suspects && cluster.status(member).bad_service.is_none(), "{self:?}");
        }
        waits.sort_unstable();
        assert_eq!(waits.len() > 3, self.light.is_some(), "{self:?}");
        let median = waits.get(waits.len() / 2).copied().unwrap_or(0);
        let percent = costly_ms / u64::from(self.members) / (10 * self.seconds);
        println!("{self:?}: median {median} ms, costly {percent} %");
        (median, percent)
    }
}

#[test]
fn c6_a_light_key_keeps_its_median_beside_a_costly_one() {
    let beside = |gateway, pause| Neighbours { light: Some((gateway, pause)), ..FIVE_OPEN };
    let (alone, _) = Neighbours { open: &[], ..beside(1, 200) }.run();
    let cases = [
        Neighbours { members: 1, open: &[0; 5], ..beside(0, 0) },
        Neighbours { members: 1, open: &[0; 5], seconds: 30, ..beside(0, 1_000) },
        beside(1, 100),
        beside(2, 100),
        // These pauses are as long as an average rest.
        Neighbours { open: &[0; 5], seconds: 30, ..beside(2, 700) },
        Neighbours { members: 1, open: &[0; 5], seconds: 30, ..beside(0, 800) },
        Neighbours { open: &[0, 1, 2, 3, 0, 1, 2, 3], ..beside(2, 200) },
        Neighbours { every: 2, ..beside(2, 200) },
        Neighbours { every: 20, ..beside(1, 200) },
        Neighbours { takes_ms: 25, ..beside(2, 200) },
        Neighbours { takes_ms: 430, seconds: 20, ..beside(2, 200) },
    ];
    for (case, (median, percent)) in cases.map(|case| (case, case.run())) {
        assert!(median <= 2 * alone, "{case:?}: {median} ms, and {alone} ms alone");
        assert!((5..40).contains(&percent), "{case:?}: the costly key got {percent} %");
    }
}

#[test]
fn c6_a_costly_key_alone_keeps_the_execution_busy() {
    let single = Neighbours { members: 1, open: &[0; 5], ..FIVE_OPEN };
    for case in [single, FIVE_OPEN, Neighbours { every: 2, ..FIVE_OPEN }] {
        assert!(case.run().1 >= 88, "{case:?}");
    }
}

#[test]
fn v14_a_costly_key_does_not_depose_a_correct_primary() {
    let case = Neighbours { takes_ms: 700, seconds: 40, ..FIVE_OPEN };
    assert!(case.run().1 >= 90);
}
