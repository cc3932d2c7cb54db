//! What the state says about roles and budgets (A11, A15).

use super::State;
use crate::budgets::{Account, Limits};
use crate::roles::{ClientRights, HeldRoles, first_key, role_in, role_names};
use quorate_types::roles::{Allowance, DEFAULT, Role};
use quorate_types::{LedgerTime, PublicKey, rules};

impl State {
    /// What the roles of the client that has `key` allow in the application `app`. Does not check
    /// that the key is registered.
    pub fn rights(&self, key: &PublicKey, app: &str) -> ClientRights<'_> {
        self.roles.rights(self.leaves(), key, app)
    }

    /// Like [`State::rights`], but `None` if every key may do everything in `app`.
    pub(crate) fn limited_rights(&self, key: &PublicKey, app: &str) -> Option<ClientRights<'_>> {
        self.roles.limited_rights(self.leaves(), key, app)
    }

    /// A13: whether the client that has `key` may call `app`, which checks no rights itself.
    pub fn may_call(&self, key: &PublicKey, app: &str) -> bool {
        self.limited_rights(key, app).is_none_or(|rights| rights.may_call())
    }

    /// W7: whether the roles of the client that has `key` allow it to query `contract`.
    pub fn may_query(&self, key: &PublicKey, contract: &str) -> bool {
        self.held_roles(key).may_query(contract)
    }

    /// The present roles of the client that has `key`, which outlast this state.
    pub(crate) fn held_roles(&self, key: &PublicKey) -> HeldRoles {
        self.roles.held(self.leaves(), key)
    }

    /// Whether the client that has `key` may read all applications, and so whole blocks (A14).
    pub fn reads_everything(&self, key: &PublicKey) -> bool {
        self.roles.reads_everything(self.leaves(), key)
    }

    /// The first key of the client that has `key`.
    pub fn client(&self, key: &PublicKey) -> PublicKey {
        first_key(self.leaves(), *key)
    }

    /// The roles of the client that has `key`. The first is `default`.
    pub fn roles_of(&self, key: &PublicKey) -> impl Iterator<Item = &str> {
        std::iter::once(DEFAULT).chain(role_names(self.leaves(), self.client(key)))
    }

    /// The role `name`. A role that operators have never named is empty, except `default`.
    pub fn role(&self, name: &str) -> Role {
        role_in(self.leaves(), name)
    }

    /// The names of the roles that are greater than `after`, sorted. `default` is always a role.
    pub fn role_names(&self, after: &str) -> impl Iterator<Item = &str> {
        let mut others = self.roles.other_names(after).peekable();
        let mut default = Some(DEFAULT).filter(|name| *name > after);
        std::iter::from_fn(move || {
            default.take_if(|name| others.peek().is_none_or(|other| *name < *other)).or_else(|| others.next())
        })
    }

    /// The budget for data of the client that has `key`, and its use at `time` (A15). `None` if the
    /// client has no limit.
    pub fn allowance(&self, key: &PublicKey, time: LedgerTime) -> Option<Allowance> {
        let rules = rules::rules(self.versions().ledger).unwrap_or_else(rules::newest);
        let limits = Limits::of(self.leaves(), &self.config, rules)?;
        limits.allowance(self.leaves(), (key, Account::Data), time.max(self.time()))
    }
}
