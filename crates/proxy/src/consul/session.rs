//! `/v1/session`. A session is a lease of twice its TTL, since Consul waits that long too.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use quorate_types::coord::{Code, Ending, LeaseGrant, LeaseId, RULES, Request, Revision};
use quorate_types::roles::KeyRange;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};

use super::delays::lease_id;
use super::failure::Failure;
use super::listing::Listing;
use super::params::{self, Params, duration};
use super::query::Query;
use super::record::{PREFIX, Session};
use super::{NODE, Shared};
use crate::{Error, Snapshot, Store};

pub(super) const MIN_TTL: Duration = Duration::from_secs(10);
const MAX_TTL: Duration = Duration::from_secs(86_400);
const DEFAULT_LOCK_DELAY_NS: u64 = 15_000_000_000;
const MAX_BODY_BYTES: usize = 16 << 10;

/// The check that a node is alive.
const NODE_CHECK: &str = "serfHealth";

/// A session without a TTL has a lease of this many seconds, which its proxy renews.
const KEPT_TTL_S: i64 = 20;
const KEEP_EVERY: Duration = Duration::from_secs(5);
/// How many such sessions a proxy renews. Each costs the ledger writes until it is destroyed.
pub(super) const MAX_KEPT: usize = 10_000;

/// Sessions begin and end without a revision, so no watch shows them. Blocking queries look this often.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The body of `create`, with its field names in lower case.
#[derive(Default, Deserialize)]
struct Settings {
    name: Option<String>,
    node: Option<String>,
    ttl: Option<String>,
    behavior: Option<String>,
    lockdelay: Option<Value>,
    checks: Option<Vec<String>>,
    nodechecks: Option<Vec<String>>,
    servicechecks: Option<Vec<Value>>,
}

impl Settings {
    fn read(body: &[u8]) -> Result<Self, serde_json::Error> {
        if body.trim_ascii().is_empty() {
            return Ok(Self::default());
        }
        let fields = serde_json::from_slice::<Option<Map<String, Value>>>(body)?.unwrap_or_default();
        serde_json::from_value(fields.into_iter().map(|(name, value)| (name.to_lowercase(), value)).collect())
    }

    /// The lease's TTL, or `None` if the session has none. Patroni matches on "Invalid Session TTL".
    fn lease_ttl_s(&self) -> Result<Option<i64>, Failure> {
        let Some(text) = self.ttl.as_deref().filter(|text| !text.is_empty()) else { return Ok(None) };
        match duration(text) {
            None => Err(Failure::internal(format!("Session TTL '{text}' invalid: write it like 30s"))),
            Some(Duration::ZERO) => Ok(None),
            Some(ttl) if (MIN_TTL..=MAX_TTL).contains(&ttl) => {
                let twice = 2 * ttl;
                Ok(Some(twice.as_secs().cast_signed() + i64::from(twice.subsec_nanos() > 0)))
            }
            Some(ttl) => Err(Failure::internal(format!(
                "Invalid Session TTL '{}', must be between [10s=24h0m0s]",
                ttl.as_nanos()
            ))),
        }
    }

    fn lock_delay_ns(&self) -> Result<u64, Failure> {
        let nanos = match &self.lockdelay {
            None => Some(DEFAULT_LOCK_DELAY_NS),
            Some(Value::String(text)) => duration(text).and_then(|delay| delay.as_nanos().try_into().ok()),
            // Consul takes a small number for seconds, and a large one for nanoseconds.
            Some(other) => other.as_u64().map(|n| if n < 1_000 { n * 1_000_000_000 } else { n }),
        };
        nanos.ok_or_else(|| Failure::bad("Request decode failed: write LockDelay like 15s"))
    }

    fn into_session(self, created: Revision) -> Result<(LeaseId, Session), Failure> {
        if self.node.as_deref().is_some_and(|node| !node.is_empty() && node != NODE) {
            return Err(Failure::missing(format_args!("sessions of other nodes than {NODE}")));
        }
        let checks: Vec<_> = self.checks.iter().chain(&self.nodechecks).flatten().collect();
        let has_service_check = self.servicechecks.iter().flatten().next().is_some();
        if has_service_check || checks.iter().any(|check| *check != NODE_CHECK) {
            return Err(Failure::missing(format_args!("sessions bound to other checks than {NODE_CHECK}")));
        }
        let deletes = match self.behavior.as_deref() {
            None | Some("" | "release") => false,
            Some("delete") => true,
            Some(other) => {
                let text = format!("Invalid Behavior setting '{other}': give release or delete");
                return Err(Failure::internal(text));
            }
        };
        let lock_delay_ns = self.lock_delay_ns()?;
        let lease = lease_id(lock_delay_ns, deletes);
        let session = Session {
            id: Session::new_id(lease),
            lock_delay_ns,
            node_check: !checks.is_empty() || (self.checks.is_none() && self.nodechecks.is_none()),
            name: self.name.unwrap_or_default(),
            ttl: self.ttl.unwrap_or_default(),
            deletes,
            created,
        };
        Ok((lease, session))
    }
}

pub(super) async fn create(State(consul): Shared, _: Params, body: Body) -> Result<Json<Value>, Failure> {
    let store = &consul.store;
    let settings = Settings::read(&params::body(body, MAX_BODY_BYTES).await?)
        .map_err(|error| Failure::bad(format!("Request decode failed: {error}")))?;
    let ttl_s = settings.lease_ttl_s()?;
    let (id, session) = settings.into_session(store.mirror().latest().revision())?;
    let note = session.to_note()?;
    if let Some(excess @ 1..) = note.len().checked_sub(RULES.max_note_bytes) {
        return Err(Failure::bad(format!("Session name too long: shorten it by {excess} bytes")));
    }
    let permit = ttl_s.is_none().then(|| Arc::clone(&consul.keepers).try_acquire_owned());
    let permit = permit.transpose().map_err(|_| {
        let text = format!("This proxy has {MAX_KEPT} sessions without a TTL: destroy some, or give a TTL");
        Failure(StatusCode::TOO_MANY_REQUESTS, text)
    })?;
    let ending = if session.deletes { Ending::Delete } else { Ending::Detach };
    let ttl_s = ttl_s.unwrap_or(KEPT_TTL_S);
    store.write(Request::Grant(LeaseGrant { id, ttl_s, scope: store.scope().clone(), ending, note })).await?;
    if let Some(permit) = permit {
        tokio::spawn(keep(store.clone(), id, permit));
    }
    Ok(Json(json!({ "ID": session.id })))
}

/// Renews a lease until it ends. In Consul such a session lasts while its node is healthy; here it
/// lasts while its proxy runs.
async fn keep(store: Store, id: LeaseId, _permit: OwnedSemaphorePermit) {
    let mut pause = KEEP_EVERY;
    loop {
        sleep(pause).await;
        if store.mirror().latest().lease(id).is_none() {
            return;
        }
        pause = match store.renew(id).await {
            Ok(_) => KEEP_EVERY,
            Err(Error::Refused(Code::LeaseNotFound) | Error::Stopped) => return,
            Err(_) => KEEP_EVERY / 5,
        };
    }
}

/// Finds a session before a write. That write fails if the session has ended, so only a session
/// that the mirror lacks needs a barrier.
async fn find(store: &Store, id: &str) -> Result<Option<(LeaseId, Session)>, Failure> {
    if let Some(found) = Session::find(&store.mirror().latest(), id)? {
        return Ok(Some(found));
    }
    Session::find(&store.current().await?, id)
}

pub(super) async fn destroy(
    State(consul): Shared,
    Path(id): Path<String>,
    _: Params,
) -> Result<Json<bool>, Failure> {
    let Some((id, _)) = find(&consul.store, &id).await? else { return Ok(Json(true)) };
    match consul.store.write(Request::Revoke { id, serial: None }).await {
        Ok(_) | Err(Error::Refused(Code::LeaseNotFound)) => Ok(Json(true)),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn renew(
    State(consul): Shared,
    Path(id): Path<String>,
    _: Params,
) -> Result<Json<[Value; 1]>, Failure> {
    let ended = || Failure(StatusCode::NOT_FOUND, format!("Session id '{id}' not found"));
    let (lease, session) = find(&consul.store, &id).await?.ok_or_else(ended)?;
    match consul.store.renew(lease).await {
        Ok(_) => Ok(Json([describe(&session)])),
        Err(Error::Refused(Code::LeaseNotFound)) => Err(ended()),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn info(
    State(consul): Shared,
    Path(id): Path<String>,
    params: Params,
) -> Result<Response, Failure> {
    read(&consul.store, &params, move |snapshot, sessions| {
        Session::find(snapshot, &id)?.map_or(Ok(()), |(_, session)| sessions.push(&describe(&session)))
    })
    .await
}

pub(super) async fn node(
    State(consul): Shared,
    Path(node): Path<String>,
    params: Params,
) -> Result<Response, Failure> {
    read(
        &consul.store,
        &params,
        move |snapshot, sessions| if node == NODE { all(snapshot, sessions) } else { Ok(()) },
    )
    .await
}

pub(super) async fn list(State(consul): Shared, params: Params) -> Result<Response, Failure> {
    read(&consul.store, &params, all).await
}

fn all(snapshot: &Snapshot, sessions: &mut Listing) -> Result<(), Failure> {
    let keys = KeyRange::prefix(PREFIX.as_bytes());
    for (id, lease) in snapshot.leases() {
        sessions.step()?;
        match Session::of_record(id, &lease) {
            Ok(Some(session)) => sessions.push(&describe(&session))?,
            // Whoever may write any key can grant a lease. That must not break the list for Consul.
            Err(failure) if keys.contains(&lease.scope.from) || lease.scope.contains(&keys.from) => {
                return Err(failure);
            }
            Ok(None) | Err(_) => {}
        }
    }
    Ok(())
}

/// An index that is the same on all proxies and rises whenever a lease begins or ends. A grant adds
/// 2 - 1, a renewal 2, and an end 1.
async fn index(snapshot: Snapshot) -> Result<u64, Failure> {
    let serial = snapshot.head().serial;
    let count =
        Listing::of(move |work| snapshot.leases().try_fold(0, |count, _| work.step().map(|()| count + 1)));
    Ok((2 * serial + 1).saturating_sub(count.await?.1).max(1))
}

async fn read(
    store: &Store,
    params: &Params,
    select: impl Fn(&Snapshot, &mut Listing) -> Result<(), Failure> + Clone + Send + Sync + 'static,
) -> Result<Response, Failure> {
    let look = |snapshot: Snapshot| {
        let select = select.clone();
        Listing::of(move |sessions| select(&snapshot, sessions))
    };
    let query = Query::new(params)?;
    let mut snapshot = query.snapshot(store).await?;
    let (mut sessions, ()) = look(snapshot.clone()).await?;
    let mut known = index(snapshot.clone()).await?;
    let (first, mut pause) = (snapshot.head(), LOOK_EVERY);
    while query.blocks(known) {
        query.wait(store, sleep(pause)).await?;
        let (latest, begun) = (store.mirror().latest(), Instant::now());
        if latest.head() != snapshot.head() {
            snapshot = latest;
            let (now, ()) = look(snapshot.clone()).await?;
            if !now.equals(&sessions) {
                sessions = now;
                break;
            }
            // A query spends at most a tenth of its time looking.
            pause = LOOK_EVERY.max(10 * begun.elapsed());
        }
    }
    if snapshot.head() != first {
        known = index(snapshot).await?;
    }
    Ok(query.answer(store, known, sessions))
}

fn describe(session: &Session) -> Value {
    let checks: &[&str] = if session.node_check { &[NODE_CHECK] } else { &[] };
    json!({
        "ID": session.id,
        "Name": session.name,
        "Node": NODE,
        "LockDelay": session.lock_delay_ns,
        "Behavior": if session.deletes { "delete" } else { "release" },
        "TTL": session.ttl,
        "NodeChecks": checks,
        "ServiceChecks": null,
        "CreateIndex": session.created,
        "ModifyIndex": session.created,
    })
}
