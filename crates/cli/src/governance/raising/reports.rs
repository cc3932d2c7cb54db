//! What the gateways report about the versions of the rules.

use quorate_client::{Client, TrustRoot, v1};
use quorate_types::{operation, raise, rules};
use std::collections::BTreeMap;

/// The rules versions that the gateways report for one application, or for the ledger itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RulesReport {
    /// The version that the ledger follows.
    pub(crate) active: u32,
    /// Maps each member's name to the newest version that the member supports.
    pub(crate) known: BTreeMap<String, u32>,
}

/// Collects, for each application, the versions of its rules that the replicas report in
/// `statuses`. The ledger's own rules are listed under the name [`raise::LEDGER`]. A replica that
/// does not report an application is taken to support only the first version of its rules. A
/// version counts as active only if f + 1 replicas report it or a later one.
pub(crate) fn reports(trust: &TrustRoot, statuses: &[v1::Status]) -> BTreeMap<String, RulesReport> {
    let own = Some(trust.genesis().app.as_str()).filter(|application| *application != operation::APP);
    let report = |application: &str| {
        let of = |status: &v1::Status| {
            let found = status.rules.iter().find(|rules| rules.application == application);
            found.map_or((rules::FIRST, rules::FIRST), |rules| (rules.active, rules.known))
        };
        let active = confirmed(trust, statuses.iter().map(|status| of(status).0));
        let known = statuses.iter().map(|status| (status.node.clone(), of(status).1)).collect();
        RulesReport { active: active.unwrap_or(0).max(rules::FIRST), known }
    };
    [raise::LEDGER].into_iter().chain(own).map(|name| (name.to_owned(), report(name))).collect()
}

/// Returns the highest value that f + 1 of the gateways' `reported` values reach, so that no liar can
/// raise it. If there are fewer values, returns the lowest.
pub(super) fn confirmed<T: Ord + Copy>(trust: &TrustRoot, reported: impl Iterator<Item = T>) -> Option<T> {
    let mut values: Vec<T> = reported.collect();
    values.sort_unstable_by(|one, other| other.cmp(one));
    values.get(usize::from(trust.members().quorums().faults())).or(values.last()).copied()
}

/// Returns the newest version of the rules that every member supports. If a member has not
/// answered, returns the version that is already in force, so that the caller does not attempt an
/// upgrade.
pub(crate) fn known_by_all(report: &RulesReport, members: usize) -> u32 {
    let all = report.known.len() >= members;
    report.known.values().copied().min().filter(|_| all).unwrap_or(report.active)
}

pub(crate) async fn statuses(client: &Client) -> Vec<v1::Status> {
    client.status().await.into_iter().filter_map(|(_, status)| status.ok()).collect()
}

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
    reports(trust, statuses).into_iter().filter_map(warning).collect()
}
