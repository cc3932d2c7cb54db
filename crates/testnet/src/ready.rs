//! Waits until a testnet commits transactions.

use crate::control::{Request, ask};
use crate::error::{Error, Result};
use crate::layout::Testnet;
use quorate_client::{Client, ClientError, Operations, Outcome, TrustRoot};
use std::path::Path;
use std::time::{Duration, Instant};

/// The delay before a failed attempt to commit is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Waits until an empty transaction commits on the testnet and has a verified receipt. Returns the
/// client that submitted the transaction. It has the operator's key if the client key has no budget left.
///
/// # Errors
/// If nothing commits within `limit`, or if the files in `dir` cannot be read.
pub async fn ready(dir: &Path, limit: Duration) -> Result<Client> {
    let testnet = Testnet::load(dir)?;
    let deadline = Instant::now() + limit;
    let trust = TrustRoot::read_file(dir.join("genesis.toml")).map_err(ClientError::from)?;
    let (mut why, mut key) = (String::new(), "keys/client.pem");
    loop {
        let builder = testnet
            .with_tls(dir, Client::builder())?
            .endpoints(testnet.gateways(dir))
            .genesis(trust.clone())
            .key_file(dir.join(key))?
            .timeout(deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1)));
        match builder.connect().await {
            Ok(client) => match client.execute(&Operations::default()).await? {
                // The empty transaction may fail if the application is not `kv`. That is good
                // enough: a failed transaction is also recorded in a block, which proves that the
                // testnet can commit.
                Outcome::Committed(_) | Outcome::Failed(_) => return Ok(client),
                // An operator always has a budget (A15).
                refused if refused.denial().is_some() => {
                    (why, key) = (refused.to_string(), "keys/operator.pem");
                }
                Outcome::Unknown { why: last, .. } => why = last,
                other => why = other.code().map_or_else(String::new, |code| code.text().what.to_owned()),
            },
            Err(error) => why = format!("{why}{error}"),
        }
        if Instant::now() >= deadline {
            return Err(not_ready(dir, &testnet, limit, &why).await);
        }
        why.clear();
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Waits until every replica tells `client` that it votes. Waiting for a first commit is not enough,
/// because a quorum can commit before the last replica has started.
///
/// # Errors
/// At once if a replica is down, and otherwise after `limit`.
pub async fn all_vote(dir: &Path, client: &Client, limit: Duration) -> Result {
    until_all(dir, client, limit, |state| ["normal", "standby"].contains(&state)).await
}

/// Like [`all_vote`], for replicas in any state.
pub(crate) async fn all_answer(dir: &Path, client: &Client, limit: Duration) -> Result {
    until_all(dir, client, limit, |_| true).await
}

async fn until_all(dir: &Path, client: &Client, limit: Duration, is_good: fn(&str) -> bool) -> Result {
    let deadline = Instant::now() + limit;
    loop {
        let late = client.status().await.into_iter().find_map(|(url, answer)| match answer {
            Ok(status) => (!is_good(&status.state)).then(|| (url, format!("its state is {}", status.state))),
            Err(why) => Some((url, why.to_string())),
        });
        let Some((url, why)) = late else { return Ok(()) };
        let down = replicas_down(dir).await;
        if down.is_some() || Instant::now() >= deadline {
            let why = down.unwrap_or_else(|| format!("{url}: {why}"));
            return Err(Error::Silent { dir: dir.to_owned(), why });
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn not_ready(dir: &Path, testnet: &Testnet, limit: Duration, why: &str) -> Error {
    let why = replicas_down(dir).await.unwrap_or_else(|| why.to_owned());
    Error::NoCommit { dir: dir.to_owned(), name: testnet.name.clone(), limit, why }
}

/// Says which replicas are down, and how they ended.
pub async fn replicas_down(dir: &Path) -> Option<String> {
    // The supervisor may run on the caller's thread, and could not answer while that thread blocks.
    let dir = dir.to_owned();
    let reply = tokio::task::spawn_blocking(move || ask(&dir, &Request::Status)).await.ok()?.ok()?;
    let ended: Vec<String> = reply
        .nodes
        .into_iter()
        .filter(|node| node.state == "down")
        .map(|node| format!("{} is down ({})", node.name, node.ended))
        .collect();
    (!ended.is_empty()).then(|| ended.join(", "))
}
