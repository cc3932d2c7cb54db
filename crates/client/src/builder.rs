//! Configuring and connecting a client.

use crate::client::Client;
use crate::error::ClientError;
use crate::failures::{Failures, GatewayError};
use crate::gateways::{Api, Credentials, Dialer, Gateway, HANDSHAKE_TIMEOUT, Handshake, Known, Pool, Trust};
use crate::read::{Freshness, read_keys};
use crate::relay::{Relay, gateways_of, refuse_only_plain};
use crate::session::{Session, SessionError, Warn};
use crate::signing::{LastFailure, QueuedKey};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use quorate_api::{Authorities, EndpointError, Tls, TlsFiles, identity, v1};
use quorate_crypto::Ed25519Signer;
use quorate_crypto::discretion::file_name;
use quorate_custody::SigningKey;
use quorate_proof::{TrustRoot, genesis_file};
use quorate_types::{Epoch, LedgerId, RegistryMode, StateKey};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_VALIDITY: Duration = Duration::from_secs(60);
/// How long a node may take to send a READY. A node that waits to join first connects to the members, and asks them.
const READY_TIMEOUT: Duration = Duration::from_secs(12);
/// How long a node may take to say which ledger it runs.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a gateway may take to send the genesis, which can be as large as 16 MiB.
const GENESIS_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a new client looks for members that have joined. After that it goes on in the background.
const MEMBERS_WAIT: Duration = Duration::from_millis(500);

/// The configuration of a client. Create it with [`Client::builder`], and finish with
/// [`Builder::connect`].
#[derive(Clone, Debug, Default)]
pub struct Builder {
    endpoints: Vec<String>,
    tls: Tls,
    tls_files: TlsFiles,
    trust: Option<TrustRoot>,
    trusted_hash: Option<LedgerId>,
    key: Option<SigningKey>,
    key_failure: LastFailure,
    sessions: Option<PathBuf>,
    session_warning: Option<SessionWarning>,
    omits_copies: bool,
    follows: Option<bool>,
    timeout: Option<Duration>,
    valid_for: Option<Duration>,
}

/// The function that the client calls if it cannot use a session file.
#[derive(Clone)]
struct SessionWarning(Warn);

impl fmt::Debug for SessionWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SessionWarning")
    }
}

impl Client {
    /// Returns a builder for a client. Every client needs either the genesis or the genesis hash.
    /// To sign transactions, a client also needs a key.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), quorate_client::ClientError> {
    /// use quorate_client::Client;
    /// let client = Client::builder()
    ///     .endpoints(["10.0.0.1:7238", "10.0.0.2:7238", "10.0.0.3:7238"])
    ///     .genesis_file("genesis.toml")?
    ///     .key_file("client.pem")?
    ///     .connect()
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn builder() -> Builder {
        Builder::default()
    }
}

impl Builder {
    /// Adds gateways: `HOST:PORT`, `http://HOST:PORT` or `https://HOST:PORT`. If none is added, the
    /// client uses the addresses in the genesis. See [`Builder::follow_members`] for those that it learns.
    /// A string may have several addresses between commas, as `QUORATE_ENDPOINTS` does.
    #[must_use]
    pub fn endpoints<I: IntoIterator<Item = S>, S: Into<String>>(mut self, endpoints: I) -> Self {
        for list in endpoints {
            self.endpoints.extend(list.into().split(',').map(|address| address.trim().to_owned()));
        }
        self
    }

    /// With `false`, the client connects only to the addresses that it was given. With `true`, it uses
    /// all present members, at the addresses that the ledger proves.
    ///
    /// By default, the given addresses decide. If they are those of all members, or of the genesis, the
    /// client follows the members. If they are those of some members, the others only help to prove a
    /// read current, until a given one leaves or moves. If none is a member's, as with a load balancer,
    /// the client uses no other. A client with any `https://` address never learns a plain one.
    #[must_use]
    pub fn follow_members(mut self, follows: bool) -> Self {
        self.follows = Some(follows);
        self
    }

    /// Sets the PEM-encoded certificate authorities to trust, and their revocation lists. An endpoint
    /// without a scheme then means `https://`, as it does with any other certificate. TLS keeps the
    /// traffic private, but is not needed to trust the answers: with or without TLS, the client
    /// verifies their proofs against the genesis.
    #[must_use]
    pub fn tls_trust(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.tls.trusted = Some(pem.into());
        self.tls_files.trusted = None;
        self
    }

    /// Like [`Builder::tls_trust`], but reads the certificates from the PEM file at `path`. The
    /// client reads the file again for each new connection, and closes an open one within 10 s after the
    /// file has revoked its gateway. While the file is missing or unusable, the client keeps what it has.
    ///
    /// # Errors
    /// If the file cannot be read, has no certificate, or has a revocation list that cannot be honoured.
    pub fn tls_trust_file(mut self, path: impl AsRef<Path>) -> Result<Self, ClientError> {
        self.tls.trusted =
            Some(certificate_file(&[path.as_ref()], |file| Authorities::parse(file).map(drop))?);
        self.tls_files.trusted = Some(absolute(path.as_ref()));
        Ok(self)
    }

    /// Pins the TLS certificate in the file at `path`: the client accepts this certificate for
    /// every host name, and does not verify who issued it. Use this method for a gateway that runs
    /// on this machine. The client reads the file again for each new connection.
    ///
    /// # Errors
    /// If the file cannot be read, or has no certificate.
    pub fn tls_known_file(mut self, path: impl AsRef<Path>) -> Result<Self, ClientError> {
        self.tls.known = Some(certificate_file(&[path.as_ref()], |file| Authorities::parse(file).map(drop))?);
        self.tls_files.known = Some(absolute(path.as_ref()));
        Ok(self)
    }

    /// Reads the client's own TLS certificate and key from a PEM file, for gateways that demand a
    /// client certificate. The client reads the file again for each new connection, so you can renew
    /// the certificate while the client runs. A file that is missing, half written, expired or not
    /// valid yet does not replace a valid certificate.
    ///
    /// # Errors
    /// If the file cannot be read, or lacks a usable certificate or key.
    pub fn tls_identity_file(self, path: impl AsRef<Path>) -> Result<Self, ClientError> {
        self.identity_from(&[path.as_ref()])
    }

    /// Like [`Builder::tls_identity_file`], for a certificate and a key in separate PEM files.
    ///
    /// # Errors
    /// If a file cannot be read, or the certificate or the key is unusable.
    pub fn tls_identity_files(
        self,
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Result<Self, ClientError> {
        self.identity_from(&[certificate.as_ref(), key.as_ref()])
    }

    fn identity_from(mut self, paths: &[&Path]) -> Result<Self, ClientError> {
        self.tls.identity = Some(certificate_file(paths, |file| identity(file).map(|_| ()))?);
        self.tls_files.identity = paths.iter().copied().map(absolute).collect();
        Ok(self)
    }

    /// Sets the client's own TLS certificate and key, in PEM, for gateways that demand a client
    /// certificate.
    #[must_use]
    pub fn tls_identity(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.tls.identity = Some(pem.into());
        self.tls_files.identity.clear();
        self
    }

    /// Sets the genesis that the client trusts. The client uses it to verify the proofs in the
    /// gateways' answers.
    #[must_use]
    pub fn genesis(mut self, trust: TrustRoot) -> Self {
        self.trust = Some(trust);
        self
    }

    /// Reads a genesis file. The client trusts this genesis, and uses it to verify the proofs in
    /// the gateways' answers.
    ///
    /// # Errors
    /// If the file cannot be read, or the genesis is invalid.
    pub fn genesis_file(self, path: impl AsRef<Path>) -> Result<Self, ClientError> {
        Ok(self.genesis(TrustRoot::read_file(path)?))
    }

    /// Sets the ledger id, which is the hash of the genesis. Use this method if you have no genesis
    /// file. The client fetches the genesis from a gateway, and accepts only a genesis whose hash
    /// equals `ledger`.
    #[must_use]
    pub fn genesis_hash(mut self, ledger: LedgerId) -> Self {
        self.trusted_hash = Some(ledger);
        self
    }

    /// Sets the key that signs transactions. A client without a key can only read.
    #[must_use]
    pub fn key(self, key: Ed25519Signer) -> Self {
        self.signer(key)
    }

    /// Like [`Builder::key`], for a key that may be outside the process: see [`SigningKey::external`]. Each
    /// signature may take up to the client's [timeout](Builder::timeout).
    #[must_use]
    pub fn signer(mut self, key: impl Into<SigningKey>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Reads the client's transaction signing key from the file at `path`. The file may be a
    /// [reference](crate::Reference) to the key of an agent.
    ///
    /// # Errors
    /// If the file holds no key, or holds a secret that is readable by anyone but its owner.
    pub fn key_file(self, path: impl AsRef<Path>) -> Result<Self, ClientError> {
        Ok(self.signer(SigningKey::read_file(path.as_ref(), None)?))
    }

    /// Reads the client's transaction signing key from the encrypted file at `path`.
    ///
    /// # Errors
    /// If the file holds no key or is readable by anyone but its owner, or if `passphrase` is
    /// wrong.
    pub fn encrypted_key_file(self, path: impl AsRef<Path>, passphrase: &str) -> Result<Self, ClientError> {
        Ok(self.signer(SigningKey::read_file(path.as_ref(), Some(passphrase))?))
    }

    /// Stores the session in a file in `directory`, so that the next process continues the same
    /// session. A session numbers the client's transactions. By default, each client starts a new
    /// session.
    #[must_use]
    pub fn sessions_in(mut self, directory: impl Into<PathBuf>) -> Self {
        self.sessions = Some(directory.into());
        self
    }

    /// Like [`Builder::sessions_in`], but tolerates an unusable session file: instead of failing,
    /// the client calls `warn` and begins a new session.
    #[must_use]
    pub fn sessions_if_usable_in(
        mut self,
        directory: impl Into<PathBuf>,
        warn: impl Fn(&SessionError) + Send + Sync + 'static,
    ) -> Self {
        self.sessions = Some(directory.into());
        self.session_warning = Some(SessionWarning(Arc::new(warn)));
        self
    }

    /// Stores only the session's next number in its directory, and no copy of each transaction in
    /// flight. That saves a synced write for each, but a later process cannot send them again.
    #[must_use]
    pub fn without_pending_copies(mut self) -> Self {
        self.omits_copies = true;
        self
    }

    /// Sets how long a call waits for an outcome before it returns [`crate::Outcome::Unknown`], and
    /// how long connections may take to open while too few gateways are connected. The default is 10 seconds.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Sets how long a transaction stays valid after it is signed, in ledger time. The default is
    /// 60 seconds.
    #[must_use]
    pub fn valid_for(mut self, valid_for: Duration) -> Self {
        self.valid_for = Some(valid_for);
        self
    }

    /// Connects the client by asking every gateway for its status. Succeeds if at least one gateway
    /// of the configured ledger answers.
    ///
    /// # Errors
    /// If the configuration is incomplete or malformed, no gateway of the ledger answers, or this
    /// machine's clock is more than ten minutes off.
    ///
    /// # Panics
    /// If this is called outside of a Tokio runtime.
    pub async fn connect(self) -> Result<Client, ClientError> {
        self.connect_boxed().await
    }

    fn connect_boxed(self) -> BoxFuture<'static, Result<Client, ClientError>> {
        Box::pin(async move {
            let relay = self.relay().await?;
            let (gateways, trust) = (relay.given()?, relay.trust.clone());
            let handshake = Handshake::with(&gateways, &trust.root()).await?;
            relay.credentials.set_clock_ahead(handshake.clock.ahead_ms);
            relay.credentials.prepare().await?;
            let (ledger, key) = (trust.root().ledger(), self.queued_key());
            for index in handshake.answered {
                // A gateway may lie about the epoch. `learn` therefore accepts a new epoch only if the
                // gateway proves who that epoch's members are.
                trust.learn(&mut gateways[index].api(), handshake.epoch).await;
            }
            let mut session = match (&self.sessions, &self.key) {
                (Some(directory), Some(key)) => match self.session_warning {
                    None => Session::in_directory(directory, ledger, key.public_key())?,
                    Some(SessionWarning(warn)) => {
                        Session::in_usable_directory(directory, ledger, key.public_key(), warn)
                    }
                },
                _ => Session::random(),
            };
            if self.omits_copies {
                session.stop_copying();
            }
            let mut pool = Pool::new(gateways.clone(), handshake.preferred, trust, handshake.clock);
            pool.known = relay.follow_from(gateways);
            let root = pool.root();
            if root.members().epoch() > Epoch::ZERO {
                let has_all =
                    |known: &Known| root.members().iter().all(|(_, one)| known.reached.contains(&one.name));
                let _ = tokio::time::timeout(
                    MEMBERS_WAIT,
                    pool.until(|known| known.is_settled || has_all(known)),
                )
                .await;
                pool.prefer(&pool.given[handshake.preferred]);
            }
            if handshake.is_time_doubtful
                && let Ok(read) =
                    read_keys(&pool, vec![StateKey::Registry.to_bytes()], Freshness::default()).await
            {
                pool.clock.observe_reported(read.state.header.time);
            }
            Ok(Client::new(
                pool,
                key,
                session,
                self.timeout.unwrap_or(DEFAULT_TIMEOUT),
                self.valid_for.unwrap_or(DEFAULT_VALIDITY),
            ))
        })
    }

    /// Returns a relay with the gateways, the TLS settings and the key of this builder. The key signs
    /// only access tokens. No gateway is asked, unless the genesis must be fetched.
    ///
    /// # Errors
    /// If the configuration is incomplete, or only the ledger id is known and no gateway sends the
    /// genesis.
    pub async fn relay(&self) -> Result<Relay, ClientError> {
        let dialer = self.dialer();
        let trust = self.trust_root(&dialer).await?;
        let mut endpoints = self.endpoints.clone();
        if endpoints.is_empty() {
            endpoints = gateways_of(&trust);
            if self.tls != Tls::default() {
                refuse_only_plain(&endpoints)?;
            }
        }
        if endpoints.is_empty() {
            return Err(ClientError::NoEndpoint);
        }
        let private = trust.genesis().registry == RegistryMode::Private;
        let credentials = Credentials::new(self.queued_key().as_ref(), trust.ledger(), private);
        Ok(Relay {
            endpoints,
            dialer,
            credentials,
            trust: Arc::new(Trust::new(trust)),
            follows: self.follows,
            is_own_genesis: self.trust.is_some(),
        })
    }

    /// Asks the node at `address` for its READY (G3), with the TLS settings of this builder. The node
    /// may be one that waits to join, so the request carries no access token.
    ///
    /// # Errors
    /// Says why the node gave none.
    pub async fn ready_of(&self, address: &str) -> Result<v1::Ready, GatewayError> {
        let node = Gateway::new(address, &self.dialer(), &Credentials::default())
            .map_err(|error| error.to_string())?;
        let ask = |mut api: Api| async move { api.get_ready(v1::GetReadyRequest {}).await };
        node.ask(READY_TIMEOUT, ask).await
    }

    /// Asks the node at `address` for its status, whichever ledger it runs, with the TLS settings of this
    /// builder. Nothing proves the answer.
    ///
    /// # Errors
    /// Says why the node gave none.
    pub async fn status_of(&self, address: &str) -> Result<v1::Status, GatewayError> {
        let node = Gateway::new(address, &self.dialer(), &Credentials::default())
            .map_err(|error| error.to_string())?;
        let ask = |mut api: Api| async move { api.get_status(v1::GetStatusRequest {}).await };
        node.ask(STATUS_TIMEOUT, ask).await
    }

    fn queued_key(&self) -> Option<QueuedKey> {
        let key = self.key.clone()?;
        let timeout = self.timeout.unwrap_or(key.timeout());
        Some(QueuedKey::new(key.with_timeout(timeout)).noting_in(&self.key_failure))
    }

    fn dialer(&self) -> Arc<Dialer> {
        Dialer::new(self.tls.clone(), self.tls_files.clone(), self.timeout.unwrap_or(DEFAULT_TIMEOUT))
    }

    /// Returns the configured genesis. If only its hash is configured, fetches the genesis from a
    /// gateway.
    async fn trust_root(&self, dialer: &Arc<Dialer>) -> Result<TrustRoot, ClientError> {
        if let Some(trust) = &self.trust {
            return Ok(trust.clone());
        }
        let hash = self.trusted_hash.ok_or(ClientError::NoTrustRoot)?;
        let credentials = Credentials::new(self.queued_key().as_ref(), hash, true);
        credentials.prepare().await?;
        let gateways: Vec<Gateway> = self
            .endpoints
            .iter()
            .map(|one| Gateway::new(one, dialer, &credentials))
            .collect::<Result<_, _>>()?;
        // Ask all gateways concurrently, so that an unresponsive one causes no delay.
        let mut asked: FuturesUnordered<_> =
            gateways.iter().map(|gateway| genesis_from(gateway, hash)).collect();
        let (mut whys, mut lie) = (Vec::new(), None);
        while let Some(answer) = asked.next().await {
            match answer {
                Ok(trust) => return Ok(trust),
                Err(ClientError::Unreachable(why)) => whys.push(why),
                Err(error) => lie = Some(error),
            }
        }
        if whys.is_empty() {
            whys.push("no endpoint was given".into());
        }
        Err(lie.unwrap_or_else(|| ClientError::Unreachable(whys.into_iter().collect())))
    }
}

/// Joins the files at `paths`, and validates their contents with `check`.
fn certificate_file(
    paths: &[&Path],
    check: impl Fn(&[u8]) -> Result<(), String>,
) -> Result<Vec<u8>, ClientError> {
    let read = |path: &&Path| std::fs::read(path).map_err(|error| ClientError::Io(file_name(path), error));
    let file = paths.iter().map(read).collect::<Result<Vec<_>, _>>()?.join(&b'\n');
    let names = || paths.iter().copied().map(file_name).collect::<Vec<_>>().join(" with ");
    check(&file).map_err(|why| ClientError::Endpoint(EndpointError::File(names(), why)))?;
    Ok(file)
}

/// A path that still names the same file after the program has changed its working directory.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Fetches the genesis from `gateway`, and checks it against `hash`.
async fn genesis_from(gateway: &Gateway, hash: LedgerId) -> Result<TrustRoot, ClientError> {
    let wrong = |why: GatewayError| ClientError::Unreachable(Failures::of(&gateway.url, why));
    // Send a small request first, to detect an unresponsive gateway quickly. The request for the
    // genesis needs a much longer timeout, since a genesis that lists many clients is large.
    let greet = |mut api: Api| async move { api.get_status(v1::GetStatusRequest {}).await };
    let claimed = gateway.ask(HANDSHAKE_TIMEOUT, greet).await.map_err(wrong)?.ledger_id;
    let ask = |mut api: Api| async move { api.get_genesis(v1::GetGenesisRequest {}).await };
    let text = gateway.ask(GENESIS_TIMEOUT, ask).await.map_err(wrong)?.text;
    let trust = genesis_file::parse(&text).ok().and_then(|genesis| TrustRoot::from_genesis(genesis).ok());
    let why = match trust {
        Some(trust) if trust.ledger() == hash => return Ok(trust),
        Some(trust) => format!("its genesis has an unexpected hash: {}", trust.ledger()),
        None => "its genesis cannot be read".to_owned(),
    };
    // A gateway that says that it serves another ledger has not lied.
    Err(if claimed == hash.0 { ClientError::bad_answer(&gateway.url, why) } else { wrong(why.into()) })
}
