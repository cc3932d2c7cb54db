use super::*;
use crate::pipeline::damage::tests::voting;
use quorate_types::View;

/// The phase shown at `asked_ms`, after each of `steps`: a time, a view and a phase.
fn shown(view_timeout_ms: u64, steps: &[(u64, u64, Phase)], asked_ms: u64) -> Phase {
    let start = Instant::now();
    let published = steps.iter().map(|&(ms, view, phase)| {
        let status = ReplicaStatus { view: View::new(view), phase, view_timeout_ms, ..voting() };
        Published { at: start + Duration::from_millis(ms), ..Published::first(status) }
    });
    let last = published.reduce(|before, next| next.following(&before)).unwrap();
    last.shown_at(start + Duration::from_millis(asked_ms)).phase
}

#[test]
fn a_view_change_shows_only_after_a_view_timeout_or_a_second() {
    let change = [(0, 0, Phase::Normal), (100, 1, Phase::ViewChange), (900, 2, Phase::ViewChange)];
    for (timeout_ms, shows_ms) in [(50, 1_100), (1_000, 1_100), (4_000, 4_100)] {
        assert_eq!(shown(timeout_ms, &change, shows_ms - 1), Phase::Normal);
        assert_eq!(shown(timeout_ms, &change, shows_ms), Phase::ViewChange);
    }
    let fetches = [(0, 0, Phase::Normal), (100, 1, Phase::Normal), (200, 1, Phase::CatchingUp)];
    assert_eq!(shown(1_000, &fetches, 1_099), Phase::Normal);
    assert_eq!(shown(1_000, &fetches, 1_100), Phase::CatchingUp);
}

#[test]
fn every_other_pause_in_voting_shows_at_once() {
    for (before, view, phase) in [
        (Phase::Starting, 1, Phase::ViewChange),
        (Phase::Normal, 0, Phase::CatchingUp),
        (Phase::Normal, 1, Phase::Halted),
        (Phase::Normal, 1, Phase::Learner),
    ] {
        assert_eq!(shown(1_000, &[(0, 0, before), (100, view, phase)], 100), phase);
    }
}
