//! Decides what a client's roles allow (A11, A13).

use crate::leaves::{Leaves, Lookup, prefixed};
use quorate_state::tree::Changes;
use quorate_types::roles::{DEFAULT, Grant, KeyRange, Rights, Role, RoleKey, RoleNames, RoleRecord};
use quorate_types::{KeyRecord, PublicKey, StateKey};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// The first key of the client that has `key`.
pub(crate) fn first_key(leaves: &impl Lookup, key: PublicKey) -> PublicKey {
    leaves.leaf(&StateKey::KeyRecord(key)).map_or(key, |leaf| {
        KeyRecord::from_bytes(leaf).expect("execution must have written a valid key record").first
    })
}

/// The roles of the client with the first key `client`, without `default`.
pub(crate) fn role_names(leaves: &impl Lookup, client: PublicKey) -> impl Iterator<Item = &str> {
    RoleNames::in_leaf(leaves.at(&RoleKey::Roles(client).to_bytes()).unwrap_or_default())
}

/// Decodes the leaf of a role. Only a bug can make it malformed.
pub(crate) fn read_role(leaf: &[u8]) -> RoleRecord {
    RoleRecord::from_bytes(leaf).expect("execution must have written a valid role")
}

/// The role `name` with its grants.
pub(crate) fn role_in(leaves: &Leaves, name: &str) -> Role {
    let Some(record) = leaves.at(&RoleKey::Role(name).to_bytes()).map(read_role) else {
        return Role::unchanged(name);
    };
    let prefix = RoleKey::grants_of(name);
    let grants = prefixed(leaves, &prefix, &[]).map(|(key, _)| Grant::from_bytes(&key[prefix.len()..]));
    let grants = grants.collect::<Result<_, _>>().expect("execution must have written valid grants");
    Role::new(name, record.budget, grants)
}

/// Ranges of which none lies within another, so both their starts and their ends ascend. If any of
/// them covers a range, the last one that starts early enough does.
#[derive(Debug)]
struct Ranges {
    ranges: Vec<KeyRange>,
    /// The [`head`] of each range's start and end. A block can ask for millions of searches, and
    /// these numbers decide most comparisons without following a pointer.
    heads: Vec<(u64, u64)>,
}

/// The first eight bytes of `key`, padded with zeros. A key with a lower head is the lower key.
fn head(key: &[u8]) -> u64 {
    let (mut head, length) = ([0; 8], key.len().min(8));
    head[..length].copy_from_slice(&key[..length]);
    u64::from_be_bytes(head)
}

impl Ranges {
    fn of<'a>(grants: impl Iterator<Item = &'a Grant>) -> Self {
        let mut sorted: Vec<&KeyRange> = grants.map(|grant| &grant.range).collect();
        sorted.sort_unstable();
        let mut kept: Vec<KeyRange> = Vec::new();
        for range in sorted {
            if kept.last().is_none_or(|last| !last.covers(range)) {
                kept.pop_if(|last| last.from == range.from);
                kept.push(range.clone());
            }
        }
        let heads = |range: &KeyRange| (head(&range.from), range.to.as_deref().map_or(u64::MAX, head));
        Self { heads: kept.iter().map(heads).collect(), ranges: kept }
    }

    /// Whether a range has `key`, whose head is `head`.
    fn contain(&self, key: &[u8], head: u64) -> bool {
        self.candidate(key, head).is_some_and(|held| held.to.as_deref().is_none_or(|to| key < to))
    }

    /// The only range that can have `key`, whose head is `head`.
    fn candidate(&self, key: &[u8], head: u64) -> Option<&KeyRange> {
        let mut after = self.heads.partition_point(|(from, _)| *from <= head);
        if self.heads[after.checked_sub(1)?].0 == head {
            let lower = self.heads[..after].partition_point(|(from, _)| *from < head);
            after = lower + self.ranges[lower..after].partition_point(|range| *range.from <= *key);
        }
        let last = after.checked_sub(1)?;
        (head <= self.heads[last].1).then(|| &self.ranges[last])
    }
}

/// What one role allows in one application.
#[derive(Debug)]
pub(crate) struct Allowed {
    read: Ranges,
    write: Ranges,
}

impl Allowed {
    pub(crate) fn of(grants: &[&Grant]) -> Self {
        let with = |rights| Ranges::of(grants.iter().copied().filter(|grant| grant.rights.include(rights)));
        Self { read: with(Rights::Read), write: with(Rights::Write) }
    }
}

/// What one role allows.
#[derive(Debug)]
struct IndexedRole {
    /// The applications that grants name. Each also has the grants for all applications.
    named: BTreeMap<String, Allowed>,
    others: Allowed,
}

impl IndexedRole {
    fn of(role: &Role) -> Self {
        let allowed = |app: Option<&String>| {
            let applies = |grant: &&Grant| grant.app.is_none() || grant.app.as_ref() == app;
            Allowed::of(&role.grants.iter().filter(applies).collect::<Vec<_>>())
        };
        let apps: BTreeSet<&String> = role.grants.iter().filter_map(|grant| grant.app.as_ref()).collect();
        Self {
            named: apps.into_iter().map(|app| (app.clone(), allowed(Some(app)))).collect(),
            others: allowed(None),
        }
    }

    fn in_app(&self, app: &str) -> &Allowed {
        self.named.get(app).unwrap_or(&self.others)
    }
}

/// The grants of all roles, arranged so that a check takes one binary search per role.
#[derive(Clone, Debug)]
pub(crate) struct RoleIndex {
    default: Arc<IndexedRole>,
    others: BTreeMap<String, Arc<IndexedRole>>,
}

impl RoleIndex {
    pub(crate) fn of(leaves: &Leaves) -> Self {
        let mut index =
            Self { default: IndexedRole::of(&Role::unchanged(DEFAULT)).into(), others: BTreeMap::new() };
        index.read(leaves, prefixed(leaves, &RoleKey::ROLES, &[]).map(|(key, _)| key));
        index
    }

    /// Takes in the `changes` of a block. `leaves` is the state after that block.
    pub(crate) fn follow(self: &mut Arc<Self>, leaves: &Leaves, changes: &Changes) {
        let mut changed = changes.range(RoleKey::ROLES.to_vec()..RoleKey::CLIENT_ROLES.to_vec()).peekable();
        if changed.peek().is_some() {
            Arc::make_mut(self).read(leaves, changed.map(|(key, _)| key.as_slice()));
        }
    }

    /// The roles of the client that has `key`, according to `leaves`.
    fn held_by<'a>(
        &'a self,
        leaves: &'a impl Lookup,
        key: &PublicKey,
    ) -> impl Iterator<Item = &'a Arc<IndexedRole>> {
        let own = role_names(leaves, first_key(leaves, *key)).filter_map(|name| self.others.get(name));
        std::iter::once(&self.default).chain(own)
    }

    pub(crate) fn rights<'a>(
        &'a self,
        leaves: &'a impl Lookup,
        key: &PublicKey,
        app: &str,
    ) -> ClientRights<'a> {
        ClientRights(self.held_by(leaves, key).map(|role| role.in_app(app)).collect())
    }

    /// Like [`RoleIndex::rights`], but `None` if every key may do everything in `app`.
    pub(crate) fn limited_rights<'a>(
        &'a self,
        leaves: &'a impl Lookup,
        key: &PublicKey,
        app: &str,
    ) -> Option<ClientRights<'a>> {
        (!self.is_unlimited(app)).then(|| self.rights(leaves, key, app))
    }

    pub(crate) fn held(&self, leaves: &Leaves, key: &PublicKey) -> HeldRoles {
        HeldRoles(self.held_by(leaves, key).cloned().collect())
    }

    pub(crate) fn reads_everything(&self, leaves: &Leaves, key: &PublicKey) -> bool {
        self.held_by(leaves, key).any(|role| !role.others.read.ranges.is_empty())
    }

    /// Whether every key may do everything in `app`.
    pub(crate) fn is_unlimited(&self, app: &str) -> bool {
        let Allowed { read, write } = self.default.in_app(app);
        [read, write].iter().all(|held| held.ranges.first() == Some(&KeyRange::ALL))
    }

    /// The names that are greater than `after`, sorted, without `default`.
    pub(crate) fn other_names(&self, after: &str) -> impl Iterator<Item = &str> {
        self.others.range::<str, _>((Bound::Excluded(after), Bound::Unbounded)).map(|(name, _)| name.as_str())
    }

    /// Reads the roles to which `keys` belong.
    fn read<'a>(&mut self, leaves: &Leaves, keys: impl Iterator<Item = &'a [u8]>) {
        for name in keys.filter_map(RoleKey::role_in).collect::<BTreeSet<_>>() {
            match (name, Arc::new(IndexedRole::of(&role_in(leaves, name)))) {
                (DEFAULT, role) => self.default = role,
                (_, role) => drop(self.others.insert(name.to_owned(), role)),
            }
        }
    }
}

/// The roles that one client had in one state.
#[derive(Debug)]
pub(crate) struct HeldRoles(Vec<Arc<IndexedRole>>);

impl HeldRoles {
    /// Like [`crate::State::may_call`].
    pub(crate) fn may_call(&self, app: &str) -> bool {
        ClientRights(self.0.iter().map(|role| role.in_app(app)).collect()).may_call()
    }

    /// W7: whether the client may call the contract `app`, or read all its keys.
    pub(crate) fn may_query(&self, app: &str) -> bool {
        let rights = ClientRights(self.0.iter().map(|role| role.in_app(app)).collect());
        rights.may_call() || rights.may(Rights::Read, &KeyRange::ALL)
    }
}

/// What one client may do in one application.
#[derive(Clone, Debug)]
pub struct ClientRights<'a>(pub(crate) Vec<&'a Allowed>);

impl ClientRights<'_> {
    /// Whether the client has `rights` on all of `range`. For each right, the range must lie within
    /// one grant.
    pub fn may(&self, rights: Rights, range: &KeyRange) -> bool {
        let head = head(&range.from);
        self.each_right(rights, |ranges| {
            ranges.candidate(&range.from, head).is_some_and(|held| held.covers(range))
        })
    }

    /// A13: whether the client may call an application that checks no rights itself.
    pub(crate) fn may_call(&self) -> bool {
        self.may(Rights::Write, &KeyRange::ALL)
    }

    /// Whether the client has `rights` on the state key `key`.
    pub fn may_key(&self, rights: Rights, key: &[u8]) -> bool {
        let head = head(key);
        self.each_right(rights, |ranges| ranges.contain(key, head))
    }

    /// Whether the client may write at least one key in `range`.
    pub(crate) fn may_write_within(&self, range: &KeyRange) -> bool {
        self.0.iter().any(|role| {
            // Starts and ends both ascend, so the first range that ends late enough decides.
            let held = &role.write.ranges;
            let first = held.partition_point(|held| held.to.as_ref().is_some_and(|to| *to <= range.from));
            held.get(first).is_some_and(|held| range.to.as_ref().is_none_or(|to| held.from < *to))
        })
    }

    /// The index of the first of `needs` that the client lacks. Each names rights and a state key.
    /// Walks the sorted keys along each role's ranges, which is several times as fast as a search for
    /// each key in each role.
    pub(crate) fn first_lacked(&self, needs: &[(Rights, Vec<u8>)]) -> Option<usize> {
        let lacks = |right: Rights| {
            let asking = needs.iter().enumerate().filter(|(_, (rights, _))| rights.include(right));
            let mut open: Vec<_> =
                asking.map(|(index, (_, key))| (head(key), key.as_slice(), index)).collect();
            open.sort_unstable();
            open.dedup_by_key(|(head, key, _)| (*head, *key));
            for role in &self.0 {
                let ranges = if right == Rights::Read { &role.read } else { &role.write };
                let mut ahead = ranges.heads.iter().peekable();
                open.retain(|(head, key, _)| {
                    while ahead.next_if(|(_, to)| to < head).is_some() {}
                    !(ahead.peek().is_some_and(|(from, _)| from <= head) && ranges.contain(key, *head))
                });
            }
            open.into_iter().map(|(.., index)| index).min()
        };
        [Rights::Read, Rights::Write].into_iter().filter_map(lacks).min()
    }

    fn each_right(&self, rights: Rights, allows: impl Fn(&Ranges) -> bool) -> bool {
        (!rights.reads() || self.0.iter().any(|role| allows(&role.read)))
            && (!rights.writes() || self.0.iter().any(|role| allows(&role.write)))
    }
}
