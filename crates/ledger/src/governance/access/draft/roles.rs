//! Applies the changes of applications, roles and budgets (A10 to A12).

use super::{Draft, has_controls};
use crate::governance::Refused;
use crate::roles::read_role;
use quorate_types::roles::{
    BUILT_IN, DEFAULT, Grant, KeyRange, LedgerChange, Role, RoleKey, RoleNames, RoleRecord, RoleRefusal,
};
use quorate_types::rules::RoleRules;
use quorate_types::{PublicKey, Refusal, StateKey, coord};
use std::sync::Arc;

impl Draft<'_, '_> {
    /// Makes `change`, whose kind the active rules must know.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(in crate::governance) fn change(&mut self, change: &LedgerChange) -> Result<(), Refused> {
        match change {
            LedgerChange::Access(change) => self.make(change)?,
            LedgerChange::AddApplication(name) => self.add_application(name)?,
            LedgerChange::UpgradeApplication(name) => self.upgrade_application(name)?,
            LedgerChange::AddGrant { role, grant } => self.add_grant(role, grant)?,
            LedgerChange::RemoveGrant { role, grant } => self.remove_grant(role, grant)?,
            LedgerChange::GiveRole { role, client } => self.give_role(role, *client)?,
            LedgerChange::TakeRole { role, client } => self.take_role(role, *client)?,
            LedgerChange::SetBudget { role, budget } => {
                let record = self.role(role)?;
                self.set_role(role, RoleRecord { budget: *budget, ..record });
            }
            LedgerChange::Contract(change) => self.change_contract(change)?,
            _ => unreachable!("every kind of change that the rules know is made here"),
        }
        Ok(())
    }

    fn role_rules(&self) -> RoleRules {
        self.call.active.roles.expect("rules that know changes of roles have limits for them")
    }

    fn has(&self, key: &RoleKey<'_>) -> bool {
        self.get_bytes(&key.to_bytes()).is_some()
    }

    fn put(&mut self, key: &RoleKey<'_>, value: Option<&[u8]>) {
        self.changes.insert(key.to_bytes(), value.map(Arc::from));
    }

    fn runs(&self, app: &str) -> bool {
        app == self.call.application || self.has(&RoleKey::Application(app))
    }

    fn add_application(&mut self, name: &str) -> Result<(), RoleRefusal> {
        if self.runs(name) {
            return Err(RoleRefusal::ApplicationExists);
        }
        if !self.call.active.built_ins.contains(&name) {
            return Err(RoleRefusal::NotBuiltIn);
        }
        self.put(&RoleKey::Application(name), Some(BUILT_IN));
        Ok(())
    }

    /// A19. A custom application may be named `coord`, but only the built-in one has a leaf.
    fn upgrade_application(&mut self, name: &str) -> Result<(), RoleRefusal> {
        if !self.runs(name) {
            return Err(RoleRefusal::NoSuchApplication);
        }
        if name != coord::APP || !self.has(&RoleKey::Application(name)) || self.has(&RoleKey::Upgrade(name)) {
            return Err(RoleRefusal::NoUpgrade);
        }
        self.put(&RoleKey::Upgrade(name), Some(&[coord::UPGRADED_BUNDLE]));
        Ok(())
    }

    /// The leaf of the role `name`. If the role has none, first writes out what it stood for. The
    /// leaf then stays, or removing the last grant of `default` would allow everything again.
    fn role(&mut self, name: &str) -> Result<RoleRecord, RoleRefusal> {
        if name.is_empty() || name.len() > self.role_rules().max_name_bytes || has_controls(name) {
            return Err(RoleRefusal::BadRoleName);
        }
        if let Some(leaf) = self.get_bytes(&RoleKey::Role(name).to_bytes()) {
            return Ok(read_role(&leaf));
        }
        let unchanged = Role::unchanged(name);
        let mut record = RoleRecord { budget: unchanged.budget, grants: 0 };
        for grant in &unchanged.grants {
            self.put(&RoleKey::Grant(name, grant), Some(&[]));
            record.grants += 1;
        }
        self.set_role(name, record);
        Ok(record)
    }

    fn set_role(&mut self, name: &str, record: RoleRecord) {
        self.put(&RoleKey::Role(name), Some(&record.to_bytes()));
    }

    fn add_grant(&mut self, role: &str, grant: &Grant) -> Result<(), RoleRefusal> {
        let (record, rules, range) = (self.role(role)?, self.role_rules(), &grant.range);
        let is_long = range.to.iter().chain([&range.from]).any(|bound| bound.len() > rules.max_bound_bytes);
        if range.is_empty() || is_long || (grant.app.is_none() && *range != KeyRange::ALL) {
            return Err(RoleRefusal::BadRange);
        }
        if grant.app.as_ref().is_some_and(|app| !self.runs(app)) {
            return Err(RoleRefusal::NoSuchApplication);
        }
        if self.has(&RoleKey::Grant(role, grant)) {
            return Ok(());
        }
        if record.grants >= rules.max_grants {
            return Err(RoleRefusal::TooManyGrants);
        }
        self.put(&RoleKey::Grant(role, grant), Some(&[]));
        self.set_role(role, RoleRecord { grants: record.grants + 1, ..record });
        Ok(())
    }

    fn remove_grant(&mut self, role: &str, grant: &Grant) -> Result<(), RoleRefusal> {
        let record = self.role(role)?;
        if !self.has(&RoleKey::Grant(role, grant)) {
            return Err(RoleRefusal::NoSuchGrant);
        }
        self.put(&RoleKey::Grant(role, grant), None);
        self.set_role(role, RoleRecord { grants: record.grants - 1, ..record });
        Ok(())
    }

    fn give_role(&mut self, role: &str, key: PublicKey) -> Result<(), Refused> {
        if role == DEFAULT {
            return Err(RoleRefusal::DefaultRole.into());
        }
        self.role(role)?;
        let client = self.record(key).first;
        let newest = self.record(client).newest;
        let is_known =
            [StateKey::Client(newest), StateKey::Operator(key)].iter().any(|key| self.get(key).is_some());
        if !is_known && (!self.is_open() || self.record(newest).removed) {
            return Err(Refusal::NoSuchClient.into());
        }
        let leaf = self.roles_leaf(client);
        let mut names: Vec<&str> = RoleNames::in_leaf(&leaf).collect();
        if let Err(place) = names.binary_search(&role) {
            if names.len() >= self.role_rules().max_roles_each {
                return Err(RoleRefusal::TooManyRoles.into());
            }
            names.insert(place, role);
            self.set_roles(client, &names);
        }
        Ok(())
    }

    fn take_role(&mut self, role: &str, key: PublicKey) -> Result<(), RoleRefusal> {
        if role == DEFAULT {
            return Err(RoleRefusal::DefaultRole);
        }
        let client = self.record(key).first;
        let leaf = self.roles_leaf(client);
        let mut names: Vec<&str> = RoleNames::in_leaf(&leaf).collect();
        names.remove(names.binary_search(&role).map_err(|_| RoleRefusal::RoleNotHeld)?);
        self.set_roles(client, &names);
        Ok(())
    }

    /// Takes the roles of the client or operator with the first key `client`, which is being removed.
    pub(super) fn take_all_roles(&mut self, client: PublicKey) {
        if self.has(&RoleKey::Roles(client)) {
            self.set_roles(client, &[]);
        }
    }

    fn roles_leaf(&self, client: PublicKey) -> Arc<[u8]> {
        self.get_bytes(&RoleKey::Roles(client).to_bytes()).unwrap_or_default()
    }

    fn set_roles(&mut self, client: PublicKey, names: &[&str]) {
        let leaf = RoleNames::leaf_of(names.iter().copied());
        self.put(&RoleKey::Roles(client), (!names.is_empty()).then_some(&leaf));
    }
}
