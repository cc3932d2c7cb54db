//! Tells a testnet's planned rotations from its other view changes, by the replicas' logs.

use std::collections::BTreeMap;
use std::path::Path;

/// The view and the reason of each view change in `log`.
pub fn changes(log: &str) -> impl Iterator<Item = (u64, &str)> {
    log.split("change to view ").skip(1).filter_map(|rest| {
        let (view, rest) = rest.split_once(": ")?;
        Some((view.parse().ok()?, rest.split([' ', '"']).next()?))
    })
}

/// How many views of the testnet in `net` have ended before their term, in a run without a change of members.
/// The replicas that have left a view decide that, because one that lags knows less of the term.
pub fn unplanned(net: &Path) -> usize {
    let logs = (0..).map(|node| net.join(format!("node{node}"))).take_while(|dir| dir.exists());
    let logs = Vec::from_iter(logs.filter_map(|dir| std::fs::read_to_string(dir.join("node.log")).ok()));
    let mut votes = BTreeMap::<u64, i32>::new();
    for (view, reason) in logs.iter().flat_map(|log| changes(log)) {
        *votes.entry(view).or_default() += if ["term", "skipped"].contains(&reason) { -1 } else { 1 };
    }
    votes.values().filter(|votes| **votes >= 0).count()
}
