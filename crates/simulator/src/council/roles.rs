//! Draws changes of applications, roles and budgets (A10 to A12 of docs/internals/protocol.md), and
//! the operations that meet them. Bounds and keys come from one short list of names, so operations
//! often fall on the ends of ranges.

use super::Council;
use crate::checkers::Roles;
use crate::clients::{Clients, Workload};
use crate::cluster::Cluster;
use crate::random::Random;
use quorate_crypto::Signer;
use quorate_types::roles::{Budget, DEFAULT, Grant, KeyRange, LedgerChange, Rights};
use quorate_types::state::{KV_ENTRY, KV_LEASE, KV_TOPIC};
use quorate_types::{AccessChange, Operation, Operations, PublicKey, RegistryMode};

/// The names of keys, topics and leases, sorted. `a0` ends the prefix `a/`, and `b\0` the key `b`.
const NAMES: [&[u8]; 10] = [b"", b"a", b"a/", b"a/1", b"a0", b"b", b"b\0", b"c", b"\xff", b"\xff\xff"];
const ROLES: [&str; 3] = ["acme", "auditor", "shop"];
/// From nothing, over a few transactions, to more than a run can use. The largest drain noticeably.
const BUDGETS: [u64; 8] = [0, 1_000, 3_000, 8_000, 20_000, 100_000, 1 << 32, u64::MAX];

impl Council {
    /// Draws a proposal. Most are possible when they are drawn, but others may overtake them.
    pub(super) fn role_changes(&mut self, cluster: &mut Cluster, clients: &mut Clients) -> Vec<LedgerChange> {
        let (random, roles) = (&mut cluster.random, cluster.checkers.roles());
        let is_first = roles.given().is_empty() && roles.grants().eq([(DEFAULT, &Grant::EVERYTHING)]);
        if is_first && random.permille(700) {
            return self.first_changes(random);
        }
        if random.permille(15) {
            return self.changes_at_a_limit(random);
        }
        (0..random.between(1, 3)).map(|_| self.role_change(random, roles, clients)).collect()
    }

    /// What the operators of a consortium do first: they replace `default` by narrower roles.
    fn first_changes(&self, random: &mut Random) -> Vec<LedgerChange> {
        let mut changes = Vec::new();
        for role in ROLES {
            for _ in 0..random.between(1, 4) {
                changes.push(LedgerChange::AddGrant { role: role.to_owned(), grant: grant(random) });
            }
            changes.push(set_budget(random, role));
        }
        for person in &self.people {
            let role = random.pick(&ROLES).to_owned();
            changes.push(LedgerChange::GiveRole { role, client: person.key.public_key() });
        }
        changes.push(LedgerChange::RemoveGrant { role: DEFAULT.to_owned(), grant: Grant::EVERYTHING });
        changes.push(set_budget(random, DEFAULT));
        changes
    }

    /// As many grants or roles as a role or client may have, or one more.
    fn changes_at_a_limit(&self, random: &mut Random) -> Vec<LedgerChange> {
        let (client, more) = (self.anyone(random), random.below(2));
        let give = |number| LedgerChange::GiveRole { role: format!("role {number}"), client };
        let add = |number: u64| {
            let range = KeyRange::key(&number.to_be_bytes());
            LedgerChange::AddGrant { role: "full".to_owned(), grant: in_kv(range, Rights::Read) }
        };
        if random.permille(500) {
            (0..64 + more).map(give).collect()
        } else {
            (0..256 + more).map(add).collect()
        }
    }

    pub(super) fn anyone(&self, random: &mut Random) -> PublicKey {
        self.people[random.index(self.people.len())].key.public_key()
    }

    fn role_change(&mut self, random: &mut Random, roles: &Roles, clients: &mut Clients) -> LedgerChange {
        let (role, client) = (random.pick(&ROLES).to_owned(), self.anyone(random));
        let any_role = if random.permille(300) { DEFAULT.to_owned() } else { role.clone() };
        let grants: Vec<_> = roles.grants().collect();
        match random.below(40) {
            0..8 => LedgerChange::AddGrant { role: any_role, grant: grant(random) },
            8..13 if !grants.is_empty() => {
                let (role, grant) = random.pick(&grants);
                LedgerChange::RemoveGrant { role: role.to_owned(), grant: grant.clone() }
            }
            13..17 if !roles.given().is_empty() => {
                let (holder, role) = roles.given()[random.index(roles.given().len())].clone();
                // Any key of the client will do.
                let keys = self.people.iter().filter(|person| person.first == holder);
                let client = keys.map(|person| person.key.public_key()).next_back().unwrap_or(holder);
                LedgerChange::TakeRole { role, client }
            }
            8..23 => LedgerChange::GiveRole { role, client },
            23..30 => set_budget(random, &any_role),
            30 | 31 => {
                let modes = [RegistryMode::Open, RegistryMode::Closed, RegistryMode::Private];
                AccessChange::SetRegistry(random.pick(&modes)).into()
            }
            32..36 => self.change(random, clients).into(),
            _ => doubtful_change(random, role, client),
        }
    }
}

/// A change that is impossible, or only just possible.
fn doubtful_change(random: &mut Random, role: String, client: PublicKey) -> LedgerChange {
    let odd_name = random.pick(&["", "a\nb", &"n".repeat(64), &"n".repeat(65)]).to_owned();
    let grant = grant(random);
    let with_range = |from, to| in_kv(KeyRange { from, to }, grant.rights);
    match random.below(12) {
        0 => LedgerChange::AddApplication(random.pick(&["kv", "tokens", "members"]).to_owned()),
        1 => LedgerChange::AddGrant { role, grant: Grant { app: Some("tokens".to_owned()), ..grant } },
        2 => LedgerChange::AddGrant { role, grant: Grant { app: None, ..grant } },
        3 => LedgerChange::AddGrant { role, grant: with_range(name(random), Some(name(random))) },
        4 => LedgerChange::AddGrant { role, grant: with_range(vec![1; 257 + random.index(2)], None) },
        5 => LedgerChange::RemoveGrant { role, grant },
        6 => LedgerChange::TakeRole { role, client },
        7 => LedgerChange::TakeRole { role: DEFAULT.to_owned(), client },
        8 => LedgerChange::GiveRole { role: DEFAULT.to_owned(), client },
        9 => LedgerChange::GiveRole { role, client: PublicKey([9; 32]) },
        10 => LedgerChange::GiveRole { role: odd_name, client },
        _ => set_budget(random, &odd_name),
    }
}

fn set_budget(random: &mut Random, role: &str) -> LedgerChange {
    LedgerChange::SetBudget { role: role.to_owned(), budget: Budget(random.pick(&BUDGETS)) }
}

fn name(random: &mut Random) -> Vec<u8> {
    random.pick(&NAMES).to_vec()
}

fn in_kv(range: KeyRange, rights: Rights) -> Grant {
    Grant { app: Some("kv".to_owned()), range, rights }
}

fn grant(random: &mut Random) -> Grant {
    let rights = random.pick(&[Rights::Read, Rights::Write, Rights::ReadWrite, Rights::ReadWrite]);
    let from = random.index(NAMES.len());
    let to = NAMES.get(from + 1 + random.index(6)).map(|to| to.to_vec());
    let between = KeyRange { from: NAMES[from].to_vec(), to };
    let kind = random.pick(&[KV_ENTRY, KV_ENTRY, KV_ENTRY, KV_TOPIC, KV_LEASE]);
    let range = match random.below(16) {
        0 => return Grant { app: None, range: KeyRange::ALL, rights },
        1 => KeyRange::ALL,
        // From some keys, over all topics, to some leases.
        2 => KeyRange { from: between.behind(KV_ENTRY).from, ..between.behind(KV_LEASE) },
        3..6 => KeyRange::key(NAMES[from]).behind(kind),
        6..10 => KeyRange::prefix(NAMES[from]).behind(kind),
        _ => between.behind(kind),
    };
    in_kv(range, rights)
}

/// Like [`crate::clients::operations`], but draws up to three operations of any kind, on [`NAMES`].
pub(crate) fn operations(
    random: &mut Random,
    workload: &Workload,
    (client, number, rival): (usize, u64, u8),
) -> Operations {
    let mut value = format!("{client}/{number}/{rival}").into_bytes();
    value.resize(value.len() + workload.value_bytes, b'.');
    let holder = [u8::try_from(client).unwrap_or(u8::MAX); 16];
    let count = random.pick(&[0, 1, 1, 1, 1, 1, 2, 2, 2, 3]);
    let operation = |_| {
        let (key, value) = (name(random), value.clone());
        match random.below(16) {
            0 | 1 => Operation::Get { key },
            2 => Operation::Delete { key },
            3 => Operation::PutIfAbsent { key, value },
            4 => Operation::Cas { key, expected: None, value },
            5 | 6 => Operation::Expire { key, lasts_ms: random.pick(&[1, 300, 600_000]) },
            7 => Operation::Append { topic: key, entry: value },
            8 | 9 => {
                let (lasts_ms, about) = (random.pick(&[1_000, 60_000]), name(random));
                Operation::Acquire { name: key, holder, lasts_ms, about }
            }
            10 => Operation::Release { name: key, holder },
            11 if random.permille(500) => Operation::Holds { name: key },
            11 => Operation::Guard { name: key, fence: random.below(20) << 20 },
            _ => Operation::Put { key, value },
        }
    };
    Operations((0..count).map(operation).collect())
}
