//! The versions of the rules that a ledger follows, as its state records them.

use crate::leaves::{Leaves, Lookup};
use quorate_state::tree::Leaf;
use quorate_types::{RuleSet, StateKey, raise, rules};

/// The versions of the rules that a ledger follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// The version of the ledger's own rules, which apply whatever the application is.
    pub ledger: u32,
    /// The version of the application's rules. For the built-in application this is always 1,
    /// because changes to that application raise `ledger` instead.
    pub application: u32,
}

/// The rules by which a block is executed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ActiveRules {
    pub(crate) ledger: &'static RuleSet,
    /// The version of the application's rules.
    pub(crate) application: u32,
}

/// The rules version that `leaves` records for `application`. The name [`raise::LEDGER`] stands for
/// the ledger's own rules.
pub(crate) fn version_in(leaves: &impl Lookup, application: &str) -> u32 {
    leaves.leaf(&StateKey::RulesVersion(application)).map_or(rules::FIRST, read_version)
}

/// Decodes a leaf that stores a version. The leaf is always well-formed, because only the ledger's
/// own code writes it.
pub(crate) fn read_version(leaf: &[u8]) -> u32 {
    leaf.try_into().map_or(rules::FIRST, u32::from_be_bytes)
}

impl Versions {
    /// Reads the rules versions from `leaves`. The caller must pass those leaves of the state tree
    /// whose keys begin with [`StateKey::RULES_VERSIONS`].
    pub fn in_leaves(leaves: Vec<Leaf>, application: &str) -> Self {
        Self::in_state(&leaves.into_iter().map(|(key, value)| (key, value.into())).collect(), application)
    }

    pub(crate) fn in_state(leaves: &Leaves, application: &str) -> Self {
        Self { ledger: version_in(leaves, raise::LEDGER), application: version_in(leaves, application) }
    }
}

/// The rules that a new ledger follows.
#[cfg(test)]
pub(crate) fn first_rules() -> ActiveRules {
    ActiveRules { ledger: rules::first(), application: rules::FIRST }
}
