use crate::testing::{Cluster, id, parameters, signed, transaction};
use crate::{Input, Phase, Verdict};
use quorate_types::{Digest, Message, NewView, Seq, Statement, StatementKind, View, ViewTimeouts};
use std::sync::Arc;
use std::time::Duration;

mod fairness;
mod repair;
mod reservations;
mod slow_execution;

#[test]
fn n1_to_n9_one_request_is_executed_and_certified_by_all() {
    for n in [1, 2, 3, 4, 5, 6, 7] {
        let mut cluster = Cluster::new(n);
        cluster.request(n - 1, transaction(1, 0));
        cluster.deliver_all();
        for member in 0..n {
            assert_eq!(cluster.executed(member), 1, "n={n} member {member}");
            assert_eq!(cluster.status(member).certified.get(), 1, "n={n} member {member}");
            assert_eq!(cluster.status(member).pool_requests, 0);
        }
        cluster.assert_safe();
    }
}

#[test]
fn k1_to_k3_checkpoints_become_stable_and_truncate_the_log() {
    let mut cluster = Cluster::new(4);
    for number in 0..40 {
        cluster.request(1, transaction(1, number));
        cluster.deliver_all();
    }
    for member in 0..4 {
        let status = cluster.status(member);
        assert_eq!(
            (status.executed.get(), status.local_checkpoint.get(), status.stable_checkpoint.get()),
            (40, 40, 40)
        );
        assert!(cluster.nodes[usize::from(member)].log.durable.len() < 20);
    }
    cluster.assert_safe();
}

#[test]
fn v1_to_v8_a_dead_primary_is_replaced() {
    let mut cluster = Cluster::new(4);
    cluster.request(1, transaction(1, 0));
    cluster.deliver_all();
    cluster.crash(0);
    cluster.request(1, transaction(1, 1));
    let done = cluster.run_until(Duration::from_secs(5), |cluster| {
        (1..4).all(|member| cluster.executed(member) == 2 && cluster.status(member).certified.get() == 2)
    });
    assert!(done, "{:?}", cluster.status(1));
    assert_eq!(cluster.status(1).view.get(), 1);
    cluster.start(0);
    cluster.request(2, transaction(1, 2));
    let done = cluster
        .run_until(Duration::from_secs(5), |cluster| (0..4).all(|member| cluster.executed(member) == 3));
    assert!(done, "{:?}", cluster.status(0));
    cluster.assert_safe();
}

#[test]
fn a_power_cut_at_all_members_loses_nothing() {
    let mut cluster = Cluster::new(4);
    for number in 0..6 {
        cluster.request(1, transaction(1, number));
        cluster.deliver_all();
    }
    for member in 0..4 {
        cluster.crash(member);
    }
    for member in 0..4 {
        // Simulate a power cut that loses the last blocks, while their batches survive in the log.
        // This can happen because a host writes the log first and the blocks later.
        cluster.nodes[usize::from(member)].blocks.truncate(4);
        cluster.nodes[usize::from(member)].certificates.clear();
        cluster.start(member);
    }
    let done = cluster.run_until(Duration::from_secs(20), |cluster| {
        (0..4).all(|member| cluster.executed(member) == 6 && cluster.status(member).certified.get() == 6)
    });
    assert!(done, "{:?} {:?}", cluster.status(0), cluster.status(1));
    cluster.assert_safe();
}

/// Members 0 to 2 commit a request, while member 3 receives nothing about it. Then a power cut
/// stops all members, and the primary (member 0) never returns. The other three must execute the
/// request without the client's help. A client that already got its answer will not submit the
/// request again, and may even send further requests that depend on it.
#[test]
fn v10_requests_prepared_before_a_power_cut_are_executed() {
    let mut cluster = Cluster::new(4);
    cluster.request(0, transaction(1, 0));
    cluster.deliver_if(|_, to, message| to != id(3) && !matches!(message, Message::Forward(_)));
    for member in 0..4 {
        cluster.crash(member);
        cluster.nodes[usize::from(member)].blocks.clear();
        cluster.nodes[usize::from(member)].certificates.clear();
    }
    for member in 1..4 {
        cluster.start(member);
    }
    let done = cluster
        .run_until(Duration::from_secs(20), |cluster| (1..4).all(|member| cluster.executed(member) == 1));
    assert!(done, "{:?}", cluster.status(1));
    cluster.assert_safe();
}

#[test]
fn v7_a_new_primary_records_fetched_batches_before_the_new_view() {
    let mut cluster = Cluster::new(4);
    cluster.request(0, transaction(1, 0));
    cluster.deliver_if(|_, to, message| {
        to != id(1) && !matches!(message, Message::Vote(own) if own.statement.kind() == StatementKind::Commit)
    });
    cluster.crash(0);
    // Drop every proposal that is sent to member 1, the new primary, so that it has to fetch the
    // batch.
    for _ in 0..2_000 {
        if cluster.status(1).view == View::new(1) {
            break;
        }
        cluster.deliver_if(|_, to, message| to != id(1) || !matches!(message, Message::Proposal(_)));
        cluster.advance(Duration::from_millis(10));
    }
    let done = cluster.run_until(Duration::from_secs(20), |cluster| {
        (1..4).all(|member| cluster.executed(member) == 1 && cluster.status(member).view == View::new(1))
    });
    assert!(done, "{:?}", cluster.status(1));
    let records = &cluster.nodes[1].log.durable;
    let first =
        |wanted: fn(&quorate_types::Record) -> bool| records.iter().position(wanted).expect("recorded");
    let batch = first(|record| matches!(record, quorate_types::Record::Batch(_)));
    let new_view = first(|record| matches!(record, quorate_types::Record::NewView(_)));
    assert!(batch < new_view, "a crash that keeps the NEW-VIEW also keeps the batch");
}

#[test]
fn t1_a_replica_beyond_the_window_catches_up_by_blocks() {
    let mut cluster = Cluster::new(4);
    for number in 0..60 {
        cluster.request(1, transaction(1, number));
        cluster.deliver_if(|_, to, _| to != id(3));
    }
    assert_eq!(cluster.executed(3), 0);
    let done = cluster.run_until(Duration::from_secs(10), |cluster| {
        cluster.executed(3) == 60 && cluster.status(3).local_checkpoint.get() == 60
    });
    assert!(done, "{:?}", cluster.status(3));
    cluster.assert_safe();
}

/// A small random number generator. Its seed determines the order of events in a test run.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }
}

/// Delivers messages in random order, loses and repeats some, and crashes and restarts members.
/// Then all faults end, and all members must execute one final request.
fn run_schedule(seed: u64) {
    let mut random = Random(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) + 1);
    let n = 4 + u16::try_from(random.below(4)).expect("small");
    let mut cluster = Cluster::cold(n, parameters());
    let loss = random.below(25);
    let mut number = 0;
    for _ in 0..600 {
        match random.below(100) {
            0..70 if !cluster.queue.is_empty() => {
                let index = usize::try_from(random.below(cluster.queue.len().min(20) as u64)).expect("small");
                if random.below(100) < loss {
                    cluster.queue.remove(index);
                } else {
                    if random.below(100) < 5 {
                        let again = cluster.queue[index].clone();
                        cluster.queue.push_back(again);
                    }
                    cluster.deliver_at(index);
                }
            }
            70..80 if number < 30 => {
                let member = u16::try_from(random.below(u64::from(n))).expect("small");
                cluster.request(member, transaction(1, number));
                number += 1;
            }
            80..82 => {
                let member = u16::try_from(random.below(u64::from(n))).expect("small");
                let down = cluster.nodes.iter().filter(|node| node.replica.is_none()).count();
                if cluster.nodes[usize::from(member)].replica.is_none() {
                    cluster.start(member);
                } else if down < usize::from((n - 1) / 3) {
                    cluster.crash(member);
                }
            }
            _ => cluster.advance(Duration::from_millis(random.below(120))),
        }
        if cluster.queue.len() > 3_000 {
            cluster.queue.truncate(1_500);
        }
    }
    for member in 0..n {
        if cluster.nodes[usize::from(member)].replica.is_none() {
            cluster.start(member);
        }
    }
    cluster.assert_safe();
    let last = transaction(2, 0);
    cluster.request(0, last.clone());
    let executed = |cluster: &Cluster, member: u16| {
        let blocks = &cluster.nodes[usize::from(member)].blocks;
        blocks
            .iter()
            .filter_map(|block| block.2.as_ref())
            .any(|batch| batch.batch().transactions.contains(&last))
    };
    let done =
        cluster.run_until(Duration::from_secs(60), |cluster| (0..n).all(|member| executed(cluster, member)));
    if !done {
        for member in 0..n {
            eprintln!("{member}: {:?}", cluster.status(member));
        }
        panic!("seed {seed}: no progress after healing");
    }
    cluster.assert_safe();
}

#[test]
fn random_schedules_are_safe_and_heal() {
    for seed in 0..150 {
        run_schedule(seed);
    }
}

#[test]
fn v11_a_loaded_fault_free_run_changes_no_view() {
    let mut cluster = Cluster::new(4);
    for number in 0..50 {
        cluster.request(u16::try_from(number % 4).expect("small"), transaction(1, number));
        cluster.deliver_all();
        cluster.advance(Duration::from_millis(30));
    }
    assert!((0..4).all(|member| cluster.status(member).view.get() == 0 && cluster.executed(member) == 50));
}

#[test]
fn n1_the_primary_sends_no_prepare() {
    let mut cluster = Cluster::new(4);
    cluster.request(0, transaction(1, 0));
    cluster.deliver_all();
    let own = cluster.sent.iter().filter(|signed| signed.signer == id(0));
    assert!(own.clone().any(|signed| signed.statement.kind() == StatementKind::PrePrepare));
    assert!(own.clone().all(|signed| signed.statement.kind() != StatementKind::Prepare));
}

#[test]
fn n4_votes_that_come_before_their_proposal_count() {
    let mut cluster = Cluster::new(4);
    cluster.request(0, transaction(1, 0));
    let late: Vec<_> = cluster.queue.iter().filter(|(_, to, _)| *to == id(3)).cloned().collect();
    cluster.queue.retain(|(_, to, _)| *to != id(3));
    cluster.deliver_all();
    for (from, to, message) in late {
        assert!(matches!(message, Message::Proposal(_)));
        let _ = cluster.hand(from.get(), to.get(), message);
    }
    cluster.deliver_all();
    assert_eq!(cluster.executed(3), 1);
}

/// A NEW-VIEW for `view`, signed by the primary of that view. It names VIEW-CHANGEs that do not
/// exist.
fn unfounded_new_view(view: u64) -> Message {
    let statement = signed(
        u16::try_from(view % 4).unwrap(),
        Statement::NewView {
            view: View::new(view),
            chosen: (0..3).map(|sender| (id(sender), Digest([9; 32]))).collect(),
            min: Seq::ZERO,
            proposals: Vec::new(),
        },
    );
    Message::NewView(Arc::new(NewView { statement, proposals: Vec::new(), view_changes: Vec::new() }))
}

#[test]
fn v8_a_new_view_of_a_distant_view_does_not_displace_the_pending_one() {
    let mut cluster = Cluster::new(4);
    let waiting = |cluster: &Cluster| {
        let pending = cluster.nodes[3].replica.as_ref().unwrap().view.pending_new_view();
        pending.map(|new_view| new_view.view().get())
    };
    let _ = cluster.hand(1, 3, unfounded_new_view(5));
    assert_eq!(waiting(&cluster), Some(5));
    let _ = cluster.hand(1, 3, unfounded_new_view(1));
    assert_eq!(waiting(&cluster), Some(1));
    let _ = cluster.hand(1, 3, unfounded_new_view(9));
    assert_eq!(waiting(&cluster), Some(1));
}

/// Sets up this scenario: member 3 holds a proposal from view 0 and is cut off during the view
/// change. In view 1, the others commit the null batch in the same slot. Member 3 learns of the
/// commit through the commit certificate. No member is faulty. Returns the commit certificate and
/// two delayed PREPAREs for the proposal from view 0.
fn decided_without_member_3(cluster: &mut Cluster) -> (Message, [Message; 2]) {
    cluster.request(0, transaction(1, 0));
    let to_3 = |_, to, message: &Message| to == id(3) && matches!(message, Message::Proposal(_));
    cluster.deliver_if(to_3);
    let own =
        cluster.sent.iter().find(|own| own.signer == id(3)).expect("member 3 prepared").statement.clone();
    let digest = quorate_crypto::null_batch_digest();
    let (view, seq) = (View::new(1), Seq::new(1));
    let commits = (0..3)
        .map(|member| (id(member), signed(member, Statement::Commit { view, seq, digest }).signature))
        .collect();
    let epoch = quorate_types::Epoch::ZERO;
    let decision = quorate_types::CommitCertificate { epoch, view, seq, digest, commits };
    let late = [1, 2].map(|member| Message::Vote(signed(member, own.clone())));
    (Message::CommitCertificate(decision), late)
}

#[test]
fn n9_late_prepares_of_an_earlier_view_are_no_contradiction() {
    let mut cluster = Cluster::new(4);
    let (decision, late) = decided_without_member_3(&mut cluster);
    assert_eq!(cluster.hand(0, 3, decision), Verdict::Accepted);
    assert_eq!(cluster.executed(3), 1);
    for (from, vote) in (1..).zip(late) {
        let _ = cluster.hand(from, 3, vote);
    }
    assert_eq!(cluster.status(3).phase, Phase::Normal, "a correct member does not halt");
    cluster.assert_safe();
}

#[test]
fn n9_no_commit_for_a_batch_prepared_before_another_was_executed() {
    let mut cluster = Cluster::new(4);
    let (decision, late) = decided_without_member_3(&mut cluster);
    cluster.crash(3);
    cluster.start(3);
    for (from, vote) in (1..).zip(late) {
        let _ = cluster.hand(from, 3, vote);
    }
    let _ = cluster.hand(0, 3, decision);
    assert_eq!((cluster.executed(3), cluster.status(3).phase), (1, Phase::Starting));
    cluster.deliver_if(|_, _, message| matches!(message, Message::Notice(_)));
    assert_eq!(cluster.status(3).phase, Phase::Normal);
    cluster.assert_safe();
}

/// A faulty primary sends two NEW-VIEWs for view 1, each built on the VIEW-CHANGEs of a different
/// set of members. One faulty member must not make a correct one halt.
#[test]
fn n9_a_second_new_view_for_the_view_of_a_commit_halts_nobody() {
    let mut cluster = Cluster::new(4);
    let (decision, _) = decided_without_member_3(&mut cluster);
    assert_eq!(cluster.hand(0, 3, decision), Verdict::Accepted);
    let (epoch, view, seq) = (quorate_types::Epoch::ZERO, View::ZERO, Seq::new(1));
    let own = cluster.sent.iter().find(|own| own.signer == id(3)).expect("member 3 prepared");
    let Statement::Prepare { digest, .. } = own.statement else { panic!("a PREPARE") };
    let by = |member: u16, statement| signed(member, statement).signature;
    let prepared = quorate_types::PreparedCertificate {
        epoch,
        view,
        seq,
        digest,
        proposal: by(0, Statement::PrePrepare { view, seq, digest }),
        prepares: [2, 3]
            .map(|member| (id(member), by(member, Statement::Prepare { view, seq, digest })))
            .into(),
    };
    let checkpoint_proof = quorate_types::CheckpointProof::Genesis;
    let view_changes: Vec<_> = [(0, Vec::new()), (1, Vec::new()), (2, vec![prepared])]
        .into_iter()
        .map(|(member, prepared)| {
            let statement = Statement::ViewChange {
                view: View::new(1),
                stable_checkpoint: Seq::ZERO,
                checkpoint_proof: quorate_crypto::checkpoint_proof_digest(&checkpoint_proof),
                prepared: quorate_crypto::prepared_set_digest(&prepared),
            };
            let statement = signed(member, statement);
            Arc::new(quorate_types::ViewChange {
                statement,
                checkpoint_proof: checkpoint_proof.clone(),
                prepared,
            })
        })
        .collect();
    let ledger = *crate::testing::members(4).ledger();
    let named = |own: &Arc<quorate_types::ViewChange>| {
        (own.statement.signer, quorate_crypto::view_change_digest(own, &ledger))
    };
    let statement = Statement::NewView {
        view: View::new(1),
        chosen: view_changes.iter().map(named).collect(),
        min: Seq::ZERO,
        proposals: vec![digest],
    };
    let proposals = vec![by(1, Statement::PrePrepare { view: View::new(1), seq, digest })];
    let new_view = NewView { statement: signed(1, statement), proposals, view_changes };
    let verdict = cluster.hand(1, 3, Message::NewView(Arc::new(new_view)));
    assert_eq!(verdict, Verdict::Ignored(crate::Ignored::Stale));
    assert_eq!(cluster.status(3).phase, Phase::Normal, "a correct member does not halt");
    assert_eq!(cluster.status(3).view, View::ZERO);
}

#[test]
fn n2_a_proposal_with_an_old_time_is_prepared_without_a_suspicion() {
    let mut cluster = Cluster::new(4);
    cluster.request(0, transaction(1, 0));
    cluster.now.wall = quorate_types::Wall(cluster.now.wall.0 + 60_000);
    cluster.deliver_if(|_, to, message| to == id(3) && matches!(message, Message::Proposal(_)));
    assert!(cluster.sent.iter().any(|own| own.signer == id(3)));
    assert_eq!(cluster.status(3).suspicion, None);
}

#[test]
fn a9_a_replica_takes_over_the_view_timeouts_of_the_ledger() {
    let timeouts = |first_ms, longest_ms| Input::ViewTimeouts(ViewTimeouts { first_ms, longest_ms });
    let mut cluster = Cluster::new(4);
    for member in 1..4 {
        let _ = cluster.input(member, timeouts(3_000, 12_000));
        assert_eq!(cluster.status(member).view_timeout_ms, 3_000);
    }
    // Check that the new timeouts apply: the view must not change during the first 2.5 s after the
    // primary crashes. With the timeouts from the genesis, it would change within 2 s.
    cluster.crash(0);
    cluster.request(1, transaction(1, 0));
    let left = |cluster: &Cluster| cluster.status(1).view > View::ZERO;
    assert!(!cluster.run_until(Duration::from_millis(2_500), left));
    assert!(cluster.run_until(Duration::from_millis(2_500), left));
    // Double the view timeout to 6 s, then change its configured minimum and maximum. The replica
    // must keep its current timeout, unless that lies outside the new limits.
    cluster.nodes[1].replica.as_mut().expect("it runs").double_timeout();
    for (range, expected) in [((1_000, 8_000), 6_000), ((1_000, 4_000), 4_000), ((5_000, 10_000), 5_000)] {
        let _ = cluster.input(1, timeouts(range.0, range.1));
        assert_eq!(cluster.status(1).view_timeout_ms, expected);
    }
}
