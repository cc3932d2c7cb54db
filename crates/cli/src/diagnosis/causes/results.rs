//! Diagnoses problems with the results of blocks and transactions.

use super::snapshot::{Snapshot, indexes};
use super::{APPLICATION, Finding};
use crate::diagnosis::quorum::TwoResults;
use quorate_client::v1;
use std::collections::BTreeMap;

/// What to do when replicas disagree on the result of a block. The replicas with the same result
/// form a side. Only an operator can find out which side is right.
const RESULTS_FIX: &str = "compare the versions on all machines (quorate version), and compare the files \
     of one node from each side (quorate verify compare A B). Before the window is full, restart the nodes \
     of the wrong side with the right version. Then send a transaction: once it commits, the disagreement \
     is resolved";

impl Snapshot<'_> {
    /// Reports that replicas computed different results for a block. The finding lists each
    /// replica's software version.
    pub(super) fn of_results(&self, results: &TwoResults<'_>) -> Finding {
        let mut versions: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (member, waits) in self.answered() {
            let version = waits.status.as_ref().map_or("", |status| &status.version);
            versions.entry(version).or_default().push(member);
        }
        let room = |status: &v1::Status| {
            status.stable_checkpoint.saturating_add(self.window).saturating_sub(status.executed)
        };
        let mut cause = format!(
            "{}; no side is a quorum; blocks that still fit into the window: {}",
            results.text(),
            self.statuses().map(room).min().unwrap_or(0)
        );
        if versions.len() > 1 {
            let runs =
                |(version, members): (&&str, &Vec<usize>)| format!("{} run {version}", self.list(members));
            cause += &format!("; {}", versions.iter().map(runs).collect::<Vec<_>>().join(", "));
        }
        let action = format!("{RESULTS_FIX}. If the window is full, {}", self.reopen_advice());
        Finding { replica: None, phase: "results".to_owned(), cause, action }
    }

    /// Explains why the executed block at `height` has no certificate. Either too few members
    /// attested the block, or they attested different results.
    pub(super) fn of_certificate(&self, height: u64) -> Finding {
        let waits = self.answered().filter_map(|(_, waits)| waits.certificate.as_ref());
        let most = waits.filter(|wait| wait.height == height).max_by_key(|wait| wait.by.len());
        let by = indexes(most.map_or(&[][..], |wait| &wait.by));
        let missing = self.others(&by);
        let mut cause = format!(
            "block {height} was executed but not certified: {} attested a result, {} did not; {} must \
             attest the same",
            self.list(&by),
            self.list(&missing),
            self.quorum
        );
        let mut action = self.wake(&missing);
        if by.len() >= self.quorum {
            cause += ", and they differ";
            action =
                if missing.is_empty() { RESULTS_FIX.to_owned() } else { format!("{action}; {RESULTS_FIX}") };
        }
        Finding { replica: missing.first().copied(), phase: "certificate".to_owned(), cause, action }
    }

    /// Reports the most recent transaction that made the application panic.
    pub(super) fn of_application(&self) -> Option<Finding> {
        let panics = self.statuses().filter_map(|status| status.application_panic.as_ref());
        let panic = panics.max_by_key(|panic| (panic.height, panic.txid.len()))?;
        let v1::ApplicationPanic { application, txid, height, message } = panic;
        Some(Finding {
            replica: None,
            phase: APPLICATION.to_owned(),
            cause: match txid.is_empty() {
                true => format!(
                    "application {application} panicked in block {height}; only a registered key may see the message"
                ),
                false => format!(
                    "application {application} panicked, so transaction {} of block {height} failed: {message}",
                    hex::encode(txid)
                ),
            },
            action: "correct the application, and activate the fix with the application's next rules \
                     version: see docs/develop/applications.md"
                .to_owned(),
        })
    }
}
