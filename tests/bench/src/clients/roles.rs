//! Gives the clients of a testnet roles with budgets.

use crate::net::Net;
use quorate_client::Session;
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::roles::{Budget, DEFAULT, Grant, KeyRange, LedgerChange, Permission, Verb};
use quorate_types::{NamedKey, PublicKey, governance, operation};

/// Large enough for the load, yet limited, so that the ledger charges every transaction.
const BUDGET: Budget = Budget(1 << 40);
/// How many roles the key that sends the load has.
const ROLES_OF_SENDER: usize = 4;
const CHANGES_PER_PROPOSAL: usize = 1_000;

fn name(number: usize) -> String {
    format!("organisation {number}")
}

/// Lets role `number` read and write the keys that begin with `prefix`, and lock the leases.
fn allow(number: usize, prefix: &str) -> impl Iterator<Item = LedgerChange> + use<> {
    let range = Some(KeyRange::prefix(prefix.as_bytes()));
    let permission =
        move |verb| Permission { app: Some(operation::APP.to_owned()), verb, range: range.clone() };
    let grants =
        [Verb::Read, Verb::Write, Verb::Lock].into_iter().flat_map(move |verb| permission(verb).grants());
    grants.flatten().map(move |grant| LedgerChange::AddGrant { role: name(number), grant })
}

fn changes(clients: &[NamedKey], roles: usize, sender: PublicKey) -> Vec<LedgerChange> {
    let mut changes = vec![
        LedgerChange::RemoveGrant { role: DEFAULT.to_owned(), grant: Grant::EVERYTHING },
        LedgerChange::SetBudget { role: DEFAULT.to_owned(), budget: Budget(0) },
    ];
    for number in 0..roles {
        changes.extend(allow(number, &format!("{number}/")));
        changes.push(LedgerChange::SetBudget { role: name(number), budget: BUDGET });
    }
    let give = |number: usize, client| LedgerChange::GiveRole { role: name(number % roles), client };
    changes.extend(clients.iter().enumerate().map(|(number, client)| give(number, client.key)));
    changes.extend((0..ROLES_OF_SENDER).map(|number| give(number, sender)));
    // Only the sender's last role allows the load.
    changes.extend(allow(roles.min(ROLES_OF_SENDER) - 1, "bench/"));
    changes
}

/// Spreads `clients` over `roles` roles, each with its own range and budget, and empties `default`.
pub(super) fn give(net: &Net<'_>, clients: &[NamedKey], roles: usize) -> Result<(), String> {
    let key = |file: &str| {
        Ed25519Signer::read_file(&net.place.path().join(file), None).map_err(|why| format!("{file}: {why}"))
    };
    let changes = changes(clients, roles, key("keys/client.pem")?.public_key());
    tokio::runtime::Runtime::new().map_err(|why| why.to_string())?.block_on(async {
        let operator = net.client().await?.signing_as(key("keys/operator.pem")?, Session::random());
        for some in changes.chunks(CHANGES_PER_PROPOSAL) {
            let outcome = operator.execute_payload(governance::APP, &LedgerChange::to_payload(some)).await;
            outcome.map_err(|why| why.to_string())?.committed().map_err(|why| why.to_string())?;
        }
        Ok::<_, String>(())
    })?;
    net.settle(&[0, 1, 2, 3]).map(drop)
}
