//! The queue behind locks and elections. Each caller puts a key under the name, and the oldest key
//! is first. The keys are those of etcd's Go client, so both kinds of caller can share a queue.

use quorate_types::coord::{Compare, LeaseId, Op, Put, Relation, Request, Revision, Target, Txn};
use quorate_types::roles::KeyRange;
use tokio::sync::oneshot;
use tonic::Status;

use super::errors::status;
use super::range::bounded;
use super::streams::LeaderGuard;
use crate::{Item, Snapshot, Store, Written};

/// The TTL of the lease for a caller that names none.
const DEFAULT_TTL_S: i64 = 60;

/// A caller that has reached the front.
pub(super) struct Front {
    /// Its key.
    pub(super) item: Item,
    /// A revision at which the key existed and was the oldest.
    pub(super) revision: Revision,
}

/// The keys of the queue `name`.
pub(super) fn keys(name: &[u8]) -> KeyRange {
    KeyRange::prefix(&[name, b"/"].concat())
}

/// The oldest key in `range`.
pub(super) async fn first(state: &Snapshot, range: &KeyRange) -> Result<Option<Item>, Status> {
    least(state, range, |item| Some(item.created)).await
}

/// The key with the least `rank`, among those that have one.
async fn least(
    state: &Snapshot,
    range: &KeyRange,
    rank: impl Fn(&Item) -> Option<i64> + Send + 'static,
) -> Result<Option<Item>, Status> {
    let (state, range) = (state.clone(), range.clone());
    bounded(move |budget| {
        let mut best: Option<(i64, Item)> = None;
        for item in state.range(&range) {
            budget.step(1)?;
            if let Some(rank) = rank(&item).filter(|rank| best.as_ref().is_none_or(|best| *rank < best.0)) {
                best = Some((rank, item));
            }
        }
        Ok(best.map(|(_, item)| item))
    })
    .await
}

/// Runs `op` if `key` was created at the revision `created`, where 0 means that it is absent. Also
/// returns whether it ran.
pub(super) async fn if_created(
    store: &Store,
    key: &[u8],
    created: Revision,
    op: Op,
) -> Result<(bool, Written), Status> {
    super::range::check_key(key)?;
    let compare =
        Compare { range: KeyRange::key(key), relation: Relation::Equal, target: Target::Created(created) };
    let txn = Txn { compare: vec![compare], success: vec![op], failure: Vec::new() };
    let written = store.write(Request::Txn(txn)).await.map_err(status)?;
    Ok((written.branches.first() == Some(&true), written))
}

/// Joins the queue `name` and waits for the front. A caller that is already in the queue keeps its
/// place. If the call fails or is dropped, the key that it has put is deleted. `expired` is the
/// error text for a key that ends while it waits.
pub(super) async fn join(
    store: &Store,
    mut guard: LeaderGuard,
    name: &[u8],
    lease: LeaseId,
    value: Vec<u8>,
    expired: &'static str,
) -> Result<Front, Status> {
    let lease = if lease == 0 { super::lease::grant(store, 0, DEFAULT_TTL_S).await?.id } else { lease };
    let (store, range) = (store.clone(), keys(name));
    let sign = if lease < 0 { "-" } else { "" };
    let key = [&range.from, format!("{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat();
    let (mut answer, answered) = oneshot::channel();
    // A task of its own can still clean up when the caller has gone.
    tokio::spawn(async move {
        let put = Op::Put(Put { key: key.clone(), value: Some(value), lease: Some(lease) });
        let (new, state) = match if_created(&store, &key, 0, put).await {
            Ok((new, written)) => (new, written.after),
            Err(error) => return drop(answer.send(Err(error))),
        };
        let created = state.item(&key).map_or(0, |item| item.created);
        let front = tokio::select! {
            front = wait(&store, state, &range, &key, created) => {
                front.and_then(|front| front.ok_or_else(|| Status::unknown(expired)))
            }
            error = guard.lost() => Err(error),
            () = answer.closed() => Err(Status::cancelled("context canceled")),
        };
        let failed = front.is_err();
        if (answer.send(front).is_err() || failed) && new {
            // If this fails too, the key ends with its lease.
            drop(if_created(&store, &key, created, Op::Delete(KeyRange::key(&key))).await);
        }
    });
    answered.await.map_err(|_| status(crate::Error::Stopped))?
}

/// Waits until one state shows that `key` exists and is the oldest. `None` if the key ends first.
async fn wait(
    store: &Store,
    mut state: Snapshot,
    range: &KeyRange,
    key: &[u8],
    created: Revision,
) -> Result<Option<Front>, Status> {
    loop {
        let Some(item) = state.item(key).filter(|item| item.created == created) else { return Ok(None) };
        // Watching only the key just ahead wakes one caller for each release.
        let ahead = least(&state, range, move |other| (other.created < created).then_some(-other.created));
        let Some(ahead) = ahead.await? else { return Ok(Some(Front { item, revision: state.revision() })) };
        let watch = |key| store.mirror().watch(KeyRange::key(key), state.revision() + 1);
        let (own, ahead) = (watch(key), watch(&ahead.key));
        tokio::select! {
            () = own.ready() => {}
            () = ahead.ready() => {}
        }
        state = store.current().await.map_err(status)?;
    }
}
