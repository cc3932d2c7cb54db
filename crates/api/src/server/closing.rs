//! Ends a connection so that its last answer arrives, whichever side stops sending first.

use super::Stream;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

/// The server discards at most so much of a request that it has answered, and only for so long.
pub(super) const DISCARD_BYTES: usize = 64 << 20;
pub(super) const DISCARD_TIME: Duration = Duration::from_secs(10);
/// How long a connection that one side has closed may be silent, once the answer has begun.
const SILENCE: Duration = Duration::from_secs(2);
/// The same before the answer, which may wait for a block.
const ANSWER_TIME: Duration = Duration::from_secs(15);

/// How long a call of HTTP/1 goes on after its client has stopped sending. Such a client may be reading, or may be
/// gone, and TCP does not tell which. Each request of HTTP/1 has this among its extensions.
#[derive(Clone, Debug, Default)]
pub struct Grace(Arc<Mutex<Option<Duration>>>);

impl Grace {
    /// Ends this call as soon as its client stops sending. For a call that would do harm without its client.
    pub fn waive(&self) {
        *self.time() = Some(Duration::ZERO);
    }

    pub(super) fn begin_call(&self) {
        *self.time() = Some(ANSWER_TIME);
    }

    /// `None` unless the connection has carried a request of HTTP/1.
    fn time(&self) -> MutexGuard<'_, Option<Duration>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What has come from the client, and hyper has not read yet.
#[derive(Clone, Copy)]
enum Ahead {
    Nothing,
    Byte(u8),
    /// The end of the client's side. The server has written nothing since this time.
    End(Instant),
}

pub(super) struct Closing {
    io: Box<dyn Stream>,
    grace: Grace,
    ahead: Ahead,
    /// Whether something was written since the last flush.
    has_written: bool,
    timer: Option<Pin<Box<Sleep>>>,
    /// Once the server's side is closed: when the discarding ends, when the last bytes came, and how many in all.
    discarding: Option<(Instant, Instant, usize)>,
}

impl Closing {
    pub(super) fn new(io: Box<dyn Stream>, grace: Grace) -> Self {
        Self { io, grace, ahead: Ahead::Nothing, has_written: false, timer: None, discarding: None }
    }

    fn poll_time(&mut self, context: &mut Context<'_>, time: Instant) -> Poll<()> {
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(time)));
        timer.as_mut().reset(time);
        timer.as_mut().poll(context)
    }

    /// Fails once the client counts as gone. With `half_close`, hyper does not read while a call is under way, so
    /// it would never notice. But it flushes whenever its task runs.
    fn watch_client(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let has_written = std::mem::take(&mut self.has_written);
        let grace = self.grace.time().as_mut().map(|time| {
            *time = if has_written { SILENCE.min(*time) } else { *time };
            *time
        });
        let Some(grace) = grace else { return Ok(()) };
        // hyper may wait for what is held here, or may want it now that its answer is out.
        let mut wakes = has_written;
        if matches!(self.ahead, Ahead::Nothing) {
            let mut byte = [0];
            let mut into = ReadBuf::new(&mut byte);
            self.ahead = match Pin::new(&mut self.io).poll_read(context, &mut into) {
                Poll::Pending => return Ok(()),
                // TLS reports an end that it has not announced as this error.
                Poll::Ready(Err(error)) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
                Poll::Ready(_) => {
                    into.filled().first().map_or(Ahead::End(Instant::now()), |byte| Ahead::Byte(*byte))
                }
            };
            wakes = true;
        }
        if wakes {
            context.waker().wake_by_ref();
        }
        let Ahead::End(since) = self.ahead else { return Ok(()) };
        let since = if has_written { Instant::now() } else { since };
        self.ahead = Ahead::End(since);
        match self.poll_time(context, since + grace) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionAborted.into()),
            Poll::Pending => Ok(()),
        }
    }
}

impl AsyncRead for Closing {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.ahead {
            Ahead::Nothing => return Pin::new(&mut self.io).poll_read(context, into),
            Ahead::Byte(byte) if into.remaining() > 0 => {
                into.put_slice(&[byte]);
                self.ahead = Ahead::Nothing;
                // Without what follows it, a body would arrive byte by byte. The next read meets any failure again.
                if into.remaining() > 0 {
                    let _ = Pin::new(&mut self.io).poll_read(context, into);
                }
            }
            Ahead::Byte(_) | Ahead::End(_) => {}
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Closing {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.has_written = true;
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.has_written = true;
        Pin::new(&mut self.io).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.discarding.is_some() {
            return Poll::Ready(Ok(()));
        }
        ready!(Pin::new(&mut self.io).poll_flush(context))?;
        Poll::Ready(self.watch_client(context))
    }

    /// Closes the server's side, and discards what the client still sends. A socket that is closed with unread bytes
    /// resets the connection, and a client that is still sending then never sees its answer.
    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.discarding.is_none() {
            ready!(Pin::new(&mut self.io).poll_shutdown(context))?;
        }
        let now = Instant::now();
        let (end, mut last, mut bytes) = self.discarding.unwrap_or((now + DISCARD_TIME, now, 0));
        let mut space = [0; 16 * 1_024];
        while bytes < DISCARD_BYTES && now < end {
            let mut into = ReadBuf::new(&mut space);
            match Pin::new(&mut self.io).poll_read(context, &mut into) {
                Poll::Ready(Ok(())) if !into.filled().is_empty() => {
                    (last, bytes) = (now, bytes + into.filled().len())
                }
                Poll::Ready(_) => break,
                Poll::Pending => {
                    self.discarding = Some((end, last, bytes));
                    return self.poll_time(context, end.min(last + SILENCE)).map(Ok);
                }
            }
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::{Limits, serve};
    use axum::extract::Request;
    use axum::routing::get;
    use std::future::pending;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::task::JoinHandle;
    use tokio::time::sleep;

    async fn send(request: &str) -> (DuplexStream, JoinHandle<()>) {
        let waives = |request: Request| {
            request.extensions().get::<Grace>().unwrap().waive();
            pending::<()>()
        };
        let routes = axum::Router::new()
            .route("/slow", get(|| sleep(ANSWER_TIME / 2)))
            .route("/never", get(pending::<()>))
            .route("/waives", get(waives));
        let (mut client, server) = duplex(1 << 16);
        client.write_all(request.as_bytes()).await.unwrap();
        (client, tokio::spawn(serve(Box::new(server), routes, Limits::MODEST, Box::pin(pending()))))
    }

    const LONG: &str = "POST / HTTP/1.1\r\nContent-Length: 1000000000\r\n\r\n";

    #[tokio::test(start_paused = true)]
    async fn an_early_answer_waits_for_a_client_that_sends_first() {
        let (mut client, _) = send(LONG).await;
        client.write_all(&vec![0; 5_000_000]).await.unwrap();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        assert!(answer.contains(" 404 "), "{answer}");
    }

    #[tokio::test]
    async fn a_byte_that_was_read_ahead_comes_with_those_after_it() {
        let ((mut client, server), grace) = (duplex(64), Grace::default());
        grace.begin_call();
        let (mut closing, mut read) = (Closing::new(Box::new(server), grace), [0; 8]);
        client.write_all(b"abc").await.unwrap();
        closing.flush().await.unwrap();
        let count = closing.read(&mut read).await.unwrap();
        assert_eq!(&read[..count], b"abc");
    }

    #[tokio::test(start_paused = true)]
    async fn discarding_has_limits_of_bytes_time_and_silence() {
        let (mut flood, _) = send(LONG).await;
        assert!(flood.write_all(&vec![0; DISCARD_BYTES + (1 << 20)]).await.is_err());
        let ((mut trickle, _), begun) = (send(LONG).await, Instant::now());
        while trickle.write_all(b"a").await.is_ok() {
            assert!(begun.elapsed() <= DISCARD_TIME + SILENCE);
            sleep(SILENCE / 2).await;
        }
        let ((_silent, served), begun) = (send(LONG).await, Instant::now());
        served.await.unwrap();
        assert_eq!(begun.elapsed().as_secs(), SILENCE.as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_has_stopped_sending_gets_its_answers_but_no_endless_wait() {
        let slow = "GET /slow HTTP/1.1\r\n\r\n";
        for (request, answers, time) in [
            (slow, 1, ANSWER_TIME / 2),
            (&slow.repeat(2), 2, ANSWER_TIME),
            ("GET /never HTTP/1.1\r\n\r\n", 0, ANSWER_TIME),
            ("GET /waives HTTP/1.1\r\n\r\n", 0, Duration::ZERO),
        ] {
            let ((mut client, _), begun, mut answer) = (send(request).await, Instant::now(), String::new());
            client.shutdown().await.unwrap();
            client.read_to_string(&mut answer).await.unwrap();
            assert_eq!(
                (answer.matches(" 200 ").count(), begun.elapsed().as_secs()),
                (answers, time.as_secs())
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_arrives_during_another_is_answered() {
        let (mut client, _) = send("GET /slow HTTP/1.1\r\n\r\n").await;
        sleep(SILENCE).await;
        client.write_all(b"GET /slow HTTP/1.1\r\nConnection: close\r\n\r\n").await.unwrap();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        assert_eq!(answer.matches(" 200 ").count(), 2);
    }
}
