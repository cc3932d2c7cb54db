//! Serves the keys of applications and contracts from this replica's state.

use super::escaped::Json;
use super::freshness::{Freshness, Read};
use super::input::Encoding;
use super::lists::hundred;
use super::paging::{Paging, Start};
use super::problem::{self, Path, Problem, Query};
use super::shapes::ApplicationEntry;
use crate::api::access_log;
use crate::api::auth::{Need, Reader};
use crate::api::http::paths::escaped;
use crate::api::lists::apps::{PAGE_BYTES, is_app_name};
use crate::api::service::Service;
use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use quorate_api::json::Bytes;
use quorate_types::operation::StoredValue;
use quorate_types::{StateKey, coord, operation};
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::{IntoParams, ToSchema};

/// Where the state has the key `key` of the application `app`.
pub(super) fn key_of<'a>(app: &'a str, key: &'a [u8]) -> StateKey<'a> {
    if app == operation::APP { StateKey::Kv(key) } else { StateKey::Of(app, key) }
}

fn unknown() -> Problem {
    Problem::not_found("this replica knows no such application: /v1/applications lists them")
}

/// Fails if a request has `named` an application that the ledger lacks.
pub(super) fn check_known(service: &Service, named: Option<&str>) -> Result<(), Problem> {
    let is_known = |name: &str| service.shared.state.read().applications().iter().any(|app| app == name);
    if named.is_none_or(is_known) { Ok(()) } else { Err(unknown()) }
}

/// The application that a request for a key or prefix means. Call [`check_known`] only within the read, because a
/// current one may first have to catch up with the deployment.
fn meant(service: &Service, named: Option<&str>, key: &[u8]) -> Result<String, Problem> {
    let genesis_app = service.shared.trust.genesis().app.clone();
    let app = named.unwrap_or(&genesis_app).to_owned();
    coord::check_leaf(&genesis_app, &app, key).map_err(|why| Problem::input(why.to_string()))?;
    if is_app_name(&app) { Ok(app) } else { Err(unknown()) }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct KeyOf {
    /// The application or contract. The default is the application of the genesis.
    #[param(nullable = false)]
    app: Option<String>,
    /// The encoding of the key in the URL.
    #[serde(default)]
    #[param(inline)]
    encoding: Encoding,
    /// With `current`, the default, the answer includes every write that was acknowledged before the
    /// request, or has status 503. `local` needs no quorum, but may be stale.
    #[serde(default)]
    #[param(inline)]
    read: Read,
    /// How long a current read may take, in milliseconds: at most 30,000, and 10,000 if 0 or
    /// absent.
    #[serde(default)]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    wait_ms: Option<u32>,
}

/// The value of a key of an application or a contract. It comes without a proof, which `/v1/proof`
/// has.
#[utoipa::path(
    get,
    path = "/v1/app/{key}",
    params(("key" = String, Path, description = "the key, percent-encoded; slashes need no encoding"), KeyOf),
    responses(
        (status = 200, body = ApplicationEntry),
        (status = 400, body = Problem, content_type = problem::TYPE),
        (status = 404, body = Problem, content_type = problem::TYPE, description = "this replica knows no application `app`"),
        (status = 503, body = Problem, content_type = problem::TYPE)
    )
)]
pub(super) async fn app_get(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Path(key): Path<String>,
    Query(asked): Query<KeyOf>,
) -> Result<Response, Problem> {
    let key = asked.encoding.read(key)?;
    let app = meant(&service, asked.app.as_deref(), &key)?;
    access_log::reads(|| json!({ "app": app, "key": access_log::text(&key) }));
    reader.needs([Need::key(key_of(&app, &key))])?;
    let read = Freshness(asked.read, asked.wait_ms).slowly(&service, move |service, state| {
        check_known(service, asked.app.as_deref())?;
        let value = if app == operation::APP {
            service.or_stop(state.kv_get(&key))?.map(|stored| stored.value)
        } else {
            service.or_stop(state.get(&StateKey::Of(&app, &key)))?.map(|leaf| leaf.to_vec())
        };
        Ok(Json(ApplicationEntry { app, key: key.into(), value: value.map(Into::into) }).into_response())
    });
    read.await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct KeysOf {
    /// The application or contract. The default is the application of the genesis.
    #[param(nullable = false)]
    app: Option<String>,
    /// List only the keys that begin with this prefix.
    #[serde(default)]
    prefix: String,
    /// List only this key, and those that come after it.
    #[serde(default)]
    from: String,
    /// Goes on with a list, in place of `from`. Only the path in a page's `next` has a valid value.
    #[serde(default)]
    after: String,
    /// The largest number of entries in one answer, up to 1,000. An answer is also limited to about
    /// 1 MiB. If more entries may follow, the answer's field `next` has the path of the next page.
    #[serde(default = "hundred")]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    limit: u32,
    /// The encoding of `prefix` and `from`.
    #[serde(default)]
    #[param(inline)]
    encoding: Encoding,
    /// With `current`, the default, the answer includes every write that was acknowledged before the
    /// request, or has status 503. `local` needs no quorum, but may be stale.
    #[serde(default)]
    #[param(inline)]
    read: Read,
    /// How long a current read may take, in milliseconds: at most 30,000, and 10,000 if 0 or
    /// absent.
    #[serde(default)]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    wait_ms: Option<u32>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct ApplicationKeys {
    /// The application or contract.
    app: String,
    /// The block whose state this page shows.
    height: u64,
    entries: Vec<ApplicationKey>,
    /// The path of the next page; null if there are no more entries.
    next: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct ApplicationKey {
    key: Bytes,
    value: Bytes,
}

/// The keys of an application or a contract with their values, in order, from this replica's state.
#[utoipa::path(
    get,
    path = "/v1/app",
    params(KeysOf),
    responses(
        (status = 200, body = ApplicationKeys),
        (status = 400, body = Problem, content_type = problem::TYPE),
        (status = 404, body = Problem, content_type = problem::TYPE, description = "this replica knows no application `app`"),
        (status = 410, body = Problem, content_type = problem::TYPE),
        (status = 503, body = Problem, content_type = problem::TYPE)
    )
)]
pub(super) async fn app_list(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Query(asked): Query<KeysOf>,
) -> Result<Response, Problem> {
    let KeysOf { app: named, prefix, from, after, limit, encoding, read, wait_ms } = asked;
    let (prefix, start) = (encoding.read(prefix)?, Start::of(encoding.read(from)?, &after)?);
    let app = meant(&service, named.as_deref(), &prefix)?;
    access_log::reads(|| json!({ "app": app, "keys": access_log::text(&prefix) }));
    reader.needs([Need::prefix(key_of(&app, &prefix))])?;
    let paging = Paging { prefix, start, limit, freshness: Freshness(read, wait_ms) };
    let read = paging.answer(&service, move |page| {
        check_known(page.service, named.as_deref())?;
        let entries = page.scan(&key_of(&app, &[]).to_bytes(), PAGE_BYTES, |_, key, leaf| {
            let stored = || StoredValue::from_bytes(leaf).ok().map(|stored| stored.value);
            let value = if app == operation::APP { stored() } else { Some(leaf.to_vec()) };
            Ok(value.map(|value| ApplicationKey { key: key.to_vec().into(), value: value.into() }))
        })?;
        let next = page.next("/v1/app").map(|next| format!("{next}&app={}", escaped(app.as_bytes())));
        Ok(ApplicationKeys { app, height: page.height(), entries, next })
    });
    read.await
}
