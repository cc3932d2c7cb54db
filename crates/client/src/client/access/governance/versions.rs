//! What the gateways report about the versions of the rules.

use crate::{Client, TrustRoot, v1};
use quorate_types::{operation, raise, rules};
use std::collections::BTreeMap;

/// The rules versions that the gateways report for one application, or for the ledger itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RulesReport {
    /// The version that the ledger follows.
    pub active: u32,
    /// Maps each member's name to the newest version that the member supports.
    pub known: BTreeMap<String, u32>,
}

/// Collects, for each application, the versions of its rules that the replicas report in
/// `statuses`. The ledger's own rules are listed under the name [`raise::LEDGER`]. A replica that
/// does not report an application is taken to support only the first version of its rules. A
/// version counts as active only if f + 1 replicas report it or a later one.
pub fn reports(trust: &TrustRoot, statuses: &[v1::Status]) -> BTreeMap<String, RulesReport> {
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
pub fn known_by_all(report: &RulesReport, members: usize) -> u32 {
    let all = report.known.len() >= members;
    report.known.values().copied().min().filter(|_| all).unwrap_or(report.active)
}

/// The statuses of the gateways that answer. Nothing proves them.
pub async fn statuses(client: &Client) -> Vec<v1::Status> {
    client.status().await.into_iter().filter_map(|(_, status)| status.ok()).collect()
}
