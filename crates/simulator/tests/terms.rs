//! What the rotation of primaries costs one client, with round trips of 40 ms (V15, V16).

use quorate_simulator::cluster::Network;
use quorate_simulator::worst::{Plan, Verdict, play};
use quorate_simulator::{Answer, Cluster, LinkFaults, Setup};
use quorate_types::{Operation, Operations, Parameters, ReplicaId};
use serde_json::{Value, json};
use std::time::Duration;

const TERM: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Absence {
    Down,
    Learner,
    Declines,
}

/// Writes in a closed loop until `view` has served a write. Returns the longest gap between two outcomes, in ms.
fn longest_gap(members: u16, checkpoint_every: u64, absent: &[(u16, Absence)], view: u64) -> u64 {
    let parameters = Parameters { checkpoint_every, window: 2 * checkpoint_every, ..Parameters::default() };
    let setup = Setup { parameters, ..Setup::of(members) };
    let mut cluster = Cluster::new(&setup, Network::Automatic(LinkFaults::default()), 1);
    cluster.set_uplinks(125_000_000, 20_000);
    cluster.set_durability_checks(0);
    for member in ReplicaId::all(members) {
        let absence = absent.iter().find(|(other, _)| *other == member.get()).map(|(_, absence)| *absence);
        cluster.set_rotation(member, Some(TERM), absence == Some(Absence::Declines));
        if absence == Some(Absence::Learner) {
            cluster.replace_store(member);
        }
        if absence != Some(Absence::Down) {
            cluster.start(member);
        }
    }
    cluster.run_for(Duration::from_secs(1));
    let (gateway, mut longest) = (ReplicaId::new(members - 1), 0);
    let put = Operations(vec![Operation::Put { key: b"key".to_vec(), value: vec![0; 128] }]);
    for number in 0.. {
        let (began, is_last) = (cluster.now(), cluster.status(gateway).unwrap().view.get() >= view);
        assert!(began < 13_000_000 * (view + 1), "view {view} does not begin");
        cluster.submit(gateway, cluster.transaction(0, (1, number), 60_000, &put));
        while cluster.answers.is_empty() {
            cluster.run_for(Duration::from_millis(1));
        }
        assert!(!matches!(cluster.answers.pop_front(), Some((_, Answer::Refused(_)))));
        longest = longest.max((cluster.now() - began) / 1_000);
        if is_last {
            break;
        }
    }
    cluster.observe();
    assert_eq!(cluster.checkers.violations.first(), None);
    for member in ReplicaId::all(members) {
        let Some(status) = cluster.status(member) else { continue };
        let learns = absent.contains(&(member.get(), Absence::Learner));
        assert_eq!((status.view_timeout_ms, status.phase == quorate_pbft::Phase::Learner), (1_000, learns));
    }
    longest
}

pub(crate) fn a_member_that_is_down_costs_little() -> bool {
    longest_gap(4, 128, &[(1, Absence::Down)], 2) <= 250
}

#[test]
fn v16_a_rotation_is_short_also_past_absent_members() {
    use Absence::{Declines, Down, Learner};
    let cases: [(u16, &[_], u64); 7] = [
        (4, &[], 3),
        (4, &[(1, Down)], 3),
        (4, &[(1, Learner)], 3),
        (4, &[(1, Declines)], 3),
        (7, &[], 2),
        (7, &[(1, Down), (2, Down)], 3),
        (7, &[(1, Learner)], 2),
    ];
    let gaps = cases.map(|(members, absent, view)| longest_gap(members, 128, absent, view));
    println!("{gaps:?}");
    assert!(gaps.iter().all(|gap| *gap <= 250), "{gaps:?}");
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn v15_sixteen_members_rotate_quickly_at_a_checkpoint() {
    let gap = longest_gap(16, 8, &[], 1);
    println!("{gap}");
    assert!(gap <= 250, "{gap} ms");
}

pub(crate) fn slow_primary(change: impl FnOnce(&mut Value)) -> Verdict {
    let mut plan =
        serde_json::from_str(include_str!("../../../tests/scenarios/worst/slow-primary.json")).unwrap();
    change(&mut plan);
    play(&serde_json::from_value::<Plan>(plan).unwrap())
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn v15_a_client_keeps_two_thirds_of_its_writes_beside_a_slow_primary() {
    let attacked = slow_primary(|_| {});
    let alone = slow_primary(|plan| (plan["rounds"], plan["phases"][0]["moves"]) = (json!(0), json!([])));
    let kept = 100 * attacked.writes * alone.ms / (alone.writes * attacked.ms);
    println!("{kept} %: {attacked:?} {alone:?}");
    assert!(attacked.excess().is_none() && attacked.ms > 800_000, "{attacked:?}");
    assert!((65..80).contains(&kept), "{kept} %");
}
