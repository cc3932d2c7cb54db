//! The client: signs transactions, submits them, and reads the ledger.

mod access;
mod authors;
mod blocked;
mod contract;
mod download;
mod fences;
mod names;
mod raises;
mod readers;
mod reads;
mod reports;
mod sealing;
mod session_pool;
mod signing;
mod state;
mod submissions;

pub use access::governance;
pub use access::{
    Access, AccessSettings, ChangeProposal, ClientKey, ClientRights, Evidence, Membership, Newest,
    OperatorKey,
};
pub use authors::{Authors, Written};
pub use contract::{Contract, QueryAnswer};
pub use download::{Leaves, StateDownload};
pub use readers::{NoReader, ReaderFault};
pub use sealing::Recipient;
pub use session_pool::SessionPool;

use crate::error::ClientError;
use crate::failures::{Failures, GatewayError};
use crate::gateways::{Credentials, Pool};
use crate::lease::Lines;
use crate::link::NO_ANSWER;
use crate::read::{Followers, Groups, ReadBatcher, WatchFreshness};
use crate::session::Session;
use crate::signing::QueuedKey;
use crate::submit::Submitter;
use quorate_crypto::Ed25519Signer;
use quorate_custody::SigningKey;
use quorate_proof::TrustRoot;
use quorate_types::Operation;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The upper bound on timeouts. The client clamps longer ones, such as [`Duration::MAX`], to this
/// value.
const MAX_TIMEOUT: Duration = Duration::from_secs(30 * 365 * 86_400);

/// The deadline of a call that begins now and may take up to `timeout`.
fn deadline_after(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(MAX_TIMEOUT)
}

/// A connection to one ledger through several gateways. Clones are cheap and share the connections.
///
/// Create a client with [`Client::builder`]. All methods take `&self`, so tasks can share a client.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) pool: Arc<Pool>,
    key: Option<QueuedKey>,
    /// The tokens of `key`, which make it the sender of a query.
    own_tokens: Credentials,
    session: Arc<Session>,
    spare_numbers: Arc<signing::SpareNumbers>,
    submitter: Arc<Submitter>,
    /// Caches which transaction numbers the ledger accepts in this session.
    window_answer: Arc<tokio::sync::Mutex<Option<blocked::Answer>>>,
    current_reads: Arc<ReadBatcher>,
    followers: Arc<Followers>,
    pub(crate) watch_groups: Arc<Groups>,
    pub(crate) freshness: Arc<WatchFreshness>,
    known_readers: Arc<readers::KnownReaders>,
    pub(crate) lock_lines: Arc<Lines>,
    /// See [`Client::fenced`].
    pub(crate) guards: Arc<[Operation]>,
    on_unknown: Option<submissions::OnUnknown>,
    /// How long a call waits for the outcome of a transaction, or for the answers of a quorum.
    timeout: Duration,
    /// The overall time limit for a read that needs no quorum. Only [`Client::with_timeout`] sets
    /// this limit. `None` means that the read as a whole has no limit. Even then, each single
    /// request to a gateway has a time limit.
    read_timeout: Option<Duration>,
    /// How long a transaction stays valid after it is signed.
    valid_for: Duration,
}

impl Client {
    pub(crate) fn new(
        mut pool: Pool,
        key: Option<QueuedKey>,
        session: Session,
        timeout: Duration,
        valid_for: Duration,
    ) -> Self {
        pool.patience = timeout;
        let pool = Arc::new(pool);
        Self {
            own_tokens: Credentials::new(key.as_ref(), pool.root().ledger(), true),
            key,
            session: Arc::new(session),
            spare_numbers: Arc::default(),
            submitter: Arc::new(Submitter::start(&pool)),
            window_answer: Arc::default(),
            current_reads: Arc::new(ReadBatcher::new(pool.clone())),
            followers: Followers::new(pool.clone()),
            watch_groups: Arc::default(),
            freshness: Arc::default(),
            known_readers: Arc::default(),
            lock_lines: Arc::default(),
            guards: Arc::default(),
            on_unknown: None,
            pool,
            timeout,
            read_timeout: None,
            valid_for,
        }
    }

    /// Returns a clone of this client whose calls take at most `timeout`. The clone shares the
    /// connections, key and session. Use this method to limit a single call:
    ///
    /// ```no_run
    /// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
    /// # use std::time::Duration;
    /// let mode = client.with_timeout(Duration::from_millis(500)).kv().value("mode").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// On timeout, a write returns [`crate::Outcome::Unknown`] and a read returns an error. Streams
    /// of blocks and changes have no timeout.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, read_timeout: Some(timeout), ..self.clone() }
    }

    /// A clone for a stream, which may wait for any time.
    pub(crate) fn without_read_timeout(&self) -> Self {
        Self { read_timeout: None, timeout: self.pool.patience, ..self.clone() }
    }

    /// When a call that begins now must end.
    pub(crate) fn deadline(&self) -> Instant {
        deadline_after(self.timeout)
    }

    /// Awaits `read`, and fails if it exceeds the timeout set by [`Client::with_timeout`].
    pub(crate) async fn in_time<T>(
        &self,
        read: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let Some(timeout) = self.read_timeout else { return read.await };
        let late = |_| {
            let silent = |url: String| Failures::of(&url, GatewayError::silent(NO_ANSWER));
            let all: Failures = self.gateways().into_iter().map(silent).collect();
            ClientError::Unreachable(all.worded(|_| format!("there was {NO_ANSWER} within {timeout:?}")))
        };
        tokio::time::timeout(timeout, read).await.map_err(late)?
    }

    /// Returns a client that shares the connections of this one, but signs with `key` and takes
    /// transaction numbers from `session`.
    #[must_use]
    pub fn signing_as(&self, key: Ed25519Signer, session: Session) -> Self {
        self.signing_with(key, session)
    }

    /// Like [`Client::signing_as`], for a key that may be outside the process.
    #[must_use]
    pub fn signing_with(&self, key: impl Into<SigningKey>, session: Session) -> Self {
        let key = Some(QueuedKey::new(key));
        Self {
            own_tokens: Credentials::new(key.as_ref(), self.trust().ledger(), true),
            key,
            session: Arc::new(session),
            spare_numbers: Arc::default(),
            window_answer: Arc::default(),
            lock_lines: Arc::default(),
            ..self.clone()
        }
    }

    /// Returns the trust root against which the client checks answers. The trust root holds the
    /// genesis and the memberships that the client has learned so far.
    pub fn trust(&self) -> Arc<TrustRoot> {
        self.pool.root()
    }

    /// The session that gives this client's transactions their numbers.
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// The addresses of the gateways, in the order in which they were passed to the builder.
    pub fn endpoints(&self) -> impl Iterator<Item = &str> {
        self.pool.given.iter().map(String::as_str)
    }

    /// The addresses to which reads and writes go now. They begin as [`Client::endpoints`], and change
    /// with the members: see [`crate::Builder::follow_members`].
    pub fn gateways(&self) -> Vec<String> {
        self.pool.gateways().iter().map(|gateway| gateway.url.clone()).collect()
    }

    /// How far the gateways' clocks are ahead of the local clock, in milliseconds. Returns 0 if the
    /// difference is at most a minute.
    pub fn clock_ahead_ms(&self) -> i64 {
        self.pool.clock.ahead_ms
    }

    /// Dates new transactions and access tokens as if the local clock were `millis` later, by at most
    /// ten minutes either way. This replaces the offset that the client has measured when it connected,
    /// which is too coarse for a [`crate::Builder::valid_for`] of seconds, and grows stale in a program
    /// that runs for long. [`Client::status`] has the gateways' clocks.
    pub fn set_clock_ahead_ms(&self, millis: i64) {
        let millis = self.pool.clock.set_signing_ahead(millis);
        for gateway in self.pool.gateways().iter() {
            gateway.credentials.set_clock_ahead(millis);
        }
    }

    /// The current Unix time in milliseconds. Lying gateways cannot shift this time, so use it for
    /// decisions that they must not influence (N11, X2).
    pub(crate) fn now_ms(&self) -> u64 {
        self.pool.clock.trusted_ms()
    }
}
