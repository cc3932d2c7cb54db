//! Counts the bytes of an answer while they arrive.
//!
//! Other clients decide how large a block, a page or a value is, so no fixed deadline suits every
//! link. The client instead waits for as long as the answer keeps arriving.

use super::auth::Credentials;
use super::first_bytes::Refusal;
use crate::link::{described, explained};
use http_body_util::BodyExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::codegen::{BoxFuture, Service};
use tonic::transport::Channel;

/// An answer that arrives more slowly than this has stalled. The rate is low because many calls may
/// share a slow link. A faulty gateway can easily stay above it, so a caller must also ask other
/// gateways while it waits.
const MIN_BYTES_PER_SECOND: u64 = 8 * 1024;
/// An answer may be queued behind other answers from the same gateway. It may stall for this many
/// periods if the others keep arriving.
const MAX_QUEUED_PERIODS: u32 = 15;

/// How many bytes must arrive within `period`.
fn least_bytes(period: Duration) -> u64 {
    period.as_secs().max(1).saturating_mul(MIN_BYTES_PER_SECOND)
}

/// Counts the received bytes of one call. Clones share the count.
#[derive(Clone, Debug, Default)]
pub(crate) struct Meter {
    own: Arc<AtomicU64>,
    /// The bytes of this meter and all its siblings.
    total: Arc<AtomicU64>,
}

impl Meter {
    /// A meter for another call to the same gateway.
    pub(super) fn sibling(&self) -> Self {
        Self { own: Arc::default(), total: self.total.clone() }
    }

    fn add(&self, bytes: usize) {
        for count in [&self.own, &self.total] {
            count.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    /// Whether enough bytes have arrived for a wait of `period`. Resets the count, so that an early
    /// burst does not excuse a later silence.
    pub(crate) fn has_flowed(&self, period: Duration) -> bool {
        self.own.swap(0, Ordering::Relaxed) >= least_bytes(period)
    }

    /// Awaits `answer`, whose bytes this meter counts. Returns `None` after a `period` in which too
    /// few bytes arrive.
    pub(super) async fn while_flowing<F: Future>(&self, period: Duration, answer: F) -> Option<F::Output> {
        let (mut answer, mut queued) = (std::pin::pin!(answer), 0);
        loop {
            let before = self.total.load(Ordering::Relaxed);
            if let Ok(answer) = tokio::time::timeout(period, &mut answer).await {
                return Some(answer);
            }
            if !self.has_flowed(period) {
                queued += 1;
                let total = self.total.load(Ordering::Relaxed) - before;
                if total < least_bytes(period) || queued > MAX_QUEUED_PERIODS {
                    return None;
                }
            }
        }
    }
}

/// A connection that adds the bytes of its answers to a meter, if it has one, and an access token to
/// the requests that need one. Its errors say why the connection failed.
#[derive(Clone, Debug)]
pub(crate) struct Metered {
    pub(super) channel: Channel,
    pub(super) meter: Option<Meter>,
    pub(super) url: String,
    pub(super) refusal: Refusal,
    pub(super) credentials: Credentials,
}

/// Turns the error of a connection to `url` into a status whose message names the cause.
fn failure(url: &str, refusal: &Refusal, error: tonic::transport::Error) -> Status {
    let plain = Status::from_error(Box::new(error));
    if let Some(why) = refusal.get() {
        return Status::unavailable(explained(url, why));
    }
    let mut status = Status::new(plain.code(), described(url, &plain));
    status.set_source(Arc::new(plain));
    status
}

impl Service<Request<Body>> for Metered {
    type Response = Response<Body>;
    type Error = Status;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(context).map_err(|error| failure(&self.url, &self.refusal, error))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        // A query has the token of its sender, who may share the connections of another key.
        let has_own = request.headers().contains_key(AUTHORIZATION);
        let token = self.credentials.token_for(request.uri().path()).filter(|_| !has_own);
        // Only the channel that was polled is ready.
        let (spare, url, refusal) = (self.channel.clone(), self.url.clone(), self.refusal.clone());
        let mut ready = std::mem::replace(&mut self.channel, spare);
        let response = async move {
            if let Some(token) = token {
                let token =
                    token.await.map_err(|error| Status::unavailable(format!("no access token: {error}")))?;
                let token = HeaderValue::from_bytes(token.as_bytes()).expect("hex digits and dots");
                request.headers_mut().insert(AUTHORIZATION, token);
            }
            ready.call(request).await.map_err(|error| failure(&url, &refusal, error))
        };
        let Some(meter) = self.meter.clone() else { return Box::pin(response) };
        let counted = |body: Body| {
            Body::new(body.map_frame(move |frame| {
                meter.add(frame.data_ref().map_or(0, |data| data.len()));
                frame
            }))
        };
        Box::pin(async move { Ok(response.await?.map(counted)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;

    #[tokio::test]
    async fn an_answer_waits_behind_others_but_not_for_ever() {
        let (meter, period) = (Meter::default(), Duration::from_millis(5));
        // Never answers, but lets another answer arrive whenever it is polled.
        let (other, mut polls) = (meter.sibling(), 0);
        let queued = std::future::poll_fn(|_| {
            other.add(1 << 20);
            polls += 1;
            Poll::<()>::Pending
        });
        assert_eq!(meter.while_flowing(period, queued).await, None);
        assert!(polls > MAX_QUEUED_PERIODS);
        assert_eq!(meter.while_flowing(period, pending::<()>()).await, None);
    }
}
