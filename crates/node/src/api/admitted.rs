//! Closes a TLS connection once the node would refuse the client's certificate. TLS itself checks a
//! certificate only in the handshake, and a connection can stay open for months.

use crate::api::chain::Chain;
use crate::api::tls_setup::Served;
use futures_util::future::BoxFuture;
use quorate_system::wall_ms;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;

/// How often a connection looks at the wall clock, which can jump.
const CLOCK_CHECK: Duration = Duration::from_secs(10);
/// A certificate is valid throughout the second in which it expires.
const LAST_SECOND_MS: u64 = 1_000;

/// Resolves with the reason when the node no longer accepts `presented`, the certificates of a
/// client. `served` has last seen the settings under which the handshake ran.
pub(crate) async fn refused(
    presented: Vec<CertificateDer<'static>>,
    mut served: watch::Receiver<Served>,
) -> String {
    let mut ends_ms =
        Chain::of(&presented).map_or(u64::MAX, |chain| chain.expires_ms().saturating_add(LAST_SECOND_MS));
    loop {
        let left = Duration::from_millis(ends_ms.saturating_sub(wall_ms()));
        let has_changed = tokio::select! {
            Ok(()) = served.changed() => true,
            () = tokio::time::sleep(left.min(CLOCK_CHECK)) => false,
        };
        let has_ended = wall_ms() >= ends_ms;
        if !has_changed && !has_ended {
            continue;
        }
        let verifier = served.borrow_and_update().clients.clone();
        if let Some((verifier, (own, issuers))) = verifier.zip(presented.split_first())
            && let Err(error) = verifier.verify_client_cert(own, issuers, UnixTime::now())
        {
            return error.to_string();
        }
        if has_ended {
            // The certificate that has expired was not needed. Another one can expire later.
            let each = presented.chunks(1).filter_map(Chain::of);
            let ends = each.map(|one| one.expires_ms().saturating_add(LAST_SECOND_MS));
            ends_ms = ends.filter(|later| *later > ends_ms).min().unwrap_or(u64::MAX);
        }
    }
}

/// A connection on which every read and write fails once its client is refused.
pub(crate) struct Admitted<I> {
    io: I,
    /// Resolves when the client is refused. `None` afterwards.
    refusal: Option<BoxFuture<'static, ()>>,
}

impl<I> Admitted<I> {
    pub(crate) fn until(io: I, refusal: impl Future<Output = ()> + Send + 'static) -> Self {
        Self { io, refusal: Some(Box::pin(refusal)) }
    }

    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        self.refusal.take_if(|refusal| refusal.as_mut().poll(context).is_ready());
        if self.refusal.is_some() { Ok(()) } else { Err(io::ErrorKind::ConnectionAborted.into()) }
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for Admitted<I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(context)?;
        Pin::new(&mut self.io).poll_read(context, into)
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for Admitted<I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(context)?;
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(context)?;
        Pin::new(&mut self.io).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(context)?;
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(context)?;
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
