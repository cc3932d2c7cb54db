//! The roles of a consortium. Each organisation owns the keys, topics and leases under its name, all
//! may append to one topic, and an auditor only reads.

use quorate_client::roles::{Budget, DEFAULT, Grant, KeyRange, LedgerChange, Permission, Verb};
use quorate_client::{AccessChange, NamedKey, RegistryMode};

/// The topic that all organisations share.
pub const NEWS: &str = "news";
/// How many bytes an organisation may add per day.
const BUDGET: Budget = Budget(100 << 20);

/// The changes that register the clients and give them their roles. They form one proposal, so nobody
/// ever has more rights than intended, or fewer.
pub fn consortium(organisations: &[NamedKey], auditor: &NamedKey) -> Vec<LedgerChange> {
    let mut changes = Vec::new();
    for client in organisations.iter().chain([auditor]) {
        changes.push(AccessChange::AddClient(client.clone()).into());
        changes.push(LedgerChange::GiveRole { role: client.name.clone(), client: client.key });
    }
    for NamedKey { name, key } in organisations {
        let own = KeyRange::prefix(format!("{name}/").as_bytes());
        for verb in [Verb::Read, Verb::Write, Verb::Append, Verb::Lock] {
            changes.extend(allow(name, verb, &own));
        }
        changes.push(LedgerChange::SetBudget { role: name.clone(), budget: BUDGET });
        changes.push(LedgerChange::GiveRole { role: "partner".into(), client: *key });
    }
    for verb in [Verb::Read, Verb::Append] {
        changes.extend(allow("partner", verb, &KeyRange::key(NEWS.as_bytes())));
    }
    changes.extend([
        LedgerChange::AddGrant { role: auditor.name.clone(), grant: Grant::READ_EVERYTHING },
        // Roles only add rights, and every key has the role `default`. So it must lose its own.
        LedgerChange::RemoveGrant { role: DEFAULT.into(), grant: Grant::EVERYTHING },
        LedgerChange::SetBudget { role: DEFAULT.into(), budget: Budget(1 << 20) },
        // Only a private ledger limits reading.
        AccessChange::SetRegistry(RegistryMode::Private).into(),
    ]);
    changes
}

/// What `quorate role allow ROLE VERB RANGE` proposes for `kv`.
fn allow(role: &str, verb: Verb, range: &KeyRange) -> impl Iterator<Item = LedgerChange> {
    let permission = Permission { app: Some("kv".into()), verb, range: Some(range.clone()) };
    let grants = permission.grants().expect("the verb takes a range");
    grants.into_iter().map(|grant| LedgerChange::AddGrant { role: role.into(), grant })
}
