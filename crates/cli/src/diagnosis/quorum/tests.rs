use super::*;
use quorate_types::{Epoch, LedgerId, Member, PublicKey};

fn members(n: u8) -> Members {
    let member = |at: u8| Member {
        name: format!("node{at}"),
        vote: PublicKey([at; 32]),
        transport: PublicKey([100 + at; 32]),
        store: None,
    };
    Members::new(LedgerId([7; 32]), Epoch::ZERO, u16::from((n - 1) / 3), (0..n).map(member).collect())
        .unwrap()
}

/// Builds the status of a replica that has seen members disagree on the result of the block at
/// `height`. Each entry of `sides` is a group of members that computed the same result. If `sides`
/// is empty, the replica reports no disagreement.
fn status(height: u64, sides: &[&[u32]]) -> v1::Status {
    let sides: Vec<v1::Side> = sides.iter().map(|side| v1::Side { members: side.to_vec() }).collect();
    let two_results = (!sides.is_empty()).then_some(v1::TwoResults { height, sides });
    v1::Status { two_results, ..v1::Status::default() }
}

#[test]
fn two_results_count_if_more_replicas_report_them_than_may_be_faulty() {
    let members = members(4);
    let found =
        |statuses: &[v1::Status]| TwoResults::found(&members, statuses.iter()).map(|results| results.text());
    let (fine, bad) = (status(0, &[]), status(7, &[&[0, 1], &[2, 3]]));
    assert_eq!(found(&[fine.clone(), fine.clone(), fine.clone(), bad.clone()]), None);
    let text = Some("block 7 has two results: node0, node1 | node2, node3".to_owned());
    assert_eq!(found(&[fine.clone(), fine.clone(), bad.clone(), bad.clone()]), text);
    assert_eq!(found(std::slice::from_ref(&bad)), text, "no other replica was asked");
    assert_eq!(found(&[]), None);
    // If replicas report different disagreements, `found` picks the one at the lowest height. In a
    // tie, it picks the report that names the most members.
    let (later, fewer) = (status(9, &[&[0, 1], &[2, 3]]), status(7, &[&[0], &[2, 3]]));
    assert_eq!(found(&[later, fewer, bad]), text);
}

/// The status of a voting replica that is connected to the members in `connected`.
fn voter(name: &str, view: u64, connected: &[&str]) -> v1::Status {
    let peer = |name: &&str| v1::PeerStatus {
        name: (*name).to_owned(),
        connected: true,
        ..v1::PeerStatus::default()
    };
    let peers = connected.iter().map(peer).collect();
    v1::Status { node: name.to_owned(), state: "normal".to_owned(), view, peers, ..v1::Status::default() }
}

#[test]
fn a_member_that_does_not_answer_votes_if_others_are_connected_to_it() {
    let alice = voter("alice", 3, &["bob", "carol", "dave"]);
    let nowhere = BTreeSet::new();
    let voters = Voters::connected([&alice].into_iter(), &nowhere);
    assert_eq!((voters.present(), voters.view), (4, Some((0, 3))));
    assert_eq!(voters.verdict(&members(4).quorums()).0, 0);
    // Now Bob and Carol belong to a testnet on this machine, where the network cannot be the reason
    // for their silence. They count as down, even though Alice reports connections to them.
    let local = ["alice", "bob", "carol"].map(str::to_owned).into();
    let voters = Voters::connected([&alice].into_iter(), &local);
    assert_eq!(voters.heard, BTreeSet::from(["dave"]));
    let (exit, text) = voters.verdict(&members(4).quorums());
    assert_eq!((exit, text.as_str()), (NO_QUORUM_EXIT, "no quorum: 2 of 4 replicas vote, commits need 3"));
}

#[test]
fn only_votes_of_the_same_view_add_up() {
    // Alice, the primary of view 3, is cut off from the others but has not noticed yet.
    let alice = voter("alice", 3, &["bob", "carol", "dave"]);
    let others = ["bob", "carol", "dave"].map(|name| voter(name, 4, &["bob", "carol", "dave"]));
    let nowhere = BTreeSet::new();
    let voters = Voters::connected(others.iter().chain([&alice]), &nowhere);
    assert_eq!((voters.present(), voters.view), (3, Some((0, 4))));
    assert_eq!(voters.verdict(&members(4).quorums()).0, DEGRADED_EXIT);
    // Alice missed the epoch change, so she still reports connections to former members.
    let erin = v1::Status { epoch: 1, ..voter("erin", 0, &["bob"]) };
    let voters = Voters::connected([&alice, &erin].into_iter(), &nowhere);
    assert_eq!((voters.present(), voters.heard), (2, BTreeSet::from(["bob"])));
}

#[test]
fn a_member_that_does_not_answer_is_no_spare_if_it_tells_its_peers_that_it_abstains() {
    let told = |name: &str, others: [&str; 2], abstains: bool| {
        let mut status = voter(name, 0, &["dave", others[0], others[1]]);
        status.peers[0].abstains = abstains;
        status
    };
    let present = |statuses: &[v1::Status]| Voters::connected(statuses.iter(), &BTreeSet::new()).present();
    let alice = told("alice", ["bob", "carol"], true);
    assert_eq!(present(std::slice::from_ref(&alice)), 3);
    assert_eq!(present(&[alice, told("bob", ["alice", "carol"], false)]), 4);
}
