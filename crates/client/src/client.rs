//! The client: signs transactions, submits them, and reads the ledger.

mod access;
mod blocked;
mod contract;
mod download;
mod names;
mod raises;
mod reads;
mod reports;
mod session_pool;
mod state;
mod submissions;

pub use access::governance;
pub use access::{
    Access, AccessProposal, AccessSettings, ChangeProposal, ClientKey, ClientRights, Evidence, Membership,
    Newest, OperatorKey,
};
pub use contract::{Contract, QueryAnswer};
pub use download::{Leaves, StateDownload};
pub use session_pool::SessionPool;

use crate::checks::{check_application, check_operations};
use crate::error::{ClientError, TRANSACTION};
use crate::gateways::Pool;
use crate::lease::Lines;
use crate::link::NO_ANSWER;
use crate::read::{Followers, ReadBatcher};
use crate::session::Session;
use crate::submit::Submitter;
use quorate_crypto::{Ed25519Signer, Signer, transaction_id};
use quorate_proof::TrustRoot;
use quorate_types::{
    LedgerTime, Number, Operations, PublicKey, SessionId, Signature, SignedTransaction, Transaction,
    operation,
};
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
    key: Option<Ed25519Signer>,
    session: Arc<Session>,
    submitter: Arc<Submitter>,
    /// Caches which transaction numbers the ledger accepts in this session.
    window_answer: Arc<tokio::sync::Mutex<Option<blocked::Answer>>>,
    current_reads: Arc<ReadBatcher>,
    followers: Arc<Followers>,
    pub(crate) lock_lines: Arc<Lines>,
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
        pool: Pool,
        key: Option<Ed25519Signer>,
        session: Session,
        timeout: Duration,
        valid_for: Duration,
    ) -> Self {
        let pool = Arc::new(pool);
        Self {
            key,
            session: Arc::new(session),
            submitter: Arc::new(Submitter::start(&pool)),
            window_answer: Arc::default(),
            current_reads: Arc::new(ReadBatcher::new(pool.clone())),
            followers: Followers::new(pool.clone()),
            lock_lines: Arc::default(),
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
        let late = |_| ClientError::Unreachable(format!("there was {NO_ANSWER} within {timeout:?}"));
        tokio::time::timeout(timeout, read).await.map_err(late)?
    }

    /// Returns a client that shares the connections of this one, but signs with `key` and takes
    /// transaction numbers from `session`.
    #[must_use]
    pub fn signing_as(&self, key: Ed25519Signer, session: Session) -> Self {
        Self {
            key: Some(key),
            session: Arc::new(session),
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

    /// Signs `operations` as a transaction for the `kv` application, using the session's next
    /// number. If the session is kept in a file, this method also saves the transaction next to
    /// that file.
    ///
    /// A transaction that is never sent blocks its session 1,024 numbers later. If this client has submitted a
    /// later one, it then begins a new session. To sign for other senders, use a [`SessionPool`].
    ///
    /// # Errors
    /// If the client has no signing key, the session file cannot be written, or the transaction or
    /// one of its operations exceeds a limit of the ledger. The error names the limit.
    pub fn sign(&self, operations: &Operations) -> Result<SignedTransaction, ClientError> {
        self.sign_payload(operation::APP, self.payload_of(operations)?)
    }

    /// Validates `operations`, and encodes them as a transaction payload.
    pub(crate) fn payload_of(&self, operations: &Operations) -> Result<Vec<u8>, ClientError> {
        check_operations(operations, self.trust().genesis().parameters.max_transaction_bytes as usize)?;
        Ok(operations.to_payload())
    }

    /// How many bytes of operations fit into one transaction.
    pub(crate) fn payload_room(&self) -> usize {
        self.room_after(operation::APP, Operations::default().to_payload())
    }

    /// How many more bytes fit into a transaction for `app` that has `payload`.
    fn room_after(&self, app: &str, payload: Vec<u8>) -> usize {
        let sender = PublicKey([0; 32]);
        let empty = self.transaction(app, payload, (SessionId::ZERO, Number::ZERO), sender);
        let most = self.trust().genesis().parameters.max_transaction_bytes as usize;
        most.saturating_sub(empty.signed_len() + Signature::LEN)
    }

    /// The time from which a new transaction is valid.
    pub(crate) fn signing_time(&self) -> LedgerTime {
        LedgerTime(self.pool.clock.signing_ms())
    }

    /// Like [`Client::sign`], but signs an arbitrary `payload` for the application `app`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::sign`].
    pub fn sign_payload(&self, app: &str, payload: Vec<u8>) -> Result<SignedTransaction, ClientError> {
        let (mut draft, key) = self.draft(app, payload)?;
        (draft.session, draft.number) = self.session.take()?;
        if self.submitter.has_skipped(draft.nonce(), self.trust().genesis().parameters.session_window) {
            tracing::info!("an unused number blocks the session: the client begins a new session");
            self.session.renew(draft.session)?;
            (draft.session, draft.number) = self.session.take()?;
        }
        let signed = sign(draft, key);
        self.submitter.take(signed.transaction.nonce());
        if self.session.pending().is_some() {
            self.session.keep(transaction_id(&signed.transaction), &signed)?;
        }
        Ok(signed)
    }

    /// A transaction that lacks only its session and number, and the key that is to sign it. All checks come
    /// before a number is taken: an unused number eventually blocks its session.
    fn draft(&self, app: &str, payload: Vec<u8>) -> Result<(Transaction, &Ed25519Signer), ClientError> {
        let key = self.key.as_ref().ok_or(ClientError::NoKey)?;
        check_application(app)?;
        let most = self.trust().genesis().parameters.max_transaction_bytes;
        let draft = self.transaction(app, payload, (SessionId::ZERO, Number::ZERO), key.public_key());
        if !draft.within_limits(most) {
            let size = draft.signed_len() + 64;
            return Err(ClientError::TooLarge { what: TRANSACTION, size, most: most as usize });
        }
        Ok((draft, key))
    }

    /// Signs a transaction without operations. Its only effect is to use up `number`.
    fn sign_empty(&self, session: SessionId, number: Number) -> Result<SignedTransaction, ClientError> {
        let key = self.key.as_ref().ok_or(ClientError::NoKey)?;
        let payload = Operations::default().to_payload();
        Ok(sign(self.transaction(operation::APP, payload, (session, number), key.public_key()), key))
    }

    fn transaction(
        &self,
        app: &str,
        payload: Vec<u8>,
        (session, number): (SessionId, Number),
        sender: PublicKey,
    ) -> Transaction {
        let valid_for = u64::try_from(self.valid_for.as_millis()).unwrap_or(u64::MAX);
        Transaction {
            ledger: self.trust().ledger(),
            sender,
            session,
            number,
            valid_until: LedgerTime(self.pool.clock.signing_ms().saturating_add(valid_for)),
            app: app.to_owned(),
            payload,
        }
    }

    /// Whether this client has the signing key of `sender`.
    fn signs_for(&self, sender: &PublicKey) -> bool {
        self.key.as_ref().is_some_and(|key| key.public_key() == *sender)
    }
}

fn sign(transaction: Transaction, key: &Ed25519Signer) -> SignedTransaction {
    let signature = key.sign(&transaction.signed_bytes());
    SignedTransaction { transaction, signature }
}
