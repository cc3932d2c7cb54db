//! Reports who may send transactions, who may read the ledger, and who may change these permissions
//! (section A of `docs/internals/protocol.md`).

use crate::api::access_log;
use crate::api::errors::{Reason, refuse};
use crate::api::reads::max_entries;
use crate::api::service::Service;
use crate::api::status::QUARANTINED;
use quorate_api::roles::role_to;
use quorate_api::v1;
use quorate_api::v1::get_access_request::List;
use quorate_ledger::State;
use quorate_pbft::Phase;
use quorate_types::roles::{self, PendingChanges, RoleKey, RoleNames};
use quorate_types::{KeyRecord, LedgerTime, PublicKey, StateKey, limits, rules};
use serde_json::json;
use std::collections::BTreeMap;
use tonic::Status;

/// The maximum number of state leaves that the node examines per response. Execution is blocked
/// during the scan.
const MAX_LEAVES: usize = 10_000;

impl Service {
    pub(crate) fn access(&self, asked: &v1::GetAccessRequest) -> Result<v1::Access, Status> {
        access_log::reads(|| json!({ "access": asked.list.as_ref().map(list_name) }));
        if self.shared.status().phase == Phase::Halted {
            return Err(refuse(Reason::Halted, QUARANTINED));
        }
        if matches!(&asked.list, Some(List::RightsOf(key)) if key.len() != PublicKey::LEN) {
            return Err(refuse(Reason::BadRequest, "`rights_of` must be a public key of 32 bytes"));
        }
        let now = LedgerTime(self.shared.clock.now_ms());
        Ok(access(&self.shared.state.read(), asked, now))
    }
}

fn list_name(list: &List) -> &'static str {
    match list {
        List::Clients(_) => "clients",
        List::FormerClients(_) => "former-clients",
        List::Operators(_) => "operators",
        List::Proposals(_) => "proposals",
        List::Roles(_) => "roles",
        List::Holders(_) => "holders",
        List::RightsOf(_) => "rights",
    }
}

/// Answers `asked` from `state`. Budgets are drained until `now`.
pub(crate) fn access(state: &State, asked: &v1::GetAccessRequest, now: LedgerTime) -> v1::Access {
    let timeouts = state.view_timeouts();
    let mut access = v1::Access {
        height: state.height().get(),
        block_time_ms: state.time().0,
        registry: state.registry_mode().name().to_owned(),
        approvals: u32::from(state.approvals()),
        rules: state.versions().ledger,
        view_timeout_ms: timeouts.first_ms,
        view_timeout_max_ms: timeouts.longest_ms,
        applications: state.applications(),
        default_budget: state.role(roles::DEFAULT).budget.limit(),
        ..v1::Access::default()
    };
    let record = |key| state.get(&StateKey::KeyRecord(key)).unwrap_or_default().to_vec();
    access.next = match &asked.list {
        None => Vec::new(),
        Some(List::Clients(page)) => each(state, &StateKey::CLIENTS, page, |key, leaf| {
            let (key, name) = (PublicKey(key.try_into().ok()?), String::from_utf8_lossy(leaf));
            let is_wanted = page.name.is_empty() || page.name == name;
            is_wanted.then(|| {
                let name = name.into_owned();
                access.clients.push(v1::AccessClient { key: key.0.to_vec(), name, record: record(key) });
            })
        }),
        Some(List::FormerClients(page)) => each(state, &StateKey::KEY_RECORDS, page, |key, leaf| {
            let key = PublicKey(key.try_into().ok()?);
            let name = KeyRecord::from_bytes(leaf).ok()?.name;
            let is_wanted = page.name.is_empty() || page.name == name;
            (is_wanted && state.get(&StateKey::Client(key)).is_none()).then(|| {
                access.clients.push(v1::AccessClient { key: key.0.to_vec(), name, record: leaf.to_vec() });
            })
        }),
        Some(List::Operators(page)) => each(state, &StateKey::OPERATORS, page, |key, leaf| {
            let key = PublicKey(key.try_into().ok()?);
            let (name, person) = (String::from_utf8_lossy(leaf).into_owned(), state.person(key));
            access.operators.push(v1::AccessOperator {
                key: key.0.to_vec(),
                name,
                person: person.0.to_vec(),
            });
            Some(())
        }),
        Some(List::Proposals(page)) => each(state, &StateKey::ACCESS_PROPOSALS, page, |id, leaf| {
            let until = PendingChanges::without_changes(leaf).ok()?.until;
            (state.time() <= until && is_known(leaf, asked.rules))
                .then(|| access.proposals.push(v1::Proposal { id: id.to_vec(), pending: leaf.to_vec() }))
        }),
        Some(List::Roles(page)) => list_roles(state, page, &mut access.roles),
        Some(List::Holders(page)) => each(state, &RoleKey::CLIENT_ROLES, page, |key, leaf| {
            RoleNames::in_leaf(leaf).find(|name| *name == page.name)?;
            let key = PublicKey(key.try_into().ok()?);
            let record = record(key);
            let named = state.get(&StateKey::Client(key)).or_else(|| state.get(&StateKey::Operator(key)));
            let name = named.map(|name| String::from_utf8_lossy(name).into_owned());
            let name = name.or_else(|| Some(KeyRecord::from_bytes(&record).ok()?.name)).unwrap_or_default();
            access.clients.push(v1::AccessClient { key: key.0.to_vec(), name, record });
            Some(())
        }),
        Some(List::RightsOf(key)) => {
            access.rights = key.as_slice().try_into().ok().map(|key| rights(state, &PublicKey(key), now));
            Vec::new()
        }
    };
    access
}

/// Whether a caller that knows `version` of the rules can decode the proposal in `leaf`. One unknown
/// change would make a released client refuse the whole list.
fn is_known(leaf: &[u8], version: u32) -> bool {
    let Some(known) = rules::rules(version.max(3)).filter(|rules| rules.version < rules::NEWEST) else {
        return true;
    };
    PendingChanges::from_bytes(leaf)
        .is_ok_and(|pending| pending.changes.iter().all(|change| change.is_known_to(known.last_change_kind)))
}

/// Fills `listed` with one page of roles, and returns the cursor for the next page.
fn list_roles(state: &State, page: &v1::AccessPage, listed: &mut Vec<v1::AccessRole>) -> Vec<u8> {
    if !page.name.is_empty() {
        listed.push(role_to(&state.role(&page.name)));
        return Vec::new();
    }
    let (mut bytes, mut leaves) = (0, 0);
    for name in state.role_names(&String::from_utf8_lossy(&page.after)) {
        if listed.len() == max_entries(page.limit) || bytes >= limits::MAX_PAGE_BYTES || leaves >= MAX_LEAVES
        {
            return listed.last().map(|role| role.name.clone().into_bytes()).unwrap_or_default();
        }
        let role = role_to(&state.role(name));
        (bytes, leaves) = (bytes + prost::Message::encoded_len(&role), leaves + 1 + role.grants.len());
        listed.push(role);
    }
    Vec::new()
}

fn rights(state: &State, key: &PublicKey, now: LedgerTime) -> v1::ClientRights {
    let allowance = state.allowance(key, now);
    v1::ClientRights {
        client: state.client(key).0.to_vec(),
        roles: state.roles_of(key).map(str::to_owned).collect(),
        budget: allowance.map(|allowance| allowance.budget.0),
        used: allowance.map_or(0, |allowance| allowance.usage.bytes()),
    }
}

/// Scans the state leaves of the given `kind` to fill one page of a list. The callback `take` adds
/// a leaf to the list, or returns `None` to skip the leaf. This function returns the cursor for the
/// next page, or an empty key after the last page.
fn each(
    state: &State,
    kind: &'static [u8; 2],
    page: &v1::AccessPage,
    mut take: impl FnMut(&[u8], &[u8]) -> Option<()>,
) -> Vec<u8> {
    let most = max_entries(page.limit);
    let (mut entries, mut bytes, mut last) = (0, 0, &[][..]);
    for (looked, (key, leaf)) in state.of_kind(kind, &page.after).enumerate() {
        if entries == most || bytes >= limits::MAX_PAGE_BYTES || looked == MAX_LEAVES {
            return last.to_vec();
        }
        if take(key, leaf).is_some() {
            // Estimate the size of the response. Each entry holds the data of its state leaf, plus
            // about 256 bytes of extra fields: the public key and, for some clients, the
            // `KeyRecord`.
            (entries, bytes) = (entries + 1, bytes + leaf.len() + 256);
        }
        last = key;
    }
    Vec::new()
}

/// How many keys the operators can lose and still approve changes, no matter which keys they lose.
/// `None` if there are no operators.
pub(crate) fn spare_operator_keys(state: &State) -> Option<u32> {
    let mut persons: BTreeMap<PublicKey, u32> = BTreeMap::new();
    for (_, _, person) in state.operators() {
        *persons.entry(person).or_default() += 1;
    }
    let needed = usize::from(state.approvals());
    (!persons.is_empty()).then(|| spare_keys(persons.into_values().collect(), needed))
}

/// The largest number of keys that can be lost so that, whichever keys they are, at least `needed`
/// persons still have a key. Each element of `keys` is the number of keys that one person has.
fn spare_keys(mut keys: Vec<u32>, needed: usize) -> u32 {
    keys.sort_unstable();
    let fatal = (keys.len() + 1).saturating_sub(needed);
    keys.iter().take(fatal).sum::<u32>().saturating_sub(1)
}

#[cfg(test)]
pub(crate) mod tests;
