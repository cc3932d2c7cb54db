//! Gives a testnet the newest rules and `coord`, so that everything works without an operator's step.

use crate::failure::{Failure, Result};
use crate::outcome::committed;
use crate::output::Output;
use quorate_client::Client;
use quorate_client::governance::{ChangeError, Standing, approve_steps, known_by_all, reports, unapproved};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_testnet::{Testnet, operator_keys, ready, replicas_down};
use quorate_types::roles::LedgerChange;
use quorate_types::{ErrorCode, coord, rules};
use std::path::Path;
use std::time::{Duration, Instant};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long the approvals of a raise are valid.
const RAISE_LIMIT: Duration = Duration::from_secs(60);

/// Waits until the testnet commits a transaction (see [`ready`]). Then raises its rules, and adds `coord`. The
/// testnet works without either, so their failure is only a warning.
pub(crate) async fn ready_with_coord(output: Output, dir: &Path, limit: Duration) -> Result<Client> {
    let client = ready(dir, limit).await?;
    let raised = raise_to_newest(dir, &client, limit).await;
    let added = patiently(dir, limit, || add_coord(dir, &client, limit)).await;
    if let Err(failure) = raised.and(added) {
        output.note(format!(
            "warning: the testnet may lack the newest rules or coord: {}; its next start tries again",
            failure.sentence()
        ));
    }
    Ok(client)
}

/// Raises the rules to the newest version that all members know. Leaves them as they are if the testnet's
/// directory has too few operators' keys.
pub(crate) async fn raise_to_newest(dir: &Path, client: &Client, limit: Duration) -> Result {
    let operators = operator_keys(dir)?;
    patiently(dir, limit, || raise(client, &operators)).await
}

/// Repeats `step` while its obstacle can pass: a replica may start late, lag or change its view. Gives up once a
/// replica is down, or `limit` after the first failure.
async fn patiently<F: Future<Output = Result>>(dir: &Path, limit: Duration, step: impl Fn() -> F) -> Result {
    use ErrorCode::{Busy, Expired, NoQuorum, NotReady, RulesNotRaised, TooOld, Unknown, Unreachable};
    let mut first_failure = None;
    loop {
        let Err(failure) = step().await else { return Ok(()) };
        let can_pass = [Busy, Expired, NoQuorum, NotReady, RulesNotRaised, TooOld, Unknown, Unreachable];
        if !can_pass.contains(&failure.code) {
            return Err(failure);
        }
        if let Some(down) = replicas_down(dir).await {
            return Err(failure.why(down));
        }
        if first_failure.get_or_insert_with(Instant::now).elapsed() >= limit {
            return Err(failure);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn raise(client: &Client, operators: &[Ed25519Signer]) -> Result {
    let (trust, mut statuses, mut silent) = (client.trust(), Vec::new(), None);
    for (url, answer) in client.status().await {
        match answer {
            Ok(status) => statuses.push(status),
            Err(why) => silent = Some(format!("{url}: {why}")),
        }
    }
    for (application, report) in reports(&trust, &statuses) {
        // A raise that cannot succeed would still bind the members that answer to their program.
        if let Some(why) = &silent
            && report.known.values().all(|known| *known > report.active)
        {
            return Err(Failure::new(ErrorCode::RulesNotRaised).what("a raise needs every replica").why(why));
        }
        let (mut active, newest) =
            (report.active, known_by_all(&report, usize::from(trust.members().count())));
        while active < newest {
            let standing = Standing::read(client).await?;
            let Some(plan) = standing.plan(&application, Some(newest), RAISE_LIMIT)? else { break };
            let mut steps = unapproved(&plan);
            operators.iter().for_each(|operator| approve_steps(&mut steps, &trust.ledger(), operator));
            active = match client.access().climb(&steps, 1).await {
                Err(ChangeError::TooFewApprovals { .. }) => return Ok(()),
                raised => raised?.version,
            };
        }
    }
    Ok(())
}

/// Adds and upgrades `coord`. Does nothing if the ledger has it, the rules are too old, or the testnet's directory
/// has too few operators' keys.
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
        proposal = proposal.or(Some(committed(outcome)?.verified.id));
    }
    Ok(())
}
