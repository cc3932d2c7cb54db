//! Tests the simulator's checks on a replica that may have forgotten some of its own votes. For
//! example, a replica must not sign after it learns that it has lost votes.

use super::*;

#[test]
fn s16_a_replica_that_learned_of_lost_votes_signs() {
    let mut cluster = cluster();
    cluster.start(ONE);
    let status = cluster.status(ONE).unwrap();
    let mut checkers = checkers(&cluster);
    let message = |seq| vote(&cluster, ONE, prepare(0, seq, 1));
    let reply = |view| {
        let vote = Some(cluster.signed_by(ONE, prepare(view, 1, 1)));
        quorate_types::HelloReply { nonce: [0; 32], view: None, vote, commits: Vec::new() }
    };
    let others = [TWO, ReplicaId::new(3)];
    others.iter().for_each(|other| checkers.hello_answered(*other, (ONE, 1), &status, &reply(0)));
    checkers.remembers((ONE, 1), &message(1));
    assert_eq!(flagged(&checkers), [""; 0]);
    checkers.hello_answered(ReplicaId::new(0), (ONE, 1), &status, &reply(3));
    checkers.remembers((ONE, 1), &message(1));
    assert_eq!(flagged(&checkers), ["S16 silent after lost votes"]);
    others.iter().for_each(|other| checkers.hello_answered(*other, (ONE, 2), &status, &reply(0)));
    checkers.remembers((ONE, 2), &message(1));
    assert_eq!(flagged(&checkers).len(), 1, "after its next start the replica may sign again");
}

#[test]
fn s16_a_replica_signs_before_a_quorum_has_answered() {
    let mut cluster = cluster();
    cluster.start(ONE);
    let status = cluster.status(ONE).unwrap();
    let mut checkers = checkers(&cluster);
    let reply = quorate_types::HelloReply { nonce: [0; 32], view: None, vote: None, commits: Vec::new() };
    for from in [TWO, TWO] {
        checkers.hello_answered(from, (ONE, 1), &status, &reply);
    }
    assert_eq!(flagged(&checkers), [""; 0]);
    checkers.remembers((ONE, 1), &vote(&cluster, ONE, prepare(0, 1, 1)));
    assert_eq!(flagged(&checkers), ["S16 silent until a quorum answers"]);
}
