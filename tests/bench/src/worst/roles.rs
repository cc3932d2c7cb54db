//! The costly blocks of a ledger with roles and budgets.
//!
//! The sender has as many roles as the rules allow, each with as many grants. Only its last role
//! allows what it does, so every check searches them all.

use super::cases::{
    Case, Ending, Sizes, Stage, by, case, delete, each, failing, get, govern, groups, put, put_of,
    shortest_puts, small,
};
use super::ledger::{Call, Calls, Ledger, operator, signer};
use quorate_crypto::Signer;
use quorate_types::roles::{Budget, DEFAULT, Grant, KeyRange, LedgerChange, Rights};
use quorate_types::rules::{self, RoleRules};
use quorate_types::state::KV_ENTRY;
use quorate_types::{AccessChange, Operation, PublicKey, RegistryMode, operation};
use std::iter::repeat;

/// Half of the grants begin with these bytes, so that comparing their first bytes decides nothing.
pub(super) const COMMON: [u8; 7] = [0xc0; 7];

pub(super) fn limits() -> RoleRules {
    rules::newest().roles.expect("the newest rules have roles")
}

pub(super) fn client(number: u32) -> PublicKey {
    signer("client", number).public_key()
}

/// The roles that clients have, in the order in which they are searched. The last is left out.
pub(super) fn held_roles() -> impl Iterator<Item = String> + Clone {
    (1..limits().max_roles_each).map(role)
}

/// A name of the greatest length, which differs from others only at its end.
pub(super) fn role(number: usize) -> String {
    format!("{number:0width$}", width = limits().max_name_bytes)
}

/// A grant that lies among the keys in use, but has none of them. Those follow the byte `kind` in `app`.
fn grant(app: &str, kind: u8, number: u16) -> Grant {
    let [_, byte] = (number / 2 * 2).to_be_bytes();
    let start: &[u8] = if number.is_multiple_of(2) { &[] } else { &COMMON };
    let range = KeyRange::key(&[start, &[byte, 0xff, 0xff, 0xff]].concat()).behind(kind);
    Grant { app: Some(app.to_owned()), range, rights: Rights::ReadWrite }
}

/// Proposals of `size` changes each.
pub(super) fn propose(size: usize, changes: impl Iterator<Item = LedgerChange> + 'static) -> Calls {
    let sender = operator().public_key();
    Box::new(groups(size, changes).map(move |changes| govern(sender, LedgerChange::to_payload(&changes))))
}

pub(super) fn build(ledger: &mut Ledger, s: &Sizes, app: &'static str, kind: u8) -> Result<(), String> {
    let last = role(limits().max_roles_each);
    let grants = move |role: String| {
        (0..limits().max_grants)
            .map(move |at| LedgerChange::AddGrant { role: role.clone(), grant: grant(app, kind, at) })
    };
    ledger.fill(propose(s.operations, held_roles().flat_map(grants)))?;
    let all = held_roles().chain([last.clone()]);
    let give = move |client| all.clone().map(move |role| LedgerChange::GiveRole { role, client });
    ledger.fill(propose(s.operations, (0..s.clients).map(client).flat_map(give)))?;
    let settings = [
        LedgerChange::AddGrant { role: last, grant: Grant::EVERYTHING },
        LedgerChange::RemoveGrant { role: DEFAULT.to_owned(), grant: Grant::EVERYTHING },
        LedgerChange::SetBudget { role: DEFAULT.to_owned(), budget: Budget(1 << 40) },
        AccessChange::SetRegistry(RegistryMode::Closed).into(),
    ];
    ledger.fill(propose(s.operations, settings.into_iter()))
}

fn of_one_client(calls: Calls) -> Calls {
    let sender = client(0);
    Box::new(calls.map(move |call| Call { sender, ..call }))
}

fn two_bytes() -> impl Iterator<Item = Vec<u8>> {
    each(small, 1 << 16).map(|key| key[1..].to_vec())
}

const fn with_roles(name: &'static str, calls: fn(&Sizes) -> Calls) -> Case {
    case(name, calls).on(Stage::Roles)
}

pub(super) const CASES: &[Case] = &[
    with_roles("roles: shortest gets", |s| of_one_client(by(s.operations, repeat(Vec::new()).map(get)))),
    with_roles("roles: gets of two bytes", |s| of_one_client(by(s.operations, two_bytes().map(get)))),
    with_roles("roles: gets with a common prefix", |s| {
        of_one_client(by(
            s.operations,
            (0..=u8::MAX).cycle().map(|byte| get([&COMMON[..], &[byte]].concat())),
        ))
    }),
    with_roles("roles: deletes of small values", |s| {
        of_one_client(by(s.operations, each(small, s.small).map(delete)))
    }),
    with_roles("roles: failing put-if-absent", |s| {
        let put = |key| Operation::PutIfAbsent { key, value: Vec::new() };
        of_one_client(failing(s.operations - 1, two_bytes().map(put)))
    })
    .fails(),
    with_roles("roles: puts that sweep long keys and long leases", |s| of_one_client(shortest_puts(s)))
        .after_hours(11),
    with_roles("roles: one put from each of many senders", |s| {
        let calls = by(1, each(small, s.small).map(put_of(128)));
        Box::new(calls.zip(0..s.clients).map(|(call, number)| Call { sender: client(number), ..call }))
    }),
    with_roles("roles: puts without the right", |s| {
        let sender = operator().public_key();
        Box::new(by(s.operations, each(small, s.small).map(put)).map(move |call| Call { sender, ..call }))
    })
    .ends(Ending::AllFail),
    with_roles("roles: a grant for each of many new roles", |s| {
        let add =
            |number: u32| LedgerChange::AddGrant { role: format!("{number:x}"), grant: Grant::EVERYTHING };
        propose(s.operations, (0..).map(add))
    }),
    with_roles("roles: grants leave and join full roles", |s| {
        let replace = |role: String| {
            let grant = grant(operation::APP, KV_ENTRY, 0);
            [
                LedgerChange::RemoveGrant { role: role.clone(), grant: grant.clone() },
                LedgerChange::AddGrant { role, grant },
            ]
        };
        propose(s.operations / 2 * 2, held_roles().cycle().flat_map(replace))
    }),
    with_roles("roles: taken from and given to clients with the most", |s| {
        let replace = |client| {
            [
                LedgerChange::TakeRole { role: role(1), client },
                LedgerChange::GiveRole { role: role(1), client },
            ]
        };
        propose(s.operations / 2 * 2, (0..s.clients).map(client).cycle().flat_map(replace))
    }),
];
