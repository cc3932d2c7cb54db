//! Whether the service can do its work, and what it counts.

use super::Service;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use quorate_client::{Client, ClientError};
use std::time::Duration;
use tokio::sync::watch;

/// How often the service asks a quorum for the newest block, and how long that may take.
const PULSE: Duration = Duration::from_secs(2);
const PULSE_LIMIT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Standing {
    /// The height at the latest pulse, or why that has failed.
    pulse: watch::Receiver<Result<u64, String>>,
    requests: Family<[(&'static str, String); 2], Counter>,
}

impl Standing {
    pub(super) async fn start(client: &Client) -> Result<Self, ClientError> {
        let client = client.with_timeout(PULSE_LIMIT);
        let first = match client.current_height().await {
            Err(refusal @ ClientError::MayNotRead(_)) => return Err(refusal),
            other => other.map_err(|error| error.to_string()),
        };
        let (sender, pulse) = watch::channel(first);
        tokio::spawn(async move {
            while tokio::time::timeout(PULSE, sender.closed()).await.is_err() {
                drop(sender.send_replace(client.current_height().await.map_err(|error| error.to_string())));
            }
        });
        Ok(Self { pulse, requests: Family::default() })
    }
}

impl Service {
    /// Fails while no quorum answers.
    pub(crate) fn health(&self) -> Result<(), String> {
        self.0.standing.pulse.borrow().clone().map(drop)
    }

    /// The newest block at the latest pulse, or 0.
    pub(super) fn height(&self) -> u64 {
        *self.0.standing.pulse.borrow().as_ref().unwrap_or(&0)
    }

    /// The text for `/metrics`, without its last line. `is_alone` adds the gauges that a store would have.
    pub(crate) fn metrics(&self, is_alone: bool) -> String {
        let (mut registry, (sessions, blocked)) =
            (Registry::with_prefix("quorate_proxy"), self.0.sessions.sessions());
        let (is_healthy, watches) =
            (self.health().is_ok(), super::MAX_WATCHES - self.0.watches.available_permits());
        registry.register(
            "http_requests",
            "Answers of --http, by route and status",
            self.0.standing.requests.clone(),
        );
        let gauges = [
            ("http_sessions", "Sessions in which --http signs", sessions),
            ("http_blocked_sessions", "Those that unsent transactions block", blocked),
            ("http_watches", "Open watches of --http", watches),
            ("healthy", "1 if /health passes", is_healthy.into()),
            ("quorum", "1 if a quorum has answered within 5 s", is_healthy.into()),
        ];
        for (name, help, value) in
            gauges.into_iter().filter(|(name, ..)| is_alone || name.starts_with("http_"))
        {
            registry.register(name, help, ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX)));
        }
        let mut text = String::new();
        encode_registry(&mut text, &registry).expect("writing to a string cannot fail");
        text
    }
}

/// Must get only the requests for known routes, or the labels would have no limit.
pub(super) async fn count(State(service): State<Service>, request: Request, next: Next) -> Response {
    let route = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
    let response = next.run(request).await;
    let labels = [("route", route), ("status", response.status().as_str().to_owned())];
    service.0.standing.requests.get_or_create(&labels).inc();
    response
}
