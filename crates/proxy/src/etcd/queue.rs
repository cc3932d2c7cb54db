//! The queue behind locks and elections. Each caller puts a key under the name, and the oldest key
//! is first. The keys are those of etcd's Go client, so both kinds of caller can share a queue.

use quorate_types::coord::{
    Code, Compare, LeaseId, Op, Put, RULES, Relation, Request, Revision, Target, Txn,
};
use quorate_types::roles::KeyRange;
use tokio::sync::oneshot;
use tonic::Status;

use super::errors::{refusal, status};
use super::range::bounded;
use super::streams::LeaderGuard;
use crate::{Error, Item, Snapshot, Store, Written};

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
pub(super) fn keys(name: &[u8]) -> Result<KeyRange, Status> {
    if name.len() >= RULES.max_key_bytes {
        return Err(refusal(Code::BadKey));
    }
    Ok(KeyRange::prefix(&[name, b"/"].concat()))
}

/// The oldest key in `range`. Of keys that one txn has created, the lowest counts as the oldest.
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

/// Runs `op` if `key` matches `target`. Also returns whether it ran.
pub(super) async fn if_equal(
    store: &Store,
    key: &[u8],
    target: Target,
    op: Op,
) -> Result<(bool, Written), Status> {
    super::range::check_key(key)?;
    let compare = Compare { range: KeyRange::key(key), relation: Relation::Equal, target };
    let txn = Txn { compare: vec![compare], success: vec![op], failure: Vec::new() };
    let written = store.write(Request::Txn(txn)).await.map_err(status)?;
    Ok((written.branches.first() == Some(&true), written))
}

/// Joins the queue `name` and waits for the front. A caller that is already in the queue keeps its
/// place. If the call fails or is dropped, its key is deleted, unless an earlier call holds the front
/// with it or a later one has taken it over. `expired` is the error text for a key that ends while
/// it waits.
pub(super) async fn join(
    store: &Store,
    mut guard: LeaderGuard,
    name: &[u8],
    lease: LeaseId,
    value: Vec<u8>,
    expired: &'static str,
) -> Result<Front, Status> {
    let (store, range) = (store.clone(), keys(name)?);
    let id = if lease == 0 { fastrand::i64(1..) } else { lease };
    let sign = if id < 0 { "-" } else { "" };
    let key = [&range.from, format!("{sign}{:x}", id.unsigned_abs()).as_bytes()].concat();
    // A key that exists is written too. Otherwise a client could give up, ask again and get the lock,
    // only to lose it unawares when the first call cleans up.
    let put = Request::from(Op::Put(Put { key: key.clone(), value: Some(value), lease: Some(id) }));
    if lease == 0 {
        // A refused call must leave no lease behind.
        put.check(&RULES).map_err(refusal)?;
        if put.to_bytes().len() > store.max_request_bytes() {
            return Err(status(Error::TooLarge));
        }
        super::lease::grant(&store, id, DEFAULT_TTL_S).await?;
    }
    let (mut answer, answered) = oneshot::channel();
    // A task of its own can still clean up when the caller has gone.
    tokio::spawn(async move {
        let state = match store.write(put).await {
            Ok(written) => written.after,
            Err(error) => return drop(answer.send(Err(status(error)))),
        };
        let (created, modified) = state.item(&key).map_or((0, 0), |item| (item.created, item.modified));
        let may_leave = created == modified
            || first(&state, &range).await.is_ok_and(|first| first.is_some_and(|first| first.key != key));
        let front = tokio::select! {
            front = wait(&store, state, &range, &key, created) => {
                front.and_then(|front| front.ok_or_else(|| Status::unknown(expired)))
            }
            error = guard.lost() => Err(error),
            () = answer.closed() => Err(Status::cancelled("context canceled")),
        };
        let failed = front.is_err();
        if (answer.send(front).is_err() || failed) && may_leave {
            // If this fails too, the key ends with its lease.
            drop(if_equal(&store, &key, Target::Modified(modified), Op::Delete(KeyRange::key(&key))).await);
        }
    });
    answered.await.map_err(|_| status(Error::Stopped))?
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
        let own = item.key.clone();
        let ahead = least(&state, range, move |other| {
            ((other.created, &other.key) < (created, &own)).then_some(-other.created)
        });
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
