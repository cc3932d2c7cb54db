//! What the store counts, and the text for `/metrics`.

use super::Shared;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

#[derive(Default)]
pub(super) struct Metrics {
    pub(super) bundles: Counter,
    pub(super) bundle_bytes: Counter,
    pub(super) requests: Counter,
    pub(super) probes: Counter,
    pub(super) shorts: Counter,
    pub(super) timeouts: Counter,
    pub(super) busy: Counter,
    pub(super) barriers: Counter,
    pub(super) gateway_changes: Counter,
    pub(super) downloads: Counter,
    pub(super) cache_failures: Counter,
    pub(super) expiries: Counter,
}

pub(super) fn render(shared: &Shared, is_healthy: bool) -> String {
    let (mut registry, metrics) = (Registry::with_prefix("quorate_proxy"), &shared.metrics);
    for (name, help, counter) in [
        ("bundles", "Bundles that this proxy has signed", &metrics.bundles),
        ("bundle_bytes", "Bytes of those bundles, with padding", &metrics.bundle_bytes),
        ("requests", "Requests in those bundles", &metrics.requests),
        ("probes", "Empty txns that were to show whether writes commit", &metrics.probes),
        ("short_requests", "Requests that were sent again with more padding", &metrics.shorts),
        ("write_timeouts", "Writes whose outcome stayed unknown", &metrics.timeouts),
        ("busy_writes", "Writes that found the queue full", &metrics.busy),
        ("barriers", "Times that a quorum has named the current state", &metrics.barriers),
        (
            "gateway_changes",
            "Times that a gateway was left because blocks were late",
            &metrics.gateway_changes,
        ),
        ("downloads", "Certified states that the mirror has loaded", &metrics.downloads),
        ("cache_failures", "Times that the cache could not be written", &metrics.cache_failures),
        ("expired_leases", "Expired leases that this proxy has revoked", &metrics.expiries),
    ] {
        registry.register(name, help, counter.clone());
    }
    let head = shared.mirror.latest().head();
    let (applied, proven) = (shared.applied.borrow().height, *shared.judge.proven.borrow());
    let quorum = *shared.quorum.borrow();
    for (name, help, value) in [
        ("healthy", "1 if /health passes", u64::from(is_healthy)),
        ("quorum", "1 if the mirror was proven current within 3 s, and writes commit", u64::from(quorum)),
        ("height", "The last block that the mirror has applied", applied),
        ("blocks_behind", "Proven blocks that the mirror lacks", proven.saturating_sub(applied)),
        ("revision", "The newest revision in the mirror", head.revision.cast_unsigned()),
        ("stored_bytes", "What counts against the size limit of coord", head.bytes),
        ("leases", "Leases in the mirror", shared.timers.len() as u64),
        ("queued_requests", "Requests that wait for a bundle", shared.queue.len() as u64),
    ] {
        registry.register(name, help, ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX)));
    }
    let mut text = String::new();
    encode(&mut text, &registry).expect("writing to a string cannot fail");
    text
}
