//! Describes what a node's executable (the *program*) supports: its applications, and the versions
//! of the rules by which it executes transactions.

use crate::application::Application;
use crate::apps::built_in;
use crate::error::{LedgerError, UnknownRules};
use crate::leaves::{Leaves, prefixed};
use crate::versions::{ActiveRules, Versions};
use quorate_crypto::{Ed25519Verifier, Verifier};
use quorate_types::roles::{BUILT_IN, RoleKey};
use quorate_types::{Genesis, raise, rules};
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

/// A [`Program`] narrowed down to the application of the genesis.
#[derive(Clone)]
pub(crate) struct Chosen {
    pub(crate) application: Arc<dyn Application>,
    newest_rules: u32,
    pub(crate) verifier: Arc<dyn Verifier + Send + Sync>,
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
    /// A10: the applications that run in the block after `leaves`, each with the rules that it
    /// follows. That of the genesis comes first. Contracts are not among them.
    pub(crate) fn running(
        &self,
        leaves: &Leaves,
        active: ActiveRules,
    ) -> Vec<(Arc<dyn Application>, ActiveRules)> {
        let added = prefixed(leaves, &RoleKey::APPLICATIONS, &[]).filter(|(_, leaf)| ***leaf == *BUILT_IN);
        let added = added.map(|(key, _)| {
            let application = built_in(&key[RoleKey::APPLICATIONS.len()..]);
            let application = application.expect("a program has every application that its rules list");
            (application, ActiveRules { application: rules::FIRST, ..active })
        });
        std::iter::once((self.application.clone(), active)).chain(added).collect()
    }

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
