//! Applies the changes of contracts (W2). Their modules are checked later.

use super::Draft;
use quorate_types::contracts::{
    ContractChange, ContractKey, ContractRecord, ContractRefusal, Totals, check_name,
};
use quorate_types::roles::RoleKey;

impl Draft<'_, '_> {
    pub(super) fn change_contract(&mut self, change: &ContractChange) -> Result<(), ContractRefusal> {
        check_name(change.name())?;
        if change.name() == self.call.application {
            return Err(ContractRefusal::ReservedName);
        }
        if matches!(change, ContractChange::Deploy { .. }) && std::mem::replace(&mut self.has_module, true) {
            return Err(ContractRefusal::SeveralModules);
        }
        let key = RoleKey::Application(change.name()).to_bytes();
        let old = self.get_bytes(&key).and_then(|leaf| ContractRecord::from_bytes(&leaf).ok());
        let new = change.applied_to(old.as_ref(), self.call.height)?;
        self.count(old.as_ref(), &new)?;
        self.changes.insert(key, Some(new.to_bytes().into()));
        Ok(())
    }

    /// Writes the totals, which thus tell that a block has changed a contract.
    fn count(&mut self, old: Option<&ContractRecord>, new: &ContractRecord) -> Result<(), ContractRefusal> {
        let rules =
            self.call.active.contracts.expect("rules that know changes of contracts have limits for them");
        let key = ContractKey::Totals.to_bytes();
        let totals = self.get_bytes(&key).map(|leaf| Totals::from_bytes(&leaf)).transpose();
        let mut totals = totals.expect("execution must have written valid totals").unwrap_or_default();
        let running =
            |record: &ContractRecord| if record.paused { 0 } else { u64::from(record.module.bytes) };
        totals.contracts += u32::from(old.is_none());
        totals.running_bytes = totals.running_bytes + running(new) - old.map_or(0, running);
        if totals.contracts > rules.max_contracts {
            return Err(ContractRefusal::TooManyContracts);
        }
        if totals.running_bytes > rules.max_running_bytes {
            return Err(ContractRefusal::TooMuchCode);
        }
        self.changes.insert(key, Some(totals.to_bytes().into()));
        Ok(())
    }
}
