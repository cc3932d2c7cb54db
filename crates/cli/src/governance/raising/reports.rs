//! Tells the user which command raises the rules.

use quorate_client::governance::{RulesReport, known_by_all, reports};
use quorate_client::{TrustRoot, v1};
use quorate_types::{raise, rules};

/// The option that selects the rules of `application`, with a space before it.
pub(crate) fn option_for(application: &str) -> String {
    if application == raise::LEDGER { String::new() } else { format!(" --application {application}") }
}

/// The subcommand of `rules` with which the first operator begins a raise.
pub(crate) fn first_command(genesis: &quorate_types::Genesis) -> &'static str {
    if genesis.approvals > 1 { "propose" } else { "raise" }
}

/// Warns of each set of rules of which all replicas in `statuses` know a newer version.
pub(crate) fn not_raised(trust: &TrustRoot, statuses: &[v1::Status]) -> Vec<String> {
    let warning = |(application, report): (String, RulesReport)| {
        let (active, known) = (report.active, known_by_all(&report, 1));
        let is_fixed = application == raise::LEDGER
            && rules::rules(active).is_some_and(|rules| rules.access.is_none())
            && !trust.genesis().operators.is_empty();
        (known > active).then(|| {
            format!(
                "warning: {} follows version {active} of its rules{}; to reach version {known}: quorate rules \
                 {}{}",
                raise::subject(&application),
                if is_fixed { ", so nobody can add or remove a key" } else { "" },
                first_command(trust.genesis()),
                option_for(&application)
            )
        })
    };
    // A replica that is catching up still follows the rules of an old block.
    let current = Vec::from_iter(statuses.iter().filter(|status| status.state != "catching-up").cloned());
    reports(trust, &current).into_iter().filter_map(warning).collect()
}
