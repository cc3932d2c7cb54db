use super::*;

/// The status response of a replica that is connected to all others.
fn answer(member: u32, state: &str) -> (String, Result<v1::Status, String>) {
    let peers = (0..4).filter(|peer| *peer != member).map(|peer| v1::PeerStatus {
        member: peer,
        name: format!("node{peer}"),
        connected: true,
        ..v1::PeerStatus::default()
    });
    let status = v1::Status {
        node: format!("node{member}"),
        member,
        state: state.to_owned(),
        peers: peers.collect(),
        ..v1::Status::default()
    };
    (format!("127.0.0.1:{member}"), Ok(status))
}

#[test]
fn replicas_that_reach_all_others_are_not_healthy_if_too_few_vote() {
    let quorums = Quorums::new(4).unwrap();
    let why = |answers: &[_]| no_quorum(answers, &BTreeSet::new(), &quorums);
    let mut answers =
        vec![answer(0, "normal"), answer(1, "normal"), answer(2, "learner"), answer(3, "learner")];
    let text = why(&answers).unwrap();
    assert_eq!(text, "no quorum: 2 of 4 replicas vote, commits need 3");
    let lines = lines(&answers, Some(&text));
    assert!(lines.lines().all(|line| line.starts_with("not healthy: ")), "{lines}");
    answers[2] = answer(2, "normal");
    assert_eq!(why(&answers), None);
    // The health check must also work with the answer of a single replica, because an orchestrator
    // may ask only one. The check then counts that replica's connected peers as voting.
    assert_eq!(why(&answers[..1]), None);
}

#[test]
fn a_transaction_that_did_not_commit_is_explained_in_words() {
    let id = quorate_types::TransactionId([1; 32]);
    let refused = Outcome::Refused { id, code: ErrorCode::Unregistered, gateways: vec!["a:1".to_owned()] };
    let text = not_committed(refused, None).sentence();
    assert!(text.contains("from this key") && !text.contains("Refused {"), "{text}");
    let unknown = Outcome::Unknown { id, why: "no answer".to_owned() };
    let text = not_committed(unknown, Some("no quorum: 2 of 4 replicas vote")).sentence();
    assert!(text.starts_with("not healthy: ") && text.ends_with("no quorum: 2 of 4 replicas vote"), "{text}");
}
