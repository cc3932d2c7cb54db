//! Reads the rest of a request of HTTP/2 that the server has answered early, such as with 401.
//!
//! Otherwise HTTP/2 resets the request's stream, and some clients, curl 7.88 among them, then drop the answer.

use super::closing::{DISCARD_BYTES, DISCARD_TIME, Grace};
use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::header::CONTENT_TYPE;
use axum::http::{Request, Version};
use http_body::{Body as HttpBody, Frame, SizeHint};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use tonic::codegen::{Service, StdError};

/// Serves these routes.
#[derive(Clone)]
pub(super) struct ReadingOn(pub(super) Router, pub(super) Grace);

impl<B: HttpBody<Data = Bytes, Error: Into<StdError>> + Send + 'static> Service<Request<B>> for ReadingOn {
    type Response = <Router as Service<Request<Body>>>::Response;
    type Error = <Router as Service<Request<Body>>>::Error;
    type Future = <Router as Service<Request<Body>>>::Future;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        if request.version() != Version::HTTP_2 {
            self.1.begin_call();
            request.extensions_mut().insert(self.1.clone());
            return self.0.call(request);
        }
        // A stream of gRPC need never end, and its clients expect the reset.
        let kind = request.headers().get(CONTENT_TYPE);
        let is_grpc = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
        match is_grpc && request.body().size_hint().upper().is_none() {
            true => self.0.call(request),
            false => self.0.call(request.map(|body| ReadOn(Body::new(body)))),
        }
    }
}

/// A body that is read to its end even if it is dropped.
struct ReadOn(Body);

impl HttpBody for ReadOn {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.0).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

impl Drop for ReadOn {
    fn drop(&mut self) {
        let Some(runtime) = tokio::runtime::Handle::try_current().ok().filter(|_| !self.0.is_end_stream())
        else {
            return;
        };
        let mut rest = std::mem::take(&mut self.0);
        let read = async move {
            let mut bytes = 0;
            while bytes < DISCARD_BYTES
                && let Some(Ok(frame)) = poll_fn(|context| Pin::new(&mut rest).poll_frame(context)).await
            {
                bytes += frame.data_ref().map_or(0, Bytes::len);
            }
        };
        runtime.spawn(async { tokio::time::timeout(DISCARD_TIME, read).await });
    }
}

#[cfg(test)]
mod tests {
    use crate::server::{Limits, serve};
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    const PING: u8 = 6;

    fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
        [&[0, 0, u8::try_from(payload.len()).unwrap(), kind, flags, 0, 0, 0, stream], payload].concat()
    }

    #[tokio::test(start_paused = true)]
    async fn an_early_answer_does_not_reset_a_request() {
        let (mut client, server) = duplex(1 << 16);
        tokio::spawn(serve(
            Box::new(server),
            axum::Router::new(),
            Limits::MODEST,
            Box::pin(std::future::pending()),
        ));
        // POST /, of a length that is not announced.
        let request = frame(HEADERS, 4, 1, &[0x83, 0x86, 0x84]);
        client
            .write_all(&[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &frame(4, 0, 0, &[])[..], &request].concat())
            .await
            .unwrap();
        loop {
            let mut head = [0; 9];
            client.read_exact(&mut head).await.unwrap();
            client.read_exact(&mut vec![0; head[2].into()]).await.unwrap();
            match head[3] {
                HEADERS => {
                    // The paused clock moves only once the server has nothing left to do.
                    tokio::time::sleep(super::DISCARD_TIME / 2).await;
                    client
                        .write_all(&[frame(0, 1, 1, b"{}"), frame(PING, 0, 0, &[0; 8])].concat())
                        .await
                        .unwrap();
                }
                PING => return,
                kind => assert_ne!(kind, RESET),
            }
        }
    }
}
