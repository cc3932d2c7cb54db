use crate::testing::{Cluster, id, members, parameters, signed, transaction};
use crate::verdict::{Ignored, Verdict};
use crate::{Input, Installed};
use quorate_crypto::Signer;
use quorate_types::{
    BlockCertificate, CertificateKind, CheckpointProof, Digest, Epoch, HelloReply, LedgerTime, Message,
    Notice, PendingWork, Record, ReplicaId, Seq, SignedStatement, Statement, StatementKind, View,
};
use std::collections::VecDeque;
use std::time::Duration;

/// The slot at which epoch 0 ends in these tests. It is also the height of the first checkpoint.
const LAST: Seq = Seq::new(4);

/// A cluster of four members in which block 3 changes the member set.
fn changing() -> Cluster {
    let mut cluster = Cluster::new(4);
    cluster.change = Some((Seq::new(3), LAST));
    cluster
}

/// Submits requests one after the other, so that each gets a slot of its own.
fn order(cluster: &mut Cluster, numbers: std::ops::Range<u64>) {
    for number in numbers {
        cluster.request(0, transaction(1, number));
        cluster.deliver_all();
    }
}

fn highest_decided(cluster: &Cluster, member: u16) -> u64 {
    let replica = cluster.nodes[usize::from(member)].replica.as_ref().expect("the replica runs");
    let decided = replica.slots.iter().filter(|(_, slot)| slot.committed.is_some());
    decided.map(|(seq, _)| seq.get()).max().unwrap_or(0)
}

#[test]
fn g2_nothing_above_the_last_slot_is_executed_or_voted_on() {
    let mut cluster = changing();
    order(&mut cluster, 0..8);
    for member in 0..4 {
        assert_eq!(cluster.executed(member), LAST.get());
        assert_eq!(cluster.nodes[usize::from(member)].closed, [LAST], "each member closes the epoch");
    }
    assert!(cluster.status(0).pool_requests > 0, "F1: unordered requests stay in the pool");
    let above =
        cluster.sent.iter().filter(|signed| signed.statement.seq().is_some_and(|seq| seq > LAST)).count();
    assert_eq!(above, 0);
    cluster.assert_safe();
}

#[test]
fn g2_slots_committed_before_the_change_was_known_are_void() {
    let mut cluster = changing();
    cluster.held = Some(VecDeque::new());
    order(&mut cluster, 0..8);
    assert!(
        highest_decided(&cluster, 2) > LAST.get(),
        "members committed slots above the end of the epoch, which they did not know"
    );
    let handed = |cluster: &Cluster| {
        let held = cluster.held.as_ref().expect("held");
        held.iter().filter(|(member, _, _)| *member == 2).map(|(_, seq, _)| *seq).max()
    };
    assert_eq!(
        handed(&cluster),
        Some(LAST),
        "no slot above the checkpoint is executed before the checkpoint"
    );
    for _ in 0..8 {
        cluster.execute_next();
        cluster.deliver_all();
    }
    for member in 0..4 {
        assert_eq!(cluster.executed(member), LAST.get());
        assert!(highest_decided(&cluster, member) <= LAST.get(), "void slots are not committed");
        assert_eq!(cluster.nodes[usize::from(member)].closed, [LAST]);
    }
    // V2: the replica must keep the batches that it prepared beyond the epoch's last slot, and list
    // them in its VIEW-CHANGEs. Another member may have committed one of these batches before
    // learning where the epoch ends. If VIEW-CHANGEs omitted the batch, a new view could put a
    // different one into the same slot.
    let prepared = |cluster: &Cluster| {
        let replica = cluster.nodes[2].replica.as_ref().expect("the replica runs");
        replica.slots.range(LAST.next()..).filter(|(_, slot)| slot.prepared.is_some()).count()
    };
    assert!(prepared(&cluster) > 0);
    cluster.crash(2);
    cluster.start(2);
    assert!(prepared(&cluster) > 0, "a restarted replica still has its prepared slots");
    let attested = cluster.sent.iter().filter(|signed| signed.statement.kind() == StatementKind::Attest);
    assert!(attested.clone().count() > 0);
    assert!(attested.filter_map(|signed| signed.statement.seq()).all(|seq| seq <= LAST));
}

#[test]
fn g2_execution_does_not_pause_if_no_epoch_ends() {
    let mut cluster = Cluster::new(4);
    order(&mut cluster, 0..10);
    for member in 0..4 {
        assert_eq!(cluster.executed(member), 10);
        assert!(cluster.nodes[usize::from(member)].closed.is_empty());
    }
}

#[test]
fn g2_a_restart_at_the_end_of_an_epoch_closes_it_again() {
    let mut cluster = changing();
    order(&mut cluster, 0..8);
    cluster.crash(2);
    cluster.nodes[2].closed.clear();
    cluster.start(2);
    assert_eq!(cluster.nodes[2].closed, [LAST]);
}

#[test]
fn g2_a_restart_before_the_end_of_an_epoch_knows_where_it_ends() {
    let mut cluster = changing();
    order(&mut cluster, 0..3);
    cluster.crash(2);
    cluster.start(2);
    cluster.deliver_all();
    cluster.run_until(Duration::from_secs(5), |cluster| cluster.status(2).hello_missing == 0);
    order(&mut cluster, 3..8);
    cluster.run_until(Duration::from_secs(20), |cluster| !cluster.nodes[2].closed.is_empty());
    assert_eq!((cluster.executed(2), cluster.nodes[2].closed.first()), (LAST.get(), Some(&LAST)));
}

/// A new cluster that starts in epoch 1. Epoch 0 ended with block `LAST`, the first checkpoint.
fn later() -> Cluster {
    let first = members(4);
    let seats = first.iter().map(|(_, member)| member.clone()).collect();
    let members = quorate_types::Members::new(*first.ledger(), Epoch::new(1), 1, seats).expect("legal");
    Cluster::of(members.opened_after(LAST), parameters())
}

#[test]
fn g2_an_epoch_begins_after_the_last_block_of_the_one_before() {
    let mut cluster = later();
    cluster.deliver_all();
    for member in 0..4 {
        let status = cluster.status(member);
        assert_eq!((status.epoch, status.view, status.active), (Epoch::new(1), View::ZERO, true));
        assert_eq!((status.stable_checkpoint, status.local_checkpoint, status.executed), (LAST, LAST, LAST));
        assert_eq!(status.primary, id(1), "N1: each epoch begins with another primary");
        assert_eq!(status.hello_missing, 0);
    }
    order(&mut cluster, 0..6);
    for member in 0..4 {
        assert_eq!(cluster.executed(member), LAST.get() + 6);
        assert_eq!(
            cluster.status(member).view,
            View::ZERO,
            "V11: no primary leaves a view that has just begun"
        );
    }
    let epochs: Vec<Epoch> = cluster.sent.iter().map(|signed| signed.epoch).collect();
    assert!(epochs.iter().all(|epoch| *epoch == Epoch::new(1)));
    // The primary crashes before this epoch has a stable checkpoint. VIEW-CHANGEs then use the
    // previous epoch's last block as their checkpoint.
    cluster.crash(1);
    cluster.request(2, transaction(2, 0));
    let moved = cluster.run_until(Duration::from_secs(20), |cluster| cluster.executed(0) == LAST.get() + 7);
    assert!(moved, "V: members can change the view within the first window of an epoch");
}

#[test]
fn g2_a_peer_of_an_older_epoch_is_sent_its_end() {
    let mut cluster = later();
    cluster.deliver_all();
    let old = Cluster::new(4);
    let status = old.nodes[3].replica.as_ref().expect("the replica runs").own_status();
    let verdict = cluster.hand(3, 0, Message::Notice(Notice::Status(status.clone())));
    assert_eq!(verdict, Verdict::Accepted);
    assert_eq!(cluster.nodes[0].handovers, [(id(3), Epoch::ZERO)]);
    let _ = cluster.hand(3, 0, Message::Notice(Notice::Status(status)));
    assert_eq!(cluster.nodes[0].handovers.len(), 1, "R1: no second answer at once");
}

#[test]
fn g2_a_peer_of_a_later_epoch_makes_a_replica_ask_for_blocks() {
    let mut cluster = Cluster::new(4);
    let mut later = later();
    later.deliver_all();
    let status = later.nodes[3].replica.as_ref().expect("the replica runs").own_status();
    cluster.queue.clear();
    let verdict = cluster.hand(3, 0, Message::Notice(Notice::Status(status)));
    assert_eq!(verdict, Verdict::Ignored(Ignored::OtherEpoch));
    let asked = cluster.queue.iter().any(|(from, _, message)| {
        let fetch = matches!(message, Message::Notice(Notice::Fetch(quorate_types::Fetch::Blocks { .. })));
        fetch && *from == id(0)
    });
    assert!(asked, "{:?}", cluster.queue);
}

fn reply(cluster: &Cluster, signed: SignedStatement) -> Message {
    let nonce = cluster.nodes[2].replica.as_ref().expect("the replica runs").handshake.hello().nonce;
    let reply = HelloReply { nonce, view: Some(signed), vote: None, commits: Vec::new() };
    Message::Notice(Notice::HelloReply(Box::new(reply)))
}

#[test]
fn d6_statements_of_an_earlier_epoch_prove_no_lost_votes() {
    let mut cluster = later();
    cluster.queue.clear();
    let statement =
        Statement::NewView { view: View::new(7), min: Seq::ZERO, chosen: Vec::new(), proposals: Vec::new() };
    let bytes = statement.signed_bytes(cluster.members.ledger(), Epoch::ZERO);
    let signature = crate::testing::key(2).sign(&bytes);
    let old = SignedStatement { epoch: Epoch::ZERO, signer: id(2), statement, signature };
    let replica = cluster.nodes[2].replica.as_mut().expect("the replica runs");
    let Message::Notice(Notice::HelloReply(signed)) = reply_to(replica.handshake.hello().nonce, old) else {
        unreachable!("the message is a HELLO-REPLY")
    };
    let mut out = crate::Outbox::new();
    let verdict = replica.on_hello_reply(cluster.now, id(0), &signed, &mut out);
    assert_eq!(verdict, Verdict::Accepted);
    assert!(!replica.learner, "view 7 of epoch 0 proves nothing about view 0 of epoch 1");
}

fn reply_to(nonce: [u8; 32], signed: SignedStatement) -> Message {
    let reply = HelloReply { nonce, view: Some(signed), vote: None, commits: Vec::new() };
    Message::Notice(Notice::HelloReply(Box::new(reply)))
}

#[test]
fn d6_a_statement_of_a_later_epoch_is_amnesia() {
    let mut cluster = Cluster::cold(4, parameters());
    cluster.queue.clear();
    let later = SignedStatement {
        epoch: Epoch::new(1),
        ..signed(
            2,
            Statement::Prepare { view: View::ZERO, seq: Seq::new(5), digest: quorate_types::Digest::ZERO },
        )
    };
    let Message::Notice(Notice::HelloReply(signed)) = reply(&cluster, later) else {
        unreachable!("the message is a HELLO-REPLY")
    };
    let replica = cluster.nodes[2].replica.as_mut().expect("the replica runs");
    let _ = replica.on_hello_reply(cluster.now, id(0), &signed, &mut crate::Outbox::new());
    assert!(replica.learner);
}

#[test]
fn l2_a_member_with_another_store_follows_without_voting() {
    let mut cluster = Cluster::new(4);
    cluster.crash(3);
    cluster.nodes[3].log = crate::testing::TestLog::default();
    cluster.nodes[3].may_vote = false;
    cluster.start(3);
    let before = cluster.sent.len();
    order(&mut cluster, 0..6);
    cluster.run_until(Duration::from_secs(10), |cluster| cluster.executed(3) == 6);
    assert_eq!(cluster.executed(3), 6, "member 3 follows");
    assert_eq!(cluster.status(3).phase, crate::Phase::Learner);
    let own = cluster.sent[before..].iter().filter(|signed| signed.signer == ReplicaId::new(3)).count();
    assert_eq!(own, 0, "a learner signs nothing");
}

/// An epoch's initial state has a certificate that was signed with the previous epoch's keys. The
/// replica must not write that certificate to its log. After a restart, it verifies the log with
/// the current epoch's keys, so the certificate would fail.
#[test]
fn t3_the_state_that_opens_an_epoch_needs_no_certificate_of_it() {
    let hash = Digest([5; 32]);
    let first = later();
    let before = BlockCertificate {
        epoch: Epoch::ZERO,
        height: LAST,
        header: hash,
        kind: CertificateKind::Checkpoint,
        signatures: Vec::new(),
    };
    let known = first.members.clone().opened_with(before.clone());
    let mut cluster = Cluster::of(known, parameters());
    let opening = cluster.members.opening();
    let anchor = |local_checkpoint| Record::Anchor {
        epoch: Epoch::new(1),
        view: View::ZERO,
        active: true,
        stable_checkpoint: opening.clone(),
        local_checkpoint,
    };
    cluster.crash(3);
    cluster.nodes[3].log.durable = vec![anchor(CheckpointProof::Genesis)];
    cluster.nodes[3].blank = true;
    cluster.start(3);
    assert_eq!((cluster.executed(3), cluster.status(3).stable_checkpoint), (0, LAST));
    assert_eq!(cluster.input(3, Input::StateFetched { seq: LAST }), Verdict::Accepted);
    let pending_work = PendingWork { obligation: None, closes: Some(LAST) };
    let state = |header_hash| Installed {
        seq: LAST,
        header_hash,
        time: LedgerTime(0),
        pending_work,
        certificate: before.clone(),
    };
    assert_eq!(cluster.input(3, Input::Installed(Box::new(state(hash)))), Verdict::Accepted);
    assert_eq!((cluster.executed(3), cluster.status(3).local_checkpoint), (LAST.get(), LAST));
    assert_eq!(
        cluster.nodes[3].log.durable,
        [anchor(opening.clone())],
        "the log has no record of the previous epoch"
    );
    assert!(
        cluster.nodes[3].closed.is_empty(),
        "this slot ended the previous epoch, and the present epoch goes on"
    );
    // K4: the fetched state does not match the last block of the previous epoch, so the replica
    // halts.
    cluster.nodes[3].log.durable = vec![anchor(CheckpointProof::Genesis)];
    cluster.start(3);
    let _ = cluster.input(3, Input::StateFetched { seq: LAST });
    let _ = cluster.input(3, Input::Installed(Box::new(state(Digest([6; 32])))));
    assert_eq!((cluster.status(3).phase, cluster.executed(3)), (crate::Phase::Halted, 0));
}

/// A replica can stop after an epoch has ended, but before the epoch's last state is stored. The
/// replica must then store that state when it starts again.
#[test]
fn t1_the_state_that_opens_an_epoch_is_stored() {
    let mut cluster = later();
    assert_eq!(cluster.nodes[0].stored, [LAST], "a replica stores the state that opens its epoch");
    order(&mut cluster, 0..8);
    let last = cluster.status(0).local_checkpoint;
    assert!(last > LAST);
    cluster.crash(0);
    cluster.nodes[0].stored.clear();
    cluster.start(0);
    assert!(cluster.nodes[0].stored.is_empty(), "a later state is stored already");
    // Member 3 restarts without having executed the previous epoch's last block. It therefore lacks
    // that epoch's final state, and must not store any state.
    cluster.crash(3);
    let anchor = Record::Anchor {
        epoch: Epoch::new(1),
        view: View::ZERO,
        active: true,
        stable_checkpoint: cluster.members.opening(),
        local_checkpoint: CheckpointProof::Genesis,
    };
    (cluster.nodes[3].blank, cluster.nodes[3].log.durable) = (true, vec![anchor]);
    cluster.nodes[3].blocks.clear();
    cluster.nodes[3].stored.clear();
    cluster.start(3);
    assert!(cluster.nodes[3].stored.is_empty());
}
