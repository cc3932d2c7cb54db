//! Waits until a testnet is ready, and gives its application the newest rules, which a genesis cannot name.

use crate::failure::{Failure, Result};
use crate::output::Output;
use quorate_client::Client;
use quorate_client::governance::{ChangeError, Standing, approve_steps, known_by_all, reports, unapproved};
use quorate_crypto::Ed25519Signer;
use quorate_testnet::{all_vote, operator_keys, ready, replicas_down};
use quorate_types::{ErrorCode, Genesis, rules};
use std::path::Path;
use std::time::{Duration, Instant};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long the approvals of a raise are valid.
const RAISE_LIMIT: Duration = Duration::from_secs(60);

/// Whether this program has several versions of the rules of the application that `genesis` names.
pub(crate) fn application_has_versions(genesis: &Genesis) -> bool {
    let applications = quorate_ledger::applications();
    applications.iter().any(|one| one.name() == genesis.app && one.newest_rules() > rules::FIRST)
}

/// Waits until the testnet commits a transaction (see [`ready`]), and at its first start also for the last
/// replica. Then calls [`raise_application`]. The testnet works without either, so their failure is only a warning.
pub(crate) async fn ready_and_raised(
    output: Output,
    dir: &Path,
    limit: Duration,
    is_new: bool,
) -> Result<Client> {
    let client = ready(dir, limit).await?;
    if is_new && let Err(error) = all_vote(dir, &client, limit).await {
        output.note(format!("warning: {}", Failure::from(error).sentence()));
    }
    if let Err(failure) = raise_application(dir, &client, limit).await {
        output.note(format!(
            "warning: the application may lack its newest rules: {}; the testnet's next start tries again",
            failure.sentence()
        ));
    }
    Ok(client)
}

/// Raises the application's rules to the newest version that all members know. Leaves them as they are if the
/// testnet's directory has too few operators' keys.
pub(crate) async fn raise_application(dir: &Path, client: &Client, limit: Duration) -> Result {
    if !application_has_versions(client.trust().genesis()) {
        return Ok(());
    }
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
    let application = &trust.genesis().app;
    let Some(report) = reports(&trust, &statuses).remove(application) else { return Ok(()) };
    // A raise that cannot succeed would still bind the members that answer to their program.
    if let Some(why) = &silent
        && report.known.values().all(|known| *known > report.active)
    {
        return Err(Failure::new(ErrorCode::RulesNotRaised).what("a raise needs every replica").why(why));
    }
    let (mut active, newest) = (report.active, known_by_all(&report, usize::from(trust.members().count())));
    while active < newest {
        let standing = Standing::read(client).await?;
        let Some(plan) = standing.plan(application, Some(newest), RAISE_LIMIT)? else { break };
        let mut steps = unapproved(&plan);
        operators.iter().for_each(|operator| approve_steps(&mut steps, &trust.ledger(), operator));
        active = match client.access().climb(&steps, 1).await {
            Err(ChangeError::TooFewApprovals { .. }) => return Ok(()),
            raised => raised?.version,
        };
    }
    Ok(())
}
