//! What the state says about contracts.

use super::State;
use crate::contracts::record_in;
use quorate_types::contracts::ContractRecord;

impl State {
    /// The record of the contract `name`, if the ledger has one.
    pub fn contract(&self, name: &str) -> Option<ContractRecord> {
        record_in(self.leaves(), name)
    }
}
