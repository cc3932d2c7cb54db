//! Opens a TCP connection to a gateway's name, even while the name server is slow.
//!
//! The addresses of the last lookup are then a guess. The lookup still runs to its end, renews them, and ends
//! a connection to an address that the name has lost, where anything may listen by now.

use super::opening::Step;
use crate::link::NO_ADDRESS;
use crate::lock;
use futures_util::future::{BoxFuture, Fuse, FusedFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// How long a lookup, or one address of a name, may be silent before the client also tries another address.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

type Lookup = BoxFuture<'static, io::Result<Vec<SocketAddr>>>;

/// What the connections to one gateway remember of its name. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct LastLookup(Arc<Mutex<Found>>);

#[derive(Debug, Default)]
struct Found {
    addresses: Vec<SocketAddr>,
    /// Whether these addresses have just ended a connection. Its successor stays whatever its lookup finds,
    /// since a name server may give other addresses each time.
    is_correction: bool,
}

impl LastLookup {
    /// Connects to an address that `lookup` finds. While that is slow, one from the last lookup will do.
    pub(super) async fn connect(&self, mut lookup: Lookup, reached: impl Fn(Step)) -> io::Result<Dialed> {
        let guess = async {
            sleep(NEXT_ADDRESS_AFTER).await;
            let addresses = lock(&self.0).addresses.clone();
            first_to_answer(addresses).await
        };
        let addresses = tokio::select! {
            found = &mut lookup => found.map_err(|error| named(NO_ADDRESS, &error))?,
            Ok((tcp, address)) = guess => {
                let is_correction = std::mem::take(&mut lock(&self.0).is_correction);
                let has_moved = tokio::spawn(self.clone().renew(lookup, address, is_correction)).fuse();
                return Ok(Dialed { tcp, address, unanswered: Some(self.clone()), has_moved });
            }
        };
        reached(Step::Tcp);
        *lock(&self.0) = Found { addresses: addresses.clone(), is_correction: false };
        let opened = first_to_answer(addresses).await;
        let (tcp, address) = opened.map_err(|error| named("tcp connect error", &error))?;
        Ok(Dialed { tcp, address, unanswered: Some(self.clone()), has_moved: Fuse::terminated() })
    }

    /// Lets `lookup` finish. Returns whether the connection to `guess` must end.
    async fn renew(self, lookup: Lookup, guess: SocketAddr, must_stay: bool) -> bool {
        let Ok(addresses) = lookup.await else { return false };
        let is_correction = !must_stay && !addresses.contains(&guess);
        *lock(&self.0) = Found { addresses, is_correction };
        is_correction
    }
}

fn named(step: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{step}: {error}"))
}

/// Connects to the first of `addresses` that answers.
async fn first_to_answer(addresses: Vec<SocketAddr>) -> io::Result<(TcpStream, SocketAddr)> {
    let (mut tried, mut last) = (FuturesUnordered::new(), io::Error::other("the name has no address"));
    let mut addresses = addresses.into_iter();
    let connect = |address| async move {
        let tcp = TcpStream::connect(address).await?;
        tcp.set_nodelay(true)?;
        Ok((tcp, address))
    };
    loop {
        tried.extend(addresses.next().map(connect));
        match timeout(NEXT_ADDRESS_AFTER, tried.next()).await {
            Ok(Some(Ok(opened))) => return Ok(opened),
            Ok(Some(Err(error))) => last = error,
            Ok(None) => return Err(last),
            Err(_) => {}
        }
    }
}

/// A connection to one address of a name. If it ends without an answer, the client forgets that address.
pub(super) struct Dialed {
    tcp: TcpStream,
    address: SocketAddr,
    /// `None` once something has arrived.
    unanswered: Option<LastLookup>,
    /// The lookup that was too slow for this connection.
    has_moved: Fuse<JoinHandle<bool>>,
}

impl Drop for Dialed {
    fn drop(&mut self) {
        if let Some(last) = &self.unanswered {
            lock(&last.0).addresses.retain(|address| *address != self.address);
        }
    }
}

impl AsyncRead for Dialed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.has_moved.is_terminated()
            && matches!(self.has_moved.poll_unpin(context), Poll::Ready(Ok(true)))
        {
            let why = format!("connection closed: the name no longer leads to {}", self.address);
            return Poll::Ready(Err(io::Error::other(why)));
        }
        let before = into.filled().len();
        let read = ready!(Pin::new(&mut self.tcp).poll_read(context, into));
        if into.filled().len() > before {
            self.unanswered = None;
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for Dialed {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.tcp.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests;
