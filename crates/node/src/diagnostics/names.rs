//! The names under which the API, logs and metrics show why a replica leaves a view.

use quorate_pbft::ViewChangeReason;
use quorate_types::Suspicion;

pub(crate) fn suspicion_name(suspicion: Suspicion) -> &'static str {
    match suspicion {
        Suspicion::RequestTimeout => "request-timeout",
        Suspicion::Silence => "silence",
        Suspicion::Misbehaviour => "misbehaviour",
        Suspicion::BadTime => "bad-time",
        Suspicion::Abstention => "abstention",
        Suspicion::Slow => "slow",
        Suspicion::LeftBehind => "left-behind",
    }
}

pub(crate) const REASONS: [ViewChangeReason; 6] = {
    use ViewChangeReason::{Abdication, Joined, Skipped, Suspicion, Term, Timeout};
    [Suspicion, Joined, Abdication, Timeout, Term, Skipped]
};

pub(crate) fn reason_name(reason: ViewChangeReason) -> &'static str {
    match reason {
        ViewChangeReason::Suspicion => "suspicion",
        ViewChangeReason::Joined => "peer",
        ViewChangeReason::Abdication => "abdication",
        ViewChangeReason::Timeout => "timeout",
        ViewChangeReason::Term => "term",
        ViewChangeReason::Skipped => "skipped",
    }
}
