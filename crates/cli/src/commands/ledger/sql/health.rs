//! What a follower says about itself at `/readyz` and `/metrics`.

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use quorate_system::wall_ms;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A follower is ready while its copy has all that the ledger had this long ago.
const FRESH_MS: u64 = quorate_sql::PATIENCE.as_secs() * 1_000;

#[derive(Debug, Default)]
pub(super) struct Facts {
    /// Why the follower is not following.
    pub(super) obstacle: Option<String>,
    /// Why it has begun again, until it has written to the copy since.
    pub(super) failure: Option<String>,
    pub(super) height: u64,
    pub(super) ledger_height: u64,
    pub(super) history_rows: u64,
    pub(super) confirmed_ms: u64,
    pub(super) restarts: u64,
    /// When the follower last came back from its database.
    pub(super) active_ms: u64,
}

impl Facts {
    fn ready(&self, now_ms: u64) -> Result<(), String> {
        match self.obstacle.as_ref().or(self.failure.as_ref()) {
            Some(why) => Err(why.clone()),
            None if now_ms.saturating_sub(self.confirmed_ms) <= FRESH_MS => Ok(()),
            None if now_ms.saturating_sub(self.active_ms) > FRESH_MS => {
                Err("the database does not answer".to_owned())
            }
            None if self.height < self.ledger_height => {
                Err(format!("the copy is at block {} of {}", self.height, self.ledger_height))
            }
            None => Err("no quorum has confirmed that the copy is current".to_owned()),
        }
    }

    fn metrics(&self) -> String {
        let mut registry = Registry::with_prefix("quorate_sql");
        for (name, help, value) in [
            ("ready", "1 if /readyz passes", self.ready(wall_ms()).is_ok().into()),
            ("height", "The last block in the copy", self.height),
            (
                "blocks_behind",
                "Blocks that a quorum has named, and the copy lacks",
                self.ledger_height.saturating_sub(self.height),
            ),
            ("history_rows", "The rows of the table history", self.history_rows),
            (
                "confirmed_timestamp_seconds",
                "When the copy was last known to be current",
                self.confirmed_ms / 1_000,
            ),
        ] {
            registry.register(name, help, ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX)));
        }
        registry.register(
            "restarts",
            "Times that the follower began again from its copy",
            ConstCounter::new(self.restarts),
        );
        let mut text = String::new();
        encode(&mut text, &registry).expect("writing to a string cannot fail");
        text
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Health(Arc<Mutex<Facts>>);

impl Health {
    pub(super) fn facts(&self) -> MutexGuard<'_, Facts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn routes(&self) -> Router {
        let ready = async |State(own): State<Self>| match own.facts().ready(wall_ms()) {
            Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
            Err(why) => (StatusCode::SERVICE_UNAVAILABLE, why + "\n"),
        };
        let metrics = async |State(own): State<Self>| {
            (
                [(CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")],
                own.facts().metrics(),
            )
        };
        Router::new()
            .route("/livez", get(async || "ok\n"))
            .route("/readyz", get(ready))
            .route("/metrics", get(metrics))
            .with_state(self.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::Facts;

    #[test]
    fn a_copy_is_ready_only_while_it_was_lately_current() {
        let facts = Facts {
            height: 5,
            ledger_height: 9,
            confirmed_ms: 100_000,
            active_ms: 130_000,
            ..Facts::default()
        };
        assert_eq!(facts.ready(130_000), Ok(()));
        assert_eq!(facts.ready(130_001), Err("the copy is at block 5 of 9".to_owned()));
        assert_eq!(facts.ready(160_001), Err("the database does not answer".to_owned()));
        assert!(Facts { height: 9, ..facts }.ready(130_001).unwrap_err().contains("no quorum"));
    }
}
