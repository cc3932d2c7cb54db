//! Tests in which a member misses certificates, checkpoints or proposals, and gets them later (M8,
//! K2, R1, V10).

use crate::Verdict;
use crate::testing::{Cluster, id, signed, sized, transaction};
use quorate_crypto::{HashedBatch, HashedTransaction};
use quorate_types::{
    CheckpointProof, Digest, LedgerTime, Message, Notice, Parameters, Proposal, Record, Seq, Statement,
    StatementKind, View,
};
use std::time::Duration;

/// Whether `message` is an ATTEST for block `height` or contains that block's certificate.
fn attests(message: &Message, height: u64) -> bool {
    match message {
        Message::Vote(signed) => {
            signed.statement.kind() == StatementKind::Attest
                && signed.statement.seq() == Some(Seq::new(height))
        }
        Message::BlockCertificate(certificate) => certificate.height.get() == height,
        Message::Block(block) => block.block.header.height.get() == height,
        _ => false,
    }
}

#[test]
fn m8_a_certificate_of_a_checkpoint_certifies_its_block() {
    let mut cluster = Cluster::new(4);
    let checkpoint_4 = |message: &Message| {
        matches!(message, Message::Vote(signed)
            if signed.statement.kind() == StatementKind::Checkpoint && signed.statement.seq() == Some(Seq::new(4)))
    };
    for number in 0..8 {
        cluster.request(1, transaction(1, number));
        // Member 3 misses the CHECKPOINTs for block 4, so its first stable checkpoint is block 8.
        // The other members get those CHECKPOINTs, and thus a checkpoint certificate for block 4.
        cluster.deliver_if(|_, to, message| !(attests(message, 4) || to == id(3) && checkpoint_4(message)));
    }
    assert_eq!((cluster.status(3).local_checkpoint.get(), cluster.status(3).certified.get()), (8, 3));
    for member in 0..3 {
        assert_eq!(
            cluster.status(member).certified.get(),
            8,
            "the checkpoint's certificate proves the block"
        );
        cluster.crash(member);
        cluster.start(member);
    }
    let done = cluster.run_until(Duration::from_secs(5), |cluster| cluster.status(3).certified.get() == 8);
    assert!(done, "{:?}", cluster.status(3));
    cluster.assert_safe();
}

#[test]
fn m8_a_missing_certificate_does_not_hold_up_later_blocks() {
    let mut cluster = Cluster::new(4);
    let far = quorate_types::limits::RECENT_BLOCKS as u64;
    for number in 0..far + 40 {
        cluster.request(1, transaction(1, number));
        cluster.deliver_if(|_, to, message| !(to == id(3) && attests(message, 2)));
    }
    assert_eq!(cluster.executed(3), far + 40);
    assert_eq!(cluster.status(3).certified.get(), far + 40);
    let sizes: Vec<_> = cluster.nodes[3].replica.as_ref().expect("running").sizes().collect();
    assert!(sizes.iter().all(|size| size.1 <= size.2), "{sizes:?}");
    cluster.assert_safe();
}

#[test]
fn m8_a_block_that_never_gets_a_certificate_does_not_keep_an_idle_ledger_asking() {
    let mut cluster = Cluster::new(4);
    let run = |cluster: &mut Cluster, steps: u32| {
        for _ in 0..steps {
            cluster.deliver_if(|_, _, message| !attests(message, 2));
            cluster.advance(Duration::from_millis(100));
        }
    };
    for number in 0..3 {
        cluster.request(1, transaction(1, number));
        run(&mut cluster, 1);
    }
    run(&mut cluster, 5);
    assert_eq!(cluster.status(3).certified.get(), 1, "the certificate may still come");
    run(&mut cluster, 15);
    for node in &cluster.nodes {
        assert_eq!(node.status().certified.get(), 3);
        assert!(!node.replica.as_ref().expect("running").something_missing(cluster.now));
    }
}

/// A replica that lacks one block's certificate keeps the certificates of earlier and later blocks
/// in memory. Checks that the number of kept certificates stays within the bound that
/// `Replica::sizes` reports.
#[test]
fn m8_certificates_stay_bounded_while_one_is_missing() {
    let mut cluster = Cluster::new(4);
    let far = quorate_types::limits::RECENT_BLOCKS as u64;
    // Block `missing` must not be a checkpoint. Otherwise the CHECKPOINT votes, which this test
    // delivers, would certify the block.
    let missing = far - 21;
    for number in 0..missing + far - 40 {
        cluster.request(1, transaction(1, number));
        cluster.deliver_if(|_, to, message| !(to == id(3) && attests(message, missing)));
    }
    assert_eq!(cluster.status(3).certified.get(), missing - 1, "member 3 still waits for the certificate");
    let replica = cluster.nodes[3].replica.as_ref().expect("running");
    let sizes: Vec<_> = replica.sizes().collect();
    assert!(sizes.iter().all(|size| size.1 <= size.2), "{sizes:?}");
    let oldest = replica.attestations.certificates.keys().next().expect("some are kept");
    assert!(oldest.get() <= missing, "certificates that peers may lack are kept: {oldest}");
    cluster.assert_safe();
}

/// K2, R1: a replica restarts from a log that holds its own CHECKPOINT vote, followed by the
/// certificate for the same checkpoint. After replaying the log, the replica must treat the
/// checkpoint as stable and stop collecting votes for it.
#[test]
fn k2_a_restart_forgets_checkpoints_that_were_proven() {
    let mut cluster = Cluster::new(4);
    for number in 0..4 {
        cluster.request(0, transaction(1, number));
        cluster.deliver_all();
    }
    // The replica has already truncated its log at the local checkpoint. Put the CHECKPOINT and its
    // certificate back, to recreate the log as it was before the truncation.
    let checkpoint = signed(3, Statement::Checkpoint { seq: Seq::new(4), header: Digest([9; 32]) });
    let log = &mut cluster.nodes[3].log.durable;
    let Record::Anchor { epoch, view, active, stable_checkpoint: CheckpointProof::Checkpoint(proof), .. } =
        log[0].clone()
    else {
        panic!("checkpoint 4 is stable: {log:?}")
    };
    let (stable_checkpoint, local_checkpoint) = (CheckpointProof::Genesis, CheckpointProof::Genesis);
    let uncut = [
        Record::Anchor { epoch, view, active, stable_checkpoint, local_checkpoint },
        Record::Vote(checkpoint),
        Record::StableCheckpoint(proof),
    ];
    log.splice(..1, uncut);
    cluster.crash(3);
    cluster.start(3);
    let replica = cluster.nodes[3].replica.as_ref().expect("the replica runs");
    assert_eq!((replica.status().stable_checkpoint, replica.checkpoints.tallies.len()), (Seq::new(4), 0));
}

/// R1: a small FETCH can trigger a large answer. A replica therefore limits how many bytes a peer
/// can obtain by flooding it with FETCHes.
#[test]
fn r1_answers_to_fetches_are_bounded() {
    let mut cluster = Cluster::new(4);
    cluster.request(0, transaction(1, 0));
    let (seq, digest) = cluster
        .sent
        .iter()
        .find_map(|signed| match signed.statement {
            Statement::PrePrepare { seq, digest, .. } => Some((seq, digest)),
            _ => None,
        })
        .expect("a proposal was made");
    cluster.queue.clear();
    let fetch = || Message::Notice(quorate_types::Notice::Fetch(quorate_types::Fetch::Batch { seq, digest }));
    let budget = crate::Tuning::default().repair_bytes;
    let mut given = 0;
    for _ in 0..1_000_000 {
        if cluster.hand(3, 0, fetch()) == Verdict::Ignored(crate::Ignored::OverBudget) {
            break;
        }
        let (_, _, answer) = cluster.queue.pop_front().expect("an answer");
        let Message::Batch(batch) = answer else { panic!("{answer:?}") };
        given += batch.size();
    }
    assert!((budget..budget + 10_000).contains(&given), "{given} of {budget}");
    assert_eq!(cluster.hand(2, 0, fetch()), Verdict::Accepted, "each peer has its own budget");
    cluster.advance(Duration::from_millis(100));
    assert_eq!(cluster.hand(3, 0, fetch()), Verdict::Accepted, "the budget is new in the next interval");
}

/// Returns a cluster in which members 0 to 2 have executed every slot of the window, while member 3
/// has received nothing. The CHECKPOINTs of the primary are lost, so no checkpoint becomes stable
/// at members 1 and 2.
fn window_filled_without_one() -> Cluster {
    let mut cluster = Cluster::new(4);
    let checkpoint = |message: &Message| matches!(message, Message::Vote(signed) if signed.statement.kind() == StatementKind::Checkpoint);
    for number in 0..8 {
        cluster.request(1, transaction(1, number));
        cluster.deliver_if(|from, to, message| to != id(3) && !(from == id(0) && checkpoint(message)));
    }
    cluster
}

/// Members 0 to 2 have executed every slot of the window. Then member 0, the primary, crashes
/// permanently, and members 1 and 2 restart. After that, members 1 and 2 hold a prepared
/// certificate for each committed slot, but no commit certificate. To move the window, they need a
/// CHECKPOINT from member 3. But member 3 has received no proposal, so members 1 and 2 must first
/// resend the proposals to member 3.
#[test]
fn r1_executed_slots_reach_a_member_after_their_primary_died() {
    let mut cluster = window_filled_without_one();
    assert_eq!(
        (cluster.executed(1), cluster.executed(3), cluster.status(1).local_checkpoint.get()),
        (8, 0, 0)
    );
    cluster.crash(0);
    for member in [1, 2] {
        cluster.crash(member);
        cluster.start(member);
    }
    let done =
        cluster.run_until(Duration::from_secs(30), |cluster| cluster.status(3).local_checkpoint.get() == 8);
    assert!(done, "{:?}", cluster.status(3));
    cluster.request(1, transaction(1, 8));
    let done = cluster.run_until(Duration::from_secs(30), |cluster| cluster.executed(3) > 8);
    assert!(done, "{:?}", cluster.status(3));
    cluster.assert_safe();
}

/// Members 1 and 2 have executed a full window, and need a CHECKPOINT from member 3 to move it.
/// Before it crashed, the faulty primary sent member 3 a conflicting proposal for the first slot.
/// Member 3 can vote for the batch that the others executed only after a NEW-VIEW re-proposes that
/// batch. A view change is therefore needed, and members 1 and 2 must suspect the view although
/// they have executed every slot.
#[test]
fn v10_a_window_that_stays_full_ends_the_view() {
    let mut cluster = window_filled_without_one();
    let other = HashedBatch::of(LedgerTime(0), Vec::new());
    let statement = Statement::PrePrepare { view: View::ZERO, seq: Seq::new(1), digest: other.digest() };
    let lie = Proposal { pre_prepare: signed(0, statement), batch: other.batch().clone() };
    let _ = cluster.hand(0, 3, Message::Proposal(lie));
    cluster.crash(0);
    for member in [1, 2] {
        cluster.crash(member);
        cluster.start(member);
    }
    cluster.run_until(Duration::from_secs(1), |_| false);
    cluster.request(1, transaction(1, 8));
    let done = cluster.run_until(Duration::from_secs(120), |cluster| cluster.executed(3) > 8);
    assert!(done, "{:?} {:?}", cluster.status(1), cluster.status(3));
    cluster.assert_safe();
}

#[test]
fn n2_proposals_for_far_slots_fill_only_a_part_of_the_pool() {
    let mut cluster = Cluster::cold(4, Parameters::default());
    cluster.deliver_all();
    let mut propose = |seq: u64| {
        let requests = (0..4).map(|index| HashedTransaction::new(sized(9, 4 * seq + index, 250_000)));
        let batch = HashedBatch::of(LedgerTime(0), requests.collect());
        let statement =
            Statement::PrePrepare { view: View::ZERO, seq: Seq::new(seq), digest: batch.digest() };
        let proposal = Proposal { pre_prepare: signed(0, statement), batch: batch.batch().clone() };
        cluster.hand(0, 1, Message::Proposal(proposal)) == Verdict::Accepted
    };
    assert_eq!((100..120).filter(|seq| propose(*seq)).count(), 17);
    assert!(propose(8), "a slot that a correct primary may use");
}

/// Members 0 to 2 have certified three blocks, and their restart has lost the commit certificates. No quorum is left.
#[test]
fn t1_a_learner_fetches_the_last_blocks_without_a_quorum() {
    let mut cluster = Cluster::new(4);
    cluster.crash(3);
    for number in 0..3 {
        cluster.request(1, transaction(1, number));
        cluster.deliver_all();
    }
    (0..3).for_each(|member| cluster.crash(member));
    cluster.nodes[3].may_vote = false;
    [0, 1, 3].into_iter().for_each(|member| cluster.start(member));
    assert!(cluster.run_until(Duration::from_secs(3), |cluster| cluster.executed(3) == 3));
}

#[test]
fn t1_peers_that_claim_blocks_and_send_none_get_only_their_turns() {
    let mut cluster = Cluster::new(7);
    let mut ahead = cluster.nodes[5].replica.as_ref().expect("the replica runs").own_status();
    ahead.local_checkpoint = Seq::new(4);
    let mut asked = Vec::new();
    for _ in 0..300 {
        // Each correct peer has the blocks too, but the liar that was not asked last always speaks last.
        for from in [1, 2, 3, if asked.last() == Some(&5) { 6 } else { 5 }] {
            let _ = cluster.hand(from, 4, Message::Notice(Notice::Status(ahead.clone())));
        }
        cluster.advance(Duration::from_millis(10));
        let fetches = cluster
            .queue
            .drain(..)
            .filter(|(.., message)| matches!(message, Message::Notice(Notice::Fetch(_))));
        asked.extend(fetches.map(|(_, to, _)| to.get()));
    }
    asked.dedup();
    assert_eq!(asked[..5], [1, 2, 3, 5, 6]);
}
