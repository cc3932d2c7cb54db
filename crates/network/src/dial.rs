//! Dials the members to which this node has no link. If a member cannot be reached, reports the reason.

use crate::link::{HANDSHAKE_TIMEOUT, serve};
use crate::network::{NetworkEvent, Shared, transport};
use crate::socket::{JUMBO_PAYLOAD_BYTES, SocketHandle, bind, plain};
use quinn::{Connection, Endpoint, EndpointConfig};
use quorate_types::ReplicaId;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};

/// The pause between attempts doubles within these bounds.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// The member with the lower index gets this head start, so that the two seldom dial at once.
const HEAD_START: Duration = Duration::from_secs(1);
/// A NAT may hold a stale route for this node's port, which each attempt keeps alive. After this long, the
/// node uses its pauses to try from other ports.
const OTHER_PORTS_AFTER: Duration = Duration::from_secs(30);

/// Dials `peer` whenever there is no link to it, until the endpoint closes.
pub(crate) async fn dial(endpoint: Endpoint, shared: Arc<Shared>, peer: ReplicaId) {
    let least = if shared.me < peer { Duration::ZERO } else { HEAD_START };
    let jitter = Duration::from_micros(u64::from(shared.me.get()) * 7_919 % 20_000);
    let (mut pause, mut failures) = (Duration::ZERO, Failures::default());
    let mut closing = shared.closing.subscribe();
    while !*closing.borrow() {
        let start = Instant::now() + pause.max(least);
        let attempt = async {
            if failures.since.is_some_and(|since| since.elapsed() >= OTHER_PORTS_AFTER)
                && let Ok(other) = endpoint.local_addr().and_then(|own| on_another_port(own.ip()))
                && let Ok(Ok(connection)) = timeout_at(start, connect(&other, &shared, peer)).await
            {
                return Ok(connection);
            }
            sleep_until(start).await;
            connect(&endpoint, &shared, peer).await
        };
        // Cancel the connection attempt when the endpoint closes. Otherwise, a pending DNS lookup
        // or handshake would keep the socket open.
        let connected = tokio::select! {
            connected = attempt => Some(connected),
            () = shared.until_connected(peer, true) => None,
            _ = closing.wait_for(|closing| *closing) => break,
        };
        let connected_at = Instant::now();
        let failed = match connected {
            Some(Ok(connection)) => {
                let served = serve(shared.clone(), peer, connection.clone(), true).await;
                let address = plain(connection.remote_address());
                served.err().map(|why| format!("{address}: {why}"))
            }
            Some(Err(why)) => Some(why),
            None => {
                shared.until_connected(peer, false).await;
                None
            }
        };
        let has_lasted = connected_at.elapsed() > MAX_PAUSE;
        pause = jitter + if has_lasted { MIN_PAUSE } else { (pause * 2).clamp(MIN_PAUSE, MAX_PAUSE) };
        match failed.filter(|_| shared.link(peer).is_none()) {
            None => failures = Failures::default(),
            Some(why) => {
                if let Some(reason) = failures.add(why, start, Instant::now()) {
                    let _ = shared.events.send(NetworkEvent::Unreachable { peer, reason }).await;
                }
                // A refusal from another port comes before the pause has ended.
                let _ = timeout_at(start, closing.wait_for(|closing| *closing)).await;
            }
        }
    }
}

/// An endpoint that only dials. It ends with its connection.
fn on_another_port(ip: IpAddr) -> std::io::Result<Endpoint> {
    let socket = SocketHandle::new(&bind((ip, 0).into())?)?;
    let mut config = EndpointConfig::default();
    config.max_udp_payload_size(JUMBO_PAYLOAD_BYTES).map_err(std::io::Error::other)?;
    Endpoint::new_with_abstract_socket(config, None, socket, Arc::new(quinn::TokioRuntime))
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
async fn connect(endpoint: &Endpoint, shared: &Shared, peer: ReplicaId) -> Result<Connection, String> {
    let identity = shared.identity.client(peer).map_err(|error| error.to_string())?;
    let mut config = quinn::ClientConfig::new(Arc::new(identity));
    config.transport_config(transport(&shared.caps));
    let own = endpoint.local_addr().map_err(|error| error.to_string())?;
    let mut failed = Vec::new();
    // The callback may wait for a lock, which must not hold up the other links.
    let addresses = shared.addresses.clone();
    let names =
        tokio::task::spawn_blocking(move || addresses(peer)).await.map_err(|error| error.to_string())?;
    for name in &names {
        let found = match tokio::net::lookup_host(name).await {
            Ok(found) => in_order(found, |address| has_route(own.ip(), address)),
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

/// Whether this machine can send from `own` to `address`. Connecting a UDP socket sends nothing.
fn has_route(own: IpAddr, address: SocketAddr) -> bool {
    let to = match address {
        SocketAddr::V4(four) if own.is_ipv6() => (four.ip().to_ipv6_mapped(), four.port()).into(),
        _ => address,
    };
    bind((own, 0).into()).is_ok_and(|socket| socket.connect(to).is_ok())
}

/// Sorts the addresses that a host name resolves to. Those that this node can reach come first, and among them
/// those of IPv4, since the peer may listen only there.
fn in_order(
    found: impl Iterator<Item = SocketAddr>,
    has_route: impl Fn(SocketAddr) -> bool,
) -> Vec<SocketAddr> {
    let mut addresses: Vec<SocketAddr> = Vec::new();
    for address in found {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses.sort_by_cached_key(|address| (!has_route(*address), address.is_ipv6()));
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
        assert_eq!(in_order(found(), |_| true), [four, other, six]);
        assert_eq!(in_order(found(), |address| address.is_ipv6()), [six, four, other]);
        let own = address("0.0.0.0:0").ip();
        assert!(has_route(own, four) && !has_route(own, six));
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
