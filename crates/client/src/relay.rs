//! Raw calls to single gateways, for a program that relays the calls of another client.
//!
//! A relay has the TLS settings and the access tokens of a client. It checks no answer: that is left
//! to whoever made the call. Unlike a client, it needs no gateway to be up.

use crate::error::ClientError;
use crate::gateways::{
    Addresses, Clock, Credentials, Dialer, Follower, Gateway, Known, Trust, keeps_tls, needs_token,
};
use crate::link::{NO_ANSWER, described};
use bytes::{Buf, BufMut, Bytes};
use futures_util::stream::{self, BoxStream, StreamExt};
use quorate_api::Cause;
use quorate_proof::TrustRoot;
use std::error::Error;
use std::sync::Arc;
use tokio::sync::watch;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{GrpcMethod, Request, Status};

/// The largest answer of a gateway.
pub const MAX_ANSWER_BYTES: usize = quorate_api::MAX_MESSAGE_BYTES;
/// The name of the gRPC service.
pub const SERVICE: &str = "quorate.v1.Ledger";
/// The largest answer with handovers that a relay decodes.
const MAX_HANDOVERS_BYTES: usize = 4 * 1024 * 1024;
/// How much of a gateway's error message is kept.
const MAX_MESSAGE_CHARS: usize = 1_000;

/// The addresses of the gateways that the genesis of `trust` lists.
pub fn gateways_of(trust: &TrustRoot) -> Vec<String> {
    trust.genesis().members.iter().map(|member| member.api.clone()).filter(|api| !api.is_empty()).collect()
}

/// Checks addresses that the user has not named, for a client that was given certificates. Some may be
/// plain, as they are while a ledger adds TLS node by node.
///
/// # Errors
/// If all are plain.
pub fn refuse_only_plain(addresses: &[String]) -> Result<(), ClientError> {
    match !addresses.is_empty() && addresses.iter().all(|address| address.starts_with("http://")) {
        true => Err(ClientError::OnlyPlain),
        false => Ok(()),
    }
}

/// What the calls to all gateways of a ledger share. Create it with [`crate::Builder::relay`].
#[derive(Debug)]
pub struct Relay {
    pub(crate) endpoints: Vec<String>,
    pub(crate) dialer: Arc<Dialer>,
    pub(crate) credentials: Credentials,
    pub(crate) trust: Arc<Trust>,
    /// See [`crate::Builder::follow_members`].
    pub(crate) follows: Option<bool>,
    /// Whether the genesis is from the caller, and not from a gateway.
    pub(crate) is_own_genesis: bool,
}

impl Relay {
    /// The addresses that the builder was given, or else those in the genesis.
    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// Follows the members as a client does, until the result is dropped.
    ///
    /// # Errors
    /// As for [`Relay::route`].
    ///
    /// # Panics
    /// If this is called outside of a Tokio runtime.
    pub fn follow(&self) -> Result<Following, ClientError> {
        Ok(Following(self.follow_from(self.given()?)))
    }

    /// Whether the builder's settings allow a further gateway at `address`: see
    /// [`crate::Builder::follow_members`].
    pub fn may_add(&self, address: &str) -> bool {
        let tls = self.dialer.tls();
        let given = Vec::from_iter(self.endpoints.iter().map(|one| tls.url(one)));
        self.follows != Some(false) && keeps_tls(&given, &tls.url(address))
    }

    pub(crate) fn given(&self) -> Result<Vec<Gateway>, ClientError> {
        self.endpoints.iter().map(|one| Gateway::new(one, &self.dialer, &self.credentials)).collect()
    }

    pub(crate) fn follow_from(&self, given: Vec<Gateway>) -> watch::Receiver<Known> {
        if self.follows == Some(false) {
            return Known::fixed(given);
        }
        let urls = given.iter().map(|gateway| gateway.url.clone()).collect();
        let founders =
            self.trust().genesis().members.iter().map(|one| (one.name.clone(), one.api.clone())).collect();
        let follower = Follower {
            addresses: Addresses::new(urls, founders, self.is_own_genesis, self.follows == Some(true)).into(),
            trust: self.trust.clone(),
            dialer: self.dialer.clone(),
            credentials: self.credentials.clone(),
        };
        follower.start(given)
    }

    /// The genesis, and the members that [`Relay::learn`] has proven.
    pub fn trust(&self) -> Arc<TrustRoot> {
        self.trust.root()
    }

    /// A new connection to the gateway at `address`. It opens with the first call.
    ///
    /// # Errors
    /// If the address is malformed, or needs TLS and no certificate is trusted.
    ///
    /// # Panics
    /// If this is called outside of a Tokio runtime.
    pub fn route(&self, address: &str) -> Result<Route, ClientError> {
        Gateway::new(address, &self.dialer, &self.credentials).map(Route)
    }

    /// Asks a gateway to prove the members of the epochs up to `epoch`. Without a valid proof,
    /// nothing changes.
    pub async fn learn(&self, route: &Route, epoch: u64) {
        self.trust.learn(&mut route.0.api().max_decoding_message_size(MAX_HANDOVERS_BYTES), epoch).await;
    }

    /// Dates access tokens by the clocks that gateways report, in Unix milliseconds, within the
    /// same limits as a client does.
    pub fn follow_clocks(&self, clocks: impl Iterator<Item = u64>) {
        if let Ok(clock) = Clock::measure(clocks, self.trust().members().quorums().strong()) {
            self.credentials.set_clock_ahead(clock.ahead_ms);
        }
    }
}

/// What a relay has learned about the members. Create it with [`Relay::follow`].
#[derive(Debug)]
pub struct Following(watch::Receiver<Known>);

impl Following {
    /// The addresses to which a client would send reads and writes now.
    pub fn gateways(&self) -> Vec<String> {
        self.0.borrow().gateways.iter().map(|gateway| gateway.url.clone()).collect()
    }

    /// The name and the proven address of each member. `None` while no change since the genesis is
    /// proven. The address is empty for a member that still has the one in the genesis.
    pub fn members(&self) -> Option<Vec<(String, String)>> {
        self.0.borrow().proven.clone()
    }
}

/// A connection to one gateway, which clones share. Calls have no time limit; drop one to end it.
#[derive(Clone, Debug)]
pub struct Route(Gateway);

impl Route {
    /// The gateway's address, with its scheme.
    pub fn url(&self) -> &str {
        &self.0.url
    }

    /// Calls `method`, such as `GetStatus`, with an encoded request, and returns the encoded answer.
    ///
    /// # Errors
    /// If the call fails, or the answer has more than `most_bytes`. The status has only a code, a
    /// [`Cause`] and a short message. A failure of the connection has the code `UNAVAILABLE`.
    pub async fn ask(
        &self,
        method: &'static str,
        request: Bytes,
        most_bytes: usize,
    ) -> Result<Bytes, Status> {
        let (answer, mut rest) = self.open(method, request, most_bytes).await?;
        match rest.message().await.map_err(|status| bare(self.url(), &status))? {
            None => Ok(answer),
            Some(_) => Err(Status::internal("the gateway has answered twice")),
        }
    }

    /// Like [`Route::ask`], for a method with many answers. Returns once the first is there.
    ///
    /// # Errors
    /// As for [`Route::ask`].
    pub async fn stream(
        &self,
        method: &'static str,
        request: Bytes,
        most_bytes: usize,
    ) -> Result<BoxStream<'static, Result<Bytes, Status>>, Status> {
        let (first, rest) = self.open(method, request, most_bytes).await?;
        let url = self.url().to_owned();
        let rest = rest.map(move |answer| answer.map_err(|status| bare(&url, &status)));
        Ok(stream::iter([Ok(first)]).chain(rest).boxed())
    }

    /// Repeats the call with an access token if the ledger turns out to have become private.
    async fn open(
        &self,
        method: &'static str,
        request: Bytes,
        most_bytes: usize,
    ) -> Result<(Bytes, tonic::Streaming<Bytes>), Status> {
        let path = format!("/{SERVICE}/{method}");
        loop {
            let had_token = self.0.credentials.are_sent();
            let call = async {
                let path = path.parse().map_err(|_| Status::unimplemented("there is no such method"))?;
                let mut grpc = self.0.raw_api().max_decoding_message_size(most_bytes);
                grpc.ready().await?;
                let mut request = Request::new(request.clone());
                request.extensions_mut().insert(GrpcMethod::new(SERVICE, method));
                // A call with one answer is the same on the wire as a stream of one.
                let mut answers = grpc.server_streaming(request, path, Encoded).await?.into_inner();
                let first = answers.message().await?;
                Ok((
                    first.ok_or_else(|| Status::unavailable(format!("the call ended with {NO_ANSWER}")))?,
                    answers,
                ))
            };
            match call.await {
                Err(status) if !had_token && needs_token(&status) && self.0.credentials.send() => {}
                answer => return answer.map_err(|status| bare(&self.0.url, &status)),
            }
        }
    }
}

/// `status` without the headers that the gateway at `url` has added. Of its details, only the cause stays.
fn bare(url: &str, status: &Status) -> Status {
    let code = if status.source().is_some() { tonic::Code::Unavailable } else { status.code() };
    let short = |text: &str| String::from_iter(text.chars().take(MAX_MESSAGE_CHARS));
    match Cause::of(status) {
        Some(cause) => cause.into_status(code, short(status.message())),
        None => Status::new(code, short(&described(url, status))),
    }
}

/// A gRPC codec that leaves messages encoded.
#[derive(Clone, Copy, Debug)]
pub struct Encoded;

impl Codec for Encoded {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
