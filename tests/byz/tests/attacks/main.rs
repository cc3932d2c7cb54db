//! Runs testnets of real processes in which one member or client is Byzantine. Each test checks
//! that clients get receipts, that the honest replicas stay up and have identical ledgers, and that
//! the Byzantine process did lie.

mod harness;

use harness::{Net, Plan};
use quorate_types::rules;
use std::time::Duration;
use support::scrape;

const FOUR: Plan = Plan { n: 4, checkpoint_every: 128 };

/// The first primary equivocates: it sends different proposals, PREPAREs and COMMITs to the two
/// halves of the members.
#[test]
fn one_member_equivocates() {
    let net = Net::new(FOUR, 0, &[1, 2, 3, 5, 48]);
    let load = net.load(4);
    net.until_lied(&[1, 2, 3, 5, 48]);
    load.progress(40);
    net.verify_ledgers(load.stop());
}

/// Forces up to 20 view changes, and stops once the Byzantine member has performed every behaviour
/// whose number is in `ways`. One view change may not be enough, because some lies need the member
/// to be the new primary. The member is the primary only in views 1, 5, 9 and so on.
fn with_view_changes(checkpoint_every: u64, ways: &[u16]) {
    let liar = 1;
    let mut net = Net::new(Plan { n: 4, checkpoint_every }, liar, ways);
    let load = net.load(4);
    for _ in 0..20 {
        load.progress(20);
        net.force_view_change(liar);
        if net.lied(ways) {
            break;
        }
    }
    net.until_lied(ways);
    load.progress(40);
    net.verify_ledgers(load.stop());
}

/// One of the Byzantine member's lies is to name an outdated checkpoint in its VIEW-CHANGE. The
/// test makes checkpoints frequent, so that an outdated one exists.
#[test]
fn one_member_lies_about_what_it_prepared_and_splits_its_new_view() {
    with_view_changes(8, &[20, 22, 24, 25]);
}

/// One of the Byzantine member's lies is to omit prepared slots from its VIEW-CHANGE. A VIEW-CHANGE
/// lists only slots above the stable checkpoint, so the test makes checkpoints rare to ensure that
/// such slots exist.
#[test]
fn one_member_sends_two_view_changes_and_a_wrong_new_view() {
    with_view_changes(128, &[21, 23, 26, 27]);
}

/// One of seven members sends wrong data to peers that are catching up. To create such a peer, the
/// test repeatedly kills and restarts an honest member.
#[test]
fn one_member_sends_wrong_repairs() {
    let mut net = Net::new(Plan { n: 7, checkpoint_every: 4 }, 6, &[29, 30, 31, 32, 33, 34]);
    let load = net.load(4);
    for _ in 0..6 {
        net.kill(2);
        load.progress(30);
        net.start(2);
        load.progress(30);
        if net.lied(&[29, 30, 32, 33, 34]) {
            break;
        }
    }
    net.until_lied(&[29, 30, 32, 33, 34]);
    net.verify_ledgers(load.stop());
}

/// The primary of view 0 is Byzantine, with different behaviours in each run.
#[test]
fn one_primary_proposes_badly() {
    for ways in [&[13, 14][..], &[10, 15], &[11], &[12], &[17]] {
        let net = Net::new(FOUR, 0, ways);
        let load = net.load(4);
        net.until_lied(ways);
        load.progress(20);
        net.verify_ledgers(load.stop());
    }
}

/// The primary censors half of the clients, or proposes only the transactions of one client. All
/// clients' transactions must commit.
#[test]
fn one_primary_skips_requests() {
    for way in [16, 18] {
        let net = Net::new(FOUR, 0, &[way]);
        let load = net.load(4);
        net.until_lied(&[way]);
        load.progress_of_everyone(10);
        net.verify_ledgers(load.stop());
    }
}

/// The Byzantine member becomes primary, sends a valid NEW-VIEW, and then stays silent for some
/// seconds.
#[test]
fn one_member_is_silent_after_its_new_view() {
    with_view_changes(128, &[28]);
}

/// The Byzantine member sends COMMITs for slots that are not prepared. It also sends votes under
/// other members' names, votes for other views, and votes for other ledgers. It sends nothing to
/// one of its peers.
#[test]
fn one_member_sends_votes_that_do_not_count() {
    let ways = [4, 6, 7, 8, 19];
    let net = Net::new(FOUR, 3, &ways);
    let load = net.load(4);
    net.until_lied(&ways);
    load.progress(40);
    net.verify_ledgers(load.stop());
}

/// The Byzantine member alters its messages slightly. It also drops some messages and repeats
/// others.
#[test]
fn one_member_changes_its_messages() {
    let net = Net::new(FOUR, 0, &[0]);
    let load = net.load(4);
    load.progress(80);
    net.until_lied(&[0]);
    net.verify_ledgers(load.stop());
}

/// The Byzantine member attacks the transport: it sends malformed frames and wrong length fields,
/// and misuses streams.
#[test]
fn one_member_abuses_frames_and_streams() {
    let net = Net::new(FOUR, 0, &[40, 41, 42]);
    let load = net.load(4);
    let abused = std::time::Instant::now() + Duration::from_secs(8);
    while std::time::Instant::now() < abused {
        load.progress(20);
    }
    net.until_lied(&[40, 41, 42]);
    net.verify_ledgers(load.stop());
}

/// Clients open and drop connections, and never read their answers.
#[test]
fn clients_flood_and_read_no_answers() {
    let mut net = Net::without_liar(FOUR);
    net.attack_as_new_client(&[46, 47]);
    let load = net.load(4);
    let bothered = std::time::Instant::now() + Duration::from_secs(6);
    while std::time::Instant::now() < bothered {
        load.progress(20);
    }
    net.until_lied(&[46, 47]);
    net.end_of_liar();
    net.verify_ledgers(load.stop());
}

/// With a member's key, an attacker can end a few epochs by sending RECOVER. The ledger then
/// refuses further RECOVERs for an hour.
#[test]
fn one_member_recovers_repeatedly() {
    let mut net = Net::without(Plan { n: 4, checkpoint_every: 16 }, 0);
    net.attack_as_client(&net.dir().join("node0/vote.pem"), &[35]);
    let load = net.load(4);
    net.until_epoch(rules::first().recoveries_in_a_row);
    load.progress(200);
    net.until_lied(&[35]);
    net.end_of_liar();
    assert_eq!(
        net.epoch(),
        rules::first().recoveries_in_a_row,
        "the ledger refuses more recoveries in a row"
    );
    net.judge_epochs(load.stop());
}

/// An operator cannot add members whose keys are weak, are already in use, or belong to someone
/// else.
#[test]
fn one_operator_proposes_bad_members() {
    let mut net = Net::without_liar(Plan { n: 4, checkpoint_every: 16 });
    net.attack_as_client(&net.dir().join("keys/operator.pem"), &[36]);
    let load = net.load(4);
    load.progress(100);
    net.until_lied(&[36]);
    net.end_of_liar();
    // This call also checks that the membership has not changed, because `verify_ledgers` accepts
    // only certificates signed by the genesis members.
    net.verify_ledgers(load.stop());
}

/// After a key rotation, a member also signs votes with its old key. Replicas must neither count
/// those votes nor treat them as evidence of equivocation.
#[test]
fn one_member_signs_with_a_retired_key() {
    let net = Net::new(Plan { n: 4, checkpoint_every: 16 }, 3, &[37]);
    let load = net.load(4);
    load.progress(40);
    net.succeed(&["--timeout", "60s", "member", "rotate", "--dir", "node3", "--key", "keys/operator.pem"]);
    net.until_epoch(1);
    net.until_lied(&[37]);
    load.progress(100);
    for metrics in scrape::scrapes(&net.dir()).take(3) {
        assert_eq!(scrape::value(&metrics, "quorate_consensus_evidence_total", "node3"), 0.0);
    }
    net.judge_epochs(load.stop());
}
