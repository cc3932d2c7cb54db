//! Roles, and what they allow one client.
//!
//! Gateways only suggest a role's grants. The role's leaf says how many grants it has, and each grant
//! is a leaf, so proofs show that a suggestion is the whole role.

use super::Access;
use super::claims::{self, Entry, Kind};
use super::lists::MAX_REFUTED;
use super::proven::{Leaves, own_key};
use super::survey::{faults, unreadable};
use crate::checks::{MAX_KEYS, check_role_name};
use crate::error::ClientError;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_api::roles::role_from;
use quorate_api::v1;
use quorate_types::roles::{
    Allowance, Budget, DEFAULT, Grant, KeyRange, Rights, Role, RoleKey, RoleNames, RoleRecord, Usage,
};
use quorate_types::{
    KeyRecord, LedgerTime, Operation, PublicKey, RegistryMode, StateKey, limits, operation, raise, rules,
};
use std::collections::{BTreeMap, BTreeSet};

/// How often the client asks for roles that operators change while it reads them.
const TRIES: usize = 3;
/// How many of one client's roles are read at the same time.
const ROLES_AT_ONCE: usize = 8;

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

/// What proofs say about a role that a gateway claims.
#[derive(Clone, Copy, PartialEq)]
enum Verdict {
    Whole,
    /// The role has another budget or other grants in the state at this height.
    Differs(u64),
    /// Operators have never named the role.
    NoLeaf,
}

impl Access<'_> {
    /// Returns the roles that operators have named, and `default`, sorted by name. Each role is
    /// proven with all its grants. The list is as complete as that of [`Access::clients`].
    ///
    /// One proof holds 63 grants. If the proofs of a larger role come from several blocks, the client
    /// checks the role twice. It is then wrong only if operators have removed a grant and added it
    /// again during this call.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::newest`], and if no gateway sends a role's true grants.
    pub async fn roles(&self) -> Result<Vec<Role>, ClientError> {
        Ok(self.proven_roles("", self.floor().await?).await?.into_values().collect())
    }

    /// Returns the role `name`, proven as in [`Access::roles`]. A role that operators have never
    /// named is empty, except `default`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::roles`], and if no role can have this name.
    pub async fn role(&self, name: &str) -> Result<Role, ClientError> {
        check_role_name(name)?;
        self.proven_roles(name, self.floor().await?).await?.remove(name).ok_or_else(unreadable)
    }

    /// Returns the roles and the budget of the client or operator that has `key`, verified by proofs.
    /// An unknown key has only the role `default`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::roles`].
    pub async fn client_rights(&self, key: PublicKey) -> Result<ClientRights, ClientError> {
        let read = self.leaves(&[StateKey::KeyRecord(key)], self.floor().await?).await?;
        let client = read.decoded(0, |leaf| KeyRecord::from_bytes(leaf).ok())?.map_or(key, |of| of.first);
        let (names, usage) = (RoleKey::Roles(client).to_bytes(), RoleKey::Usage(client).to_bytes());
        let keys = [
            own_key(&names),
            own_key(&usage),
            StateKey::Operator(key),
            StateKey::Registry,
            StateKey::RulesVersion(raise::LEDGER),
        ];
        let read = self.leaves(&keys, read.height).await?;
        let names = read.decoded(0, |leaf| RoleNames::from_bytes(leaf).ok())?.unwrap_or_default().0;
        let later = self.since(read.height);
        let roles = stream::iter([DEFAULT.to_owned()].into_iter().chain(names))
            .map(|name| async move { later.role(&name).await });
        let roles: Vec<Role> = roles.buffered(ROLES_AT_ONCE).try_collect().await?;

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

    /// Reads the role `name`, or all roles if `name` is empty.
    async fn proven_roles(&self, name: &str, mut height: u64) -> Result<BTreeMap<String, Role>, ClientError> {
        let (client, mut proven) = (self.client, BTreeMap::new());
        // This role belongs to the answer even if it has no leaf.
        let certain = Role::unchanged(if name.is_empty() { DEFAULT } else { name });
        let mut is_caught = false;
        for _ in 0..TRIES {
            let claims =
                claims::collect(client, (Kind::Roles, name), height, faults(&client.pool) + 1).await?;
            let claimed = one_claim_each(claims.entries, name);
            let mut claimed = claimed.chain([(certain.clone(), Vec::new())]).peekable();
            let (mut invented, mut differing) = (BTreeMap::<usize, usize>::new(), BTreeMap::new());
            while claimed.peek().is_some() {
                let (mut some, mut leaves) = (Vec::new(), 0);
                while let Some((role, by)) =
                    claimed.next_if(|(role, _)| leaves == 0 || leaves + role.grants.len() < MAX_KEYS)
                {
                    let is_credible = by.is_empty()
                        || by.iter().any(|at| invented.get(at).is_none_or(|count| *count <= MAX_REFUTED));
                    if is_credible && !proven.contains_key(&role.name) {
                        leaves += 1 + role.grants.len();
                        some.push((role, by));
                    }
                }
                let roles: Vec<&Role> = some.iter().map(|(role, _)| role).collect();
                let verdicts = self.judge(&roles, height).await?;
                for (verdict, (role, by)) in verdicts.into_iter().zip(some) {
                    match verdict {
                        Verdict::Whole => drop(proven.insert(role.name.clone(), role)),
                        Verdict::Differs(at) => drop(differing.insert(role.name, at)),
                        Verdict::NoLeaf if role.name == certain.name => {
                            proven.insert(role.name, certain.clone());
                        }
                        Verdict::NoLeaf => by
                            .iter()
                            .for_each(|at| *invented.entry(*at).or_default() += 1 + role.grants.len()),
                    }
                }
            }
            differing.retain(|name, _| !proven.contains_key(name));
            let Some(later) = differing.into_values().max() else { return Ok(proven) };
            // No operator can have changed a role between a claim and a proof of the same block.
            is_caught = later == height && claims.heights.iter().all(|claimed| claimed.last == height);
            height = later;
        }
        if is_caught {
            let why = "a role differs from what the ledger proves".to_owned();
            return Err(ClientError::bad_answer(client.gateways().join(", "), why));
        }
        let why = "none sends a role as the ledger proves it: they are faulty, or operators keep changing it";
        Err(ClientError::Unreachable(why.into()))
    }

    /// Checks one large role, or several that fit into one proof together.
    async fn judge(&self, roles: &[&Role], height: u64) -> Result<Vec<Verdict>, ClientError> {
        match roles {
            [] => Ok(Vec::new()),
            [role] if role.grants.len() >= MAX_KEYS => Ok(vec![self.judge_large(role, height).await?]),
            _ => {
                let parts: Vec<_> = roles.iter().map(|role| (*role, &role.grants[..])).collect();
                Ok(self.judge_parts(&parts, height).await?.0)
            }
        }
    }

    /// A gateway proves only its newest state, so the parts may come from different blocks. Then a
    /// second pass shows that all grants were there both before and after the end of the first.
    async fn judge_large(&self, role: &Role, mut height: u64) -> Result<Verdict, ClientError> {
        let mut heights = BTreeSet::new();
        for _ in 0..2 {
            for grants in role.grants.chunks(MAX_KEYS - 1) {
                let (verdicts, at) = self.judge_parts(&[(role, grants)], height).await?;
                if verdicts[0] != Verdict::Whole {
                    return Ok(verdicts[0]);
                }
                height = at;
                heights.insert(at);
            }
            if heights.len() == 1 {
                break;
            }
        }
        Ok(Verdict::Whole)
    }

    /// Checks the leaf of each role and the given grants in one state. Also returns its height.
    async fn judge_parts(
        &self,
        parts: &[(&Role, &[Grant])],
        height: u64,
    ) -> Result<(Vec<Verdict>, u64), ClientError> {
        let mut keys = Vec::new();
        for (role, grants) in parts {
            keys.push(RoleKey::Role(&role.name).to_bytes());
            keys.extend(grants.iter().map(|grant| RoleKey::Grant(&role.name, grant).to_bytes()));
        }
        let keys: Vec<_> = keys.iter().map(|key| own_key(key)).collect();
        let Leaves { height, values, .. } = self.leaves(&keys, height).await?;
        let mut values = values.into_iter();
        let verdict = |(role, grants): &(&Role, &[Grant])| {
            let record = values.next().flatten();
            let held = values.by_ref().take(grants.len()).flatten().count();
            let Some(record) = record else { return Ok(Verdict::NoLeaf) };
            let record = RoleRecord::from_bytes(&record).map_err(|_| unreadable())?;
            let is_whole = (record.budget, usize::from(record.grants), held)
                == (role.budget, role.grants.len(), grants.len());
            Ok(if is_whole { Verdict::Whole } else { Verdict::Differs(height) })
        };
        Ok((parts.iter().map(verdict).collect::<Result<_, ClientError>>()?, height))
    }
}

/// Decodes the claims about the role `name`, or about all if it is empty. Keeps one claim per gateway
/// and role, so that a gateway cannot make the client check the same role again and again.
fn one_claim_each(
    entries: BTreeMap<Entry, Vec<usize>>,
    name: &str,
) -> impl Iterator<Item = (Role, Vec<usize>)> {
    // The entries are sorted by name.
    let mut last = BTreeMap::new();
    entries.into_iter().filter_map(move |(entry, mut by)| {
        by.retain(|at| last.insert(*at, entry.name.clone()).as_ref() != Some(&entry.name));
        if by.is_empty() || !(name.is_empty() || name == entry.name) {
            return None;
        }
        let role = role_from(<v1::AccessRole as prost::Message>::decode(&entry.data[..]).ok()?)?;
        is_possible(&role).then_some((role, by))
    })
}

/// Whether a ledger can hold `role`. A repeated grant could stand in for one that a gateway hides,
/// and honest gateways would refuse to prove a key that is too long.
fn is_possible(role: &Role) -> bool {
    let Some(rules) = rules::newest().roles else { return false };
    let fits = |Grant { app, range, .. }: &Grant| {
        app.as_ref().is_none_or(|app| app.len() <= limits::MAX_APP_BYTES)
            && range.from.len().max(range.to.as_ref().map_or(0, Vec::len)) <= rules.max_bound_bytes
    };
    check_role_name(&role.name).is_ok()
        && role.grants.len() <= usize::from(rules.max_grants)
        && role.grants.iter().all(fits)
        && role.grants.iter().collect::<BTreeSet<_>>().len() == role.grants.len()
}
