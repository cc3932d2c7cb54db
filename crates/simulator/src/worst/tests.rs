//! The price of V14: what long overload does to correct primaries.

use super::plan::Client;
use super::*;
use quorate_pbft::Report;

/// Floods every gateway with writes of `bytes`. Returns the second in which each later view began at member 3.
fn view_changes(members: u16, megabits: u64, bytes: usize, seconds: u64) -> Vec<u64> {
    let flood = |gateway| Client { gateway, every_ms: STEP_MS, under_way: 16, valid_ms: 600_000, bytes };
    let plan = Plan {
        members,
        faulty: Vec::new(),
        view_timeout_ms: 1_000,
        view_timeout_max_ms: 8_000,
        checkpoint_every: 128,
        megabits,
        delay_ms: 20,
        rounds: 0,
        term_ms: None,
        clients: (0..members).map(flood).collect(),
        phases: Vec::new(),
    };
    let (mut cluster, mut clients, mut changes) = (start(&plan), Clients::new(&plan), Vec::new());
    while now_ms(&cluster) < 1_000 * seconds {
        clients.act(&mut cluster);
        cluster.run_for(Duration::from_millis(STEP_MS));
        let second = now_ms(&cluster) / 1_000;
        let is_change = |(member, report): &(ReplicaId, Report)| {
            member.get() == 3 && matches!(report, Report::ViewActive { .. })
        };
        changes.extend(cluster.reports.drain(..).filter(is_change).map(|_| second));
    }
    changes
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn v11_long_overload_of_the_slowest_allowed_links_changes_no_view() {
    assert_eq!(view_changes(4, 4, 250_000, 30), [0; 0]);
    // With two writes under way at each member, the view ended after 43 s.
    assert_eq!(view_changes(7, 10, 250_000, 50), [0; 0]);
}

/// If rebroadcasts pile up on the links, or the quick timers have no grace period, views end every few
/// seconds.
#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn v14_overload_of_thin_links_changes_the_view_at_most_once_in_twenty_seconds() {
    for (bytes, seconds) in [(16_000, 180), (250_000, 90)] {
        let changes = view_changes(4, 1, bytes, seconds);
        assert!(changes.len() >= 2 && changes.is_sorted_by(|one, next| *next >= one + 20), "{changes:?}");
    }
}
