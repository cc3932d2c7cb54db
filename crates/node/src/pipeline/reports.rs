//! Publishes the reports of the protocol as log lines and metrics. Operators' scripts match on the
//! event names, so the names must not change.

use crate::diagnostics::fatal::disk_failed;
use crate::diagnostics::names::reason_name;
use crate::diagnostics::stall::{results_text, sides_text};
use crate::pipeline::shared::Shared;
use quorate_pbft::Report;
use quorate_storage::{DataDirectory, RealDisk, lost_votes};

pub(crate) fn log_amnesia() {
    tracing::error!(
        event = "amnesia",
        code = quorate_types::ErrorCode::Amnesia.code(),
        "other members have votes that this node sent but no longer has in its log, so its \
         data directory is outdated: this node follows the ledger without voting"
    );
}

/// O3, P5: the peers that proved the loss may be gone at the next start, or at a reopening.
fn note_lost_votes(shared: &Shared) {
    let epoch = shared.trust.members().epoch();
    let note =
        |directory: &mut DataDirectory| lost_votes::note(&mut RealDisk::open(directory.path())?, epoch);
    if let Ok(Err(error)) = shared.directory.with(note) {
        disk_failed("data directory", &error);
    }
}

pub(crate) fn publish(shared: &Shared, report: &Report) {
    match report {
        Report::ViewChangeStarted { view, reason } => {
            let reason = reason_name(*reason);
            shared.metrics.view_change(reason);
            let former = shared.member_name(shared.trust.members().primary(view.previous()));
            tracing::info!(event = "view_change_started", %view, reason, former, "change to view {view}: {reason}");
        }
        Report::ViewActive { view, primary } => {
            let name = shared.member_name(*primary);
            tracing::info!(event = "view_active", %view, primary = name, "view {view}: primary is {name}");
        }
        Report::Suspects { view, suspicion: quorate_types::Suspicion::Abstention } => {
            tracing::info!(
                event = "abstains",
                %view,
                "view {view}: this replica restarted in this view, and sends no PREPARE that might contradict a PREPARE that it sent before the restart"
            );
        }
        Report::Suspects { view, suspicion: suspicion @ quorate_types::Suspicion::LeftBehind } => {
            tracing::info!(
                event = "suspects",
                %view,
                ?suspicion,
                "view {view}: another replica has already moved on to the next view, so its vote is missing in view {view}"
            );
        }
        Report::Suspects { view, suspicion } => {
            let primary = shared.member_name(shared.trust.members().primary(*view));
            tracing::warn!(
                event = "suspects",
                %view,
                ?suspicion,
                primary,
                "view {view}: this replica asks the others to replace the primary, {primary}"
            );
        }
        Report::TermOverdue { view } => {
            tracing::info!(event = "term_overdue", %view, "view {view}: the primary's term is over, so this replica asks for the next");
        }
        Report::SuspicionWithdrawn { view } => {
            tracing::info!(event = "suspicion_withdrawn", %view, "view {view}: this replica no longer asks for a view change");
        }
        Report::LocalCheckpoint { seq } => {
            tracing::debug!(event = "checkpoint_stable", %seq, "new local checkpoint: {seq}");
        }
        Report::CatchingUp { from, to } => {
            tracing::info!(event = "catching_up", %from, %to, "fetching blocks {from} to {to}");
        }
        Report::StateInstalled { seq } => {
            tracing::info!(event = "state_installed", %seq, "installed the state after block {seq}");
        }
        Report::CaughtUp { at } => tracing::info!(event = "caught_up", %at, "caught up at block {at}"),
        Report::EvidenceFound(evidence) => {
            let name = shared.member_name(evidence.offender());
            shared.metrics.evidence(name);
            tracing::error!(
                event = "evidence_found",
                culprit = name,
                "{name} provably misbehaved: {evidence:?}"
            );
        }
        Report::Diverged { seq, own, certified } => {
            shared.check_stored_state();
            tracing::error!(
                event = "diverged",
                %seq, %own, %certified,
                "this replica's block {seq} differs from the block that the members certified, so this replica stops voting"
            );
        }
        Report::TwoResults(results) => {
            let sides = shared.sides(results);
            tracing::error!(
                event = "two_results",
                block = %results.seq,
                sides = sides_text(&sides),
                "{}. Transactions in this block and later ones get no outcome; to see what to do, run: quorate why",
                results_text(results.seq.get(), &sides)
            );
        }
        Report::Contradiction { seq } => tracing::error!(
            event = "contradiction",
            %seq,
            "a certificate contradicts committed block {seq}, so more than f members are faulty, and this replica stops voting"
        ),
        Report::ViewsExhausted => tracing::error!(
            event = "views_exhausted",
            "more than f members moved to the highest possible view, so this replica stops voting"
        ),
        Report::Amnesia => {
            note_lost_votes(shared);
            log_amnesia();
        }
        Report::HelloComplete => tracing::info!(event = "hello_complete", "peers answered: ready to vote"),
        Report::Alone { stored } => tracing::warn!(
            event = "alone",
            %stored,
            "this primary commits without its standby, so new writes are on one disk"
        ),
        Report::AwaitsStandby { stored } => tracing::info!(
            event = "awaits_standby",
            %stored,
            "the standby keeps up again: writes are acknowledged once both disks have them"
        ),
        Report::PrimaryClockAhead { seq, ahead_ms } => {
            shared.primary_clock.raise(std::time::Instant::now(), *ahead_ms);
            tracing::error!(
                event = "primary_clock_ahead",
                %seq,
                ahead_ms,
                "the primary's clock is {ahead_ms} ms ahead of this standby's; set the clocks of both machines"
            );
        }
    }
}
