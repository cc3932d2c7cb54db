//! What the state says about contracts.

use super::State;
use crate::contracts::{Query, record_in};
use crate::versions::ActiveRules;
use quorate_types::contracts::ContractRecord;
use quorate_types::{PublicKey, rules};

impl State {
    /// The record of the contract `name`, if the ledger has one.
    pub fn contract(&self, name: &str) -> Option<ContractRecord> {
        record_in(self.leaves(), name)
    }

    /// Prepares a query of the contract `name` by `sender`. `None` if the ledger has no such contract,
    /// or follows rules that this program does not know. Does not check that the sender is registered.
    pub fn query(&self, name: &str, sender: PublicKey) -> Option<Query> {
        self.contract(name)?;
        Some(Query {
            config: self.config.clone(),
            name: name.to_owned(),
            modules: self.modules.clone(),
            rules: ActiveRules { ledger: rules::rules(self.versions().ledger)?, application: rules::FIRST },
            state: self.snapshot(),
            sender,
            roles: self.held_roles(&sender),
        })
    }
}
