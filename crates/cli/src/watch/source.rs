//! Asks the gateways where a watch begins, outlasts their outages, and notices if they change the ledger.

use crate::archive::is_archive;
use crate::failure::{Result, tls_fix};
use crate::output::Output;
use quorate_client::{Client, ClientError, Failures, Freshness, Reason, StateKey, v1};
use std::time::{Duration, Instant};

/// How long a watch waits for a quorum to say which block is the newest.
const QUORUM_WAIT: Duration = Duration::from_secs(2);
/// How long to wait before trying again when no gateway can be reached.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often a watch says again that no gateway can be reached.
const REMINDER: Duration = Duration::from_secs(60);

/// The height after that of the newest block.
pub(super) async fn next_height(client: &Client) -> Result<u64> {
    // A single gateway may be far behind, so its newest block is the last resort.
    let (hasty, keys) = (client.with_timeout(QUORUM_WAIT), [StateKey::Registry]);
    let proven = match hasty.read_current(&keys).await {
        Err(_) => client.read_proven(&keys, Freshness::default()).await,
        current => current,
    };
    let newest = match proven {
        Ok(proven) => proven.state.header.height.get(),
        Err(_) => match client.block(0).await {
            Ok(block) => block.header.height.get(),
            Err(ClientError::NotFound(_) | ClientError::Pruned(_)) => 0,
            Err(error) => return Err(error.into()),
        },
    };
    Ok(newest.saturating_add(1))
}

/// When the user was last told that no gateway sends blocks, and with which advice.
#[derive(Default)]
pub(crate) struct Outage(Option<(Instant, Option<&'static str>)>);

impl Outage {
    /// Tells the user, unless that was just done. A problem with TLS does not pass by itself, so it is
    /// reported even with `--quiet`. Returns the sentence.
    pub(crate) fn note(&mut self, output: Output, why: &Failures) -> String {
        let fix = tls_fix(why);
        let what = if why.has_reason(Reason::TooFewSigners) {
            "too few members sign"
        } else {
            "no gateway is sending blocks"
        };
        let text = format!("{what} ({why}); trying again every second");
        if self.0.is_none_or(|(at, known)| at.elapsed() >= REMINDER || (fix.is_some() && fix != known)) {
            self.0 = Some((Instant::now(), fix));
            match fix {
                Some(fix) => output.loud().note(format!("{text}\n  fix: {fix}")),
                None => output.note(&text),
            }
        }
        text
    }
}

/// Whether the gateways have come to serve another ledger.
pub(crate) async fn is_replaced(client: &Client) -> bool {
    client.replacement().await.is_some()
}

/// Why waiting does not help a watch.
pub(super) enum Stop {
    /// The gateways report these statuses of another ledger.
    Replaced(Vec<v1::Status>),
    /// The gateways are archives, whose peers sign nothing.
    Archive,
    Failed(ClientError),
}

/// Calls `next` and returns its result, retrying every second while no gateway is reachable, or the
/// next block is on its way.
/// Nothing is lost: after the outage, the client's stream resumes where it stopped.
pub(super) async fn after_outages<T>(
    output: Output,
    client: &Client,
    mut next: impl AsyncFnMut() -> Result<T, ClientError>,
) -> Result<T, Stop> {
    let mut outage = Outage::default();
    loop {
        let error = match next().await {
            Ok(found) => return Ok(found),
            Err(error) => error,
        };
        // Another ledger can cause any error: it lacks the block, refuses the token, or has other signers.
        if let Some(statuses) = client.replacement().await {
            return Err(Stop::Replaced(statuses));
        }
        let ClientError::Unreachable(why) = error else { return Err(Stop::Failed(error)) };
        if why.has_reason(Reason::TooFewSigners) && is_archive(client).await {
            return Err(Stop::Archive);
        }
        outage.note(output, &why);
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
