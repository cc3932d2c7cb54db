//! `/v1/txn`, with the verbs for keys.
//!
//! In Consul each operation sees those before it, while all comparisons of a [`Txn`] see the old state.
//! So the proxy runs the operations on a [`Draft`], and writes their net effect on condition that
//! what they have looked at is unchanged. If it is not, the proxy starts again.
//!
//! [`Txn`]: quorate_types::coord::Txn

mod draft;
mod ops;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorate_types::coord::{Code, Request};
use serde_json::json;
use tokio::time::Instant;

use self::draft::Draft;
use super::Shared;
use super::failure::Failure;
use super::kv::PATIENCE;
use super::listing::Listing;
use super::params::{self, Params};
use super::query::Query;
use crate::Error;

/// Room for the largest value that `coord` takes, in base64.
const MAX_BODY_BYTES: usize = 3 << 20;

pub(super) async fn run(State(consul): Shared, params: Params, body: Body) -> Result<Response, Failure> {
    let store = &consul.store;
    let body = params::body(body, MAX_BODY_BYTES).await?;
    let ops = crate::convert::aside(body, |body| ops::read(&body)).await.map_err(Failure::internal)??;
    let query = Query::new(&params)?;
    let only_reads = ops.iter().all(|op| op.verb.only_reads());
    let deadline = Instant::now() + PATIENCE;
    while Instant::now() < deadline {
        let mut before = if only_reads { query.snapshot(store).await? } else { store.current().await? };
        let mut draft = Draft::new(before.clone());
        let mut errors = Vec::new();
        for (index, op) in ops.iter().enumerate() {
            if let Some(what) = draft.run(op, &consul.delays)? {
                errors.push(json!({ "OpIndex": index, "What": what }));
            }
        }
        // The answer to a txn that writes has no headers, but clients do not mind them.
        let answer = |body: Response| query.answer(store, 0, body);
        if !errors.is_empty() {
            let body = Json(json!({ "Results": null, "Errors": errors }));
            return Ok(answer((StatusCode::CONFLICT, body).into_response()));
        }
        let (txn, results) = draft.finish();
        let mut after = before.clone();
        if let Some(txn) = txn {
            match store.write(Request::Txn(txn)).await {
                Ok(written) if written.branches.first() == Some(&true) => {
                    (before, after) = (written.before, written.after);
                }
                Ok(_) | Err(Error::Refused(Code::LeaseNotFound)) => continue,
                Err(error) => return Err(error.into()),
            }
        }
        let has_written = after.revision() > before.revision();
        let listed = Listing::of(move |listing| results.list(&before, &after, listing)).await;
        let (listing, ()) = listed.map_err(|Failure(status, text)| {
            Failure(
                status,
                if has_written { format!("The transaction has taken effect. {text}") } else { text },
            )
        })?;
        return Ok(answer(listing.within(r#"{"Results":"#, r#","Errors":null}"#)));
    }
    Err(Failure::internal("Nothing was written, because others kept changing the keys. Try again"))
}
