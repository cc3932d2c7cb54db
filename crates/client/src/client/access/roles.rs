//! Roles, and what they allow one client.

use super::Access;
use super::lists::{ClientKey, client_key};
use super::proven::own_key;
use super::rows::Rows;
use super::survey::unreadable;
use crate::checks::check_role_name;
use crate::error::ClientError;
use quorate_types::roles::{
    Allowance, Budget, DEFAULT, Grant, KeyRange, Rights, Role, RoleKey, RoleNames, RoleRecord, Usage,
};
use quorate_types::{
    KeyRecord, LedgerTime, Operation, PublicKey, RegistryMode, StateKey, operation, raise, rules,
};
use std::collections::BTreeSet;

/// The roles and the budget of one client or operator.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientRights {
    /// The client's first key, to which its roles and its budget belong.
    pub client: PublicKey,
    /// The height of the block after which the client had these roles.
    pub height: u64,
    /// The client's roles. The first is `default`.
    pub roles: Vec<Role>,
    /// The client's budget, and its use at the time of the call. `None` if it has no limit.
    pub allowance: Option<Allowance>,
}

impl ClientRights {
    /// The rights of a `client` with these `roles` and no limit on its budget.
    pub fn new(client: PublicKey, height: u64, roles: Vec<Role>) -> Self {
        Self { client, height, roles, allowance: None }
    }

    /// Whether the roles have `rights` on `range`, a range of the state keys of `app`. For each
    /// right, the range must lie within one grant. [`KeyRange::behind`] gives the state keys of `kv`.
    ///
    /// This says nothing about registration, for which see [`Access::rights`].
    pub fn may(&self, app: &str, rights: Rights, range: &KeyRange) -> bool {
        let has = |rights| {
            let needed = Grant { app: Some(app.to_owned()), range: range.clone(), rights };
            self.grants().any(|grant| grant.covers(&needed))
        };
        (!rights.reads() || has(Rights::Read)) && (!rights.writes() || has(Rights::Write))
    }

    /// Whether the roles allow this operation of `kv`.
    pub fn may_execute(&self, operation: &Operation) -> bool {
        let need = operation.need();
        self.may(operation::APP, need.rights, &KeyRange::key(need.name).behind(need.kind))
    }

    /// Whether the roles allow reading all applications. On a private ledger, blocks, watches and
    /// histories need that.
    pub fn reads_everything(&self) -> bool {
        self.grants().any(|grant| grant.covers(&Grant::READ_EVERYTHING))
    }

    fn grants(&self) -> impl Iterator<Item = &Grant> {
        self.roles.iter().flat_map(|role| &role.grants)
    }
}

impl Access<'_> {
    /// Returns the roles that operators have named, and `default`, sorted by name.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn roles(&self) -> Result<Vec<Role>, ClientError> {
        Ok(self.role_listing().await?.0)
    }

    /// Like [`Access::roles`], with the height of the list's block.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn role_listing(&self) -> Result<(Vec<Role>, u64), ClientError> {
        let rows = self.rows(&[&RoleKey::ROLES, &RoleKey::GRANTS]).await?;
        let named = rows.under(&RoleKey::ROLES).filter_map(|(name, _)| str::from_utf8(name).ok());
        let names: BTreeSet<_> = named.chain([DEFAULT]).collect();
        let roles: Result<_, _> = names.into_iter().map(|name| role_in(&rows, name)).collect();
        Ok((roles?, rows.height))
    }

    /// Returns the role `name` with all its grants. A role that operators have never named is empty, except `default`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::roles`], and if no role can have this name.
    pub async fn role(&self, name: &str) -> Result<Role, ClientError> {
        check_role_name(name)?;
        role_in(&self.rows(&[&RoleKey::Role(name).to_bytes(), &RoleKey::grants_of(name)]).await?, name)
    }

    /// Returns the first keys of the clients and operators that have `role`, sorted. The list of `default` is empty,
    /// because every key has that role without being given it.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::role`].
    pub async fn holders(&self, role: &str) -> Result<Vec<ClientKey>, ClientError> {
        Ok(self.role_with_holders(role).await?.1)
    }

    /// [`Access::role`] and [`Access::holders`] from the state after one block, and the height of that block.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::role`].
    pub async fn role_with_holders(&self, name: &str) -> Result<(Role, Vec<ClientKey>, u64), ClientError> {
        check_role_name(name)?;
        let (record, grants) = (RoleKey::Role(name).to_bytes(), RoleKey::grants_of(name));
        let prefixes = [
            &record[..],
            &grants,
            &RoleKey::CLIENT_ROLES,
            &StateKey::CLIENTS,
            &StateKey::OPERATORS,
            &StateKey::KEY_RECORDS,
        ];
        let rows = self.rows(&prefixes).await?;
        let holds = |(_, roles): &(PublicKey, &[u8])| RoleNames::in_leaf(roles).any(|held| held == name);
        let holders =
            rows.by_key(&RoleKey::CLIENT_ROLES).filter(holds).map(|(key, _)| client_key(&rows, key));
        Ok((role_in(&rows, name)?, holders.collect::<Result<_, _>>()?, rows.height))
    }

    /// Returns the roles and the budget of the client or operator that has `key`. An unknown key has only the role
    /// `default`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::roles`].
    pub async fn client_rights(&self, key: PublicKey) -> Result<ClientRights, ClientError> {
        let read = self.listed_leaves(&[StateKey::KeyRecord(key)]).await?;
        let client = read.decoded(0, |leaf| KeyRecord::from_bytes(leaf).ok())?.map_or(key, |of| of.first);
        let (names, usage) = (RoleKey::Roles(client).to_bytes(), RoleKey::Usage(client).to_bytes());
        let keys = [
            own_key(&names),
            own_key(&usage),
            StateKey::Operator(key),
            StateKey::Registry,
            StateKey::RulesVersion(raise::LEDGER),
        ];
        let (read, rows) =
            self.since(read.height).leaves_and_rows(&keys, &[&RoleKey::ROLES, &RoleKey::GRANTS]).await?;
        let names = read.decoded(0, |leaf| RoleNames::from_bytes(leaf).ok())?.unwrap_or_default().0;
        let names = [DEFAULT].into_iter().chain(names.iter().map(String::as_str));
        let roles = names.map(|name| role_in(&rows, name)).collect::<Result<Vec<_>, _>>()?;

        // A15: an open ledger has no budgets, and an operator has a least one.
        let is_open = read.registry(3, self.client.trust().genesis())? == RegistryMode::Open;
        let of_roles = rules::rules(read.version(4)?).unwrap_or_else(rules::newest).roles;
        let least = of_roles.filter(|_| read.values[2].is_some()).map_or(0, |rules| rules.operator_budget);
        let budget = roles.iter().map(|role| role.budget).fold(Budget(least), Budget::max);
        let usage = read.decoded(1, |leaf| Usage::from_bytes(leaf).ok())?.unwrap_or_default();
        let usage = usage.drained(budget, read.time.max(LedgerTime(self.client.now_ms())));
        let allowance = budget.limit().filter(|_| !is_open).map(|_| Allowance { client, budget, usage });
        Ok(ClientRights { client, height: read.height, roles, allowance })
    }
}

fn role_in(rows: &Rows, name: &str) -> Result<Role, ClientError> {
    let Some(record) = rows.leaves.get(&RoleKey::Role(name).to_bytes()) else {
        return Ok(Role::unchanged(name));
    };
    let (record, prefix) =
        (RoleRecord::from_bytes(record).map_err(|_| unreadable())?, RoleKey::grants_of(name));
    let grants: Result<_, _> = rows.under(&prefix).map(|(grant, _)| Grant::from_bytes(grant)).collect();
    Ok(Role::new(name, record.budget, grants.map_err(|_| unreadable())?))
}
