//! What the service counts, and the text for `/metrics`.

use super::Service;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

pub(super) type Requests = Family<[(&'static str, String); 2], Counter>;

impl Service {
    /// The text for `/metrics`, without its last line. `is_alone` adds the gauges that a store would have.
    pub(crate) fn metrics(&self, is_alone: bool) -> String {
        let (mut registry, (sessions, blocked)) =
            (Registry::with_prefix("quorate_proxy"), self.0.sessions.sessions());
        let (is_healthy, watches) =
            (self.health().is_ok(), super::MAX_WATCHES - self.0.watches.available_permits());
        registry.register("http_requests", "Answers of --http, by route and status", self.0.requests.clone());
        let gauges = [
            ("http_sessions", "Sessions in which --http signs", sessions),
            ("http_blocked_sessions", "Those that unsent transactions block", blocked),
            ("http_watches", "Open watches of --http", watches),
            ("healthy", "1 if /health passes", is_healthy.into()),
            ("quorum", "1 if a quorum has answered within 5 s", self.0.judge.can_read().into()),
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
    service.0.requests.get_or_create(&labels).inc();
    response
}
