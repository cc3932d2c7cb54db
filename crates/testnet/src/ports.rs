//! Chooses the ports of a testnet's replicas.

use crate::error::{Error, Result};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

/// Finds `count` addresses whose ports are free for TCP and UDP. Uses consecutive ports starting at
/// `base`, or arbitrary ports if `base` is 0.
pub(crate) fn reserve(address: IpAddr, base: u16, count: u16) -> Result<Vec<SocketAddr>> {
    let mut held = Vec::new();
    let mut places = Vec::new();
    for index in 0..count {
        let port = if base == 0 { 0 } else { base.checked_add(index).ok_or(Error::OutOfPorts)? };
        let (tcp, udp, place) = bind_pair(SocketAddr::new(address, port))?;
        if base == 0 {
            // A failure only leaves the port free for others.
            let _ = set_aside(&tcp, place);
        }
        // The sockets stay open until all addresses are found, so that no port is chosen twice.
        held.push((tcp, udp));
        places.push(place);
    }
    Ok(places)
}

fn bind_pair(address: SocketAddr) -> Result<(TcpListener, UdpSocket, SocketAddr)> {
    const TRIES: usize = 64;
    let refused = |protocol: &'static str, source: std::io::Error| {
        if source.kind() != std::io::ErrorKind::AddrInUse {
            return Error::Listen { protocol, address, source };
        }
        let port = address.port();
        Error::PortTaken { protocol, port, holder: quorate_system::holder_of_port(protocol, port) }
    };
    for _ in 0..TRIES {
        let tcp = TcpListener::bind(address).map_err(|error| refused("tcp", error))?;
        let found = tcp.local_addr().map_err(|error| refused("tcp", error))?;
        match UdpSocket::bind(found) {
            Ok(udp) => return Ok((tcp, udp, found)),
            Err(error) if address.port() != 0 || error.kind() != std::io::ErrorKind::AddrInUse => {
                return Err(refused("udp", error));
            }
            Err(_) => {}
        }
    }
    Err(refused("udp", std::io::ErrorKind::AddrInUse.into()))
}

/// Keeps the system from choosing the port of `listener` for another program before the replica has started.
///
/// The side that closes a connection first stays in TIME_WAIT, on Linux for a minute. The system chooses no port
/// in that state, but a listener with SO_REUSEADDR can bind it by its number.
fn set_aside(listener: &TcpListener, place: SocketAddr) -> std::io::Result<()> {
    let _client = TcpStream::connect_timeout(&place, Duration::from_secs(1))?;
    listener.accept().map(drop)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Linux draws from about 7,000 ports, so 400 unprotected ones have about 11 pairs.
    #[test]
    fn testnets_that_have_not_started_get_different_ports_and_can_bind_them() {
        let address = IpAddr::from([127, 79, 0, 1]);
        let places: BTreeSet<_> = (0..100).flat_map(|_| reserve(address, 0, 4).unwrap()).collect();
        assert_eq!(places.len(), 400);
        for place in places {
            TcpListener::bind(place).unwrap();
        }
    }
}
