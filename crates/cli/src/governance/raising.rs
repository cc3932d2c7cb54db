//! Raises the version of the rules that a ledger follows, for `quorate rules`, `quorate proposal`
//! and new testnets.
//!
//! - `reports` and `standing` describe what can be raised, and who must approve it.
//! - `texts` writes and reads the approvals that travel as files.
//! - `proposals` collects approvals on the nodes, and has the client carry them out.

pub(crate) mod proposals;
pub(crate) mod reports;
pub(crate) mod standing;
pub(crate) mod texts;

use crate::failure::Result;
use quorate_client::Client;
use quorate_client::governance::{Standing, approve_steps, known_by_all, reports, statuses, unapproved};
use quorate_crypto::Ed25519Signer;
use quorate_testnet::{all_answer, operator_keys, ready};
use quorate_types::{ErrorCode, raise, rules};
use std::path::Path;
use std::time::Duration;

/// Raises a testnet's rules to the newest version that all members support. Tries again after a
/// failure, because another process may be raising the rules too. Failures count only while the
/// version stays the same, or this process would give up amid the other one's steps.
async fn raise_to_newest(client: &Client, operators: &[Ed25519Signer]) -> Result {
    const RAISE_LIMIT: Duration = Duration::from_secs(60);
    const MAX_FAILURES: usize = 5;
    const CATCH_UP_PAUSE: Duration = Duration::from_millis(250);
    let (trust, mut failures) = (client.trust(), 0);
    for (application, report) in reports(&trust, &statuses(client).await) {
        let (mut active, newest) =
            (report.active, known_by_all(&report, usize::from(trust.members().count())));
        while active < newest {
            let standing = Standing::read(client).await?;
            let found = standing.report(&application)?.active;
            if found > active {
                (active, failures) = (found, 0);
            } else if failures > 0 {
                // A member that refuses may be starting, or behind.
                tokio::time::sleep(CATCH_UP_PAUSE).await;
            }
            let Some(plan) = standing.plan(&application, None, RAISE_LIMIT)? else { break };
            let mut steps = unapproved(&plan);
            operators.iter().for_each(|operator| approve_steps(&mut steps, &trust.ledger(), operator));
            match client.access().climb(&steps, 1).await {
                Ok(raised) => active = raised.version,
                Err(_) if failures + 1 < MAX_FAILURES => failures += 1,
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(())
}

/// Waits until the testnet commits a transaction (see [`ready`]). Then upgrades the ledger to the
/// newest version of its rules that all replicas support. If a replica is down, the upgrade does
/// not happen, but this function still succeeds.
pub(crate) async fn ready_with_newest_rules(dir: &Path, limit: Duration) -> Result<Client> {
    let client = ready(dir, limit).await?;
    if reports(&client.trust(), &statuses(&client).await)[raise::LEDGER].active < rules::newest().version {
        // A raise needs every member, and one may still be starting.
        drop(all_answer(dir, &client, limit).await);
    }
    match raise_to_newest(&client, &operator_keys(dir)?).await {
        Err(failure) if failure.code != ErrorCode::RulesNotRaised => Err(failure),
        _ => Ok(client),
    }
}
