//! Versions of the ledger's rules: which ones this program knows, and which ones a peer must know.

use crate::diagnostics::fatal::disk_failed;
use crate::pipeline::shared::Shared;
use crate::pipeline::{clock_guard, history, marks};
use quorate_ledger::{SharedState, Versions};
use quorate_network::Refuses;
use quorate_storage::directory::newest_known;
use quorate_types::{LedgerTime, operation, raise, rules};
use std::sync::Arc;

/// The newest versions of the rules that this program knows.
pub(crate) fn known(application: &str) -> Versions {
    Versions { ledger: newest_known(raise::LEDGER), application: newest_known(application) }
}

/// The version text that this program sends to its peers, such as `0.2.0+marks+clock+history rules/2`.
/// The text names the newest rules that the program knows. If a peer's text has no `rules/`, that
/// peer knows only version 1 of the rules.
pub(crate) fn version_text(application: &str) -> String {
    let Versions { ledger, application: own } = known(application);
    let version = [
        env!("CARGO_PKG_VERSION"),
        marks::FEATURE,
        clock_guard::FEATURE,
        super::voters::FEATURE,
        history::ENTRIES_FEATURE,
        history::FEATURE,
    ]
    .concat();
    match application {
        operation::APP => format!("{version} rules/{ledger}"),
        _ => format!("{version} rules/{ledger} {application}/{own}"),
    }
}

/// Whether a peer's version text announces `feature`.
pub(crate) fn has_feature(version: &str, feature: &str) -> bool {
    version.split(' ').next().is_some_and(|release| release.contains(feature))
}

/// The newest rules that a peer's program knows, according to the version text that the peer sent.
fn versions_in(text: &str) -> Versions {
    let mut parts = text.splitn(3, ' ').skip(1);
    let mut number = || {
        let number = parts.next().and_then(|part| part.rsplit_once('/')?.1.parse().ok());
        number.unwrap_or(rules::FIRST)
    };
    Versions { ledger: number(), application: number() }
}

/// Returns a callback that refuses a peer if its program is too old for the ledger's current rules.
/// Such a peer would compute different results, or stop.
pub(crate) fn refuses_outdated(state: SharedState) -> Refuses {
    Arc::new(move |version| {
        let (theirs, needed) = (versions_in(version), state.read().versions());
        let outdated = theirs.ledger < needed.ledger || theirs.application < needed.application;
        outdated.then(|| {
            let Versions { ledger, application } = needed;
            format!(
                "its program ({version}) is too old: it must know version {ledger} of the ledger's rules, \
                 and version {application} of the application's rules"
            )
        })
    })
}

/// Records the ledger's current rule versions in the data directory. Call this before storing
/// anything that an older program would read differently.
pub(crate) fn mark_directory(shared: &Shared, time: LedgerTime, versions: Versions) {
    let application = shared.trust.genesis().app.as_str();
    let followed = [(raise::LEDGER, versions.ledger), (application, versions.application)];
    let marked = shared.directory.with(|directory| directory.mark_as_of(time, &followed));
    if let Ok(Err(error)) = marked {
        disk_failed("data directory", &error);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_text_names_the_rules_that_a_program_knows() {
        let text = version_text(operation::APP);
        assert_eq!(versions_in(&text), Versions { ledger: rules::NEWEST, application: rules::FIRST });
        // If the text contains only a release number, the sender knows only version 1 of the
        // ledger's rules and of the application's rules.
        assert_eq!(versions_in("0.1.0"), Versions { ledger: 1, application: 1 });
        assert_eq!(versions_in("0.2.0 rules/2 my tokens/3"), Versions { ledger: 2, application: 3 });
    }
}
