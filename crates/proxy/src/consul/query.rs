//! What all reads share: their consistency, their waiting, and the headers of their answers.

use std::time::Duration;

use axum::response::{IntoResponse, Response};
use tokio::time::{Instant, timeout_at};

use super::failure::Failure;
use super::params::{Params, duration};
use crate::{Error, Snapshot, Store};

const DEFAULT_WAIT: Duration = Duration::from_secs(300);
const MAX_WAIT: Duration = Duration::from_secs(600);

/// A read. It blocks if it names an index.
pub(super) struct Query {
    stale: bool,
    index: u64,
    deadline: Instant,
}

impl Query {
    pub(super) fn new(params: &Params) -> Result<Self, Failure> {
        params.at_most_one(&["stale", "consistent"])?;
        let wait = match params.text("wait").filter(|text| !text.is_empty()).map(duration) {
            None | Some(Some(Duration::ZERO)) => DEFAULT_WAIT,
            Some(Some(wait)) => wait.min(MAX_WAIT),
            Some(None) => return Err(Failure::bad("Invalid wait time: give a duration such as 30s")),
        };
        let index = if params.text("index") == Some("") { None } else { params.number("index")? };
        // Clients allow for a sixteenth more, which keeps them from all returning at once.
        let deadline = Instant::now() + wait + (wait / 16).mul_f64(fastrand::f64());
        Ok(Self { stale: params.has("stale"), index: index.unwrap_or(0), deadline })
    }

    pub(super) async fn snapshot(&self, store: &Store) -> Result<Snapshot, Failure> {
        Ok(if self.stale { store.mirror().latest() } else { store.current().await? })
    }

    /// Whether the client is still waiting for something newer than `index`, which is at least 1.
    pub(super) fn blocks(&self, index: u64) -> bool {
        index <= self.index && Instant::now() < self.deadline
    }

    /// Waits for `change` or the deadline. Fails without a quorum, so that the holder of a lock
    /// learns that it can no longer be sure of it. A stale query has asked for no such assurance.
    pub(super) async fn wait(&self, store: &Store, change: impl Future<Output = ()>) -> Result<(), Failure> {
        let mut quorum = store.quorum();
        tokio::select! {
            biased;
            _ = quorum.wait_for(|has_quorum| !has_quorum), if !self.stale => Err(Error::NoQuorum.into()),
            _ = timeout_at(self.deadline, change) => Ok(()),
        }
    }

    /// Adds the headers that Go's client demands of every read. Clients limit the age of stale answers
    /// by the last contact.
    pub(super) fn answer(&self, store: &Store, index: u64, body: impl IntoResponse) -> Response {
        let last_contact = if self.stale { store.last_contact() } else { Duration::ZERO };
        let headers = [
            ("x-consul-index", index.to_string()),
            ("x-consul-knownleader", store.quorum().borrow().to_string()),
            ("x-consul-lastcontact", last_contact.as_millis().to_string()),
        ];
        (headers, body).into_response()
    }
}
