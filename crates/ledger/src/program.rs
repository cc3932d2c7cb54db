//! Describes what a node's executable (the *program*) supports: its applications, and the versions
//! of the rules by which it executes transactions.

use crate::application::Application;
use crate::leaves::{Leaves, Lookup};
use crate::machine::LedgerError;
use quorate_crypto::{Ed25519Verifier, Verifier};
use quorate_state::tree::Leaf;
use quorate_types::{Genesis, RuleSet, StateKey, raise, rules};
use std::sync::Arc;

/// What a program needs to execute a ledger: applications, rules and a signature verifier.
#[derive(Clone)]
pub struct Program {
    /// The applications that this program can run. A ledger's genesis selects one of them by name.
    pub applications: Vec<Arc<dyn Application>>,
    /// The newest version of the ledger's own rules (as opposed to an application's) that this
    /// program supports.
    pub newest_rules: u32,
    /// Verifies the signatures of members and operators on a request to upgrade the rules.
    pub verifier: Arc<dyn Verifier + Send + Sync>,
}

impl From<Vec<Arc<dyn Application>>> for Program {
    fn from(applications: Vec<Arc<dyn Application>>) -> Self {
        Self { applications, newest_rules: rules::NEWEST, verifier: Arc::new(Ed25519Verifier) }
    }
}

/// A [`Program`] narrowed down to the one application that the ledger uses.
#[derive(Clone)]
pub(crate) struct Chosen {
    pub(crate) application: Arc<dyn Application>,
    newest_rules: u32,
    pub(crate) verifier: Arc<dyn Verifier + Send + Sync>,
}

/// The error returned when the ledger's execution rules are newer than any version that this
/// program supports.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} follows version {version} of its rules, and this program knows version {known} at most",
    raise::subject(application)
)]
pub struct UnknownRules {
    /// The application whose rules are too new, or [`raise::LEDGER`] if the ledger's own rules are.
    pub application: String,
    /// The version that the ledger follows.
    pub version: u32,
    /// The newest version that the program knows.
    pub known: u32,
}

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

impl Program {
    /// Selects the application named by `genesis.app`.
    ///
    /// # Errors
    /// If no application has that name, or several do.
    pub(crate) fn choose(self, genesis: &Genesis) -> Result<Chosen, LedgerError> {
        let Self { applications, newest_rules, verifier } = self;
        let mut named = applications.into_iter().filter(|application| application.name() == genesis.app);
        match (named.next(), named.next()) {
            (Some(application), None) => Ok(Chosen { application, newest_rules, verifier }),
            _ => Err(LedgerError::Application(genesis.app.clone())),
        }
    }
}

impl Chosen {
    /// The newest versions that the program knows.
    pub(crate) fn newest(&self) -> Versions {
        Versions {
            ledger: self.newest_rules.min(rules::NEWEST),
            application: self.application.newest_rules().max(rules::FIRST),
        }
    }

    /// The rules for the next block, according to the state in `leaves`.
    ///
    /// # Errors
    /// If the program does not know the rules for the next block.
    pub(crate) fn rules_in(&self, leaves: &Leaves) -> Result<ActiveRules, UnknownRules> {
        let (held, known) = (Versions::in_state(leaves, self.application.name()), self.newest());
        let unknown = |application: &str, version, known| {
            Err(UnknownRules { application: application.to_owned(), version, known })
        };
        match rules::rules(held.ledger).filter(|rules| rules.version <= known.ledger) {
            None => unknown(raise::LEDGER, held.ledger, known.ledger),
            Some(_) if held.application > known.application => {
                unknown(self.application.name(), held.application, known.application)
            }
            Some(ledger) => Ok(ActiveRules { ledger, application: held.application }),
        }
    }
}

/// The rules that a new ledger follows.
#[cfg(test)]
pub(crate) fn first_rules() -> ActiveRules {
    ActiveRules { ledger: rules::first(), application: rules::FIRST }
}
