//! `GET /quorate/receipts/REVISION`: the receipt of the bundle that made a revision.

mod search;

use self::search::Searches;
use super::{Error, Store};
use axum::Router;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use quorate_client::{Client, Outcome};
use quorate_types::ErrorCode;
use quorate_types::coord::Revision;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// How long one request may search the blocks, including its wait for other searches.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);
/// How many receipts the proxy fetches at once.
const MAX_FETCHES: usize = 8;
/// How long a gateway may wait for a block that the mirror has already.
const OUTCOME_WAIT: Duration = Duration::from_secs(2);
/// How long a fetch may take, including its wait for other fetches.
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);

/// Why there is no receipt.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Missing {
    #[error("That is no revision. Ask for /quorate/receipts/REVISION, with a number of 2 or more.")]
    NoRevision,
    #[error("The revision lies in the future: the newest is {0}.")]
    Future(Revision),
    #[error(
        "No block that the replicas still have made this revision: they have pruned it, or a reopening \
         has skipped it. Fetch receipts sooner, or raise retain-days or retain-blocks."
    )]
    Gone,
    #[error("The proxy has not found the revision's block yet. Ask again, and it goes on searching.")]
    Unfinished,
    #[error("The proxy cannot get the receipt now: {0}. Try again.")]
    Unavailable(String),
}

impl From<Error> for Missing {
    fn from(error: Error) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl IntoResponse for Missing {
    fn into_response(self) -> Response {
        let status = match self {
            Self::NoRevision => StatusCode::BAD_REQUEST,
            Self::Future(_) => StatusCode::NOT_FOUND,
            Self::Gone => StatusCode::GONE,
            Self::Unfinished | Self::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, format!("{self}\n")).into_response()
    }
}

#[derive(Deserialize)]
struct Asked {
    /// Leaves out the handovers that lead to this epoch.
    #[serde(default)]
    from_epoch: u64,
}

struct Receipts {
    store: Store,
    client: Client,
    searches: Searches,
    fetches: Semaphore,
}

/// The route of [`crate::receipts`], without its guard.
pub(crate) fn receipts(store: Store, client: Client) -> Router {
    let (searches, fetches) = (Searches::default(), Semaphore::new(MAX_FETCHES));
    Router::new().route("/quorate/receipts/{revision}", get(answer)).with_state(Arc::new(Receipts {
        store,
        client,
        searches,
        fetches,
    }))
}

async fn answer(
    State(receipts): State<Arc<Receipts>>,
    Path(revision): Path<String>,
    Query(Asked { from_epoch }): Query<Asked>,
) -> Result<Response, Missing> {
    let Receipts { store, client, searches, fetches } = &*receipts;
    let Ok(revision @ 2..) = revision.parse::<Revision>() else { return Err(Missing::NoRevision) };
    let id = timeout(SEARCH_TIMEOUT, searches.transaction(store, client, revision));
    let id = id.await.map_err(|_| Missing::Unfinished)??;
    let fetch = async {
        let _place = fetches.acquire().await;
        client.outcome(id, OUTCOME_WAIT).await.map_err(|error| error.to_string())
    };
    let outcome = timeout(FETCH_TIMEOUT, fetch).await.unwrap_or_else(|_| Err("it took too long".to_owned()));
    match outcome.map_err(Missing::Unavailable)? {
        Outcome::Committed(done) => {
            Ok(([(CONTENT_TYPE, "application/json")], done.receipt.to_json_from(from_epoch)).into_response())
        }
        Outcome::Refused { code: ErrorCode::Pruned, .. } => Err(Missing::Gone),
        // A gateway that has pruned the block may have forgotten the transaction too.
        ref unknown if unknown.is_unknown_for(ErrorCode::Pruned) => Err(Missing::Gone),
        _ => Err(Missing::Unavailable(format!("no gateway sends that of transaction {id}"))),
    }
}
