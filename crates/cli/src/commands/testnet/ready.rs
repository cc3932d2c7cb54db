//! Waits until a testnet commits transactions.

use crate::commands::rules::raise_to_newest;
use crate::failure::{Failure, Result};
use crate::testnet::control::{Request, ask};
use crate::testnet::{Testnet, operator_keys};
use quorate_client::{Client, ClientError, Operations, Outcome, TrustRoot};
use quorate_types::ErrorCode;
use std::path::Path;
use std::time::{Duration, Instant};

/// The delay before a failed attempt to commit is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Waits until the testnet commits a transaction (see [`ready`]). Then upgrades the ledger to the
/// newest version of its rules that all replicas support. If a replica is down, the upgrade does
/// not happen, but this function still succeeds.
pub(crate) async fn ready_with_newest_rules(dir: &Path, limit: Duration) -> Result<Client> {
    let client = ready(dir, limit).await?;
    match raise_to_newest(&client, &operator_keys(dir)?).await {
        Err(failure) if failure.code != ErrorCode::RulesNotRaised => Err(failure),
        _ => Ok(client),
    }
}

/// Waits until an empty transaction commits on the testnet and has a verified receipt. Returns the
/// client that submitted the transaction.
pub(crate) async fn ready(dir: &Path, limit: Duration) -> Result<Client> {
    let testnet = Testnet::load(dir)?;
    let deadline = Instant::now() + limit;
    let trust = TrustRoot::read_file(dir.join("genesis.toml")).map_err(ClientError::from)?;
    let mut why = String::new();
    loop {
        let builder = Client::builder()
            .endpoints(testnet.endpoints())
            .genesis(trust.clone())
            .key_file(dir.join("keys/client.pem"))?
            .timeout(deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1)));
        match builder.connect().await {
            Ok(client) => match client.execute(&Operations::default()).await? {
                // The empty transaction may fail if the application is not `kv`. That is good
                // enough: a failed transaction is also recorded in a block, which proves that the
                // testnet can commit.
                Outcome::Committed(_) | Outcome::Failed(_) => return Ok(client),
                Outcome::Unknown { why: last, .. } => why = last,
                other => why = other.code().map_or_else(String::new, |code| code.text().what.to_owned()),
            },
            Err(error) => why = format!("{why}{error}"),
        }
        if Instant::now() >= deadline {
            return Err(not_ready(dir, &testnet, limit, &why));
        }
        why.clear();
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Waits until `client` gets an answer from every replica. Waiting for a first commit is not
/// enough, because a quorum can commit before the last replica has started. Fails at once if a
/// replica is down.
pub(crate) async fn all_answer(dir: &Path, client: &Client, limit: Duration) -> Result {
    let deadline = Instant::now() + limit;
    loop {
        let silent = client.status().await.into_iter().find_map(|(url, answer)| Some((url, answer.err()?)));
        let Some((url, why)) = silent else { return Ok(()) };
        let down = replicas_down(dir);
        if down.is_some() || Instant::now() >= deadline {
            return Err(Failure::new(ErrorCode::Unreachable)
                .what("not all replicas of the testnet answer")
                .why(down.unwrap_or_else(|| format!("{url}: {why}")))
                .fix(format!("start the replica: quorate testnet start NUMBER --dir {}", dir.display())));
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

fn not_ready(dir: &Path, testnet: &Testnet, limit: Duration, why: &str) -> Failure {
    Failure::new(ErrorCode::NoQuorum)
        .what(format!("{} committed nothing within {limit:?}", testnet.name))
        .why(replicas_down(dir).unwrap_or_else(|| why.to_owned()))
        .fix(format!("quorate testnet logs --dir {}", dir.display()))
}

/// Says which replicas are down, and how they ended.
fn replicas_down(dir: &Path) -> Option<String> {
    let ended: Vec<String> = ask(dir, &Request::Status)
        .map(|reply| reply.nodes)
        .unwrap_or_default()
        .into_iter()
        .filter(|node| node.state == "down")
        .map(|node| format!("{} is down ({})", node.name, node.ended))
        .collect();
    (!ended.is_empty()).then(|| ended.join(", "))
}
