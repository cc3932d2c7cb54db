//! The version text of a program: what this one tells its peers, and what it demands of theirs.

use crate::diagnostics::fatal::disk_failed;
use crate::pipeline::shared::Shared;
use quorate_ledger::{SharedState, Versions};
use quorate_network::Refuses;
use quorate_storage::directory::newest_known;
use quorate_types::{LedgerTime, operation, raise, rules};
use std::sync::Arc;

/// The oldest release beside which this one works, as major and minor number.
const OLDEST_PEER: (u32, u32) = (0, 4);
// Until 0.6: release 0.4 exchanges these kinds of frames only with peers that name them.
const FEATURES: &str = "+marks+clock+votes+entries+history+pages";

// Until 0.6: release 0.4 would take a request for a page for a malformed frame.
pub(crate) fn signs_pages(version: &str) -> bool {
    version.split(['+', ' ']).any(|feature| feature == "pages")
}

/// The newest versions of the rules that this program knows.
pub(crate) fn known(application: &str) -> Versions {
    Versions { ledger: newest_known(raise::LEDGER), application: newest_known(application) }
}

/// The version text that this program sends to its peers: its release, and the newest rules that it knows.
pub(crate) fn version_text(application: &str) -> String {
    let Versions { ledger, application: own } = known(application);
    let version = [env!("CARGO_PKG_VERSION"), FEATURES].concat();
    match application {
        operation::APP => format!("{version} rules/{ledger}"),
        _ => format!("{version} rules/{ledger} {application}/{own}"),
    }
}

/// Why nodes of this release refuse a peer whose version text begins with `version`; `None` unless it is too old.
pub fn outdated_release(version: &str) -> Option<String> {
    let release = version.split(['+', ' ']).next()?;
    let mut numbers = release.split('.').map(|number| number.parse::<u32>().ok());
    let (major, minor) = OLDEST_PEER;
    ((numbers.next()??, numbers.next()??) < OLDEST_PEER)
        .then(|| format!("it runs version {release}, but members must run {major}.{minor}.0 or later"))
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

/// Returns a callback that refuses a peer if its program is too old for this one, or for the ledger's
/// current rules. Such a peer would compute different results, or stop.
pub(crate) fn refuses_outdated(state: SharedState) -> Refuses {
    Arc::new(move |version| {
        if let Some(why) = outdated_release(version) {
            return Some(format!("{why}: upgrade it"));
        }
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
        assert_eq!(versions_in("0.4.0 rules/2 my tokens/3"), Versions { ledger: 2, application: 3 });
    }

    #[test]
    fn only_releases_before_0_4_are_outdated() {
        for (text, release) in
            [("0.1.0", "0.1.0"), ("0.2.0 rules/6", "0.2.0"), ("0.3.9+history rules/7", "0.3.9")]
        {
            assert!(outdated_release(text).unwrap().contains(&format!("version {release},")));
        }
        for text in [&version_text(operation::APP), "0.4.0", "0.10.0-rc.1 rules/9", "1.0.0+marks rules/7"] {
            assert_eq!(outdated_release(text), None);
        }
    }
}
