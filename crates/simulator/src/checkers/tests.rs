//! Tests each checker by feeding it events that violate its property. The checker must report
//! nothing before these events, and must report the violation after them.

mod amnesia;
mod leases;
mod records;

use super::*;
use crate::cluster::{Cluster, Network, Setup};
use crate::replica::EPOCH_MS;
use quorate_crypto::HashedBatch;
use quorate_engine::CertifiedOutcome;
use quorate_ledger::Machine;
use quorate_pbft::{Report, TwoResults, ViewChangeReason};
use quorate_types::{
    Batch, CertificateKind, CheckpointProof, Digest, Epoch, Governance, LedgerTime, MemberSet, Operation,
    Operations, PreparedCertificate, PublicKey, Statement, View, ViewChange,
};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

const ONE: ReplicaId = ReplicaId::new(1);
const TWO: ReplicaId = ReplicaId::new(2);

fn cluster() -> Cluster {
    Cluster::new(&Setup::of(4), Network::Manual(VecDeque::new()), 1)
}

fn checkers(cluster: &Cluster) -> Checkers {
    Checkers::new(cluster.members(), &cluster.genesis)
}

/// The names of the violated properties.
fn flagged(checkers: &Checkers) -> Vec<&'static str> {
    checkers.violations.iter().map(|violation| violation.property).collect()
}

fn digest(byte: u8) -> Digest {
    Digest([byte; 32])
}

fn vote(cluster: &Cluster, from: ReplicaId, statement: Statement) -> Message {
    Message::Vote(cluster.signed_by(from, statement))
}

fn prepare(view: u64, seq: u64, byte: u8) -> Statement {
    Statement::Prepare { view: View::new(view), seq: Seq::new(seq), digest: digest(byte) }
}

fn commit(view: u64, seq: u64, byte: u8) -> Statement {
    Statement::Commit { view: View::new(view), seq: Seq::new(seq), digest: digest(byte) }
}

/// Builds a `PreparedCertificate` for slot `seq` in view 0. It contains no signatures.
fn entry(cluster: &Cluster, seq: u64) -> PreparedCertificate {
    PreparedCertificate {
        epoch: cluster.members().epoch(),
        view: View::ZERO,
        seq: Seq::new(seq),
        digest: digest(1),
        proposal: quorate_types::Signature([0; 64]),
        prepares: Vec::new(),
    }
}

/// Tells the checkers that `from` has sent `message`. Skips the checks that need the member's log.
fn sent(checkers: &mut Checkers, from: ReplicaId, message: &Message) {
    let checked = checkers.auditors.entry(Epoch::ZERO).or_default().sent(from, message);
    checkers.note(checked);
    let checked = checkers.new_views.entry(Epoch::ZERO).or_default().sent(from, message, 3);
    checkers.note(checked);
}

fn view_change(cluster: &Cluster, from: ReplicaId, to: u64, prepared: Vec<PreparedCertificate>) -> Message {
    let checkpoint_proof = CheckpointProof::Genesis;
    let statement = Statement::ViewChange {
        view: View::new(to),
        stable_checkpoint: Seq::ZERO,
        checkpoint_proof: quorate_crypto::checkpoint_proof_digest(&checkpoint_proof),
        prepared: quorate_crypto::prepared_set_digest(&prepared),
    };
    let statement = cluster.signed_by(from, statement);
    Message::ViewChange(Arc::new(ViewChange { statement, checkpoint_proof, prepared }))
}

fn machine(cluster: &Cluster) -> Machine {
    Machine::genesis(&cluster.genesis, crate::replica::program()).unwrap()
}

fn put(cluster: &Cluster, number: u64, value: &[u8]) -> SignedTransaction {
    let put = Operation::Put { key: b"key".to_vec(), value: value.to_vec() };
    cluster.transaction(0, (1, number), 60_000, &Operations(vec![put]))
}

fn execute(machine: &mut Machine, transactions: Vec<SignedTransaction>) -> Arc<ExecutedBlock> {
    execute_at(machine, 1_000, transactions)
}

fn execute_at(
    machine: &mut Machine,
    time_ms: u64,
    transactions: Vec<SignedTransaction>,
) -> Arc<ExecutedBlock> {
    let batch = Batch { time: LedgerTime(EPOCH_MS + time_ms), transactions };
    let seq = machine.height().next();
    machine.execute(seq, Some(Arc::new(HashedBatch::new(Arc::new(batch)))))
}

/// Executes a block, and tells the checkers that `member` has executed it.
fn executes(
    checkers: &mut Checkers,
    member: ReplicaId,
    machine: &mut Machine,
    transactions: Vec<SignedTransaction>,
) {
    let block = execute(machine, transactions);
    checkers.executed(member, &block, &machine.state(), Duration::ZERO);
}

#[test]
fn s1_another_block_at_the_same_height() {
    let cluster = cluster();
    let mut checkers = checkers(&cluster);
    let (one, other) = (put(&cluster, 0, b"a"), put(&cluster, 1, b"b"));
    checkers.submitted(&one, Duration::ZERO);
    checkers.submitted(&other, Duration::ZERO);
    executes(&mut checkers, ONE, &mut machine(&cluster), vec![one]);
    assert_eq!(flagged(&checkers), [""; 0]);
    executes(&mut checkers, TWO, &mut machine(&cluster), vec![other]);
    assert_eq!(flagged(&checkers), ["S1 agreement"]);
}

#[test]
fn s2_a_gap_and_a_wrong_order() {
    let cluster = cluster();
    let mut checkers = checkers(&cluster);
    let mut machine = machine(&cluster);
    execute(&mut machine, Vec::new());
    executes(&mut checkers, ONE, &mut machine, Vec::new());
    checkers.out_of_order(TWO, Seq::new(3), Seq::new(1));
    assert_eq!(flagged(&checkers), ["S2 order", "S2 order"]);
}

#[test]
fn s3_a_transaction_that_no_client_submitted() {
    let cluster = cluster();
    let mut checkers = checkers(&cluster);
    executes(&mut checkers, ONE, &mut machine(&cluster), vec![put(&cluster, 0, b"a")]);
    assert_eq!(flagged(&checkers), ["S3 validity"]);
}

#[test]
fn s4_two_outcomes_of_one_number() {
    let cluster = cluster();
    let mut once = ExactlyOnce::default();
    let (one, other) = (put(&cluster, 0, b"a"), put(&cluster, 0, b"b"));
    let submitted = [&one, &other].map(|signed| (transaction_id(&signed.transaction), Duration::ZERO)).into();
    let first = execute(&mut machine(&cluster), vec![one]);
    let second = execute(&mut machine(&cluster), vec![other]);
    assert!(once.block(&first, &submitted).is_ok());
    assert_eq!(once.block(&second, &submitted).unwrap_err().property, "S4 exactly once");
}

fn certificate(block: &ExecutedBlock, cluster: &Cluster, signers: u16) -> BlockCertificate {
    let statement = Statement::Attest { seq: block.header.height, header: block.header_hash };
    let signatures = ReplicaId::all(signers)
        .map(|member| (member, cluster.signed_by(member, statement.clone()).signature))
        .collect();
    BlockCertificate {
        epoch: cluster.members().epoch(),
        height: block.header.height,
        header: block.header_hash,
        kind: CertificateKind::Attest,
        signatures,
    }
}

#[test]
fn s5_a_certificate_of_too_few() {
    let cluster = cluster();
    let mut checkers = checkers(&cluster);
    let block = execute(&mut machine(&cluster), Vec::new());
    checkers.certified(&certificate(&block, &cluster, 3));
    assert_eq!(flagged(&checkers), [""; 0]);
    let mut twice = certificate(&block, &cluster, 2);
    twice.signatures.push(twice.signatures[0]);
    checkers.certified(&twice);
    assert_eq!(flagged(&checkers).len(), 1);
}

#[test]
fn s14_an_answer_that_the_ledger_does_not_have() {
    let cluster = cluster();
    let mut checkers = checkers(&cluster);
    let transaction = put(&cluster, 0, b"a");
    let block = execute(&mut machine(&cluster), vec![transaction.clone()]);
    let outcome = CertifiedOutcome {
        id: transaction_id(&transaction.transaction),
        index: 0,
        block: block.sealed.clone(),
        links: Vec::new(),
        certificate: certificate(&block, &cluster, 3),
    };
    checkers.answered(&transaction, &Answer::Outcome(outcome.clone()));
    assert_eq!(flagged(&checkers), ["S14 outcome"]);
    let of_another = CertifiedOutcome { links: vec![block.header.clone()], ..outcome };
    checkers.answered(&transaction, &Answer::Outcome(of_another));
    assert_eq!(flagged(&checkers), ["S14 outcome"; 2], "a header cannot follow itself");
}

#[test]
fn s6_two_votes_for_one_slot() {
    let cluster = cluster();
    let mut checkers = checkers(&cluster);
    for byte in [1, 1, 2] {
        assert_eq!(flagged(&checkers), [""; 0]);
        sent(&mut checkers, ONE, &vote(&cluster, ONE, prepare(0, 1, byte)));
    }
    assert_eq!(flagged(&checkers), ["S6 one vote"]);
}

#[test]
fn s7_a_vote_in_a_view_that_was_left() {
    let cluster = cluster();
    let mut checkers = checkers(&cluster);
    sent(&mut checkers, ONE, &view_change(&cluster, ONE, 2, Vec::new()));
    sent(&mut checkers, ONE, &vote(&cluster, ONE, prepare(2, 1, 1)));
    assert_eq!(flagged(&checkers), [""; 0]);
    sent(&mut checkers, ONE, &vote(&cluster, ONE, prepare(1, 1, 1)));
    assert_eq!(flagged(&checkers), ["S7 left view"]);
}

#[test]
fn s8_two_digests_committed_to_in_one_view_and_a_commit_forgotten() {
    let cluster = cluster();
    let mut checkers = checkers(&cluster);
    sent(&mut checkers, ONE, &vote(&cluster, ONE, commit(0, 1, 1)));
    sent(&mut checkers, TWO, &vote(&cluster, TWO, commit(0, 1, 2)));
    assert_eq!(flagged(&checkers), ["S8 one prepared digest"]);
    sent(&mut checkers, ONE, &view_change(&cluster, ONE, 1, Vec::new()));
    assert_eq!(flagged(&checkers)[1..], ["S8 prepared slots in VIEW-CHANGE"]);
}

fn new_view(cluster: &Cluster, view: u64, proposals: Vec<Digest>) -> NewView {
    let statement =
        Statement::NewView { view: View::new(view), chosen: Vec::new(), min: Seq::ZERO, proposals };
    NewView { statement: cluster.signed_by(ONE, statement), proposals: Vec::new(), view_changes: Vec::new() }
}

#[test]
fn s9_a_new_view_without_a_committed_slot() {
    let cluster = cluster();
    for commits_first in [true, false] {
        let mut checkers = checkers(&cluster);
        checkers.accepted(ONE, &new_view(&cluster, 1, vec![digest(1)]));
        if !commits_first {
            checkers.accepted(ONE, &new_view(&cluster, 2, vec![digest(2)]));
        }
        for member in ReplicaId::all(3) {
            assert_eq!(flagged(&checkers), [""; 0]);
            sent(&mut checkers, member, &vote(&cluster, member, commit(0, 1, 1)));
        }
        if commits_first {
            assert_eq!(flagged(&checkers), [""; 0]);
            checkers.accepted(ONE, &new_view(&cluster, 2, Vec::new()));
        }
        assert_eq!(flagged(&checkers), ["S9 committed slots stay"]);
    }
}

#[test]
fn s10_a_view_that_falls() {
    let mut cluster = cluster();
    cluster.start(ONE);
    let status = cluster.status(ONE).unwrap();
    let mut checkers = checkers(&cluster);
    let ahead = ReplicaStatus { view: View::new(3), ..status };
    checkers.seen(1, &ahead, []);
    checkers.seen(2, &status, []);
    assert_eq!(flagged(&checkers), [""; 0], "a restart may forget what was not durable");
    checkers.seen(3, &ahead, []);
    checkers.seen(3, &status, []);
    assert_eq!(flagged(&checkers), ["S10 monotone"]);
}

#[test]
fn s11_a_state_that_the_model_does_not_reach() {
    let cluster = cluster();
    let parameters = &cluster.genesis.parameters;
    let mut machine = machine(&cluster);
    let (mut reference, mut behind) = (Reference::of(&cluster.genesis), Reference::of(&cluster.genesis));
    let first = execute(&mut machine, vec![put(&cluster, 0, b"a")]);
    for model in [&mut reference, &mut behind] {
        assert!(model.block(&first, &machine.state(), parameters).is_ok());
    }
    let second = execute(&mut machine, vec![put(&cluster, 1, b"b")]);
    assert!(reference.block(&second, &machine.state(), parameters).is_ok());
    // A fresh model has not seen the first block, which created the key. The model therefore
    // expects a different result for the second block's put.
    let missed = Reference::of(&cluster.genesis).block(&second, &machine.state(), parameters);
    assert_eq!(missed.unwrap_err().property, "S11 reference ledger");
    // The model `behind` skipped the second block, so its state differs from the machine's. The
    // checker must notice this even in an empty block, which has no results to compare.
    let third = execute(&mut machine, Vec::new());
    let unchanged = behind.block(&third, &machine.state(), parameters);
    assert_eq!(unchanged.unwrap_err().property, "S11 reference ledger");
}

#[test]
fn g4_a_member_that_keeps_a_key_that_it_replaced() {
    let mut cluster = cluster();
    let before = MemberSet::of_genesis(&cluster.genesis);
    cluster.start(ONE);
    let Governance::Propose { change, .. } = cluster.rotate(ONE) else { panic!("a change") };
    let joiner = change.add.clone().expect("a new member");
    let mut after = before.clone();
    let seat = &mut after.seats[ONE.index()].member;
    (seat.vote, seat.transport) = (joiner.vote, joiner.transport);
    assert!(reference::follows(&change, &before, &after));
    after.seats[ONE.index()].member.vote = before.seats[ONE.index()].member.vote;
    assert!(!reference::follows(&change, &before, &after), "the member kept its old vote key");
    assert!(!reference::follows(&change, &before, &before), "no key changed");
    let others = MemberSet { seats: before.seats[1..].to_vec(), ..before.clone() };
    assert!(!reference::follows(&change, &before, &others), "another member left");
}

/// Builds the member set of the next epoch, including a certificate for the current epoch's last
/// block. `signers` is the number of signatures in that certificate.
fn next_epoch(cluster: &Cluster, members: Vec<quorate_types::Member>, signers: u16) -> Members {
    let block = execute(&mut machine(cluster), Vec::new());
    let closing = certificate(&block, cluster, signers);
    let (ledger, epoch) = (*cluster.members().ledger(), cluster.members().epoch().next());
    Members::new(ledger, epoch, 1, members)
        .expect("four members")
        .opened_after(closing.height)
        .opened_with(closing)
}

#[test]
fn s17_an_epoch_whose_certificate_has_too_few_signers() {
    let cluster = cluster();
    let same: Vec<_> = cluster.members().iter().map(|(_, member)| member.clone()).collect();
    let mut checkers = checkers(&cluster);
    checkers.epoch(&next_epoch(&cluster, same.clone(), 3));
    assert_eq!(flagged(&checkers), [""; 0]);
    checkers.epoch(&next_epoch(&cluster, same, 2));
    assert_eq!(flagged(&checkers), ["S5 certificate"]);
}

#[test]
fn g5_a_key_of_two_members() {
    let cluster = cluster();
    let mut members: Vec<_> = cluster.members().iter().map(|(_, member)| member.clone()).collect();
    members[1].vote = members[2].vote;
    members[2].vote = PublicKey([7; 32]);
    let mut checkers = checkers(&cluster);
    checkers.epoch(&next_epoch(&cluster, members, 3));
    assert_eq!(flagged(&checkers), ["G5 one owner per key"]);
}

#[test]
fn s19_a_fork_without_offenders() {
    let cluster = cluster();
    let fork = |convicted: &[ReplicaId]| {
        let mut checkers = checkers(&cluster);
        checkers.expect_too_many_faults();
        for member in convicted {
            checkers.lied(*member, &vote(&cluster, *member, prepare(0, 1, 1)));
            checkers.lied(*member, &vote(&cluster, *member, prepare(0, 1, 2)));
        }
        executes(&mut checkers, ONE, &mut machine(&cluster), vec![put(&cluster, 0, b"a")]);
        executes(&mut checkers, TWO, &mut machine(&cluster), vec![put(&cluster, 1, b"b")]);
        checkers
    };
    assert_eq!(flagged(&fork(&[])), ["S19 offenders"]);
    assert_eq!(flagged(&fork(&[ReplicaId::new(0)])), ["S19 offenders"]);
    assert_eq!(flagged(&fork(&[ReplicaId::new(0), ReplicaId::new(3)])), [""; 0]);
}

#[test]
fn m1_a_collection_beyond_its_bound() {
    let mut cluster = cluster();
    cluster.start(ONE);
    let status = cluster.status(ONE).unwrap();
    assert!(memory::within(&status, [("slots", 3, 3)]).is_ok());
    assert_eq!(memory::within(&status, [("slots", 4, 3)]).unwrap_err().property, "M1 memory");
}

#[test]
fn l1_l2_transactions_and_replicas_that_lag() {
    let bound = progress::bound(cluster().members().quorums(), &Parameters::default(), 1_000);
    assert_eq!(bound, Duration::from_secs(3 * 8 + 20));
    let property = |waiting, converged| {
        progress::within(bound, waiting, converged, "").map_err(|violation| violation.property)
    };
    assert_eq!(property(0, true), Ok(()));
    assert_eq!(property(1, true), Err("L1 progress"));
    assert_eq!(property(0, false), Err("L2 catching up"));
}

#[test]
fn l3_a_needless_view_change() {
    let left = |reason| [(ONE, Report::ViewChangeStarted { view: View::new(1), reason })];
    assert!(progress::calm(true, &left(ViewChangeReason::Joined)).is_ok());
    assert!(progress::calm(false, &left(ViewChangeReason::Term)).is_ok());
    let needless = progress::calm(false, &left(ViewChangeReason::Abdication));
    assert_eq!(needless.unwrap_err().property, "L3 no needless view change");
}

#[test]
fn a_byzantine_replica_violates_no_property() {
    let cluster = cluster();
    let mut checkers = checkers(&cluster);
    checkers.faulty.insert(ONE);
    for byte in [1, 2] {
        checkers.sent(ONE, &vote(&cluster, ONE, prepare(0, 1, byte)), &[]);
    }
    assert_eq!(flagged(&checkers), [""; 0]);
    assert_eq!(checkers.offenders().len(), 1);
}

#[test]
fn s18_a_signature_that_holds_in_one_domain_only() {
    let cluster = cluster();
    for statement in [
        prepare(0, 1, 1),
        commit(0, 1, 1),
        Statement::Attest { seq: Seq::new(1), header: digest(1) },
        Statement::Checkpoint { seq: Seq::new(4), header: digest(1) },
    ] {
        let message = vote(&cluster, ONE, statement);
        assert!(domains::separate(cluster.members(), &message).is_ok());
    }
    // `domains::separate` replaces the ledger ID with `[9; 32]` and expects the statement's signed
    // bytes to change. To provoke a violation, use a ledger whose real ID is already `[9; 32]`, so
    // that the bytes stay the same.
    let own = Cluster::new(&Setup::of(4), Network::Manual(VecDeque::new()), 1);
    let mut genesis = own.genesis.clone();
    genesis.name = "other".to_owned();
    let other = genesis.members_of_epoch_0(quorate_types::LedgerId([9; 32])).unwrap();
    let message = vote(&cluster, ONE, prepare(0, 1, 1));
    assert_eq!(domains::separate(&other, &message).unwrap_err().property, "S18 one domain");
}

#[test]
fn m4_a_message_with_a_second_encoding() {
    let cluster = cluster();
    let message = vote(&cluster, ONE, prepare(0, 1, 1));
    let mut bytes = quorate_codec::encode_message(&message);
    assert!(encoding::canonical(ONE, &bytes, &message).is_ok());
    bytes.push(0);
    assert_eq!(encoding::canonical(ONE, &bytes, &message).unwrap_err().property, "M4 canonical encoding");
}

#[test]
fn m5_repair_beyond_its_budget() {
    let cluster = cluster();
    let batch = |length: usize| {
        let transactions = vec![put(&cluster, 0, &vec![0; length])];
        Message::Batch(Arc::new(Batch { time: LedgerTime(EPOCH_MS), transactions }))
    };
    let batches: Vec<Message> = (0..8).map(|_| batch(4_000)).collect();
    // Four batches exceed the budget of 8,000 bytes, but pass: the checker lets a replica finish
    // resending its last slot, even beyond the budget.
    assert!(repairs::within(ONE, 8_000, batches[..4].iter()).is_ok());
    let beyond = repairs::within(ONE, 8_000, batches.iter()).unwrap_err();
    assert_eq!(beyond.property, "M5 repair within its budget");
}

#[test]
fn v3_a_new_view_with_prepared_slots_beyond_the_window() {
    let cluster = cluster();
    let window = cluster.genesis.parameters.window;
    let entry = |seq| entry(&cluster, seq);
    for (entries, fine) in [(vec![1, window], true), (vec![window + 1], false), (vec![2, 2], false)] {
        let mut checkers = checkers(&cluster);
        let Message::ViewChange(named) =
            view_change(&cluster, TWO, 1, entries.into_iter().map(entry).collect())
        else {
            panic!("a VIEW-CHANGE")
        };
        checkers.accepted(ONE, &NewView { view_changes: vec![named], ..new_view(&cluster, 1, Vec::new()) });
        assert_eq!(checkers.violations.is_empty(), fine);
    }
}

#[test]
fn n9_a_correct_replica_that_halts() {
    let cluster = cluster();
    let mut checkers = checkers(&cluster);
    checkers.reported(ONE, &Report::CaughtUp { at: Seq::new(1) });
    assert_eq!(flagged(&checkers), [""; 0]);
    checkers.reported(ONE, &Report::Contradiction { seq: Seq::new(1) });
    assert_eq!(flagged(&checkers), ["N9 no correct replica halts"]);
}

#[test]
fn k4_an_alarm_that_one_byzantine_replica_can_raise() {
    let cluster = cluster();
    let mut checkers = checkers(&cluster);
    let sides = vec![vec![ONE], vec![TWO]];
    let alarm = Report::TwoResults(TwoResults { seq: Seq::new(1), sides });
    checkers.faulty = [TWO, ReplicaId::new(3)].into();
    checkers.reported(ONE, &alarm);
    assert_eq!(flagged(&checkers), [""; 0], "two faulty members of four can cause two results");
    checkers.faulty.pop_first();
    checkers.reported(ONE, &alarm);
    assert_eq!(flagged(&checkers), ["K4 no false alarm"]);
}
