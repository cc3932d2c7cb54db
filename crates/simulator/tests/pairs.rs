//! Runs a sample of the seeds that draw pairs and clusters of one to three members. To run more:
//! `cargo run --release --bin quorate-sim -- --pairs --count 10000`.

use crate::parallel;
use quorate_simulator::cluster::Network;
use quorate_simulator::seed::pairs::{PairDraw, REACHED};
use quorate_simulator::{Answer, Cluster, LinkFaults, Report, Setup, run_pair_seed};
use quorate_types::{Epoch, ErrorCode, Operation, Operations, ReplicaId};
use std::time::Duration;

const PRIMARY: ReplicaId = ReplicaId::new(0);
const STANDBY: ReplicaId = ReplicaId::new(1);

fn running_pair() -> Cluster {
    let setup = Setup { standby: true, ..Setup::of(2) };
    let mut pair = Cluster::new(&setup, Network::Automatic(LinkFaults::healthy(1_000)), 1);
    pair.start(PRIMARY);
    pair.start(STANDBY);
    pair.run_for(Duration::from_secs(1));
    pair
}

fn must_pass(seed: u64) -> Report {
    run_pair_seed(seed).unwrap_or_else(|failure| {
        panic!("--pairs --seed {seed}: {}: {}", failure.violation.property, failure.violation.what)
    })
}

#[test]
fn some_seeds_pass_and_reach_every_kind_of_event() {
    let seeds: Vec<u64> = (0..20).chain([32]).collect();
    let reports = parallel::map(&seeds, |seed| must_pass(*seed));
    for (what, _) in REACHED {
        assert!(reports.iter().any(|report| report.probes.contains_key(what)), "no seed ran {what}");
    }
    assert_eq!(must_pass(0).trace, reports[0].trace, "a seed runs the same way each time");
}

#[test]
fn seeds_with_past_defects_pass() {
    // The run waited for a change of members whose operator had been removed.
    must_pass(101_544);
    // A check expected a removed member to start again.
    must_pass(102_673);
    // A check counted a NEW-VIEW that was neither synced nor sent.
    must_pass(103_699);
    must_pass(103_835);
    // Only a learner still had the block with an outcome.
    must_pass(105_548);
    must_pass(107_605);
    // After each lost request, a standby's state transfer waited for three timeouts.
    must_pass(108_303);
    // A client waited for an outcome whose block the standby was going to skip.
    must_pass(109_635);
    // A standby kept asking for pruned certificates, instead of the next blocks.
    must_pass(179_871_000_001_869);
    // The timeout of a state transfer leapt from 4 s to 32 s when a peer left.
    must_pass(102_017);
    // A standby that got a handover from its peer had no proof of the epoch's last blocks.
    must_pass(109_823);
    // Two replicas asked each other for the state that both lacked, with ever longer timeouts.
    must_pass(179_888_321_501_233);
    // Among three members, only the dead primary had the duty to resend its proposal.
    must_pass(179_899_400_001_916);
}

#[test]
fn ordinary_clusters_of_one_to_three_members_pass() {
    for members in 1..=3 {
        let is_wanted = |seed: &u64| {
            let drawn = PairDraw::of(*seed);
            !drawn.standby && drawn.members == members && drawn.draw.crashes > 0
        };
        let report = must_pass((0..1_000).find(is_wanted).expect("some seed draws this size"));
        assert!(report.answered > 0, "{report:?}");
    }
}

/// P3: a client should not wait at a standby that cannot pass its transaction on.
#[test]
fn a_standby_takes_transactions_only_while_it_hears_the_primary() {
    let mut pair = running_pair();
    let write = |pair: &mut Cluster, number| {
        let put = Operations(vec![Operation::Put { key: vec![1], value: vec![2] }]);
        pair.submit(STANDBY, pair.transaction(0, (1, number), 60_000, &put));
        pair.run_for(Duration::from_millis(100));
        pair.answers.pop_front().map(|(_, answer)| answer)
    };
    assert!(matches!(write(&mut pair, 0), Some(Answer::Outcome(_))));
    pair.crash(PRIMARY);
    let answer = write(&mut pair, 1);
    assert!(matches!(&answer, Some(Answer::Refused(why)) if why.code == ErrorCode::NotReady), "{answer:?}");
    pair.start(PRIMARY);
    pair.run_for(Duration::from_millis(100));
    assert!(matches!(write(&mut pair, 1), Some(Answer::Outcome(_))));
}

/// P7: new keys on the same store are no handover.
#[test]
fn a_primary_replaces_its_keys_without_the_standby() {
    let mut pair = running_pair();
    pair.crash(STANDBY);
    let rotation = pair.rotate(PRIMARY);
    pair.submit(PRIMARY, pair.governance_call(1, &rotation));
    pair.run_for(Duration::from_secs(2));
    assert_eq!(pair.epoch(PRIMARY), Some(Epoch::new(1)));
    assert_eq!(pair.checkers.violations, []);
}
