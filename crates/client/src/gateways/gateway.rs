//! One gateway: its connection, and how many invalid answers it has sent.

use super::auth::{Api, Credentials};
use super::connector::{Connector, Dialer, Io};
use super::first_bytes::Refusal;
use super::lookup::LastLookup;
use super::meter::{Meter, Metered};
use super::opening::{Opening, Step};
use crate::error::ClientError;
use crate::failures::{Failures, GatewayError};
use crate::link::{NO_ANSWER, explained};
use quorate_api::v1::ledger_client::LedgerClient;
use quorate_api::{MAX_MESSAGE_BYTES, endpoint};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};

/// The interval between keep-alive pings. The client also closes a connection if a ping goes
/// unanswered for this long.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// How many calls may wait for the outcomes of transactions at one gateway at the same time. Each
/// waiting call holds one permit of a semaphore. A gateway, or a load balancer before it, serves only so
/// many calls on one connection, and any further one would stall until another finishes.
const WAITING_PLACES: usize = 150;
/// How long a call may hold its permit while it waits for a transaction's outcome. The call that
/// takes the last free permit may hold it for only `SHORT_TURN`, because other calls may now be
/// queuing for a permit.
const TURN: Duration = Duration::from_secs(2);
const SHORT_TURN: Duration = Duration::from_millis(200);
/// How long the client waits before retrying a request whose connection broke.
const RECONNECT_DELAY: Duration = Duration::from_millis(400);

/// Whether a request failed because an open connection broke, in which case a retry may succeed.
/// Returns `false` if the connection never opened. A retry would then be useless, because the
/// gateway is not listening or its machine is off.
fn connection_broke(status: &tonic::Status) -> bool {
    use std::error::Error;
    use std::io::ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable, TimedOut};
    let could_not_open = |error: &(dyn Error + 'static)| {
        error.downcast_ref::<std::io::Error>().is_some_and(|error| {
            matches!(error.kind(), ConnectionRefused | HostUnreachable | NetworkUnreachable | TimedOut)
        })
    };
    let mut cause = status.source();
    let has_cause = cause.is_some();
    while let Some(error) = cause {
        if could_not_open(error) {
            return false;
        }
        cause = error.source();
    }
    has_cause
}

/// Whether a gateway refuses a request because the ledger is private.
pub(crate) fn needs_token(status: &tonic::Status) -> bool {
    status.code() == tonic::Code::Unauthenticated
}

/// One of the connections to a gateway. It opens on first use.
#[derive(Clone, Debug)]
struct Connection {
    channel: Channel,
    opening: Arc<Opening<Box<dyn Io>>>,
}

/// One gateway. Clones share the connections and the count of invalid answers.
#[derive(Clone, Debug)]
pub(crate) struct Gateway {
    pub(crate) url: String,
    /// The connection for short-lived calls.
    main: Connection,
    /// The connection for calls that wait for a transaction's outcome.
    waiting: Connection,
    /// The connection for streams of blocks.
    streams: Connection,
    places: Arc<Semaphore>,
    /// Each call whose answer can be large gets a sibling of this meter.
    downloads: Meter,
    pub(crate) credentials: Credentials,
    invalid_answers: Arc<AtomicU32>,
    refusal: Refusal,
}

impl Gateway {
    /// A gateway at `address`. The connection opens with the first request.
    pub(crate) fn new(
        address: &str,
        dialer: &Arc<Dialer>,
        credentials: &Credentials,
    ) -> Result<Self, ClientError> {
        let (url, endpoint) = endpoint(address, &dialer.tls())?;
        let (gateway, refusal) = (endpoint.uri().clone(), Refusal::default());
        // The connector ignores the address of this endpoint. It sets up TLS itself, which `tonic`
        // would do a second time for an `https` address.
        let endpoint = Endpoint::from_static("http://gateway")
            .origin(gateway.clone())
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .keep_alive_while_idle(true)
            // Each current read cancels its call to the slowest member. h2 counts the late answers as errors,
            // and would close a healthy connection after 1,024 of them.
            .http2_max_local_error_reset_streams(None);
        let last = LastLookup::default();
        let connection = |is_main| {
            let opening = Opening::new(&dialer.reach, is_main);
            let (gateway, dialer, refusal) = (gateway.clone(), dialer.clone(), refusal.clone());
            let connector =
                Connector { gateway, dialer, refusal, opening: opening.clone(), last: last.clone() };
            Connection { channel: endpoint.connect_with_connector_lazy(connector), opening }
        };
        Ok(Self {
            url,
            main: connection(true),
            waiting: connection(false),
            streams: connection(false),
            places: Arc::new(Semaphore::new(WAITING_PLACES)),
            downloads: Meter::default(),
            credentials: credentials.clone(),
            invalid_answers: Arc::default(),
            refusal,
        })
    }

    /// Says why the latest attempt to connect failed, if TLS was the cause.
    pub(crate) fn tls_problem(&self) -> Option<Failures> {
        let why = self.refusal.get()?;
        Some(Failures::of(&self.url, GatewayError::of_link(explained(&self.url, why))))
    }

    /// The error for a call that has got no answer, `within` a time if that is given. Names the step that the
    /// connection has yet to finish, if it is opening.
    pub(crate) fn silence(&self, within: Option<Duration>) -> GatewayError {
        let late =
            || within.map_or_else(|| NO_ANSWER.to_owned(), |time| format!("{NO_ANSWER} within {time:?}"));
        GatewayError::of_link(self.main.opening.step().map_or_else(late, Step::unfinished))
    }

    /// The API for short-lived calls.
    pub(crate) fn api(&self) -> Api {
        self.api_on(&self.main, None)
    }

    /// The API for streams of blocks. `meter` counts the bytes that arrive.
    pub(crate) fn stream_api(&self, meter: &Meter) -> Api {
        self.api_on(&self.streams, Some(meter))
    }

    /// The API for messages that stay encoded.
    pub(crate) fn raw_api(&self) -> Grpc<Metered> {
        Grpc::new(self.metered(&self.main, None))
    }

    fn metered(&self, connection: &Connection, meter: Option<&Meter>) -> Metered {
        Metered {
            channel: connection.channel.clone(),
            meter: meter.cloned(),
            url: self.url.clone(),
            refusal: self.refusal.clone(),
            credentials: self.credentials.clone(),
        }
    }

    fn api_on(&self, connection: &Connection, meter: Option<&Meter>) -> Api {
        LedgerClient::new(self.metered(connection, meter))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Acquires the permit that a call needs in order to wait for a transaction's outcome at this
    /// gateway. If all permits are taken, waits until one is released.
    pub(crate) async fn waiting_place(&self) -> Place<'_> {
        let permit = self.places.acquire().await.expect("the semaphore must stay open");
        Place { _permit: permit, is_last: self.places.available_permits() == 0 }
    }

    /// Counts an answer that did not verify.
    pub(crate) fn record_invalid_answer(&self) {
        tracing::warn!(gateway = self.url, "the gateway sent an answer that does not verify");
        self.invalid_answers.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn invalid_answers(&self) -> u32 {
        self.invalid_answers.load(Ordering::Relaxed)
    }

    /// Sends a request. Returns `None` if no answer comes in time. If the gateway demands an access
    /// token, repeats the request once with a token. Gateways start to demand tokens when operators
    /// make the ledger private.
    pub(crate) async fn call<T, F>(
        &self,
        limit: Limit,
        request: impl Fn(Api) -> F,
    ) -> Option<Result<T, tonic::Status>>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        self.call_on(&self.main, limit, request).await
    }

    /// Like [`Gateway::call`], for a call that waits for a transaction's outcome. The caller must
    /// hold a permit from [`Gateway::waiting_place`].
    pub(crate) async fn call_waiting<T, F>(
        &self,
        limit: Limit,
        request: impl Fn(Api) -> F,
    ) -> Option<Result<T, tonic::Status>>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        self.call_on(&self.waiting, limit, request).await
    }

    async fn call_on<T, F>(
        &self,
        connection: &Connection,
        limit: Limit,
        request: impl Fn(Api) -> F,
    ) -> Option<Result<T, tonic::Status>>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        loop {
            let had_token = self.credentials.are_sent();
            let meter = matches!(limit, Limit::Stall(_)).then(|| self.downloads.sibling());
            let mut call = std::pin::pin!(request(self.api_on(connection, meter.as_ref())));
            let answer = match (connection.opening.before_limit(limit.time(), &mut call).await, meter) {
                (Some(answer), _) => Some(answer),
                (None, None) => tokio::time::timeout(limit.time(), call).await.ok(),
                (None, Some(meter)) => meter.while_flowing(limit.time(), call).await,
            };
            match answer {
                Some(Err(status)) if !had_token && needs_token(&status) && self.credentials.send() => {}
                answer => return answer,
            }
        }
    }

    /// Sends a request, and repeats it once if the connection breaks. The retry is needed because
    /// nodes close all connections at the end of an epoch.
    pub(crate) async fn ask<T, F>(
        &self,
        limit: impl Into<Limit>,
        request: impl Fn(Api) -> F,
    ) -> Result<T, GatewayError>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let (limit, mut attempts_left) = (limit.into(), 2);
        loop {
            attempts_left -= 1;
            match self.call(limit, &request).await {
                Some(Ok(answer)) => return Ok(answer.into_inner()),
                Some(Err(status)) if attempts_left > 0 && connection_broke(&status) => {
                    tokio::time::sleep(RECONNECT_DELAY).await;
                }
                Some(Err(status)) => return Err(GatewayError::of_status(&self.url, &status)),
                None => return Err(self.silence(Some(limit.time()))),
            }
        }
    }
}

/// How long a call may take. If too few gateways are connected, the time begins when its connection is open.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Limit {
    /// The whole answer must arrive within this time.
    Whole(Duration),
    /// The answer may stall for this time. A faulty gateway can draw such a call out, so the caller
    /// must ask other gateways meanwhile.
    Stall(Duration),
}

impl Limit {
    fn time(self) -> Duration {
        let (Self::Whole(time) | Self::Stall(time)) = self;
        time
    }
}

impl From<Duration> for Limit {
    fn from(time: Duration) -> Self {
        Self::Whole(time)
    }
}

/// A permit that lets one call wait at a gateway for a transaction's outcome. Dropping this value
/// releases the permit.
#[derive(Debug)]
pub(crate) struct Place<'a> {
    _permit: SemaphorePermit<'a>,
    is_last: bool,
}

impl Place<'_> {
    /// How long the call may hold the permit.
    pub(crate) fn turn(&self) -> Duration {
        if self.is_last { SHORT_TURN } else { TURN }
    }
}

#[cfg(test)]
mod tests;
