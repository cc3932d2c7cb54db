//! Sends the values that do not fit into a bundle ahead of their txn, in pieces under a short lease.
//!
//! Pieces make no revision, so clients see the old values or the new ones. If the proxy stops halfway,
//! the lease runs out and takes the pieces along.

use super::ledger::Facts;
use super::{Error, Shared};
use crate::Written;
use futures_util::future::try_join_all;
use quorate_crypto::sha256;
use quorate_types::coord::{
    AROUND_PIECE, Code, Ending, LeaseGrant, LeaseId, Op, Put, Request, Staged, Txn, WIDER_RULES, piece_bytes,
};
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// Only a hint for people: any client can write it.
const NOTE: &[u8] = b"quorate/pieces";
const TTL_S: i64 = 15;
const RENEWAL_PAUSE: Duration = Duration::from_secs(3);
/// How long a request may wait for its turn, and how many bytes of requests may wait or be on their way.
const TURN_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_ADMITTED_BYTES: usize = 32 << 20;
/// How long the pieces of one request may take.
const STAGING_TIMEOUT: Duration = Duration::from_secs(30);
/// How many requests may have pieces in the ledger at once.
const MAX_STAGINGS: usize = 8;
/// How many bundles the pieces on their way may fill. Other writes wait behind no more than that.
const BUNDLES_AHEAD: usize = 4;

pub(super) struct Stagings {
    /// One permit for each byte of the requests that wait or have a place.
    admitted: Semaphore,
    places: Arc<Semaphore>,
    /// One permit for each byte of the pieces on their way.
    window: Semaphore,
    piece_bytes: usize,
}

impl Stagings {
    pub(super) fn new(facts: &Facts) -> Self {
        Self {
            admitted: Semaphore::new(MAX_ADMITTED_BYTES),
            places: Arc::new(Semaphore::new(MAX_STAGINGS)),
            window: Semaphore::new(BUNDLES_AHEAD * facts.max_request_bytes()),
            piece_bytes: piece_bytes(facts.max_tx_bytes),
        }
    }
}

/// Writes `txn`, with as few values in pieces as it takes.
pub(super) async fn write(shared: &Arc<Shared>, txn: Txn) -> Result<Written, Error> {
    let mut request = Request::Txn(txn);
    match shared.write(&request).await {
        Err(Error::TooLarge) => {}
        result => return result,
    }
    let (id, length) = (fastrand::i64(1..), request.to_bytes().len());
    if length <= shared.facts.max_request_bytes() || length > shared.max_staged_bytes() {
        return Err(Error::TooLarge);
    }
    let busy = || {
        shared.metrics.busy.inc();
        Error::Busy
    };
    let bytes = u32::try_from(length).expect("the request is short enough");
    let _admitted = shared.stagings.admitted.try_acquire_many(bytes).map_err(|_| busy())?;
    shared.need_rights(&mut request).await?;
    let values = shared.take_values(&mut request, length, id)?;
    shared.need_upgrade().await?;
    let turn = timeout(TURN_TIMEOUT, shared.stagings.places.clone().acquire_owned()).await;
    let _lease = Revocation { shared: shared.clone(), id, place: turn.map_err(|_| busy())?.ok() };
    timeout(STAGING_TIMEOUT, shared.stage(id, &values)).await.unwrap_or(Err(Error::Timeout))?;
    drop(values);
    match shared.write(&request).await {
        // The client must not take the end of our lease for that of its own.
        Err(Error::Refused(Code::LeaseNotFound)) if shared.mirror.latest().lease(id).is_none() => {
            Err(Error::Timeout)
        }
        result => result,
    }
}

/// Revokes a lease when it is dropped, also if the client has gone.
struct Revocation {
    shared: Arc<Shared>,
    id: LeaseId,
    place: Option<tokio::sync::OwnedSemaphorePermit>,
}

impl Drop for Revocation {
    fn drop(&mut self) {
        let (shared, id, place) = (self.shared.clone(), self.id, self.place.take());
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        runtime.spawn(async move {
            // If this fails, the lease runs out.
            drop(shared.write(&Request::Revoke { id, serial: None }).await);
            drop(place);
        });
    }
}

impl Shared {
    pub(super) fn max_staged_bytes(&self) -> usize {
        WIDER_RULES.max_value_bytes(self.facts.max_tx_bytes) + self.facts.max_request_bytes()
    }

    /// Pieces name no key, so no gateway could keep those of a forbidden value out of the ledger. Their lease needs
    /// the right to the whole scope. Each key beyond it is tried in a branch that never runs.
    async fn need_rights(&self, request: &mut Request) -> Result<(), Error> {
        let mut ops = Vec::new();
        if let Request::Txn(txn) = request {
            puts(txn, &mut ops);
        }
        let trials = Vec::from_iter(ops.into_iter().filter_map(|op| match op {
            Op::Put(Put { key, .. }) if !self.scope.contains(key) => {
                let put = Op::Put(Put { key: key.clone(), value: Some(Vec::new()), lease: Some(0) });
                Some(Request::Txn(Txn { failure: vec![put], ..Txn::default() }))
            }
            _ => None,
        }));
        try_join_all(trials.iter().map(|trial| self.write(trial))).await.map(drop)
    }

    /// Replaces the longest values of `request`, which has `length` bytes, by the hashes of their pieces,
    /// until it fits into a bundle. Returns those values.
    fn take_values(
        &self,
        request: &mut Request,
        mut length: usize,
        id: LeaseId,
    ) -> Result<Vec<Vec<u8>>, Error> {
        let (mut ops, mut values, room) = (Vec::new(), Vec::new(), self.facts.max_request_bytes());
        if let Request::Txn(txn) = request {
            puts(txn, &mut ops);
        }
        ops.sort_by_key(|op| {
            Reverse(if let Op::Put(Put { value: Some(value), .. }) = op { value.len() } else { 0 })
        });
        for op in ops {
            let Op::Put(Put { key, value: Some(value), lease }) = op else { break };
            let (key, value, lease) = (std::mem::take(key), std::mem::take(value), *lease);
            if value.len() > WIDER_RULES.max_value_bytes(self.facts.max_tx_bytes) {
                break;
            }
            let pieces = Vec::from_iter(value.chunks(self.stagings.piece_bytes).map(|piece| sha256(piece).0));
            // The lease and the count take the place of a flag and a length.
            length = length - value.len() + 32 * pieces.len() + 7;
            *op = Op::PutStaged(Staged { key, staged_under: id, pieces, lease });
            values.push(value);
            if length <= room {
                return Ok(values);
            }
        }
        Err(Error::TooLarge)
    }

    async fn stage(&self, id: LeaseId, values: &[Vec<u8>]) -> Result<(), Error> {
        let (scope, note) = (self.scope.clone(), NOTE.to_vec());
        self.write(&Request::Grant(LeaseGrant { id, ttl_s: TTL_S, scope, ending: Ending::Delete, note }))
            .await?;
        let pieces = values.iter().flat_map(|value| value.chunks(self.stagings.piece_bytes));
        let sent = try_join_all(pieces.map(|piece| async move {
            let bytes = u32::try_from(piece.len() + AROUND_PIECE).expect("a piece is short");
            let _room = self.stagings.window.acquire_many(bytes).await;
            self.write(&Request::Stage { lease: id, bytes: piece.to_vec() }).await.map(drop)
        }));
        let renew = async {
            loop {
                sleep(RENEWAL_PAUSE).await;
                drop(self.write(&Request::Renew(id)).await);
            }
        };
        tokio::select! {
            sent = sent => sent.map(drop).map_err(|error| match error {
                Error::Refused(Code::LeaseNotFound) => Error::Timeout,
                Error::Refused(Code::LeaseFull) => Error::TooLarge,
                error => error,
            }),
            never = renew => never,
        }
    }

    /// Until the upgrade, a bundle with a new request would fail together with all others in it.
    pub(super) async fn need_upgrade(&self) -> Result<(), Error> {
        if self.terms.known().is_upgraded || self.terms.current().await?.is_upgraded {
            Ok(())
        } else {
            Err(Error::NeedsUpgrade)
        }
    }
}

/// Collects the puts of all branches.
pub(super) fn puts<'t>(txn: &'t mut Txn, found: &mut Vec<&'t mut Op>) {
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match op {
            Op::Txn(inner) => puts(inner, found),
            Op::Put(_) => found.push(op),
            _ => {}
        }
    }
}
