//! Limits the number of open connections to the client API. Without a limit, clients could use up
//! the file descriptors that the node needs for the ledger's files.

use crate::api::access_log::{AccessLog, Caller};
use axum::serve::Listener;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Sleep;

/// The node closes a new connection if the first bytes do not arrive within this time.
const SILENCE_LIMIT: Duration = Duration::from_secs(10);
/// How many bytes must arrive within `SILENCE_LIMIT`. Every HTTP/2 connection begins with a preface
/// of this length. Nearly every HTTP/1 request is longer. So a real client sends enough bytes with
/// either protocol.
const FIRST_BYTES: usize = 24;
/// The node never allows clients more connections than this, however high its limit on open files
/// is.
const MAX_CONNECTIONS: u64 = 8_192;
/// How many spare connections the node accepts beyond the limit for clients. On a spare connection,
/// it answers only health probes and requests for metrics.
const PROBE_CONNECTIONS: usize = 32;
/// After `KEEP_ALIVE_IDLE` without traffic, the operating system sends a TCP keepalive probe. It
/// repeats an unanswered probe every `KEEP_ALIVE_INTERVAL`, and closes the connection after
/// `KEEP_ALIVE_TRIES` probes.
const KEEP_ALIVE_IDLE: Duration = Duration::from_secs(60);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEP_ALIVE_TRIES: u32 = 4;

/// Raises the limit on open files as far as the system allows. Returns how many connections to the
/// client API may be open: half of the limit on open files, but at most [`MAX_CONNECTIONS`].
pub(crate) fn max_connections() -> usize {
    usize::try_from((quorate_system::raise_file_limit() / 2).min(MAX_CONNECTIONS))
        .expect("the limit must be at most MAX_CONNECTIONS")
}

/// Sets the options of a client's connection. The connection works without them, so errors are
/// ignored.
pub(crate) fn set_options(tcp: &TcpStream) {
    // Answers are small, and clients wait for them. Without `TCP_NODELAY`, TCP could hold an answer
    // back until the client acknowledges the previous one.
    let _ = tcp.set_nodelay(true);
    let keep_alive = TcpKeepalive::new()
        .with_time(KEEP_ALIVE_IDLE)
        .with_interval(KEEP_ALIVE_INTERVAL)
        .with_retries(KEEP_ALIVE_TRIES);
    let _ = SockRef::from(tcp).set_tcp_keepalive(&keep_alive);
}

/// A listener that limits the number of open connections. At the limit, it still accepts a few
/// spare connections, which only health probes may use. Further clients wait until a connection
/// closes.
pub(crate) struct Limited<L> {
    listener: L,
    clients: Arc<Semaphore>,
    probes: Arc<Semaphore>,
    silence_limit: Duration,
    log: Option<AccessLog>,
    /// Whether `clients` had no permit left when the most recent connection arrived.
    is_full: bool,
}

impl<L: Listener<Addr = SocketAddr>> Limited<L> {
    pub(crate) fn new(listener: L, limit: usize) -> Self {
        Self {
            listener,
            clients: Arc::new(Semaphore::new(limit)),
            probes: Arc::new(Semaphore::new(PROBE_CONNECTIONS)),
            silence_limit: SILENCE_LIMIT,
            log: None,
            is_full: false,
        }
    }

    /// Records the calls on this listener's connections in `log`.
    pub(crate) fn logged(self, log: Option<AccessLog>) -> Self {
        Self { log, ..self }
    }

    /// Waits until the limits allow one more connection, then waits for a client to connect.
    pub(crate) async fn accept(&mut self) -> Connection<L::Io> {
        let permit = |places: &Arc<Semaphore>| {
            let places = places.clone();
            async move { places.acquire_owned().await.expect("nothing may close the semaphore") }
        };
        let (mut permit, mut only_probes) = tokio::select! {
            biased;
            permit = permit(&self.clients) => (permit, false),
            permit = permit(&self.probes) => (permit, true),
        };
        let (io, from) = self.listener.accept().await;
        // Another client may have disconnected while `accept` was waiting, and freed a regular
        // permit. If so, use that permit instead of the spare one, so that the new connection is
        // not limited to health probes.
        if only_probes && let Ok(free) = self.clients.clone().try_acquire_owned() {
            (permit, only_probes) = (free, false);
        }
        if only_probes && !self.is_full {
            tracing::warn!(
                event = "api_full",
                "all connections of the client API are taken: until one closes, only health probes and metrics get \
                 answers; stop clients that hold connections open, or raise the open file limit (ulimit -n)"
            );
        }
        self.is_full = only_probes;
        let silence = Some(Box::pin(tokio::time::sleep(self.silence_limit)));
        let caller = self.log.as_ref().map(|log| log.caller(from));
        Connection { io, _permit: permit, only_probes, caller, received: 0, silence }
    }
}

/// A client's connection. Reading from it fails if the client takes too long to send its first
/// bytes.
pub(crate) struct Connection<I> {
    io: I,
    _permit: OwnedSemaphorePermit,
    /// Whether only health probes may use the connection.
    pub(crate) only_probes: bool,
    /// Identifies the client in the access log. `None` if the node keeps no access log.
    pub(crate) caller: Option<Caller>,
    /// How many bytes have arrived. Counted only while the `silence` timer runs.
    received: usize,
    /// The deadline for the first `FIRST_BYTES` bytes. `None` once that many bytes have arrived or
    /// the node has sent an answer.
    silence: Option<Pin<Box<Sleep>>>,
}

impl<I: AsyncRead + Unpin> AsyncRead for Connection<I> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let filled = into.filled().len();
        let read = Pin::new(&mut this.io).poll_read(context, into);
        if let Some(silence) = &mut this.silence {
            this.received += into.filled().len() - filled;
            if this.received >= FIRST_BYTES {
                this.silence = None;
            } else if read.is_pending() && silence.as_mut().poll(context).is_ready() {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        }
        read
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for Connection<I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.silence = None;
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.silence = None;
        Pin::new(&mut self.io).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}

#[cfg(test)]
mod tests;
