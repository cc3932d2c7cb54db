//! Dials the members whose indices are higher than this node's. If a member cannot be reached,
//! reports the reason.

use crate::link::{HANDSHAKE_TIMEOUT, serve};
use crate::network::{NetworkEvent, Shared, transport};
use quinn::{Connection, Endpoint};
use quorate_types::ReplicaId;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Dials `peer`, and dials again whenever the connection fails or ends, until the endpoint closes.
/// The pause between attempts begins at 50 ms, and doubles up to 2 s.
pub(crate) async fn dial(endpoint: Endpoint, shared: Arc<Shared>, peer: ReplicaId) {
    const MIN_PAUSE: Duration = Duration::from_millis(50);
    const MAX_PAUSE: Duration = Duration::from_secs(2);
    let mut pause = MIN_PAUSE;
    let mut failures = Failures::default();
    let mut closing = shared.closing.subscribe();
    while !*closing.borrow() {
        let start = Instant::now();
        // Cancel the connection attempt when the endpoint closes. Otherwise, a pending DNS lookup
        // or handshake would keep the socket open.
        let connected = tokio::select! {
            connected = connect(&endpoint, &shared, peer) => connected,
            _ = closing.wait_for(|closing| *closing) => break,
        };
        let served = match connected {
            Ok(connection) => {
                let (address, connected_at) = (connection.remote_address(), Instant::now());
                let served = serve(shared.clone(), peer, connection, true).await;
                if connected_at.elapsed() > MAX_PAUSE {
                    pause = MIN_PAUSE;
                }
                served.map_err(|why| format!("{address}: {why}"))
            }
            Err(why) => Err(why),
        };
        match served {
            Ok(_) => failures = Failures::default(),
            Err(why) => {
                if let Some(reason) = failures.add(why, start, Instant::now()) {
                    let _ = shared.events.send(NetworkEvent::Unreachable { peer, reason }).await;
                }
            }
        }
        let jitter = Duration::from_micros(u64::from(shared.me.get()) * 7_919 % 20_000);
        let _ = tokio::time::timeout(pause + jitter, closing.wait_for(|closing| *closing)).await;
        pause = (pause * 2).min(MAX_PAUSE);
    }
}

/// The failed attempts to reach a member since that member was last connected.
#[derive(Debug, Default)]
struct Failures {
    /// When the first failed attempt began.
    since: Option<Instant>,
    /// The reason that was reported last.
    reported: Option<String>,
}

impl Failures {
    /// Records a failed attempt, and returns `reason` if the node should report it. The node
    /// reports a failure only once the member has been unreachable for [`HANDSHAKE_TIMEOUT`]. This
    /// delay avoids a report when the member merely starts a little later than this node. The same
    /// reason is not reported twice in a row.
    fn add(&mut self, reason: String, began: Instant, now: Instant) -> Option<String> {
        let since = *self.since.get_or_insert(began);
        if now.duration_since(since) < HANDSHAKE_TIMEOUT || self.reported.as_ref() == Some(&reason) {
            return None;
        }
        self.reported = Some(reason.clone());
        Some(reason)
    }
}

/// Tries each address of `peer` until one connects. If all of them fail, returns the reason for
/// each failure.
pub(crate) async fn connect(
    endpoint: &Endpoint,
    shared: &Shared,
    peer: ReplicaId,
) -> Result<Connection, String> {
    let identity = shared.identity.client(peer).map_err(|error| error.to_string())?;
    let mut config = quinn::ClientConfig::new(Arc::new(identity));
    config.transport_config(transport(&shared.caps));
    let own = endpoint.local_addr().map_err(|error| error.to_string())?;
    let mut failed = Vec::new();
    for name in &(shared.addresses)(peer) {
        let found = match tokio::net::lookup_host(name).await {
            Ok(found) => in_order(found, own),
            Err(error) => {
                failed.push(format!("{name}: {error}"));
                continue;
            }
        };
        if found.is_empty() {
            failed.push(format!("{name}: the name has no address"));
        }
        for address in found {
            match handshake(endpoint, config.clone(), address).await {
                Ok(connection) => return Ok(connection),
                Err(why) if *name == address.to_string() => failed.push(format!("{name}: {why}")),
                Err(why) => failed.push(format!("{name} at {}: {why}", address.ip())),
            }
        }
    }
    Err(if failed.is_empty() { "no address is known".to_owned() } else { failed.join("; ") })
}

/// Sorts the addresses that a host name resolves to. Addresses of the same IP version as the node's
/// own socket come first. They are the most likely to work: an IPv4 socket cannot reach IPv6
/// addresses, and an IPv6 socket may be unable to reach IPv4 addresses.
fn in_order(found: impl Iterator<Item = SocketAddr>, own: SocketAddr) -> Vec<SocketAddr> {
    let mut addresses: Vec<SocketAddr> = Vec::new();
    for address in found {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses.sort_by_key(|address| address.is_ipv6() != own.is_ipv6());
    addresses
}

async fn handshake(
    endpoint: &Endpoint,
    config: quinn::ClientConfig,
    address: SocketAddr,
) -> Result<Connection, String> {
    let connecting = endpoint.connect_with(config, address, "quorate").map_err(|error| match error {
        quinn::ConnectError::InvalidRemoteAddress(address) if address.is_ipv6() => {
            "this node listens on an IPv4 address, so it cannot reach an IPv6 address".to_owned()
        }
        error => error.to_string(),
    })?;
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, connecting).await {
        Ok(connected) => connected.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no answer over UDP within {} s", HANDSHAKE_TIMEOUT.as_secs())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_addresses_of_a_name_are_tried_and_reachable_ones_first() {
        let address = |text: &str| text.parse::<SocketAddr>().unwrap();
        let (six, four, other) = (address("[::1]:7"), address("127.0.0.1:7"), address("10.0.0.1:7"));
        let found = || [six, four, six, other].into_iter();
        assert_eq!(in_order(found(), address("0.0.0.0:1")), [four, other, six]);
        assert_eq!(in_order(found(), address("[::]:1")), [six, four, other]);
    }

    #[test]
    fn a_reason_is_reported_once_and_only_if_the_member_stays_unreachable() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut failures = Failures::default();
        let mut add = |reason: &str, after: Duration| failures.add(reason.to_owned(), start, start + after);
        assert_eq!(add("unknown host", second), None);
        assert_eq!(add("unknown host", HANDSHAKE_TIMEOUT).as_deref(), Some("unknown host"));
        assert_eq!(add("unknown host", HANDSHAKE_TIMEOUT + second), None);
        assert_eq!(add("no answer", HANDSHAKE_TIMEOUT + second).as_deref(), Some("no answer"));
    }
}
