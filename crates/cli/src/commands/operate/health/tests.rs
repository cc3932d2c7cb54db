use super::*;
use quorate_types::Quorums;
use std::collections::BTreeSet;

/// The status response of a replica that is connected to all others.
fn answer(member: u32, state: &str) -> Report {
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
    Report { endpoint: format!("127.0.0.1:{member}"), name: Some(status.node.clone()), answer: Ok(status) }
}

#[test]
fn replicas_that_reach_all_others_are_not_healthy_if_too_few_vote() {
    let quorums = Quorums::new(4).unwrap();
    let why = |answers: &[Report]| {
        let statuses = answers.iter().filter_map(|report| report.answer.as_ref().ok());
        let (exit, verdict) = Voters::connected(statuses, &BTreeSet::new()).verdict(&quorums);
        (exit == NO_QUORUM_EXIT).then_some(verdict)
    };
    let mut answers =
        vec![answer(0, "normal"), answer(1, "normal"), answer(2, "learner"), answer(3, "learner")];
    let text = why(&answers).unwrap();
    assert_eq!(text, "no quorum: 2 of 4 replicas vote, commits need 3");
    let lines = lines(&answers, Some(&text));
    assert!(lines.iter().all(|line| line.text(false).starts_with("not healthy: ")), "{lines:?}");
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

#[test]
fn a_refusal_says_nothing_about_the_health() {
    let report = Report { answer: Err("invalid peer certificate".into()), ..answer(1, "normal") };
    assert!(lines(&[report], None)[0].text(false).starts_with("unknown: node1 (127.0.0.1:1) refuses"));
    let (id, why) = (quorate_types::TransactionId([1; 32]), format!("a:1 refuses it ({})", ErrorCode::Busy));
    assert!(
        not_committed(Outcome::Unknown { id, why }, None).sentence().starts_with("the health is unknown")
    );
}

#[test]
fn v14_two_backups_outweigh_a_primary_that_calls_itself_ready_and_one_does_not() {
    let mut answers = [0, 1, 2, 3].map(|member| answer(member, "normal"));
    let served = [1, 2].map(|member| {
        let status = answers[member].answer.as_mut().unwrap();
        status.why_kind = "other".to_owned();
        status.alarm_details.push(v1::Alarm::new(alarm::BAD_SERVICE, String::new()));
        is_served(&answers, 2)
    });
    assert_eq!(served, [true, false]);
}
