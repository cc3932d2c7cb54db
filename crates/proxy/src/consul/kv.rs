//! `/v1/kv`: reads, writes and locks.

use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_types::coord::{
    Code, Compare, LeaseId, Op, Put, RULES, Relation, Request, Revision, Target, Txn,
};
use quorate_types::roles::KeyRange;
use serde::Serialize;
use tokio::time::Instant;

use super::failure::Failure;
use super::listing::Listing;
use super::params::{self, Params};
use super::query::{Query, answer};
use super::record::{self, PREFIX, Session, Stored};
use super::{Consul, Shared};
use crate::{Error, Item, Snapshot, Store};

/// How long a write starts again while others keep changing its key.
const PATIENCE: Duration = Duration::from_secs(7);

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    lock_index: u64,
    key: String,
    flags: u64,
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<String>,
    create_index: Revision,
    modify_index: Revision,
}

impl Entry {
    fn new(snapshot: &Snapshot, item: &Item) -> Result<Self, Failure> {
        let Stored { flags, lock_index, value, .. } = Stored::of(item)?;
        Ok(Self {
            lock_index,
            key: record::name(item)?.to_owned(),
            flags,
            value: (!value.is_empty()).then(|| STANDARD.encode(value)),
            session: record::holder(snapshot, item)?.map(|session| session.id),
            create_index: item.created,
            modify_index: item.modified,
        })
    }
}

/// The key in `coord`. Only a prefix may be empty.
fn full_key(path: Option<Path<String>>, is_prefix: bool) -> Result<Vec<u8>, Failure> {
    let name = path.map(|path| path.0).unwrap_or_default();
    let longest = RULES.max_key_bytes - PREFIX.len();
    if name.is_empty() && !is_prefix {
        return Err(Failure::bad("Missing key name"));
    }
    if name.len() > longest {
        return Err(Failure::bad(format!("Key name too long: it may have {longest} bytes")));
    }
    Ok([PREFIX, &name].concat().into_bytes())
}

fn range_of(key: &[u8], is_prefix: bool) -> KeyRange {
    if is_prefix { KeyRange::prefix(key) } else { KeyRange::key(key) }
}

pub(super) async fn get(
    State(consul): Shared,
    path: Option<Path<String>>,
    params: Params,
) -> Result<Response, Failure> {
    let store = &consul.store;
    let is_prefix = params.has("keys") || params.has("recurse");
    let key = full_key(path, is_prefix)?;
    let range = range_of(&key, is_prefix);
    let query = Query::new(&params)?;
    let mut snapshot = query.snapshot(store).await?;
    loop {
        let item = if is_prefix { None } else { snapshot.item(&key) };
        // The mirror may be ahead of the snapshot. An index from there would hide a change.
        let last_change = || store.mirror().last_change(&range).min(snapshot.revision());
        let index = item.as_ref().map_or_else(last_change, |item| item.modified).max(1).cast_unsigned();
        if query.blocks(index) {
            let watch = store.mirror().watch(range.clone(), snapshot.revision() + 1);
            drop(snapshot);
            query.wait(store, watch.ready()).await?;
            snapshot = store.mirror().latest();
            continue;
        }
        let body = match item {
            Some(item) if params.has("raw") => raw(&item)?,
            Some(item) => Json([Entry::new(&snapshot, &item)?]).into_response(),
            None if params.has("keys") => names(snapshot, range, params.text("separator")).await?,
            None if is_prefix => entries(snapshot, range).await?,
            None => StatusCode::NOT_FOUND.into_response(),
        };
        return Ok(answer(store, index, body));
    }
}

/// The bare value. The headers keep a browser from running it.
fn raw(item: &Item) -> Result<Response, Failure> {
    let headers = [
        (header::CONTENT_TYPE, "text/plain"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CONTENT_SECURITY_POLICY, "sandbox"),
    ];
    Ok((headers, Stored::of(item)?.value.to_vec()).into_response())
}

async fn entries(snapshot: Snapshot, range: KeyRange) -> Result<Response, Failure> {
    let (entries, ()) = Listing::of(move |entries| {
        snapshot.range(&range).try_for_each(|item| {
            entries.step()?;
            entries.push(&Entry::new(&snapshot, &item)?)
        })
    })
    .await?;
    Ok(if entries.is_empty() { StatusCode::NOT_FOUND.into_response() } else { entries.into_response() })
}

/// The names in `range`, each cut after the first `separator` that follows the prefix.
async fn names(snapshot: Snapshot, range: KeyRange, separator: Option<&str>) -> Result<Response, Failure> {
    // Searching for a separator takes time in its length, and a longer one is in no key.
    let separator = separator.filter(|text| (1..=RULES.max_key_bytes).contains(&text.len()));
    let separator = separator.map(str::to_owned);
    let start = range.from.len() - PREFIX.len();
    let (names, ()) = Listing::of(move |names| {
        let mut last = None::<String>;
        for item in snapshot.range(&range) {
            names.step()?;
            let name = record::name(&item)?;
            let end = separator
                .as_deref()
                .and_then(|text| Some(start + name.get(start..)?.find(text)? + text.len()));
            let name = end.and_then(|end| name.get(..end)).unwrap_or(name);
            if last.as_deref() != Some(name) {
                names.push(&name)?;
                last = Some(name.to_owned());
            }
        }
        Ok(())
    })
    .await?;
    // In Consul the root exists even when it is empty.
    let absent = names.is_empty() && start > 0;
    Ok(if absent { StatusCode::NOT_FOUND.into_response() } else { names.into_response() })
}

/// The index in `?cas`. One that no revision can reach becomes -1, which matches no key.
fn cas(params: &Params) -> Result<Option<Revision>, Failure> {
    Ok(params.number("cas")?.map(|index| Revision::try_from(index).unwrap_or(-1)))
}

pub(super) async fn put(
    State(consul): Shared,
    path: Option<Path<String>>,
    params: Params,
    body: Body,
) -> Result<Json<bool>, Failure> {
    let key = full_key(path, false)?;
    params.at_most_one(&["cas", "acquire", "release"])?;
    let (flags, cas) = (params.number("flags")?.unwrap_or(0), cas(&params)?);
    let value = params::body(body, consul.store.max_value_bytes()).await?;
    let stored = Stored { flags, lock_index: 0, released: false, value: &value };
    let done = match (params.text("acquire"), params.text("release")) {
        (Some(""), _) | (_, Some("")) => return Err(Failure::internal("missing session")),
        (Some(id), _) => acquire(&consul, &key, stored, id).await?,
        (_, Some(id)) => release(&consul.store, &key, stored, id).await?,
        (None, None) => set(&consul.store, &key, stored, cas).await?,
    };
    Ok(Json(done))
}

fn when(key: &[u8], target: Target, success: Vec<Op>, failure: Vec<Op>) -> Txn {
    let compare = vec![Compare { range: KeyRange::key(key), relation: Relation::Equal, target }];
    Txn { compare, success, failure }
}

/// Keeps the holder, and makes no revision if the key has this value already.
async fn set(store: &Store, key: &[u8], stored: Stored<'_>, cas: Option<Revision>) -> Result<bool, Failure> {
    let value = stored.to_bytes();
    let put = |lease| vec![Op::Put(Put { key: key.to_vec(), value: Some(value.clone()), lease })];
    // Clients do not see the mark of a release, so a value with the mark is the same value.
    let released = Stored { released: true, ..stored }.to_bytes();
    let unless = |same: &[u8], ops| vec![Op::Txn(when(key, Target::Value(same.to_vec()), vec![], ops))];
    let overwrite = || unless(&value, unless(&released, put(None)));
    let txn = match cas {
        None => when(key, Target::Modified(0), put(Some(0)), overwrite()),
        Some(0) => when(key, Target::Modified(0), put(Some(0)), vec![]),
        Some(index) => when(key, Target::Modified(index), overwrite(), vec![]),
    };
    let request = Request::Txn(txn);
    let fits = request.to_bytes().len() <= store.max_request_bytes();
    match if fits { store.write(request).await } else { Err(Error::TooLarge) } {
        Ok(written) => Ok(cas.is_none() || written.branches.first() == Some(&true)),
        // That txn holds the value up to four times. After a read, once is enough.
        Err(Error::TooLarge) => {
            update(store, key, |_, item| {
                let matches = cas.is_none_or(|index| index == item.map_or(0, |item| item.modified));
                let value = if item.is_some_and(|item| item.value == released) { &released } else { &value };
                Ok(matches.then(|| (value.clone(), item.map_or(0, |item| item.lease))))
            })
            .await
        }
        Err(error) => Err(error.into()),
    }
}

async fn acquire(consul: &Consul, key: &[u8], stored: Stored<'_>, id: &str) -> Result<bool, Failure> {
    update(&consul.store, key, |snapshot, item| {
        if consul.delays.holds(key) {
            return Ok(None);
        }
        let invalid = || Failure::internal(format!("invalid session {id:?}: it has ended or never existed"));
        let (lease, _) = Session::find(snapshot, id)?.ok_or_else(invalid)?;
        let count = item.map(Stored::of).transpose()?.map_or(0, |old| old.lock_index);
        let lock_index = match item.map_or(0, |item| item.lease) {
            0 => count.saturating_add(1),
            holder if holder == lease => count,
            _ => return Ok(None),
        };
        Ok(Some((Stored { lock_index, ..stored }.to_bytes(), lease)))
    })
    .await
}

async fn release(store: &Store, key: &[u8], stored: Stored<'_>, id: &str) -> Result<bool, Failure> {
    update(store, key, |snapshot, item| match (item, Session::find(snapshot, id)?) {
        (Some(item), Some((lease, _))) if item.lease == lease => {
            let lock_index = Stored::of(item)?.lock_index;
            Ok(Some((Stored { lock_index, released: true, ..stored }.to_bytes(), 0)))
        }
        _ => Ok(None),
    })
    .await
}

/// Reads the key, asks `decide` for its new value and lease, and writes them if the key is still
/// unchanged. Otherwise starts again. Returns false if `decide` declines.
async fn update(
    store: &Store,
    key: &[u8],
    decide: impl Fn(&Snapshot, Option<&Item>) -> Result<Option<(Vec<u8>, LeaseId)>, Failure>,
) -> Result<bool, Failure> {
    let deadline = Instant::now() + PATIENCE;
    while Instant::now() < deadline {
        let snapshot = store.current().await?;
        let item = snapshot.item(key);
        let Some((value, lease)) = decide(&snapshot, item.as_ref())? else { return Ok(false) };
        if item.as_ref().is_some_and(|item| item.value == value && item.lease == lease) {
            return Ok(true);
        }
        let put = Op::Put(Put { key: key.to_vec(), value: Some(value), lease: Some(lease) });
        let unchanged = Target::Modified(item.map_or(0, |item| item.modified));
        match store.write(Request::Txn(when(key, unchanged, vec![put], vec![]))).await {
            Ok(written) if written.branches.first() == Some(&true) => return Ok(true),
            Ok(_) | Err(Error::Refused(Code::LeaseNotFound)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(Failure::internal("Nothing was written, because others kept changing the key. Try again"))
}

pub(super) async fn delete(
    State(consul): Shared,
    path: Option<Path<String>>,
    params: Params,
) -> Result<Json<bool>, Failure> {
    params.at_most_one(&["recurse", "cas"])?;
    let key = full_key(path, params.has("recurse"))?;
    let delete = Op::Delete(range_of(&key, params.has("recurse")));
    let Some(index) = cas(&params)? else {
        consul.store.write(delete.into()).await?;
        return Ok(Json(true));
    };
    let txn = when(&key, Target::Modified(index), vec![delete], vec![]);
    // Consul also reports success if the key was absent.
    Ok(Json(consul.store.write(Request::Txn(txn)).await?.after.item(&key).is_none()))
}
