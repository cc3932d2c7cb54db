//! Finds out why a gateway closes a new connection.
//!
//! A gateway that refuses the client's certificate, or a client without TLS, sends a TLS alert and
//! closes the connection. The client is already sending its request by then, and the HTTP library
//! reports whatever it meets first: the alert, a broken pipe, or a cancelled request. So the client
//! looks at the first bytes itself.

use super::opening::Open;
use crate::link::USES_TLS;
use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::rustls;

/// How the record of a TLS alert begins. The first frame of HTTP/2 is too short to begin so.
const ALERT: [u8; 2] = [21, 3];

/// The TLS error with which the latest new connection to a gateway ended. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct Refusal(Arc<Mutex<Option<String>>>);

impl Refusal {
    pub(super) fn get(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, why: Option<String>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = why;
    }

    /// Records that a connection ended with `error` before the gateway had answered.
    pub(super) fn failed(&self, error: &(dyn Error + 'static)) {
        let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        self.set(inner.and_then(|inner| inner.downcast_ref::<rustls::Error>()).map(ToString::to_string));
    }
}

/// A connection that reports the gateway's first bytes to a [`Refusal`].
pub(super) struct FirstBytes<I> {
    io: I,
    /// `None` once something has arrived.
    refusal: Option<Refusal>,
    _open: Open,
}

impl<I: AsyncRead + Unpin> FirstBytes<I> {
    pub(super) fn new(io: I, refusal: Refusal, open: Open) -> Self {
        Self { io, refusal: Some(refusal), _open: open }
    }

    /// If a write has failed, reads what the gateway sent before it closed the connection.
    fn after_write<T>(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if self.refusal.is_some() && matches!(written, Poll::Ready(Err(_))) {
            let _ = Pin::new(self).poll_read(context, &mut ReadBuf::new(&mut [0; ALERT.len()]));
        }
        written
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for FirstBytes<I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        let read = ready!(Pin::new(&mut self.io).poll_read(context, into));
        match (self.refusal.take(), &read) {
            (None, _) => {}
            (Some(refusal), Err(error)) => refusal.failed(error),
            (Some(refusal), Ok(())) => {
                refusal.set(into.filled()[before..].starts_with(&ALERT).then(|| USES_TLS.to_owned()));
            }
        }
        Poll::Ready(read)
    }
}

impl<I: AsyncRead + AsyncWrite + Unpin> AsyncWrite for FirstBytes<I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write(context, bytes);
        self.after_write(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write_vectored(context, slices);
        self.after_write(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.io).poll_flush(context);
        self.after_write(context, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
