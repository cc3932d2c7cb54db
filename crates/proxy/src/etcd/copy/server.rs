//! A client of one server: connects, logs in, and repeats calls that fail for a moment.

use std::cell::RefCell;
use std::error::Error as _;
use std::time::Duration;

use futures_util::{TryStreamExt, stream};
use prost::Message;
use quorate_api::{EndpointError, Tls, causes};
use quorate_types::coord::{LeaseId, Revision};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use super::{Error, Fault, Side};
use crate::etcd::{moving, pb};

/// Once a server has answered, a call outlasts an election or a restart of this length.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The longest answer. A reader whose page is longer asks for a smaller one.
const MAX_ANSWER_BYTES: usize = 64 << 20;
/// Lets a page cross a long link in one round trip.
const WINDOW_BYTES: u32 = 8 << 20;

/// How to reach a server.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Access {
    /// `HOST:PORT`, `http://HOST:PORT`, `https://HOST:PORT` or `unix:PATH`.
    pub address: String,
    /// The certificates to trust, in PEM. With them, `HOST:PORT` means `https`.
    pub trusted: Option<Vec<u8>>,
    /// The client's certificate and private key, in PEM.
    pub identity: Option<Vec<u8>>,
    /// A user's name and password.
    pub login: Option<(String, String)>,
}

#[derive(Clone, PartialEq, Message)]
struct Credentials {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    password: String,
}

#[derive(Clone, PartialEq, Message)]
struct Token {
    #[prost(string, tag = "2")]
    token: String,
}

/// A connection to an etcd or a proxy.
pub struct Server {
    side: Side,
    has_tls: bool,
    has_identity: bool,
    channel: Channel,
    login: Option<Credentials>,
    token: RefCell<Option<AsciiMetadataValue>>,
    /// How long a call may take.
    patience: Duration,
    /// Until the server has answered, a failure is more likely a mistake than an outage.
    has_answered: bool,
    pub(super) cluster_id: u64,
    /// Only a proxy has them.
    pub(super) limits: Option<moving::Limits>,
}

impl Server {
    /// Connects and logs in. `timeout` limits the wait for each of the first answers.
    ///
    /// # Errors
    /// If that fails, or if the target is a proxy that is too old.
    pub async fn connect(side: Side, access: Access, timeout: Duration) -> Result<Self, Error> {
        let endpoint = endpoint(&access).map_err(|(fault, why)| Error::Server(side, fault, why))?;
        let mut server = Self {
            side,
            has_tls: endpoint.uri().scheme_str() == Some("https"),
            has_identity: access.identity.is_some(),
            channel: endpoint
                .initial_stream_window_size(WINDOW_BYTES)
                .initial_connection_window_size(2 * WINDOW_BYTES)
                .connect_lazy(),
            login: access.login.map(|(name, password)| Credentials { name, password }),
            token: RefCell::default(),
            patience: timeout,
            has_answered: false,
            cluster_id: 0,
            limits: None,
        };
        Box::pin(server.greet()).await?;
        Ok(server)
    }

    async fn greet(&mut self) -> Result<(), Error> {
        self.log_in(self.deadline()).await.map_err(|status| self.error(&status))?;
        self.cluster_id = self.header().await?.cluster_id;
        (self.has_answered, self.patience) = (true, self.patience.max(PATIENCE));
        self.limits = match self.call(moving::LIMITS, &()).await {
            Err(Error::Server(Side::Target, Fault::Unsupported, text)) if text.starts_with("quorate:") => {
                return Err(Error::OldProxy);
            }
            Err(error) if error.is(Fault::Unsupported) => None,
            limits => Some(limits?),
        };
        Ok(())
    }

    /// Whether the server has taken a password, or was offered a certificate.
    pub(super) fn is_guarded(&self) -> bool {
        self.has_identity || self.token.borrow().is_some()
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.patience.min(Duration::from_secs(u32::MAX.into()))
    }

    async fn log_in(&self, deadline: Instant) -> Result<(), Status> {
        let Some(login) = &self.login else { return Ok(()) };
        self.token.take();
        match self.attempt("/etcdserverpb.Auth/Authenticate", vec![login.clone()], deadline).await {
            Ok(answers) => {
                *self.token.borrow_mut() = answers.first().and_then(|Token { token }| token.parse().ok())
            }
            Err(status) if status.message().ends_with("authentication is not enabled") => {}
            Err(status) => return Err(status),
        }
        Ok(())
    }

    /// On the wire, a plain call is a stream of one request and one answer.
    async fn attempt<Q, A>(
        &self,
        path: &'static str,
        requests: Vec<Q>,
        deadline: Instant,
    ) -> Result<Vec<A>, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let (count, mut request) = (requests.len(), Request::new(stream::iter(requests)));
        if let Some(token) = self.token.borrow().clone() {
            request.metadata_mut().insert("token", token);
        }
        let exchange = async {
            let mut grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER_BYTES);
            grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
            let answers =
                grpc.streaming(request, PathAndQuery::from_static(path), ProstCodec::<Q, A>::default());
            let (mut answers, mut all) = (answers.await?.into_inner(), Vec::new());
            // Reading to the end spares the server a reset of the stream.
            while let Some(answer) = answers.try_next().await?.filter(|_| all.len() < count) {
                all.push(answer);
            }
            if all.len() < count { Err(Status::unavailable("the answer is incomplete")) } else { Ok(all) }
        };
        let silent = |_| Status::deadline_exceeded(format!("no answer within {:?}", self.patience));
        timeout_at(deadline, exchange).await.map_err(silent)?
    }

    /// Returns one answer for each request. Each attempt asks for the `requests` anew, and the server
    /// may execute several attempts.
    pub(super) async fn call_all<Q, A>(
        &self,
        path: &'static str,
        requests: &mut dyn FnMut() -> Vec<Q>,
    ) -> Result<Vec<A>, Error>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let deadline = self.deadline();
        loop {
            let mut status = match self.attempt(path, requests(), deadline).await {
                Ok(answers) => return Ok(answers),
                Err(status) => status,
            };
            let may_retry = self.has_answered && Instant::now() + 2 * RETRY_PAUSE < deadline;
            if may_retry && self.login.is_some() && needs_login(&status) {
                match self.log_in(deadline).await {
                    Ok(()) => status = Status::unavailable(status.message()),
                    Err(refusal) => status = refusal,
                }
            }
            if !may_retry || !may_pass(&status) {
                return Err(self.error(&status));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    pub(super) async fn call<Q, A>(&self, path: &'static str, request: &Q) -> Result<A, Error>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        Ok(self.call_all(path, &mut || vec![request.clone()]).await?.swap_remove(0))
    }

    pub(super) async fn range(&self, request: &pb::RangeRequest) -> Result<pb::RangeResponse, Error> {
        self.call("/etcdserverpb.KV/Range", request).await
    }

    pub(super) async fn txn(&self, request: &pb::TxnRequest) -> Result<(), Error> {
        self.call("/etcdserverpb.KV/Txn", request).await
    }

    async fn header(&self) -> Result<pb::ResponseHeader, Error> {
        let request = pb::RangeRequest { key: vec![0], count_only: true, ..Default::default() };
        Ok(self.range(&request).await?.header.unwrap_or_default())
    }

    /// The current revision. After this call, the member that answers has all earlier writes.
    pub(super) async fn revision(&self) -> Result<Revision, Error> {
        Ok(self.header().await?.revision)
    }

    /// How many keys there are, and at which revision.
    pub(super) async fn count(&self) -> Result<(u64, Revision), Error> {
        let all =
            pb::RangeRequest { key: vec![0], range_end: vec![0], count_only: true, ..Default::default() };
        let answer = self.range(&all).await?;
        Ok((answer.count.cast_unsigned(), answer.header.unwrap_or_default().revision))
    }

    pub(super) async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        let answer: pb::LeaseLeasesResponse = self.call("/etcdserverpb.Lease/LeaseLeases", &()).await?;
        Ok(answer.leases.iter().map(|lease| lease.id).collect())
    }

    /// The error for an answer that no correct server gives.
    pub(super) fn nonsense(&self, what: &str) -> Error {
        Error::Server(self.side, Fault::Refused, what.to_owned())
    }

    fn error(&self, status: &Status) -> Error {
        let text = status.source().map_or_else(|| status.message().to_owned(), causes);
        let text = text.replace("transport error: ", "").replacen("tcp connect error: tcp", "tcp", 1);
        let says = |words: &[&str]| words.iter().any(|word| text.contains(word));
        let fault = match status.code() {
            _ if status.source().is_some() => match self.has_tls {
                _ if self.has_answered || says(&["connect error", "dns error", "os error 2)"]) => {
                    Fault::Unreachable
                }
                true if says(&["invalid peer certificate"]) => Fault::Untrusted,
                // A server ends the connection in many ways, and its TLS alert is often lost.
                true if !says(&["corrupt message", "handshake eof"]) => Fault::Identity,
                _ => Fault::Scheme,
            },
            _ if needs_login(status) || says(&["authentication failed"]) => Fault::Login,
            _ if says(&["too large", "larger than max", "one request may read"]) => Fault::TooLarge,
            _ if says(&["has been compacted"]) => Fault::Compacted,
            Code::PermissionDenied => Fault::Denied,
            Code::Unimplemented => Fault::Unsupported,
            Code::Unavailable | Code::DeadlineExceeded => Fault::Unreachable,
            _ => Fault::Refused,
        };
        Error::Server(self.side, fault, text)
    }
}

fn needs_login(status: &Status) -> bool {
    let endings = ["user name is empty", "revision of auth store is old", "invalid auth token"];
    status.code() == Code::Unauthenticated || endings.iter().any(|end| status.message().ends_with(end))
}

/// Whether the same call may succeed a little later. A member that has just restarted can lack a revision.
fn may_pass(status: &Status) -> bool {
    status.source().is_some()
        || matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled)
        || ["too many requests", "is a future revision"].iter().any(|end| status.message().ends_with(end))
}

fn endpoint(access: &Access) -> Result<Endpoint, (Fault, String)> {
    let malformed = |why: &str| (Fault::Address, why.to_owned());
    let forms = "expected HOST:PORT, http://HOST:PORT, https://HOST:PORT or unix:PATH";
    let address = access.address.trim();
    let has_files = access.trusted.is_some() || access.identity.is_some();
    if has_files && (address.starts_with("http://") || address.starts_with("unix:")) {
        return Err(malformed("certificates are given, but the address does not begin with https://"));
    }
    if address.starts_with("unix:") {
        return Endpoint::from_shared(address.to_owned()).map_err(|_| malformed(forms));
    }
    let (scheme, host) =
        address.split_once("://").unwrap_or((if has_files { "https" } else { "http" }, address));
    let host = host.trim_end_matches('/');
    if host.contains('@') {
        return Err(malformed("it must not contain a user or a password, which others could see"));
    }
    if host.contains(',') {
        return Err(malformed("name only one member"));
    }
    if host.contains('/') || host.rsplit_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_err()) {
        return Err(malformed(forms));
    }
    // As `known`, the file may also hold the server's own certificate, as for etcd's `--auto-tls`.
    let tls = Tls { trusted: None, known: access.trusted.clone(), identity: access.identity.clone() };
    match quorate_api::endpoint(&format!("{scheme}://{host}"), &tls) {
        Ok((_, endpoint)) => Ok(endpoint),
        Err(EndpointError::Malformed(_)) => Err(malformed(forms)),
        Err(EndpointError::NothingTrusted(_)) => Err((Fault::Untrusted, "no authority is named".to_owned())),
        Err(error) => Err((Fault::Files, error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_address_is_refused_without_being_repeated() {
        let of = |address: &str| endpoint(&Access { address: address.into(), ..Access::default() });
        for address in ["a:1", " http://a:1/ ", "[::1]:1", "unix:/a", "unix:///a"] {
            assert!(of(address).is_ok(), "{address}");
        }
        for address in ["", "a", "a:65536", "ftp://a:1", "a:1/v3", "a:1,b:1", "http://root:secret@a:1"] {
            let (fault, why) = of(address).unwrap_err();
            assert!(fault == Fault::Address && !why.contains("secret"), "{address}: {why}");
        }
        assert_eq!(of("https://a:1").unwrap_err().0, Fault::Untrusted);
    }
}
