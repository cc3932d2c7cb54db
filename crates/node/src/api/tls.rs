//! TLS for the client API. TLS keeps requests and answers confidential. Clients do not need TLS to
//! trust receipts and proofs, because they always check the members' signatures on them.

use crate::api::access_log::AccessLog;
use crate::api::admitted::{Admitted, refused};
use crate::api::certificate::RenewedTls;
use crate::api::connections::set_options;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio_rustls::server::TlsStream;

/// If a handshake takes longer than this, the connection is dropped.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a refused client gets to read the reason, and how many more bytes it may send meanwhile.
const LINGER: Duration = Duration::from_secs(1);
const LINGER_BYTES: u64 = 64 * 1024;
/// How many handshakes may run at the same time. Further connections wait.
const MAX_HANDSHAKES: usize = 1_024;
/// How long to pause after `accept` fails, for example because too many files are open.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A connection whose handshake is done.
type Secured = Admitted<TlsStream<TcpStream>>;

/// Yields connections whose handshake is done. Handshakes run in parallel, so a slow one delays no
/// other client.
pub(crate) struct TlsListener {
    ready: mpsc::Receiver<(Secured, SocketAddr)>,
    local: SocketAddr,
    accepting: JoinHandle<()>,
}

impl TlsListener {
    /// Creates the listener. If `log` is set, failed handshakes are recorded in it.
    pub(crate) fn new(
        listener: TcpListener,
        tls: Arc<RenewedTls>,
        log: Option<AccessLog>,
    ) -> io::Result<Self> {
        let local = listener.local_addr()?;
        let (done, ready) = mpsc::channel(1);
        Ok(Self { ready, local, accepting: tokio::spawn(accept(listener, tls, log, done)) })
    }
}

async fn accept(
    listener: TcpListener,
    tls: Arc<RenewedTls>,
    log: Option<AccessLog>,
    done: mpsc::Sender<(Secured, SocketAddr)>,
) {
    let permits = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let Ok((tcp, from)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY_PAUSE).await;
            continue;
        };
        let (tls, done, log) = (tls.clone(), done.clone(), log.clone());
        tokio::spawn(async move {
            let _permit = permit;
            if let Some(secured) =
                handshake(tcp, &tls, move |why| record(log.as_ref(), from, &why.text())).await
            {
                drop(done.send((secured, from)).await);
            }
        });
    }
}

/// Why a connection ends.
pub(crate) enum Ending {
    /// The handshake has failed.
    Handshake(io::Error),
    /// The client's certificate was accepted at first, but is no longer.
    Certificate(String),
}

impl Ending {
    fn text(&self) -> String {
        match self {
            Self::Handshake(error) => error.to_string(),
            Self::Certificate(why) => format!("the node closed the open connection: {why}"),
        }
    }
}

/// Secures `tcp`. Calls `report` if the client is refused, now or later.
pub(crate) async fn handshake(
    tcp: TcpStream,
    tls: &RenewedTls,
    report: impl FnOnce(Ending) + Send + 'static,
) -> Option<Secured> {
    set_options(&tcp);
    let mut served = tls.served();
    let shake = served.borrow_and_update().acceptor.accept(tcp).into_fallible();
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, shake).await {
        Ok(Ok(stream)) => {
            let presented = stream.get_ref().1.peer_certificates().map(<[_]>::to_vec);
            let refusal = async move {
                let Some(presented) = presented else { return std::future::pending().await };
                report(Ending::Certificate(refused(presented, served).await));
            };
            return Some(Admitted::until(stream, refusal));
        }
        Ok(Err((error, tcp))) => {
            report(Ending::Handshake(error));
            let _ = tokio::time::timeout(LINGER, linger(tcp)).await;
        }
        Err(_) => report(Ending::Handshake(io::Error::other("the handshake took too long"))),
    }
    None
}

/// Logs why the client at `from` was refused.
fn record(log: Option<&AccessLog>, from: SocketAddr, why: &str) {
    tracing::debug!(event = "no_tls", %from, why, "{from}: {why}");
    if let Some(log) = log {
        log.refused_handshake(from, why);
    }
}

/// Waits until a refused client closes its connection. Closing a socket with unread data resets the
/// connection, and the client could then miss the TLS alert that tells it the reason.
async fn linger(mut tcp: TcpStream) -> io::Result<u64> {
    tcp.shutdown().await?;
    tokio::io::copy(&mut tcp.take(LINGER_BYTES), &mut tokio::io::sink()).await
}

impl Drop for TlsListener {
    /// Releases the socket so that the node can use it in the next epoch.
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl axum::serve::Listener for TlsListener {
    type Io = Secured;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        match self.ready.recv().await {
            Some(accepted) => accepted,
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }
}
