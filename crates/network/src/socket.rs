//! Lets a QUIC endpoint take over the UDP socket of an earlier endpoint.
//!
//! After a QUIC connection closes, it keeps its socket open for three more probe timeouts (QUIC's
//! retransmission timer). Each epoch has its own endpoint. If the next epoch's endpoint had to wait
//! for the old connections to release the port, commits would pause during the wait. So the old and
//! the new endpoint share one socket, and only the new one receives.

use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, Runtime, TokioRuntime, UdpPoller};
use socket2::{Domain, SockRef, Socket, Type};
use std::io::{self, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

/// How many bytes of UDP payload fit into a jumbo frame of 9,000 bytes, after the IPv6 and UDP
/// headers.
pub(crate) const JUMBO_PAYLOAD_BYTES: u16 = 8_952;
/// The kernel can send or receive several packets in one call, up to this total size.
const MAX_CALL_BYTES: usize = 65_507;
/// The size to request for the socket's buffers. Linux's default of 208 KiB is too small, because
/// all packets of a proposal arrive in one burst. Linux caps the requested size at
/// `net.core.rmem_max` for receiving and `net.core.wmem_max` for sending.
const BUFFER_BYTES: usize = 4 << 20;

/// Opens a UDP socket. One on `[::]` serves IPv4 too, whatever the system's default is.
pub(crate) fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
    if address.is_ipv6() {
        let _ = socket.set_only_v6(false);
    }
    socket.bind(&address.into())?;
    Ok(socket.into())
}

/// `address` as operators know it: a socket for both kinds reports IPv4 addresses as IPv6 ones.
pub(crate) fn plain(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[derive(Debug)]
pub(crate) struct SocketHandle {
    inner: Arc<dyn AsyncUdpSocket>,
    receives: AtomicBool,
}

impl SocketHandle {
    pub(crate) fn new(socket: &UdpSocket) -> io::Result<Arc<Self>> {
        // Ignore a failure to enlarge the buffers: small buffers only cause more retransmissions.
        let options = SockRef::from(socket);
        let _ = (options.set_recv_buffer_size(BUFFER_BYTES), options.set_send_buffer_size(BUFFER_BYTES));
        let inner = TokioRuntime.wrap_udp_socket(socket.try_clone()?)?;
        Ok(Arc::new(Self { inner, receives: AtomicBool::new(true) }))
    }

    /// Stops reading from the socket, so that incoming packets wait in the socket's buffer until
    /// the next epoch's endpoint reads them. This handle can still send.
    pub(crate) fn stop_receiving(&self) {
        self.receives.store(false, Ordering::Relaxed);
    }
}

impl AsyncUdpSocket for SocketHandle {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.inner.clone().create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.inner.try_send(transmit)
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        if self.receives.load(Ordering::Relaxed) {
            self.inner.poll_recv(context, buffers, meta)
        } else {
            Poll::Pending
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.inner.max_transmit_segments().min(MAX_CALL_BYTES / usize::from(JUMBO_PAYLOAD_BYTES))
    }

    fn max_receive_segments(&self) -> usize {
        // The QUIC endpoint makes each receive buffer large enough for this many packets of maximum
        // size. Cap the number, because one call never receives more than `MAX_CALL_BYTES`.
        self.inner.max_receive_segments().min(MAX_CALL_BYTES.div_ceil(usize::from(JUMBO_PAYLOAD_BYTES)))
    }

    fn may_fragment(&self) -> bool {
        self.inner.may_fragment()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_of_ipv4_is_reported_as_such() {
        let address = |text: &str| text.parse::<SocketAddr>().unwrap();
        assert_eq!(plain(address("[::ffff:10.0.0.1]:7")), address("10.0.0.1:7"));
        assert_eq!(plain(address("[::1]:7")), address("[::1]:7"));
    }
}
