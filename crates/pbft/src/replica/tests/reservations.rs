//! Tests for votes that are sent before they are durable and may be lost in a restart (D7).

use crate::testing::{Cluster, id, signed, transaction};
use crate::{Phase, Verdict};
use quorate_types::{Message, Record, Seq, SignedStatement, Statement, StatementKind, View};
use std::sync::Arc;
use std::time::Duration;

/// The number of different (view, slot) pairs for which `member` has sent a statement of `kind`.
fn sent_by(cluster: &Cluster, member: u16, kind: StatementKind) -> usize {
    let signed = cluster.sent.iter().filter(|signed| signed.signer == id(member));
    let places = signed.filter(|signed| signed.statement.kind() == kind);
    places
        .map(|signed| (signed.statement.view(), signed.statement.seq()))
        .collect::<std::collections::BTreeSet<_>>()
        .len()
}

/// D7: a PREPARE is sent before its record is durable, and a crash loses the record. The replica
/// must not vote in that slot again.
#[test]
fn d7_a_lost_prepare_is_never_contradicted() {
    let mut cluster = Cluster::new(4);
    cluster.request(0, transaction(1, 0));
    cluster.deliver_if(|_, to, message| to == id(1) && matches!(message, Message::Proposal(_)));
    assert_eq!(sent_by(&cluster, 1, StatementKind::Prepare), 1);
    assert!(!cluster.nodes[1].log.unsynced.is_empty(), "the PREPARE left before its record was synced");
    cluster.crash(1);
    cluster.start(1);
    cluster.deliver_if(|_, _, message| matches!(message, Message::Notice(_)));
    assert_eq!(cluster.status(1).phase, Phase::Normal, "a reservation covers the lost vote");
    assert_eq!(cluster.status(1).suspicion, Some(quorate_types::Suspicion::Abstention));
    // A faulty primary now proposes another batch in the same slot.
    let batch = quorate_types::Batch { time: quorate_types::LedgerTime(1), transactions: Vec::new() };
    let digest = quorate_crypto::HashedBatch::new(Arc::new(batch.clone())).digest();
    let statement = Statement::PrePrepare { view: View::ZERO, seq: Seq::new(1), digest };
    let pre_prepare = signed(0, statement);
    let proposal = quorate_types::Proposal { pre_prepare, batch: Arc::new(batch) };
    assert_eq!(cluster.hand(0, 1, Message::Proposal(proposal)), Verdict::Accepted);
    assert_eq!(sent_by(&cluster, 1, StatementKind::Prepare), 1, "member 1 abstains");
    cluster.assert_safe();
}

/// A member logs a reservation for a range of slots, so that it can send PREPAREs for them without
/// waiting for the disk. A restart may lose those PREPAREs, so the restarted member abstains: it
/// sends no new PREPARE in the reserved slots. The other members must still make progress. The
/// restarted member may send COMMIT for slots that they have prepared.
#[test]
fn d7_one_abstaining_member_delays_nobody() {
    let mut cluster = Cluster::new(4);
    cluster.crash(3);
    cluster.start(3);
    cluster.deliver_all();
    for number in 0..20 {
        cluster.request(1, transaction(1, number));
        cluster.deliver_all();
    }
    assert!((0..4).all(|member| cluster.executed(member) == 20 && cluster.status(member).view == View::ZERO));
    let prepares = sent_by(&cluster, 3, StatementKind::Prepare);
    assert_eq!(prepares, 12, "member 3 abstains up to slot 8, where the reservation of the earlier run ends");
    assert_eq!(cluster.status(3).suspicion, None, "member 3 abstains no more");
    cluster.assert_safe();
}

/// Two of four members restart, and so abstain from sending PREPAREs in the current view. No slot
/// can be prepared without them. All members must leave the view at once, without waiting for a
/// request timer to expire.
#[test]
fn d7_two_abstaining_members_change_the_view() {
    let mut cluster = Cluster::new(4);
    for member in [2, 3] {
        cluster.crash(member);
        cluster.start(member);
        cluster.deliver_all();
    }
    assert!(
        (0..4).all(|member| cluster.status(member).view == View::new(1) && cluster.status(member).active)
    );
    cluster.request(3, transaction(1, 0));
    cluster.deliver_all();
    assert!((0..4).all(|member| cluster.executed(member) == 1));
    cluster.assert_safe();
}

/// D7, V11: the primary sends a proposal, and crashes before the proposal is durable in its log.
/// After the restart it does not know what it proposed, so it must propose nothing more in that
/// view.
#[test]
fn d7_a_restarted_primary_abdicates_though_its_proposal_was_lost() {
    let mut cluster = Cluster::new(4);
    cluster.request(0, transaction(1, 0));
    assert_eq!(sent_by(&cluster, 0, StatementKind::PrePrepare), 1);
    cluster.crash(0);
    cluster.start(0);
    cluster.deliver_all();
    assert!((0..4).all(|member| cluster.status(member).view == View::new(1)));
    cluster.request(0, transaction(2, 0));
    let done = cluster.run_until(Duration::from_secs(2), |cluster| cluster.executed(0) >= 1);
    assert!(done, "{:?}", cluster.status(0));
    cluster.assert_safe();
}

/// D6: a replica may send a PREPARE for a reserved slot before logging it, but always logs a COMMIT
/// before sending it. So if the log lacks a COMMIT that was sent, the log must be an old copy.
#[test]
fn d7_a_lost_commit_is_amnesia() {
    let mut cluster = Cluster::new(4);
    let reserved = cluster.nodes[3].log.durable.clone();
    cluster.request(0, transaction(1, 0));
    cluster.deliver_all();
    assert_eq!(sent_by(&cluster, 3, StatementKind::Commit), 1);
    cluster.crash(3);
    cluster.nodes[3].log.durable = reserved;
    cluster.nodes[3].blocks.clear();
    cluster.nodes[3].certificates.clear();
    cluster.start(3);
    cluster.deliver_all();
    assert_eq!(cluster.status(3).phase, Phase::Learner);
}

/// D6: a replica sends COMMIT for slot 2 and then for slot 1, and its log loses the COMMIT for
/// slot 1. After a restart the replica must detect the loss, even though the log still has the
/// COMMIT for the highest slot.
#[test]
fn d7_a_lost_commit_below_another_is_amnesia() {
    let mut cluster = Cluster::new(4);
    for number in 0..2 {
        cluster.request(0, transaction(1, number));
        cluster.deliver_if(|_, _, message| matches!(message, Message::Proposal(_)));
    }
    let votes = |cluster: &Cluster, seq: u64, kind| -> Vec<SignedStatement> {
        let of_slot = |signed: &&SignedStatement| {
            signed.statement.kind() == kind && signed.statement.seq() == Some(Seq::new(seq))
        };
        cluster.sent.iter().filter(of_slot).cloned().collect()
    };
    for seq in [2, 1] {
        for prepare in votes(&cluster, seq, StatementKind::Prepare) {
            let _ = cluster.hand(prepare.signer.get(), 3, Message::Vote(prepare));
        }
    }
    let lost = votes(&cluster, 1, StatementKind::Commit);
    assert_eq!((sent_by(&cluster, 3, StatementKind::Commit), lost.is_empty()), (2, false));
    cluster.deliver_if(|from, _, _| from == id(3));
    cluster.crash(3);
    let place =
        cluster.nodes[3].log.durable.iter().position(|record| *record == Record::Vote(lost[0].clone()));
    cluster.nodes[3].log.durable.truncate(place.expect("a COMMIT is durable before it is sent"));
    cluster.start(3);
    cluster.deliver_if(|_, _, message| matches!(message, Message::Notice(_)));
    assert_eq!(cluster.status(3).phase, Phase::Learner);
}

/// D6: a replica restarts from an old copy of its log, which lacks one COMMIT. Only one peer
/// received that COMMIT, and that peer is the last to answer HELLO. The replica must send no
/// statement before that answer arrives.
#[test]
fn d6_an_old_log_copy_sends_nothing_before_it_is_found_out() {
    let mut cluster = Cluster::new(4);
    let old = cluster.nodes[3].log.durable.clone();
    cluster.request(0, transaction(1, 0));
    cluster.deliver_if(|from, to, _| from != id(3) || to == id(2));
    assert_eq!(sent_by(&cluster, 3, StatementKind::Commit), 1);
    cluster.crash(3);
    let node = &mut cluster.nodes[3];
    node.log.durable = old;
    node.blocks.clear();
    node.certificates.clear();
    cluster.start(3);
    let between =
        |a: u16| move |from, to, _: &Message| [(id(a), id(3)), (id(3), id(a))].contains(&(from, to));
    cluster.sent.clear();
    for (answers, phase) in [(0, Phase::Starting), (2, Phase::Learner)] {
        cluster.deliver_if(between(answers));
        assert_eq!(cluster.status(3).phase, phase, "after the answer of member {answers}");
        assert!(cluster.sent.iter().all(|signed| signed.signer != id(3)), "member 3 sends no statement");
        // The replica repeats HELLO to the members that have not answered.
        cluster.advance(Duration::from_secs(1));
    }
}
