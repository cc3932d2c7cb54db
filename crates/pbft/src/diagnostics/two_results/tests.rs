use super::TwoResults;
use crate::testing::{Cluster, members, parameters, signed, transaction};
use crate::{Report, Verdict};
use quorate_types::{Digest, Members, Message, ReplicaId, Seq, Statement, StatementKind};
use std::time::Duration;

/// The blocks for which the member with id `of` has reported conflicting results.
fn reported(cluster: &Cluster, of: u16) -> Vec<(u64, Vec<Vec<u16>>)> {
    let numbers = |side: &Vec<ReplicaId>| side.iter().map(|member| member.get()).collect();
    let reports = cluster.nodes[usize::from(of)].reports.iter();
    let results = reports.filter_map(|report| match report {
        Report::TwoResults(TwoResults { seq, sides }) => {
            Some((seq.get(), sides.iter().map(numbers).collect()))
        }
        _ => None,
    });
    results.collect()
}

/// Returns the conflict that member number `of` currently sees, if any: the height of the disputed
/// block, and how many members attested each result.
fn known(cluster: &Cluster, of: u16) -> Option<(u64, Vec<usize>)> {
    let held = cluster.waits(of).two_results;
    assert_eq!(held.as_ref().map(|held| held.seq), cluster.status(of).two_results);
    held.map(|held| (held.seq.get(), held.sides.iter().map(Vec::len).collect()))
}

/// Delivers an ATTEST for block `seq` from member `from` to member 0. The attested hash is made up:
/// it repeats the byte `header` 32 times.
fn attest(cluster: &mut Cluster, from: u16, seq: u64, header: u8) {
    let statement = Statement::Attest { seq: Seq::new(seq), header: Digest([header; 32]) };
    let verdict = cluster.hand(from, 0, Message::Vote(signed(from, statement)));
    assert_eq!(verdict, Verdict::Accepted, "{from} attests {seq}");
}

fn is_attest(message: &Message) -> bool {
    match message {
        Message::Vote(signed) => signed.statement.kind() == StatementKind::Attest,
        _ => matches!(message, Message::BlockCertificate(_)),
    }
}

/// Builds a set of `n` members that tolerates f = `faults` faulty members.
fn declared(n: u16, faults: u16) -> Members {
    let all = members(n);
    let each = all.iter().map(|(_, member)| member.clone()).collect();
    Members::new(*all.ledger(), all.epoch(), faults, each).expect("legal")
}

#[test]
fn f_members_raise_no_alarm_and_one_more_does() {
    for (n, f) in (3..=10).flat_map(|n| (0..=(n - 1) / 3).map(move |f| (n, f))) {
        let mut cluster = Cluster::of(declared(n, f), parameters());
        cluster.deliver_all();
        // Members attest two different results for block 1. One result gets f + 1 ATTESTs, and the
        // other gets only f.
        let weak = f + 1;
        for from in 1..=weak {
            attest(&mut cluster, from, 1, 1);
        }
        for from in weak + 1..=weak + f {
            attest(&mut cluster, from, 1, 2);
        }
        assert_eq!(known(&cluster, 0), None, "n={n}, f={f}: all members on the second side may be faulty");
        let last = weak + f + 1;
        if last >= n {
            // The rest of the test needs one more member to attest the second result. Only member 0
            // is left, and it is the member under test. Other tests cover a conflict that involves
            // a member's own result.
            continue;
        }
        attest(&mut cluster, last, 1, 2);
        let sides = vec![(1..=weak).collect(), (weak + 1..=last).collect::<Vec<u16>>()];
        assert_eq!(reported(&cluster, 0), [(1, sides)], "n={n}, f={f}");
        assert_eq!(known(&cluster, 0), Some((1, vec![usize::from(weak); 2])));
    }
}

/// In a cluster of four, members 2 and 3 compute a different result for block 2. Every ATTEST for
/// that block is lost the first time it is sent.
#[test]
fn all_members_find_two_results_after_lost_attests() {
    let mut cluster = Cluster::new(4);
    cluster.request(0, transaction(1, 0));
    cluster.deliver_all();
    cluster.compute_otherwise(&[2, 3]);
    cluster.request(0, transaction(1, 1));
    cluster.deliver_if(|_, _, message| !is_attest(message));
    assert!((0..4).all(|member| cluster.executed(member) == 2 && reported(&cluster, member).is_empty()));
    let all_know = |cluster: &Cluster| (0..4).all(|member| known(cluster, member) == Some((2, vec![2, 2])));
    assert!(cluster.run_until(Duration::from_secs(3), all_know), "{:?}", cluster.waits(0));
    // The members disagree about block 2, so they also disagree about every later block. They must
    // report only the first conflict.
    cluster.request(0, transaction(1, 2));
    cluster.run_until(Duration::from_secs(3), |_| false);
    for member in 0..4 {
        assert_eq!(cluster.executed(member), 3);
        assert_eq!(
            reported(&cluster, member),
            [(2, vec![vec![0, 1], vec![2, 3]])],
            "{member} reports it once"
        );
        assert_eq!(cluster.waits(member).certificate.map(|(seq, _)| seq), Some(Seq::new(2)));
    }
}

/// A restarted replica has lost the ATTESTs that it received, and gets them again from its peers.
#[test]
fn a_restarted_replica_finds_two_results_again() {
    let mut cluster = Cluster::new(4);
    cluster.compute_otherwise(&[1, 2]);
    cluster.request(0, transaction(1, 0));
    cluster.deliver_all();
    assert_eq!(known(&cluster, 3), Some((1, vec![2, 2])));
    cluster.crash(3);
    cluster.start(3);
    assert_eq!(known(&cluster, 3), None);
    assert!(cluster.run_until(Duration::from_secs(3), |cluster| known(cluster, 3) == Some((1, vec![2, 2]))));
}

#[test]
fn one_differing_member_halts_without_an_alarm() {
    for n in [4, 5, 7] {
        let mut cluster = Cluster::new(n);
        cluster.compute_otherwise(&[2]);
        for number in 0..3 {
            cluster.request(0, transaction(1, number));
            cluster.run_until(Duration::from_secs(1), |_| false);
        }
        assert!(cluster.nodes[2].reports.iter().any(|report| matches!(report, Report::Diverged { .. })));
        for member in 0..n {
            assert_eq!(
                (reported(&cluster, member), known(&cluster, member)),
                (vec![], None),
                "{member} of {n}"
            );
        }
    }
}

/// Members 0 to 3 compute one result for each block, and members 4 and 5 compute another. The
/// ATTESTs of members 2 and 3 are delayed, so member 0 sees two against two and raises the alarm.
/// The delayed ATTESTs then complete a certificate for the majority's result, which ends the alarm.
#[test]
fn a_certificate_ends_the_alarm() {
    let mut cluster = Cluster::new(6);
    cluster.compute_otherwise(&[4, 5]);
    for number in 0..2 {
        cluster.request(0, transaction(1, number));
        cluster.deliver_if(|from, _, message| !is_attest(message) || from.get() < 2 || from.get() > 3);
    }
    assert_eq!(known(&cluster, 0), Some((1, vec![2, 2])));
    let headers: Vec<Digest> = cluster.nodes[3].blocks.iter().map(|block| block.1).collect();
    for (seq, header) in (1..).zip(headers) {
        let statement = Statement::Attest { seq: Seq::new(seq), header };
        for from in [2, 3] {
            let _ = cluster.hand(from, 0, Message::Vote(signed(from, statement.clone())));
        }
        // Once block 1 is certified, member 0 reports the conflicting results of block 2. Once
        // block 2 is certified, no conflict is left.
        assert_eq!(known(&cluster, 0), (seq == 1).then(|| (2, vec![2, 2])));
    }
    assert_eq!(reported(&cluster, 0).iter().map(|(seq, _)| *seq).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(cluster.status(0).certified, Seq::new(2));
}

#[test]
fn the_first_block_with_two_results_is_reported_even_if_late() {
    let mut cluster = Cluster::new(7);
    for seq in [2, 1] {
        for from in 1..=6 {
            attest(&mut cluster, from, seq, u8::from(from > 3));
        }
    }
    let sides = || vec![vec![1, 2, 3], vec![4, 5, 6]];
    assert_eq!(reported(&cluster, 0), [(2, sides()), (1, sides())]);
    assert_eq!(known(&cluster, 0), Some((1, vec![3, 3])));
}

/// With f = 0, a replica reports a conflict as soon as two members attest different results.
#[test]
fn two_members_that_differ_raise_an_alarm() {
    let mut cluster = Cluster::new(2);
    cluster.compute_otherwise(&[1]);
    cluster.request(0, transaction(1, 0));
    cluster.deliver_all();
    assert!((0..2).all(|member| reported(&cluster, member) == [(1, vec![vec![0], vec![1]])]));
}
