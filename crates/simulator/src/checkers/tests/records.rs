//! Tests the simulator's durability checks. These inspect a replica's log, and check that the
//! replica sends a message only after it has logged the required records.

use super::*;
use crate::expected_log::{ExpectedLog, LostRecords};
use crate::replica::{Node, vote_key};
use quorate_crypto::Signer;
use quorate_types::{Block, CertifiedBlock, Monotonic, Now, Proposal, Wall};

#[test]
fn d_a_message_that_is_not_durable() {
    let cluster = cluster();
    let signed = cluster.signed_by(ONE, prepare(0, 1, 1));
    let message = Message::Vote(signed.clone());
    assert!(durability::holds(ONE, &message, &[Record::Vote(signed)]).is_ok());
    let other = cluster.signed_by(ONE, prepare(0, 2, 1));
    assert!(durability::holds(ONE, &message, &[Record::Vote(other)]).is_err());

    // The checker allows one exception: a replica may resend a NEW-VIEW that is not in its log,
    // provided that the log shows the replica in a higher view.
    let opened =
        Statement::NewView { view: View::new(1), chosen: Vec::new(), min: Seq::ZERO, proposals: Vec::new() };
    let statement = cluster.signed_by(ONE, opened);
    let new_view = NewView { statement, proposals: Vec::new(), view_changes: Vec::new() };
    let message = Message::NewView(Arc::new(new_view));
    for (view, fine) in [(1, false), (2, true)] {
        let anchor = Record::Anchor {
            epoch: Epoch::ZERO,
            view: View::new(view),
            active: true,
            stable_checkpoint: CheckpointProof::Genesis,
            local_checkpoint: CheckpointProof::Genesis,
        };
        assert_eq!(durability::holds(ONE, &message, &[anchor]).is_ok(), fine, "view {view}");
    }
}

/// Returns a COMMIT for slot 1 in view 1, and the three records that a replica must log before
/// sending it: the batch, the prepared certificate and the vote.
fn commit_with_records(cluster: &Cluster, batch: Arc<Batch>) -> (Message, [Record; 3]) {
    let digest = HashedBatch::new(batch.clone()).digest();
    let (view, seq) = (View::new(1), Seq::new(1));
    let signed = cluster.signed_by(ONE, Statement::Commit { view, seq, digest });
    let certificate = PreparedCertificate { view, digest, ..entry(cluster, 1) };
    let records = [Record::Batch(batch), Record::Prepared(certificate), Record::Vote(signed.clone())];
    (Message::Vote(signed), records)
}

/// Runs the durability check on a COMMIT `message` and a log of `records`. Returns the kind of
/// record that the check finds missing, if any.
fn missing(message: &Message, records: &[Record]) -> Option<&'static str> {
    let what = durability::holds(ONE, message, records).err()?.what;
    let reports = [
        ("would not hold", "vote"),
        ("without its durable prepared certificate", "certificate"),
        ("without its durable batch", "batch"),
    ];
    let report = reports.into_iter().find(|(report, _)| what.contains(report));
    Some(report.expect("the report must name the missing record").1)
}

#[test]
fn d_a_commit_without_its_certificate_or_batch() {
    let cluster = cluster();
    let block = execute(&mut machine(&cluster), Vec::new());
    let body = block.batch.as_ref().expect("no null batch").batch().clone();
    let (message, [batch, certificate, vote]) = commit_with_records(&cluster, body.clone());
    let lacks = |records: [&Record; 3]| missing(&message, &records.map(Clone::clone));
    assert_eq!(lacks([&batch, &certificate, &vote]), None);
    assert_eq!(missing(&message, &[batch.clone(), certificate.clone()]), Some("vote"));
    assert_eq!(missing(&message, &[batch.clone(), vote.clone()]), Some("certificate"));
    assert_eq!(missing(&message, &[certificate.clone(), vote.clone()]), Some("batch"));

    let Record::Prepared(own) = &certificate else { panic!("a certificate") };
    for other in [
        PreparedCertificate { view: View::ZERO, ..own.clone() },
        PreparedCertificate { seq: Seq::new(2), ..own.clone() },
        PreparedCertificate { digest: digest(2), ..own.clone() },
    ] {
        let found = lacks([&batch, &Record::Prepared(other), &vote]);
        assert_eq!(found, Some("certificate"));
    }

    // The batch needs no log record of its own: the checker also accepts a logged proposal or
    // certified block that contains the batch. The proposal may be from any view, but must be for
    // the same slot.
    for (seq, expected) in [(1, None), (2, Some("batch"))] {
        let proposed = Statement::PrePrepare { view: View::ZERO, seq: Seq::new(seq), digest: own.digest };
        let proposal = Proposal { pre_prepare: cluster.signed_by(TWO, proposed), batch: body.clone() };
        assert_eq!(lacks([&Record::Proposal(proposal), &certificate, &vote]), expected, "slot {seq}");
    }
    let certified = CertifiedBlock {
        block: Block { header: block.header.clone(), batch: Some(body) },
        links: Vec::new(),
        certificate: super::certificate(&block, &cluster, 3),
    };
    assert_eq!(lacks([&Record::Block(Arc::new(certified)), &certificate, &vote]), None);
}

#[test]
fn d_a_commit_that_needs_fewer_records() {
    let cluster = cluster();
    let batch = Arc::new(Batch { time: LedgerTime(EPOCH_MS), transactions: Vec::new() });
    let (message, [batch, certificate, _]) = commit_with_records(&cluster, batch);
    let Record::Prepared(own) = certificate else { panic!("a certificate") };

    // The log may lack the prepared certificate behind the COMMIT, if it holds one for the same
    // slot from a higher view.
    let again = PreparedCertificate { view: View::new(2), digest: digest(2), ..own };
    assert_eq!(missing(&message, &[batch, Record::Prepared(again.clone())]), None);
    assert_eq!(missing(&message, &[Record::Prepared(again)]), Some("batch"));

    // If the stable checkpoint covers the slot, the checker requires no other log records for a
    // COMMIT, since replicas no longer vote on that slot.
    let block = execute(&mut machine(&cluster), Vec::new());
    let stable = super::certificate(&block, &cluster, 3);
    assert_eq!(missing(&message, &[Record::StableCheckpoint(stable)]), None);

    // A replica may send COMMIT for the null batch without logging that batch, since the null batch
    // is a constant.
    let digest = quorate_crypto::null_batch_digest();
    let signed = cluster.signed_by(ONE, Statement::Commit { view: View::ZERO, seq: Seq::new(1), digest });
    let certificate = PreparedCertificate { digest, ..entry(&cluster, 1) };
    let records = [Record::Prepared(certificate), Record::Vote(signed.clone())];
    assert_eq!(missing(&Message::Vote(signed), &records), None);
}

#[test]
fn d_a_restart_that_would_contradict_a_message() {
    let cluster = cluster();
    let now = Now { monotonic: Monotonic(0), wall: Wall(EPOCH_MS) };
    let mut node = Node::new(ONE);
    assert!(node.start(&cluster.genesis, *cluster.members().ledger(), ONE, now).is_ok());
    let host = node.process.as_ref().map(|process| &process.host);
    let message = vote(&cluster, ONE, prepare(0, 1, 1));
    assert!(
        durability::refuses_to_contradict(ONE, &message, host).is_err(),
        "a replica with an empty log may contradict any statement"
    );
    assert_eq!(vote_key(ONE).public_key(), cluster.members().get(ONE).unwrap().vote);
}

#[test]
fn d4_a_log_that_lost_a_record() {
    let cluster = cluster();
    let record = |seq| Record::Vote(cluster.signed_by(ONE, prepare(0, seq, 1)));
    let kept = [record(1), record(2)];
    let expected = || {
        let mut expected = ExpectedLog::default();
        expected.found(&kept).unwrap();
        expected
    };
    assert!(
        expected().found(&[record(1), record(2), record(3)]).is_ok(),
        "unsynced records may have reached the disk too"
    );
    assert!(expected().found(&[record(1)]).is_err());
    assert!(expected().found(&[record(1), record(3)]).is_err());
    let mut checkers = checkers(&cluster);
    checkers.lost_records(ONE, LostRecords::Synced("one".to_owned()));
    assert_eq!(flagged(&checkers), ["D4 the log keeps what was synced"]);
}

#[test]
fn d4_a_damaged_log_that_is_cut_short() {
    let cluster = cluster();
    let record = |seq| Record::Vote(cluster.signed_by(ONE, prepare(0, seq, 1)));
    let mut expected = ExpectedLog::default();
    expected.found(&[record(1), record(2)]).unwrap();
    expected.confirm();
    expected.damage(1);
    assert!(expected.clone().found(&[record(1), record(2)]).is_ok());
    assert!(expected.clone().found(&[record(1)]).is_err());
    expected.replacing = Some(vec![record(3)]);
    assert!(expected.clone().found(&[record(3)]).is_ok(), "the compacted log is whole");
    expected.replacing = Some(vec![record(3), record(4)]);
    assert!(
        expected.clone().found(&[record(3)]).is_err(),
        "an incomplete compacted log must not replace the old log"
    );
    expected.damage(1);
    assert!(
        expected.clone().found(&[record(1)]).is_ok(),
        "the write that confirms the second record may be damaged too"
    );
    assert!(expected.found(&[record(2)]).is_err(), "the log must begin with its first record");
}

#[test]
fn v7_a_new_view_without_a_batch() {
    let cluster = cluster();
    let message = Message::NewView(Arc::new(new_view(&cluster, 1, vec![digest(1)])));
    let batch = Arc::new(Batch { time: LedgerTime(EPOCH_MS), transactions: Vec::new() });
    let held = HashedBatch::new(batch.clone()).digest();
    let named = Message::NewView(Arc::new(new_view(&cluster, 1, vec![held])));
    assert!(durability::holds_batches(ONE, &named, &[Record::Batch(batch.clone())], Seq::MAX).is_ok());
    assert!(durability::holds_batches(ONE, &message, &[Record::Batch(batch)], Seq::MAX).is_err());
    assert!(durability::holds_batches(ONE, &message, &[], Seq::ZERO).is_ok(), "a void slot needs no batch");
    assert!(durability::holds_batches(ONE, &message, &[], Seq::new(1)).is_err());
}
