//! Adds `coord` to a testnet, so that `quorate proxy` works without an operator's step.

use super::raising::ready_with_newest_rules;
use crate::failure::Result;
use quorate_client::{Client, Outcome};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_testnet::{Testnet, operator_keys};
use quorate_types::roles::LedgerChange;
use quorate_types::{coord, rules};
use std::path::Path;
use std::time::Duration;

/// Like [`ready_with_newest_rules`], and then adds and upgrades `coord`, unless the ledger has it. Succeeds without it if the rules are too
/// old, or the testnet's directory has too few operators' keys.
pub(crate) async fn ready_with_coord(dir: &Path, limit: Duration) -> Result<Client> {
    let client = ready_with_newest_rules(dir, limit).await?;
    // The testnet works without `coord`, and the proxy says how to add it.
    drop(add_coord(dir, &client, limit).await);
    Ok(client)
}

async fn add_coord(dir: &Path, client: &Client, limit: Duration) -> Result {
    let access = client.access().recent().await?;
    let (settings, operators, applications) =
        tokio::try_join!(access.settings(), access.operators(), access.applications())?;
    let is_listed = rules::rules(settings.rules).is_some_and(|rules| rules.built_ins.contains(&coord::APP));
    let is_operator = |key: &Ed25519Signer| operators.iter().any(|operator| operator.key == key.public_key());
    let needed = usize::from(settings.approvals.max(1));
    let keys: Vec<_> = operator_keys(dir)?.into_iter().filter(is_operator).take(needed).collect();
    if !is_listed || keys.len() < needed || applications.iter().any(|name| name == coord::APP) {
        return Ok(());
    }
    let (testnet, mut proposal) = (Testnet::load(dir)?, None);
    for key in keys {
        let builder = testnet.with_tls(dir, Client::builder())?.endpoints(testnet.gateways(dir));
        let operator = builder.genesis((*client.trust()).clone()).key(key).timeout(limit).connect().await?;
        let outcome = match proposal {
            None => {
                let mut changes = vec![LedgerChange::AddApplication(coord::APP.to_owned())];
                // No older proxy can be running on a ledger that gains `coord` only now.
                let upgrade = LedgerChange::UpgradeApplication(coord::APP.to_owned());
                changes.extend(super::council::has_upgrades(settings.rules).then_some(upgrade));
                operator.access().propose_changes(changes).await?
            }
            Some(id) => operator.access().approve(id).await?,
        };
        let Outcome::Committed(done) = outcome else { break };
        proposal = proposal.or(Some(done.verified.id));
    }
    Ok(())
}
