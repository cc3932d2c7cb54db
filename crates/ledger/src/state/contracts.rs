//! What the state says about contracts.

use super::State;
use crate::contracts::{Query, record_in};
use crate::versions::ActiveRules;
use quorate_types::contracts::ContractRecord;
use quorate_types::roles::RoleKey;
use quorate_types::{PublicKey, StateKey, rules};

impl State {
    /// The record of the contract `name`, if the ledger has one.
    pub fn contract(&self, name: &str) -> Option<ContractRecord> {
        record_in(self.leaves(), name)
    }

    /// Prepares a query of the contract `name` by `sender`. `None` if the ledger has no such contract,
    /// or follows rules that this program does not know. Does not check that the sender is registered.
    pub fn query(&self, name: &str, sender: PublicKey) -> Option<Query> {
        let keys = [StateKey::KeyRecord(sender).to_bytes(), RoleKey::Roles(self.client(&sender)).to_bytes()];
        let leaves = keys.into_iter().filter_map(|key| self.own.get(&key).map(|leaf| (key, leaf.clone())));
        Some(Query {
            record: self.contract(name)?,
            name: name.to_owned(),
            modules: self.modules.clone(),
            rules: ActiveRules { ledger: rules::rules(self.versions().ledger)?, application: rules::FIRST },
            state: self.snapshot(),
            sender,
            leaves: leaves.collect(),
            may_call: self.may_call(&sender, name),
        })
    }
}
