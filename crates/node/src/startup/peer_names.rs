//! Checks the member names in the `[peer] addresses` setting of the node's configuration.

use crate::config::ConfigError;
use quorate_proof::TrustRoot;
use quorate_types::Epoch;
use std::collections::{BTreeMap, BTreeSet};

/// Checks that each name in `addresses` belongs to a current or former member. An entry with any
/// other name would have no effect. Former members are accepted so that removing a member causes no
/// warning.
pub(crate) fn check(addresses: &BTreeMap<String, String>, trust: &TrustRoot) -> Result<(), ConfigError> {
    let epochs = std::iter::successors(Some(Epoch::ZERO), |epoch| Some(epoch.next()));
    let sets = epochs.map_while(|epoch| trust.members_of(epoch));
    let known: BTreeSet<&str> = sets.flat_map(|set| set.iter().map(|(_, member)| &*member.name)).collect();
    let Some(name) = addresses.keys().find(|name| !known.contains(name.as_str())) else { return Ok(()) };
    let members: Vec<&str> = trust.members().iter().map(|(_, member)| &*member.name).collect();
    Err(ConfigError::UnknownPeer { name: name.clone(), members: members.join(", ") })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proof::Receipt;

    /// Returns two trust roots for the ledger in the test vectors: one for its first epoch and one
    /// for its third.
    fn third_epoch() -> (TrustRoot, TrustRoot) {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/vectors/receipts.json");
        let vectors: serde_json::Value =
            serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
        let genesis = quorate_proof::genesis_file::parse(vectors["genesis"].as_str().unwrap()).unwrap();
        let receipts = vectors["receipts"].as_array().unwrap();
        let later = receipts.iter().find(|receipt| receipt["what"] == "of the third epoch").unwrap();
        let receipt = Receipt::from_json(later["text"].as_str().unwrap()).unwrap();
        let first = TrustRoot::from_genesis(genesis).unwrap();
        let mut third = first.clone();
        for handover in &receipt.handovers {
            third.follow(handover).unwrap();
        }
        (first, third)
    }

    #[test]
    fn only_names_of_present_and_former_members_have_addresses() {
        let (first, third) = third_epoch();
        let addresses = |name: &str| BTreeMap::from([(name.to_owned(), "127.0.0.1:7238".to_owned())]);
        for (_, member) in first.members().iter().chain(third.members().iter()) {
            assert!(check(&addresses(&member.name), &third).is_ok(), "{}", member.name);
        }
        let error = check(&addresses("nobody"), &third).unwrap_err().to_string();
        let member = &third.members().iter().next().unwrap().1.name;
        assert!(error.contains("\"nobody\"") && error.contains(member.as_str()), "{error}");
    }
}
