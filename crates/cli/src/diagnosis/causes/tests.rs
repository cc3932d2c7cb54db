use super::snapshot::{SILENCE_LIMIT_MS, index};
use super::*;
use quorate_client::condition::why;
use quorate_client::{Failures, GatewayError, v1};
use std::collections::BTreeMap;

const NAMES: [&str; 4] = ["node0", "node1", "node2", "node3"];

fn failed(error: &str) -> Failures {
    let url = "https://a:1";
    Failures::of(url, GatewayError::of_status(url, &tonic::Status::unavailable(error)))
}

/// Four members that all vote, receive each other's messages, and wait for nothing.
fn healthy() -> Snapshot<'static> {
    let answers = (0..4).map(|member| Some(Ok(waits(member, "normal")))).collect();
    Snapshot {
        names: NAMES.to_vec(),
        quorum: 3,
        window: 256,
        answers,
        withheld: None,
        two_results: None,
        pair: None,
        uncertified: None,
        stopped: BTreeMap::new(),
    }
}

fn waits(member: u32, state: &str) -> v1::Waits {
    let status = v1::Status { member, state: state.to_owned(), executed: 10, ..v1::Status::default() };
    let links = (0..4).filter(|other| *other != member).map(|other| v1::LinkState {
        member: other,
        connected: true,
        heard_ms: Some(40),
    });
    v1::Waits { status: Some(status), links: links.collect(), ..v1::Waits::default() }
}

impl Snapshot<'_> {
    fn of(&mut self, member: usize) -> &mut v1::Waits {
        self.answers[member].as_mut().unwrap().as_mut().unwrap()
    }

    /// Makes a member look dead: it does not answer, and the others receive nothing from it.
    fn kill(&mut self, member: usize) {
        self.answers[member] = Some(Err(failed("tcp connect error")));
        for other in (0..4).filter(|other| *other != member) {
            if self.waits(other).is_some() {
                self.cut(other, member);
            }
        }
    }

    /// Makes `a` report that it receives nothing from `b`.
    fn cut(&mut self, a: usize, b: usize) {
        let link = self.of(a).links.iter_mut().find(|link| index(link.member) == b).unwrap();
        link.heard_ms = Some(SILENCE_LIMIT_MS + 1);
    }

    fn slot(&mut self, member: usize, step: &str, by: &[u32]) {
        let of = self.of(member);
        of.requests = 1;
        of.slot = Some(v1::SlotWait { seq: 11, step: step.to_owned(), by: by.to_vec() });
    }

    /// Returns the replica and the phase of each finding.
    fn found(&self, commits: Commits) -> Vec<(Option<&str>, String)> {
        let findings = self.findings(commits);
        findings
            .iter()
            .map(|found| (found.replica.map(|member| NAMES[member]), found.phase.clone()))
            .collect()
    }

    fn only(&self, commits: Commits) -> Finding {
        let findings = self.findings(commits);
        assert_eq!(findings.len(), 1, "{findings:?}");
        findings[0].clone()
    }
}

fn found(replica: &str, phase: &str) -> (Option<&'static str>, String) {
    (NAMES.into_iter().find(|name| *name == replica), phase.to_owned())
}

#[test]
fn a_healthy_ledger_has_no_findings() {
    let snapshot = healthy();
    assert_eq!(snapshot.commits_since(&healthy()), Commits::Idle);
    assert_eq!((snapshot.found(Commits::Idle), snapshot.voting()), (vec![], 4));
    let mut busy = healthy();
    busy.slot(1, "prepares", &[1]);
    let mut later = healthy();
    later.of(2).status.as_mut().unwrap().executed = 11;
    later.slot(1, "prepares", &[]);
    assert_eq!(later.commits_since(&busy), Commits::Flow, "transactions wait, but blocks come");
    assert_eq!(later.found(Commits::Flow), []);
}

#[test]
fn a_ledger_is_blocked_if_the_same_block_waits_in_both_snapshots() {
    let mut snapshot = healthy();
    snapshot.slot(1, "commits", &[0, 1]);
    assert_eq!(snapshot.commits_since(&snapshot), Commits::Blocked);
    assert_eq!(snapshot.commits_since(&healthy()), Commits::Idle, "the block has only begun to wait");
}

#[test]
fn what_a_halted_replica_waits_for_does_not_block_the_ledger() {
    let mut snapshot = healthy();
    snapshot.answers[3] = Some(Ok(waits(3, "halted")));
    snapshot.slot(3, "commits", &[0, 1]);
    assert_eq!(snapshot.commits_since(&snapshot), Commits::Idle);
}

#[test]
fn a_member_that_is_down_differs_from_one_whose_api_is_down() {
    let mut snapshot = healthy();
    snapshot.kill(2);
    assert_eq!(snapshot.found(Commits::Flow), [found("node2", "down")]);
    assert_eq!(snapshot.voting(), 3);
    let mut snapshot = healthy();
    snapshot.answers[2] = Some(Err(failed("timed out")));
    let finding = snapshot.only(Commits::Flow);
    assert_eq!(finding.phase, "api");
    assert!(finding.cause.contains("timed out") && finding.cause.contains("node0, node1 and node3"));
    assert_eq!(snapshot.voting(), 4, "it votes");
}

#[test]
fn both_are_named_if_two_members_are_down() {
    let mut snapshot = healthy();
    snapshot.kill(2);
    snapshot.kill(3);
    snapshot.slot(1, "prepares", &[1]);
    let expected = [found("node2", "down"), found("node3", "down"), found("node2", "prepare")];
    assert_eq!(snapshot.found(Commits::Blocked), expected);
    let findings = snapshot.findings(Commits::Blocked);
    assert_eq!(findings[2].action, "start node2 and node3");
    assert!(findings[2].cause.contains("PREPAREs of node1 and needs 2"), "{}", findings[2].cause);
}

#[test]
fn a_backup_that_runs_but_does_not_vote_is_named() {
    let mut snapshot = healthy();
    snapshot.kill(3);
    snapshot.slot(0, "commits", &[0, 1]);
    snapshot.slot(1, "prepares", &[1]);
    let findings = snapshot.findings(Commits::Blocked);
    assert_eq!(findings[1].phase, "commit", "the replica that is furthest on counts");
    assert!(findings[1].cause.contains("those of node2 and node3 are missing"), "{}", findings[1].cause);
    assert_eq!(findings[1].action, "start node3; look at the logs of node2");
}

#[test]
fn a_silent_primary_is_named_with_the_replicas_that_suspect_it() {
    let mut snapshot = healthy();
    snapshot.slot(1, "proposal", &[]);
    snapshot.of(1).oldest_ms = Some(700);
    snapshot.of(1).suspicions = vec![v1::SuspicionOf { member: 2, reason: "silence".to_owned() }];
    snapshot.of(1).timers = vec![v1::TimerLeft { timer: "request".to_owned(), left_ms: 300 }];
    let finding = snapshot.only(Commits::Blocked);
    assert_eq!((finding.replica, finding.phase.as_str()), (Some(0), "pre-prepare"));
    assert!(finding.cause.contains("waited 700 ms; node0 is suspected by node2"), "{}", finding.cause);
    assert!(finding.action.contains("in 300 ms"), "{}", finding.action);
}

/// A replica can ask for a view change even though the primary is correct. One reason is that the
/// replica has restarted and is not allowed to vote in this view. Another reason is that some other
/// member has left the view.
#[test]
fn a_suspicion_of_the_view_does_not_blame_the_primary() {
    let mut snapshot = healthy();
    snapshot.slot(1, "proposal", &[]);
    let suspicion = |member, reason: &str| v1::SuspicionOf { member, reason: reason.to_owned() };
    snapshot.of(1).suspicions =
        vec![suspicion(1, "abstention"), suspicion(2, "silence"), suspicion(3, "left-behind")];
    let finding = snapshot.only(Commits::Blocked);
    assert!(finding.cause.contains("; node0 is suspected by node2; "), "{}", finding.cause);
    assert!(finding.cause.ends_with("according to node1 and node3"), "{}", finding.cause);
    assert!(finding.action.ends_with("once the number of suspicions is 2"), "{}", finding.action);
}

/// The phase in which a replica waits for a batch has two names. The text output calls it "batch".
/// The JSON output must call it `body`, because programs depend on that name.
#[test]
fn text_for_people_says_batch() {
    let mut snapshot = healthy();
    snapshot.slot(1, "body", &[]);
    let finding = snapshot.only(Commits::Blocked);
    assert_eq!(finding.phase, "body");
    assert_eq!(snapshot.lines(Line::new(Tone::Plain, ""), &[finding])[1].text(false), "  node1  batch");
}

#[test]
fn a_view_that_does_not_open_names_the_missing_replicas() {
    let view = |by: &[u32], opened| v1::ViewChangeWait { view: 5, primary: 1, by: by.to_vec(), opened };
    let mut snapshot = healthy();
    snapshot.kill(0);
    for member in 1..4 {
        snapshot.of(member).requests = 1;
        snapshot.of(member).status.as_mut().unwrap().state = "view-change".to_owned();
        snapshot.of(member).view_change = Some(view(&[2, 3], false));
    }
    let findings = snapshot.findings(Commits::Blocked);
    let last = findings.last().unwrap();
    assert!(last.cause.contains("node0 and node1 sent none"), "{}", last.cause);
    for member in 1..4 {
        snapshot.of(member).view_change = Some(view(&[1, 2, 3], false));
    }
    let findings = snapshot.findings(Commits::Blocked);
    let last = findings.last().unwrap();
    assert_eq!((last.replica, last.phase.as_str()), (Some(1), "view-change"));
    assert!(last.cause.contains("node1 must send its NEW-VIEW"), "{}", last.cause);
    snapshot.of(3).view_change = Some(v1::ViewChangeWait { view: 6, ..view(&[1, 2, 3], true) });
    assert!(snapshot.findings(Commits::Blocked).last().unwrap().cause.contains("lacks something"));
}

#[test]
fn a_starting_member_names_those_that_did_not_answer() {
    let mut snapshot = healthy();
    snapshot.kill(3);
    let waits = snapshot.of(0);
    waits.status.as_mut().unwrap().state = "starting".to_owned();
    waits.hello = Some(v1::MembersWait { height: 0, by: vec![1] });
    let findings = snapshot.findings(Commits::Idle);
    assert_eq!(findings[0].phase, "starting");
    assert!(findings[0].cause.contains("node1 did, node2 and node3 did not"), "{}", findings[0].cause);
}

#[test]
fn members_that_do_not_vote_say_why() {
    for (state, word) in
        [("learner", "does not vote"), ("halted", "stopped voting"), ("catching-up", "fetches blocks")]
    {
        let mut snapshot = healthy();
        snapshot.answers[1] = Some(Ok(waits(1, state)));
        snapshot.of(1).fetching = Some(4);
        let finding = snapshot.only(Commits::Flow);
        assert_eq!((finding.replica, finding.phase.as_str()), (Some(1), state));
        assert!(finding.cause.contains(word), "{}", finding.cause);
    }
}

#[test]
fn a_broken_link_differs_from_a_member_that_is_cut_off() {
    let mut snapshot = healthy();
    snapshot.cut(1, 3);
    let finding = snapshot.only(Commits::Flow);
    assert_eq!(finding.phase, "link");
    assert!(finding.cause.contains("node1 and node3"), "one direction is enough: {}", finding.cause);
    for other in [0, 1, 3] {
        snapshot.cut(other, 2);
    }
    assert_eq!(snapshot.found(Commits::Flow), [found("node2", "isolated"), found("node1", "link")]);
}

#[test]
fn only_a_replica_that_has_just_started_gets_time_to_connect() {
    let mut snapshot = healthy();
    assert!(!snapshot.is_connecting(), "all links work");
    snapshot.kill(2);
    assert!(!snapshot.is_connecting(), "a replica that is down will not connect");
    snapshot.cut(0, 1);
    for member in [0, 1] {
        assert!(snapshot.is_connecting(), "node{member} has just started");
        snapshot.of(member).status.as_mut().unwrap().uptime_ms = 4_000;
    }
    assert!(!snapshot.is_connecting(), "both ends of the link have had time");
}

#[test]
fn a_lost_link_comes_with_the_reason_that_the_connecting_member_knows() {
    let mut snapshot = healthy();
    snapshot.cut(1, 3);
    let unreachable = "node3.example:7238: unknown host".to_owned();
    let peer = v1::PeerStatus { member: 3, name: "node3".to_owned(), unreachable, ..Default::default() };
    snapshot.of(1).status.as_mut().unwrap().peers = vec![peer];
    let reason = "; node1 cannot connect to node3: node3.example:7238: unknown host";
    let link = snapshot.only(Commits::Flow);
    assert!(link.phase == "link" && link.cause.ends_with(reason), "{link:?}");
    snapshot.kill(3);
    let down = snapshot.only(Commits::Flow);
    assert!(down.phase == "down" && down.cause.ends_with(reason), "{down:?}");
}

#[test]
fn two_nodes_with_the_keys_of_one_member_are_no_fault_of_the_network() {
    let mut snapshot = healthy();
    for other in [0, 2, 3] {
        snapshot.cut(other, 1);
        let rivals = vec!["10.0.0.1:7238".to_owned(), "10.0.0.2:7238".to_owned()];
        let peer = v1::PeerStatus { member: 1, name: "node1".to_owned(), rivals, ..Default::default() };
        snapshot.of(other).status.as_mut().unwrap().peers = vec![peer];
    }
    let finding = snapshot.only(Commits::Flow);
    assert_eq!((finding.replica, finding.phase.as_str()), (Some(1), "keys"));
    assert!(finding.cause.contains("10.0.0.1:7238 and 10.0.0.2:7238"), "{}", finding.cause);
}

#[test]
fn a_full_window_names_the_members_that_did_not_sign_its_checkpoint() {
    let mut snapshot = healthy();
    snapshot.of(0).requests = 1;
    snapshot.of(0).checkpoint = Some(v1::MembersWait { height: 128, by: vec![0, 3] });
    let finding = snapshot.only(Commits::Blocked);
    assert_eq!((finding.replica, finding.phase.as_str()), (Some(1), "checkpoint"));
    assert!(finding.cause.contains("signed by node0 and node3 and needs 3; node1 and node2 did not"));
}

#[test]
fn a_member_that_was_not_asked_does_not_count_as_down() {
    let mut snapshot = healthy();
    snapshot.answers[2] = None;
    assert_eq!((snapshot.found(Commits::Idle), snapshot.voting()), (vec![], 4));
    snapshot.cut(0, 2);
    snapshot.cut(1, 2);
    snapshot.cut(3, 2);
    assert_eq!(snapshot.found(Commits::Idle), [found("node2", "unheard")]);
    assert!(snapshot.not_seen()[0].starts_with("node2, whom this command did not ask"));
}

#[test]
fn a_member_that_refuses_this_client_does_not_count_as_down() {
    let mut snapshot = healthy();
    snapshot.answers[2] = Some(Err(failed("invalid peer certificate: UnknownIssuer")));
    let finding = snapshot.only(Commits::Flow);
    assert!(finding.phase == "api" && finding.action.contains("--tls-trust"), "{finding:?}");
    assert_eq!((snapshot.voting(), snapshot.wake(&[2]).contains("start")), (4, false));
    for other in [0, 1, 3] {
        snapshot.cut(other, 2);
    }
    assert_eq!(snapshot.found(Commits::Flow), [found("node2", "unheard")]);
}

#[test]
fn only_a_testnet_gets_advice_about_testnets() {
    let mut snapshot = healthy();
    snapshot.kill(2);
    assert!(!snapshot.only(Commits::Flow).action.contains("testnet"));
}

#[test]
fn a_learner_gets_one_piece_of_advice() {
    let mut snapshot = healthy();
    let why = "run quorate node recover".to_owned();
    for member in [1, 2] {
        snapshot.answers[member] = Some(Ok(waits(u32::try_from(member).unwrap(), "learner")));
        snapshot.of(member).status.as_mut().unwrap().why = why.clone();
        snapshot.of(member).status.as_mut().unwrap().why_kind = "not-admitted".to_owned();
        let all = format!("{:?}", snapshot.findings(Commits::Idle));
        // After the second loss, no quorum is left for the command.
        assert_eq!(all.matches("node recover").count(), 2 - member, "{all}");
        assert!(!all.contains(" back,"), "{all}");
    }
}

#[test]
fn answers_from_both_sides_of_a_rotation_count_only_if_they_stay_so() {
    let mut split = healthy();
    for (member, view) in [0, 0, 2, 2].into_iter().enumerate() {
        let status = split.of(member).status.as_mut().unwrap();
        (status.view, status.members) = (view, 4);
    }
    assert_eq!((split.voting_since(&healthy()), split.voting_since(&split)), (4, 2));
    let mut one_down = healthy();
    one_down.kill(3);
    assert_eq!(one_down.voting_since(&healthy()), 3);
}

#[test]
fn a_slow_primary_is_named_once_with_the_gateways_that_report_it() {
    let mut snapshot = healthy();
    for (gateway, peer) in [(0, "node2"), (1, "node2"), (3, "nobody")] {
        let alarm = v1::Alarm::new(quorate_client::condition::alarm::SLOW_PRIMARY, "it is slow".to_owned());
        let status = snapshot.of(gateway).status.as_mut().unwrap();
        status.alarm_details.push(v1::Alarm { peer: peer.to_owned(), ..alarm });
    }
    assert!(snapshot.findings(Commits::Flow).is_empty(), "the gateways are not to blame");
    let [finding] = &snapshot.of_slow_primaries()[..] else { panic!("not one finding") };
    assert_eq!(
        (finding.replica, &*finding.cause),
        (Some(2), "node0 reports that it is slow; confirmed by node1")
    );
}

/// On a slow network, a member can leave a view just before the others activate that view. The
/// member then waits alone in the next view.
#[test]
fn a_member_that_left_a_view_alone_is_named() {
    let mut snapshot = healthy();
    snapshot.answers[3] = Some(Ok(waits(3, "view-change")));
    snapshot.of(3).status.as_mut().unwrap().why = "waits for the NEW-VIEW of view 2".to_owned();
    let finding = snapshot.only(Commits::Idle);
    assert_eq!((finding.replica, finding.phase.as_str(), snapshot.voting()), (Some(3), "left-behind", 3));
    assert!(finding.cause.contains("view 2") && finding.action.starts_with("wait"), "{finding:?}");
    // Move one of the three voting members to another view. Only members in the same view count
    // towards a quorum.
    snapshot.of(2).status.as_mut().unwrap().view = 2;
    assert_eq!(snapshot.voting(), 2);
}

#[test]
fn a_member_with_an_admitted_new_store_only_has_to_wait() {
    let mut snapshot = healthy();
    snapshot.answers[1] = Some(Ok(waits(1, "learner")));
    snapshot.of(1).status.as_mut().unwrap().why_kind = why::ADMITTED.to_owned();
    assert_eq!(snapshot.only(Commits::Flow).action, "wait");
}

#[test]
fn a_new_store_needs_admission_and_one_with_lost_votes_needs_its_disk() {
    let mut snapshot = healthy();
    snapshot.answers[1] = Some(Ok(waits(1, "learner")));
    snapshot.of(1).status.as_mut().unwrap().why_kind = why::NOT_ADMITTED.to_owned();
    let new = snapshot.only(Commits::Flow);
    assert!(new.action.contains("quorate node recover") && !new.action.contains("move"), "{new:?}");
    snapshot.of(1).status.as_mut().unwrap().why_kind = why::LOST_VOTES.to_owned();
    let old = snapshot.only(Commits::Flow);
    assert!(old.action.contains("restore the right disk"), "{old:?}");
}

#[test]
fn lost_votes_of_more_members_than_may_fail_cannot_be_replaced() {
    let mut snapshot = healthy();
    for member in [1, 2] {
        snapshot.answers[member as usize] = Some(Ok(waits(member, "learner")));
    }
    let findings = snapshot.findings(Commits::Idle);
    let phases: Vec<&str> = findings.iter().map(|finding| finding.phase.as_str()).collect();
    assert_eq!(phases, ["lost-votes", "learner", "learner"]);
    assert!(findings[0].cause.contains("node1 and node2"), "{findings:?}");
    assert!(findings.iter().all(|finding| !finding.action.contains("node recover")), "{findings:?}");
    // The members have admitted the new data directory of node1, so node1 will vote again without
    // further action.
    snapshot.of(1).status.as_mut().unwrap().why_kind = why::ADMITTED.to_owned();
    assert_eq!(snapshot.found(Commits::Idle), [found("node1", "learner"), found("node2", "learner")]);
}

#[test]
fn the_command_to_reopen_names_the_survivors_and_admits_a_loss() {
    let last_resort = |snapshot: &Snapshot<'_>| snapshot.last_resort(&snapshot.findings(Commits::Idle));
    let mut snapshot = healthy();
    snapshot.kill(3);
    assert_eq!(last_resort(&snapshot), None);
    snapshot.kill(2);
    assert!(last_resort(&snapshot).unwrap().ends_with(": quorate reopen all node0 node1 --out new"));

    let mut snapshot = healthy();
    snapshot.names[0] = "-a b";
    for member in [1, 2, 3] {
        snapshot.answers[member as usize] = Some(Ok(waits(member, "learner")));
    }
    let action = &snapshot.findings(Commits::Idle)[0].action;
    assert!(action.ends_with(": quorate reopen all './-a b' --out new --accept-loss"), "{action}");
    assert_eq!(last_resort(&snapshot), None);

    // Sealed members have lost nothing, and need no second reopening.
    for member in [1, 2] {
        snapshot.of(member).status.as_mut().unwrap().sealed = true;
    }
    let findings = snapshot.findings(Commits::Idle);
    assert_eq!(findings[0].phase, "sealed");
    assert!(findings.iter().all(|finding| !finding.action.contains("quorate ")), "{findings:?}");
}

#[test]
fn a_block_with_two_results_is_the_first_finding_and_names_the_versions() {
    let mut snapshot = healthy();
    snapshot.two_results =
        Some(TwoResults { height: 7, sides: vec![vec!["node0", "node1"], vec!["node2", "node3"]] });
    snapshot.of(1).requests = 1;
    snapshot.of(1).slot = Some(v1::SlotWait { seq: 11, step: "proposal".to_owned(), by: vec![] });
    assert_eq!(snapshot.commits_since(&healthy()), Commits::Blocked, "even if blocks are executed");
    let finding = snapshot.only(Commits::Blocked);
    assert_eq!((finding.replica, finding.phase.as_str()), (None, "results"));
    let expected = "block 7 has two results: node0, node1 | node2, node3; no side is a quorum; blocks that \
                    still fit into the window: 246";
    assert_eq!(finding.cause, expected);
    for member in 0..4 {
        snapshot.of(member).status.as_mut().unwrap().version =
            if member < 2 { "1.0" } else { "1.1" }.to_owned();
    }
    let versions = "; node0 and node1 run 1.0, node2 and node3 run 1.1";
    assert_eq!(snapshot.only(Commits::Blocked).cause, format!("{expected}{versions}"));
}

/// One of four replicas is down, and another computes different results. The remaining two agree,
/// but are too few for a certificate. No replica reports the conflict, because a replica does so
/// only if more than one replica dissents (K5).
#[test]
fn a_block_that_stays_uncertified_is_found_though_blocks_are_executed() {
    let stands = |executed: u64, by: &[u32]| {
        let mut snapshot = healthy();
        snapshot.kill(3);
        for member in 0..3 {
            let of = snapshot.of(member);
            of.certificate = Some(v1::MembersWait { height: 9, by: by.to_vec() });
            let status = of.status.as_mut().unwrap();
            (status.executed, status.certified) = (executed, 8);
        }
        snapshot
    };
    let mut later = stands(11, &[0, 1, 2]);
    assert_eq!(later.uncertified_since(&stands(8, &[])), None, "the block has only begun to wait");
    later.uncertified = later.uncertified_since(&stands(10, &[0, 1, 2]));
    assert_eq!((later.uncertified, later.commits_since(&stands(10, &[]))), (Some(9), Commits::Blocked));
    let findings = later.findings(Commits::Blocked);
    assert_eq!(findings[1].phase, "certificate");
    assert!(findings[1].cause.contains("3 must attest the same, and they differ"), "{}", findings[1].cause);
    assert!(findings[1].action.starts_with("start node3; "), "{}", findings[1].action);
    let mut later = stands(11, &[0, 1]);
    later.uncertified = Some(9);
    let finding = &later.findings(Commits::Blocked)[1];
    assert!(
        finding.cause.contains("node0 and node1 attested a result, node2 and node3 did not"),
        "{finding:?}"
    );
    assert_eq!(finding.action, "start node3; look at the logs of node2");
}

#[test]
fn a_certificate_that_expires_soon_is_a_finding() {
    const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
    let mut snapshot = healthy();
    // Every replica's clock is at zero, so a certificate that expires on day 31 has 31 days left.
    snapshot.of(2).status.as_mut().unwrap().certificate_expires_ms = Some(31 * DAY_MS);
    assert_eq!(snapshot.findings(Commits::Flow), []);
    snapshot.of(2).status.as_mut().unwrap().certificate_expires_ms = Some(30 * DAY_MS);
    assert_eq!(snapshot.found(Commits::Flow), [found("node2", "certificate")]);
}

#[test]
fn the_largest_numbers_of_a_liar_do_not_overflow() {
    let mut snapshot = healthy();
    let status = snapshot.of(2).status.as_mut().unwrap();
    (status.executed, status.certified, status.stable_checkpoint) = (u64::MAX, u64::MAX, u64::MAX);
    assert_eq!(snapshot.uncertified_since(&snapshot), None);
    let results = crate::diagnosis::quorum::TwoResults { height: 9, sides: vec![vec!["node0"]] };
    assert_eq!(snapshot.of_results(&results).phase, "results");
}

#[test]
fn a_member_that_lags_does_not_block_the_ledger() {
    let mut snapshot = healthy();
    snapshot.slot(3, "body", &[]);
    assert_eq!(snapshot.commits_since(&snapshot), Commits::Blocked);
    snapshot.of(0).status.as_mut().unwrap().certified = 60;
    assert_eq!(snapshot.commits_since(&snapshot), Commits::Idle);
}

#[test]
fn a_member_of_an_outdated_release_is_named_with_its_version() {
    let mut snapshot = healthy();
    snapshot.of(2).status.as_mut().unwrap().version = "0.4.0".to_owned();
    snapshot.of(3).status.as_mut().unwrap().version = "0.3.0".to_owned();
    let Finding { replica, cause, .. } = snapshot.only(Commits::Blocked);
    assert!(replica == Some(3) && cause.contains("runs version 0.3.0"), "{cause}");
}
