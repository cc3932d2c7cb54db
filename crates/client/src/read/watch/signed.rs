//! Reads the next signed rows of a watch, and notices a gateway that holds blocks back.

use crate::client::Client;
use crate::error::ClientError;
use crate::lock;
use crate::read::pages::{Level, Pages, is_lasting};
use quorate_proof::changes::{Changes, Row, Selector};
use quorate_proof::page::Question;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// How long a gateway may wait for a row.
const WAIT: Duration = Duration::from_secs(2);
/// The least time between two questions to a gateway that has no new block, but does not wait for one.
const IDLE_PAUSE: Duration = Duration::from_millis(250);
/// How often a client with watches asks a quorum for the newest block, and how long that may take.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Where a watch stands.
#[derive(Clone, Debug)]
pub(super) struct Place {
    /// The first block that it has not read.
    pub(super) next: u64,
    /// Whether the last page has ended at its gateway's newest block.
    pub(super) is_at_newest: bool,
    pub(super) gateway: Option<String>,
}

impl Place {
    pub(super) fn at(next: u64) -> Self {
        Self { next, is_at_newest: false, gateway: None }
    }
}

/// The rows of some whole blocks.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) rows: Vec<Row>,
    pub(super) after: Place,
}

/// What a quorum has last said about the newest block. Every answer to a watch must reach that block.
#[derive(Debug, Default)]
pub(crate) struct Freshness(Mutex<Checks>);

#[derive(Debug, Default)]
struct Checks {
    next: Option<Instant>,
    height: u64,
    /// The gateway that has proven that block.
    gateway: Option<String>,
    /// How many checks have failed in a row.
    failures: u32,
}

impl Freshness {
    /// Starts a check whenever one is due. A check outlasts the future, or quick answers could keep it from ending.
    async fn keep_checking(client: &Client) -> std::convert::Infallible {
        loop {
            let (due, now) = (
                *lock(&client.freshness.0).next.get_or_insert_with(|| Instant::now() + CHECK_INTERVAL),
                Instant::now(),
            );
            if now < due {
                sleep_until(due).await;
            } else if lock(&client.freshness.0).next.replace(now + CHECK_INTERVAL) == Some(due) {
                let client = client.with_timeout(CHECK_INTERVAL);
                tokio::spawn(async move {
                    let (found, mut checks) = (client.current_block().await, lock(&client.freshness.0));
                    match found {
                        Ok((gateway, height)) => {
                            (checks.gateway, checks.height, checks.failures) = (gateway, height, 0)
                        }
                        Err(_) => checks.failures += 1,
                    }
                });
            }
        }
    }

    /// The block that the next answer must reach. Also chooses the gateway.
    fn demand(client: &Client, place: &mut Place) -> Result<u64, ClientError> {
        let (checks, gateways) = (&mut *lock(&client.freshness.0), client.gateways());
        if checks.height >= place.next && place.is_at_newest {
            place.gateway.clone_from(&checks.gateway);
        } else if checks.failures > 0 && gateways.len() >= client.pool.weak_quorum() {
            // Without a quorum, a faulty gateway can hold rows back only for its turn.
            let last = gateways.iter().position(|gateway| Some(gateway) == place.gateway.as_ref());
            place.gateway = last.map(|last| gateways[(last + 1) % gateways.len()].clone());
        } else if checks.failures > 1 && place.is_at_newest {
            checks.failures = 0;
            let why = "no quorum confirms the newest block, so the gateway could be holding changes back";
            return Err(ClientError::Unreachable(why.into()));
        }
        Ok(checks.height)
    }
}

/// Reads on from `place`. Waits for a row only at the newest block, and only if no later one is `known` to exist.
pub(super) async fn read(
    client: &Client,
    selectors: Vec<Selector>,
    place: Place,
    (known, retries): (Option<u64>, bool),
) -> Result<Read, ClientError> {
    let read = tokio::select! {
        biased;
        never = Freshness::keep_checking(client) => match never {},
        read = whole_blocks(client, selectors, place, (known, retries)) => read,
    };
    let error = match read {
        Err(error) if retries => error,
        read => return read,
    };
    // Another ledger can cause any error: it lacks the block, refuses the token, or has other signers.
    if let Some(status) = client.replacement().await.and_then(|mut statuses| statuses.pop()) {
        return Err(ClientError::other_ledger("a gateway", &status.ledger_id, client.trust().ledger()));
    }
    Err(match error {
        ClientError::NotAgreed(why) if !is_lasting(&why) => {
            ClientError::Unreachable(client.tls_problem().unwrap_or(why))
        }
        other => other,
    })
}

async fn whole_blocks(
    client: &Client,
    selectors: Vec<Selector>,
    mut place: Place,
    (known, retries): (Option<u64>, bool),
) -> Result<Read, ClientError> {
    let at_least = Freshness::demand(client, &mut place)?.max(known.unwrap_or(0));
    let (mut asked, mut rows) = (Changes { selectors, from: place.next, skip: 0, to: u64::MAX }, Vec::new());
    loop {
        let at_least = at_least.max(if asked.skip > 0 { asked.from } else { 0 });
        let mut pages =
            Pages::new(client.clone(), vec![Question::Changes(asked.clone())], Level::Since(at_least));
        (pages.asks_once, pages.retries, pages.first) = (true, retries, place.gateway.take());
        pages.wait = if place.is_at_newest && at_least < asked.from { WAIT } else { Duration::ZERO };
        let earliest = Instant::now() + pages.wait.min(IDLE_PAUSE);
        let (found, next) = pages.rows().await?;
        let (gateway, anchor) = pages.source().cloned().expect("a page must come with its block");
        if anchor.height.get() < asked.from {
            sleep_until(earliest).await;
        }
        rows.extend(found);
        place.gateway = Some(gateway);
        match asked.after(&next) {
            Some(rest) if rest.skip > 0 => asked = rest,
            rest => {
                let (is_at_newest, next) =
                    (rest.is_none(), rest.map_or(anchor.height.next().get(), |rest| rest.from));
                return Ok(Read { rows, after: Place { next: next.max(place.next), is_at_newest, ..place } });
            }
        }
    }
}
