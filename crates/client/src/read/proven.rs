//! The two kinds of read that need only one gateway. A local read has no proof. A proven read comes
//! with a proof against a certified block.

use super::scan::ask_local;
use crate::error::ClientError;
use crate::gateways::{Api, Pool, wall_ms};
use futures_util::future::BoxFuture;
use quorate_api::{proven_state_from, v1};
use quorate_proof::ProvenState;
use quorate_types::Lease;
use quorate_types::operation::StoredValue;
use std::time::Duration;

/// If the gateway has no block as recent as a read demands, it may wait this many milliseconds for
/// such a block.
const BLOCK_WAIT_MS: u32 = 500;
/// A gateway must echo the request's timestamp, `asked_ms`, in its answer (X4). This is the error
/// message if the gateway does not.
pub(super) const OTHER_REQUEST: &str = "it answers another request";

/// How up to date the answer to a read is guaranteed to be (X4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guarantee {
    /// The values were correct as of the block that the answer names. Later blocks may have changed
    /// the values.
    Proven,
    /// The answer is linearizable: if any client saw a transaction commit before the read began,
    /// the answer includes that transaction.
    Current,
}

/// A gateway's answer from its own state. The answer has no proof, and is stale if the gateway is
/// behind (X3).
#[derive(Clone, Debug, PartialEq)]
pub struct LocalRead {
    /// The gateway that answered.
    pub endpoint: String,
    /// The answer.
    pub answer: v1::ReadLocalResponse,
}

impl LocalRead {
    /// The fields that are only a gateway's word: `*`, which stands for all.
    pub fn unproven(&self) -> &'static [&'static str] {
        &["*"]
    }
}

/// How new a proven read must be (X2). The default accepts any certified block.
#[derive(Clone, Copy, Debug, Default)]
pub struct Freshness {
    /// The lowest block height to accept.
    pub height: u64,
    /// The maximum age of the block, measured by the local clock. `None` accepts any age.
    pub max_age: Option<Duration>,
}

/// The values that some keys had as of one certified block. The client has already verified the
/// proof of these values.
#[derive(Clone, Debug)]
pub struct ProvenRead {
    /// The gateway that answered.
    pub endpoint: String,
    /// The keys' values, the block's header and its certificate.
    pub state: ProvenState,
    /// What the answer guarantees.
    pub guarantee: Guarantee,
    /// How long the gateway had been out of contact with a quorum when it answered. This is only
    /// the gateway's own claim; no proof covers it (X4).
    pub silent: Duration,
}

impl ProvenRead {
    /// The fields that are only a gateway's word.
    pub fn unproven(&self) -> &'static [&'static str] {
        &["silent"]
    }

    /// Returns the value of a requested key, or `None` if the key was absent. `at` is the key's
    /// zero-based index in the request.
    pub fn kv(&self, at: usize) -> Option<StoredValue> {
        let leaf = self.state.leaves.get(at)?.value.as_deref()?;
        StoredValue::from_bytes(leaf).ok().filter(|stored| stored.holds_at(self.state.header.time))
    }

    /// Returns the raw state leaf of a requested key, or `None` if the leaf was absent. `at` is the
    /// key's zero-based index in the request.
    pub fn leaf(&self, at: usize) -> Option<&[u8]> {
        self.state.leaves.get(at)?.value.as_deref()
    }

    /// Returns the lease for a requested [`quorate_types::StateKey::Lease`] key. `at` is the key's
    /// zero-based index in the request. Returns `None` if no client held the lease in the state
    /// that was read.
    pub fn lease(&self, at: usize) -> Option<Lease> {
        let leaf = self.state.leaves.get(at)?.value.as_deref()?;
        Lease::from_bytes(leaf).ok().filter(|lease| lease.holds_at(self.state.header.time))
    }
}

/// Reads from the state of the first gateway that answers.
pub(crate) async fn read_local(
    pool: &Pool,
    query: v1::read_local_request::Query,
) -> Result<LocalRead, ClientError> {
    let asked_ms = wall_ms();
    let ask = |api: Api| ask_local(api, query.clone(), asked_ms);
    let check = |answer: v1::ReadLocalResponse| match answer.asked_ms {
        echoed if echoed == asked_ms => Ok(answer),
        _ => Err(OTHER_REQUEST.to_owned()),
    };
    let (endpoint, answer) = pool.first_valid(&pool.local_delay, ask, |_| None, check).await?;
    Ok(LocalRead { endpoint, answer })
}

/// Reads the values of the encoded `keys` as of a certified block that satisfies `freshness`.
pub(crate) async fn read_keys(
    pool: &Pool,
    keys: Vec<Vec<u8>>,
    freshness: Freshness,
) -> Result<ProvenRead, ClientError> {
    let age = freshness.max_age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
    let request = v1::ProveStateRequest {
        keys,
        asked_ms: wall_ms(),
        at_least: freshness.height,
        not_before_ms: age.map_or(0, |age| pool.clock.trusted_ms().saturating_sub(age)),
        wait_ms: BLOCK_WAIT_MS,
    };
    read_state(pool, &request).await
}

/// Sends a request for proven state, and returns the first answer that verifies.
pub(crate) fn read_state<'a>(
    pool: &'a Pool,
    request: &'a v1::ProveStateRequest,
) -> BoxFuture<'a, Result<ProvenRead, ClientError>> {
    Box::pin(async move {
        let ask = |mut api: Api| {
            let request = request.clone();
            async move { api.prove_state(request).await }
        };
        let check = |wire: v1::ProvenState| {
            if wire.asked_ms != request.asked_ms {
                return Err(OTHER_REQUEST.to_owned());
            }
            let silent = Duration::from_millis(wire.silent_ms);
            Ok((check_state(pool, wire, request)?, silent))
        };
        let (endpoint, (state, silent)) =
            pool.first_valid(&pool.proven_delay, ask, |wire| wire.header.as_ref(), check).await?;
        Ok(ProvenRead { endpoint, state, guarantee: Guarantee::Proven, silent })
    })
}

fn check_state(
    pool: &Pool,
    wire: v1::ProvenState,
    request: &v1::ProveStateRequest,
) -> Result<ProvenState, String> {
    let state = verified_state(pool, wire, &request.keys)?;
    let header = &state.header;
    if header.height.get() < request.at_least || header.time.0 < request.not_before_ms {
        return Err(format!("block {} is older than requested", header.height));
    }
    Ok(state)
}

/// Checks that `wire` proves the encoded `keys`, and that a quorum has signed its block.
pub(super) fn verified_state(
    pool: &Pool,
    wire: v1::ProvenState,
    keys: &[Vec<u8>],
) -> Result<ProvenState, String> {
    let mut state = proven_state_from(wire).map_err(|error| error.to_string())?;
    state.verify_without_certificate(&pool.root(), keys).map_err(|error| error.to_string())?;
    pool.trust.confirm(&mut state.certificate).map_err(|error| error.to_string())?;
    Ok(state)
}
