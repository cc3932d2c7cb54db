//! Models applications, roles and grants (A10 to A14 of docs/internals/protocol.md). The ledger
//! keeps an index for binary search. The model keeps plain lists, and reads them from start to end.

use quorate_types::roles::{Budget, Grant, KeyRange, Rights, RoleKey, RoleNames, RoleRecord, RoleRefusal};
use quorate_types::{Operation, PublicKey};
use std::collections::BTreeMap;

const DEFAULT: &str = "default";
const MAX_GRANTS: usize = 256;
const MAX_ROLES_EACH: usize = 64;
const MAX_NAME_BYTES: usize = 64;
const MAX_BOUND_BYTES: usize = 257;

/// Leaves of the state, by their keys.
pub(super) type Leaves = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, Debug)]
struct Role {
    name: String,
    budget: u64,
    grants: Vec<Grant>,
    /// Whether operators have changed or given the role. Only then does it have leaves.
    is_stored: bool,
}

/// The applications, the roles, and who has them. Clients go by their first keys.
#[derive(Clone, Debug)]
pub(crate) struct Roles {
    /// The application of the genesis comes first.
    pub(super) applications: Vec<String>,
    /// `default` comes first.
    roles: Vec<Role>,
    given: Vec<(PublicKey, String)>,
}

/// A13: the rights that `operation` needs, and the state key of `kv` on which it needs them.
pub(super) fn need(operation: &Operation) -> (&'static [Rights], Vec<u8>) {
    use Rights::{Read, Write};
    let (rights, kind, name): (&[Rights], u8, _) = match operation {
        Operation::Get { key } => (&[Read], 1, key),
        Operation::Put { key, .. } | Operation::Delete { key } | Operation::Expire { key, .. } => {
            (&[Write], 1, key)
        }
        Operation::Cas { key, .. } | Operation::PutIfAbsent { key, .. } => (&[Read, Write], 1, key),
        Operation::Append { topic, .. } => (&[Write], 2, topic),
        Operation::Acquire { name, .. } | Operation::Release { name, .. } => (&[Write], 3, name),
        Operation::Guard { name, .. } | Operation::Holds { name } => (&[Read], 3, name),
    };
    (rights, [&[kind], &name[..]].concat())
}

impl Roles {
    pub(super) fn of(application: &str) -> Self {
        let all = KeyRange { from: Vec::new(), to: None };
        let grants = vec![Grant { app: None, range: all, rights: Rights::ReadWrite }];
        Self {
            applications: vec![application.to_owned()],
            roles: vec![Role { name: DEFAULT.to_owned(), budget: u64::MAX, grants, is_stored: false }],
            given: Vec::new(),
        }
    }

    /// Every grant, with the name of its role.
    pub(crate) fn grants(&self) -> impl Iterator<Item = (&str, &Grant)> {
        self.roles.iter().flat_map(|role| role.grants.iter().map(|grant| (role.name.as_str(), grant)))
    }

    /// Who has which role, apart from `default`.
    pub(crate) fn given(&self) -> &[(PublicKey, String)] {
        &self.given
    }

    pub(super) fn is_default_empty(&self) -> bool {
        self.roles[0].grants.is_empty()
    }

    pub(super) fn has(&self, client: PublicKey, role: &str) -> bool {
        self.given.iter().any(|(holder, name)| *holder == client && name == role)
    }

    fn of_client(&self, client: PublicKey) -> impl Iterator<Item = &Role> {
        self.roles.iter().filter(move |role| role.name == DEFAULT || self.has(client, &role.name))
    }

    /// The largest budget among the roles of `client`.
    pub(super) fn budget(&self, client: PublicKey) -> u64 {
        self.of_client(client).map(|role| role.budget).max().unwrap_or(0)
    }

    /// The ranges on which `client` has `right`, which is to read or to write. `None` as `app` asks
    /// for grants on all applications.
    pub(super) fn ranges(
        &self,
        client: PublicKey,
        app: Option<&str>,
        right: Rights,
    ) -> impl Iterator<Item = &KeyRange> {
        self.of_client(client)
            .flat_map(|role| &role.grants)
            .filter(move |grant| grant.app.is_none() || grant.app.as_deref() == app)
            .filter(move |grant| grant.rights == right || grant.rights == Rights::ReadWrite)
            .map(|grant| &grant.range)
    }

    /// Whether `client` has `right` on the state key `key` of `kv`.
    pub(super) fn may(&self, client: PublicKey, right: Rights, key: &[u8]) -> bool {
        self.ranges(client, Some("kv"), right)
            .any(|range| &range.from[..] <= key && range.to.as_ref().is_none_or(|to| key < &to[..]))
    }

    /// A14: whether one grant lets `client` read all of `wanted` in `kv`.
    pub(super) fn may_list(&self, client: PublicKey, wanted: &KeyRange) -> bool {
        self.ranges(client, Some("kv"), Rights::Read).any(|range| match (&range.to, &wanted.to) {
            _ if wanted.from < range.from => false,
            (None, _) => true,
            (Some(_), None) => false,
            (Some(end), Some(wanted_end)) => wanted_end <= end,
        })
    }

    pub(super) fn add_application(&mut self, name: &String) -> Result<(), RoleRefusal> {
        if self.applications.contains(name) {
            return Err(RoleRefusal::ApplicationExists);
        }
        if name != "kv" {
            return Err(RoleRefusal::NotBuiltIn);
        }
        self.applications.push(name.clone());
        Ok(())
    }

    /// The role that a change names. It begins without grants and without budget.
    fn named(&mut self, name: &str) -> Result<&mut Role, RoleRefusal> {
        if !(1..=MAX_NAME_BYTES).contains(&name.len()) || name.chars().any(char::is_control) {
            return Err(RoleRefusal::BadRoleName);
        }
        let place = self.roles.iter().position(|role| role.name == name).unwrap_or_else(|| {
            self.roles.push(Role { name: name.to_owned(), budget: 0, grants: Vec::new(), is_stored: false });
            self.roles.len() - 1
        });
        self.roles[place].is_stored = true;
        Ok(&mut self.roles[place])
    }

    pub(super) fn set_budget(&mut self, role: &str, budget: Budget) -> Result<(), RoleRefusal> {
        self.named(role).map(|role| role.budget = budget.0)
    }

    pub(super) fn add_grant(&mut self, role: &str, grant: &Grant) -> Result<(), RoleRefusal> {
        let is_running = grant.app.as_ref().is_none_or(|app| self.applications.contains(app));
        let grants = &mut self.named(role)?.grants;
        let KeyRange { from, to } = &grant.range;
        let has_keys = to.as_ref().is_none_or(|to| from < to);
        let fits = from.len().max(to.as_ref().map_or(0, Vec::len)) <= MAX_BOUND_BYTES;
        let has_bounds = !from.is_empty() || to.is_some();
        if !has_keys || !fits || (has_bounds && grant.app.is_none()) {
            return Err(RoleRefusal::BadRange);
        }
        if !is_running {
            return Err(RoleRefusal::NoSuchApplication);
        }
        if !grants.contains(grant) {
            grants.push(grant.clone());
        }
        if grants.len() > MAX_GRANTS { Err(RoleRefusal::TooManyGrants) } else { Ok(()) }
    }

    pub(super) fn remove_grant(&mut self, role: &str, grant: &Grant) -> Result<(), RoleRefusal> {
        let grants = &mut self.named(role)?.grants;
        let place = grants.iter().position(|held| held == grant).ok_or(RoleRefusal::NoSuchGrant)?;
        grants.remove(place);
        Ok(())
    }

    /// Gives `role` to `client`. The caller checks that there is such a client.
    pub(super) fn give(&mut self, role: &str, client: PublicKey) -> Result<(), RoleRefusal> {
        if role == DEFAULT {
            return Err(RoleRefusal::DefaultRole);
        }
        self.named(role)?;
        if !self.has(client, role) {
            self.given.push((client, role.to_owned()));
        }
        let held = self.given.iter().filter(|(holder, _)| *holder == client).count();
        if held > MAX_ROLES_EACH { Err(RoleRefusal::TooManyRoles) } else { Ok(()) }
    }

    pub(super) fn take(&mut self, role: &str, client: PublicKey) -> Result<(), RoleRefusal> {
        if role == DEFAULT {
            return Err(RoleRefusal::DefaultRole);
        }
        let place = self.given.iter().position(|(holder, name)| *holder == client && name == role);
        self.given.remove(place.ok_or(RoleRefusal::RoleNotHeld)?);
        Ok(())
    }

    /// Takes all roles of `client`. Returns whether it had any.
    pub(super) fn take_all(&mut self, client: PublicKey) -> bool {
        self.given.extract_if(.., |(holder, _)| *holder == client).count() > 0
    }

    /// The leaves that the state must have.
    pub(super) fn leaves(&self) -> Leaves {
        let mut leaves = Leaves::new();
        for name in &self.applications[1..] {
            leaves.insert(RoleKey::Application(name).to_bytes(), vec![1]);
        }
        for role in self.roles.iter().filter(|role| role.is_stored) {
            let grants = u16::try_from(role.grants.len()).unwrap_or(u16::MAX);
            let record = RoleRecord { budget: Budget(role.budget), grants };
            leaves.insert(RoleKey::Role(&role.name).to_bytes(), record.to_bytes());
            for grant in &role.grants {
                leaves.insert(RoleKey::Grant(&role.name, grant).to_bytes(), Vec::new());
            }
        }
        let mut sorted = self.given.clone();
        sorted.sort();
        for held in sorted.chunk_by(|one, other| one.0 == other.0) {
            let names = RoleNames(held.iter().map(|(_, name)| name.clone()).collect());
            leaves.insert(RoleKey::Roles(held[0].0).to_bytes(), names.to_bytes());
        }
        leaves
    }
}
