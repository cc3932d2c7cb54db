//! Ends a connection whose gateway's certificate is revoked. TLS itself checks a certificate only in the handshake,
//! and a connection can stay open for months.

use futures_util::future::BoxFuture;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::rustls;

/// A connection on which reading fails after the revocation. HTTP/2 always reads, and then closes it.
pub(super) struct Revocable<I> {
    io: I,
    /// `None` once it has resolved.
    revocation: Option<BoxFuture<'static, rustls::Error>>,
}

impl<I> Revocable<I> {
    pub(super) fn until(io: I, revocation: BoxFuture<'static, rustls::Error>) -> Self {
        Self { io, revocation: Some(revocation) }
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for Revocable<I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.revocation.as_mut().map(|revocation| revocation.as_mut().poll(context)) {
            Some(Poll::Pending) => Pin::new(&mut self.io).poll_read(context, into),
            Some(Poll::Ready(error)) => {
                self.revocation = None;
                Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, error)))
            }
            None => Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into())),
        }
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for Revocable<I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
