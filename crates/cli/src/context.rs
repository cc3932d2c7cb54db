//! Decides which ledger a command talks to. Options and environment variables take precedence.
//! Next, the command looks for a testnet.toml in the working directory and its ancestors. Finally,
//! it looks for a running `quorate dev`. A network that was merely found supplies nothing if the user
//! has named another ledger. If the command finds no ledger, the error lists all three ways to
//! choose one.

use crate::failure::{Failure, Result};
use crate::ledger_files::LedgerFiles;
use crate::options::{Follow, Global, KeyUse, NodeFile};
use crate::output::Output;
use crate::text_files;
use quorate_client::relay::{Relay, gateways_of, refuse_only_plain};
use quorate_client::{Builder, Client, ClientError, GatewayError, SessionError, SigningKey, TrustRoot};
use quorate_crypto::read_passphrase;
use quorate_node::config::environment;
use quorate_node::{FileConfig, Keys, NodeError};
use quorate_proof::genesis_file;
use quorate_testnet::{Testnet, control, is_same_address};
use quorate_types::{ErrorCode, LedgerId, RegistryMode};
use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::time::Duration;
use zeroize::Zeroizing;

/// The global options and the output settings, which are passed to every command.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub(crate) global: Global,
    pub(crate) output: Output,
}

/// Returns this program's subdirectory of an XDG base directory. The base comes from the
/// environment variable `name`, such as XDG_CACHE_HOME. If the variable holds no absolute path, the
/// base is `fallback` under the home directory.
fn user_dir(name: &str, fallback: &str) -> Option<PathBuf> {
    let set = std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let home = || std::env::home_dir().map(|home| home.join(fallback));
    Some(set.or_else(home)?.join("quorate"))
}

/// The directory under which `quorate dev` creates its networks.
pub(crate) fn cache_dir() -> Result<PathBuf> {
    user_dir("XDG_CACHE_HOME", ".cache").ok_or_else(|| {
        Failure::input("there is no directory for temporary files", "neither XDG_CACHE_HOME nor HOME is set")
            .fix("set HOME")
    })
}

/// The directory in which clients keep their sessions from one command to the next.
pub(crate) fn state_dir() -> Option<PathBuf> {
    user_dir("XDG_STATE_HOME", ".local/state")
}

/// The directories of the running dev networks, the newest first.
fn running_devs() -> Vec<PathBuf> {
    let entries = cache_dir().ok().and_then(|cache| std::fs::read_dir(cache).ok());
    let directories = entries.into_iter().flatten().flatten().map(|entry| entry.path());
    let mut running: Vec<PathBuf> =
        directories.filter(|path| path.join(Testnet::FILE).exists() && control::is_up(path)).collect();
    running.sort_by_cached_key(|path| Reverse(std::fs::metadata(path).and_then(|data| data.modified()).ok()));
    running
}

/// Whether the testnet in `dir` runs the ledger `genesis`, which is a file or a ledger id.
fn runs_ledger(dir: &Path, genesis: &str) -> bool {
    let file = Path::new(genesis).canonicalize().ok();
    if file.is_some() && file == dir.join("genesis.toml").canonicalize().ok() {
        return true;
    }
    // A pipe can be read only once, and the command itself still needs it.
    let read = || Some(read_genesis(&file.filter(|file| file.is_file())?).ok()?.ledger());
    let named = hash(genesis).or_else(read);
    named.is_some_and(|named| Testnet::load(dir).is_ok_and(|testnet| testnet.ledger == named.to_string()))
}

/// Whether one of `endpoints` is a replica of the testnet in `dir`.
fn has_replica_at(dir: &Path, endpoints: &[String]) -> bool {
    let own = Testnet::load(dir).map(|testnet| testnet.endpoints()).unwrap_or_default();
    endpoints.iter().any(|named| own.iter().any(|own| is_same_address(own, named)))
}

fn nearest_testnet() -> Option<PathBuf> {
    let here = std::env::current_dir().ok()?;
    here.ancestors().find(|path| path.join(Testnet::FILE).exists()).map(Path::to_owned)
}

impl Context {
    /// The directory of the nearest testnet or dev network, whichever ledger it runs.
    pub(crate) fn local_network() -> Option<PathBuf> {
        nearest_testnet().or_else(|| running_devs().into_iter().next())
    }

    /// The directory of the testnet or dev network that this command talks to.
    pub(crate) fn network(&self) -> Option<PathBuf> {
        let Global { genesis, endpoint, .. } = &self.global;
        let is_named = |dir: &PathBuf| genesis.as_ref().is_none_or(|genesis| runs_ledger(dir, genesis));
        let is_asked =
            |dir: &PathBuf| genesis.is_some() || endpoint.is_empty() || has_replica_at(dir, endpoint);
        nearest_testnet()
            .filter(is_named)
            .or_else(|| running_devs().into_iter().filter(is_asked).find(is_named))
    }

    /// Like [`Self::network`], but only if the network has also supplied the gateways.
    pub(crate) fn whole_network(&self) -> Option<PathBuf> {
        self.global.endpoint.is_empty().then(|| self.network()).flatten()
    }

    /// The key file `name` of the local network, if it exists. Inside a testnet's directory, its keys
    /// also serve for any gateways that the user names.
    pub(crate) fn local_key(&self, name: &str) -> Option<PathBuf> {
        let dir =
            self.network().or_else(|| nearest_testnet().filter(|_| !self.global.endpoint.is_empty()))?;
        Some(dir.join("keys").join(name)).filter(|path| path.exists())
    }

    /// The gateways to talk to. An empty list tells the client to take the addresses from the
    /// `--genesis` file.
    pub(crate) fn endpoints(&self) -> Result<Vec<String>> {
        if !self.global.endpoint.is_empty() {
            return Ok(self.global.endpoint.clone());
        }
        match self.network() {
            Some(dir) => Ok(Testnet::load(&dir)?.gateways(&dir)),
            // `--genesis` names a file rather than a hash, so the client can read the members'
            // addresses from that file.
            None if self.global.genesis.as_deref().is_some_and(|name| hash(name).is_none()) => Ok(Vec::new()),
            None if self.global.genesis.is_some() => Err(Failure::new(ErrorCode::NoEndpoint)
                .why("a ledger id names no addresses, and no local testnet runs this ledger")
                .fix("pass --endpoint URL, or the genesis as a file: --genesis FILE")),
            None => Err(Failure::new(ErrorCode::NoEndpoint)),
        }
    }

    /// Reads the genesis file given by `--genesis`, or else the local testnet's genesis. Fails if
    /// there is neither.
    pub(crate) fn trust(&self) -> Result<TrustRoot> {
        let path = match &self.global.genesis {
            Some(name) => PathBuf::from(name),
            None => self.network().ok_or_else(|| Failure::new(ErrorCode::NoTrustRoot))?.join("genesis.toml"),
        };
        read_genesis(&path)
    }

    /// The id of the ledger that commands talk to.
    pub(crate) fn ledger(&self) -> Result<LedgerId> {
        match self.global.genesis.as_deref().and_then(hash) {
            Some(ledger) => Ok(ledger),
            None => Ok(self.trust()?.ledger()),
        }
    }

    /// Reads the signing key from `--key`, falling back to the client key of the local testnet.
    pub(crate) fn own_key(&self) -> Result<SigningKey> {
        let path = self.key_path().ok_or_else(|| {
            Failure::new(ErrorCode::BadKey)
                .what("there is no key to sign with")
                .why("no key was given, and there is no testnet here")
                .fix("name a key file: --key FILE")
        })?;
        self.read_key(&path)
    }

    /// Returns a context whose commands talk to the same ledger as the node that `config`
    /// describes. Inside the directory of that ledger's testnet, returns a copy of `self`, because
    /// commands already default to it. Elsewhere, `config` supplies the genesis and the gateways, unless
    /// options override them. If `is_member` is true, the node itself is added to the gateways. The
    /// other members remain gateways too, because the node refuses transactions whenever it is not
    /// voting.
    pub(crate) fn near(&self, config: &FileConfig, is_member: bool) -> Result<Self> {
        let mut context = self.clone();
        if nearest_testnet().is_some_and(|dir| runs_ledger(&dir, &config.node.genesis.display().to_string()))
        {
            return Ok(context);
        }
        let global = &mut context.global;
        global.genesis = global.genesis.take().or_else(|| Some(config.node.genesis.display().to_string()));
        if !global.endpoint.is_empty() {
            return Ok(context);
        }
        if is_member {
            global.ask_node(config);
        } else {
            global.use_node_tls(config);
        }
        let trust = read_genesis(&config.node.genesis)?;
        // The membership may have changed since the genesis, so take the members from the handovers
        // that the node has stored. If there are no handovers, use the members in the genesis.
        let later = LedgerFiles::find(&config.node.dir).and_then(|files| files.follow(trust.clone()));
        let others = quorate_node::gateways(config, &later.unwrap_or(trust));
        let own = global.endpoint.clone();
        let node_tls = &global.node_tls;
        let trusts_some =
            global.tls_trust.is_some() || node_tls.trust.is_some() || node_tls.certificate.is_some();
        // If no trusted TLS certificate is configured, a single https:// URL would make the client
        // reject the whole list of gateways. In that case, leave out the https:// URLs. Do so only
        // if the list already has the local node, so that the list cannot end up empty.
        let usable = |api: &String| own.is_empty() || trusts_some || !api.starts_with("https://");
        global.endpoint.extend(others.into_iter().filter(|api| usable(api) && !own.contains(api)));
        Ok(context)
    }

    /// A builder with the gateways, the TLS settings, the genesis and the key of this command.
    fn builder(&self) -> Result<Builder> {
        let (mut endpoints, global) = (self.endpoints()?, &self.global);
        let mut builder = self.with_tls(Client::builder().timeout(global.timeout))?;
        if global.follow_members != Follow::Auto {
            builder = builder.follow_members(global.follow_members == Follow::Always);
        }
        let is_private = match global.genesis.as_deref().and_then(hash) {
            Some(ledger) => {
                builder = builder.genesis_hash(ledger);
                // A private ledger refuses its genesis without a key, which `not_connected` explains.
                false
            }
            None => {
                let trust = self.trust()?;
                let is_private = trust.genesis().registry == RegistryMode::Private;
                if endpoints.is_empty() {
                    endpoints = gateways_of(&trust);
                }
                builder = builder.genesis(trust);
                is_private
            }
        };
        // Certificates in variables serve every ledger of a shell, so they do not overrule a plain ledger.
        if global.has_tls_option && global.endpoint.is_empty() {
            refuse_only_plain(&endpoints)?;
        }
        builder = builder.endpoints(endpoints);
        if let Some(key) = self.needed_key(is_private)? {
            builder = self.with_session(builder.signer(key));
        }
        Ok(builder)
    }

    /// Makes a relay, which needs no gateway to be up if the genesis is a file.
    pub(crate) async fn relay(&self) -> Result<Relay> {
        self.builder()?.relay().await.map_err(|error| self.not_connected(error))
    }

    /// Connects a client. If there is no key, the client can only read. Under a lock, its writes are fenced.
    pub(crate) async fn client(&self, valid_for: Option<Duration>) -> Result<Client> {
        let mut builder = self.builder()?;
        if let Some(valid_for) = valid_for {
            builder = builder.valid_for(valid_for);
        }
        crate::fences::apply(self.connect(builder).await?)
    }

    /// Connects a client whose gateways never change, so that its reports can be compared.
    pub(crate) async fn fixed_client(&self) -> Result<Client> {
        self.connect(self.builder()?.follow_members(false)).await
    }

    /// Connects the proxy's client. Nobody sends its bundles again by hand, so it keeps no copies.
    pub(crate) async fn client_of_proxy(&self) -> Result<Client> {
        self.connect(self.builder()?.valid_for(quorate_proxy::Store::VALID_FOR).without_pending_copies())
            .await
    }

    async fn connect(&self, builder: Builder) -> Result<Client> {
        let client = builder.connect().await.map_err(|error| self.not_connected(error))?;
        if client.clock_ahead_ms() != 0 {
            let seconds = client.clock_ahead_ms() / 1_000;
            self.output.note(format!(
                "warning: the gateways' clocks are {seconds} s ahead of this machine's clock; this \
                 command uses the gateways' time"
            ));
        }
        Ok(client)
    }

    /// Explains why no gateway could be used. Says where the choice of the ledger came from, if the
    /// user has not made it.
    fn not_connected(&self, error: ClientError) -> Failure {
        let failure = Failure::from(error);
        if failure.code == ErrorCode::MayNotRead
            && let Err(of_key) = self.needed_key(true)
        {
            return of_key;
        }
        if let Some(dir) = self.whole_network().filter(|_| failure.is_silence()) {
            return failure.only_fix(match control::is_up(&dir) {
                true => format!("see which replicas run: quorate testnet status {}", dir.display()),
                false => format!("start the replicas: quorate testnet up {}", dir.display()),
            });
        }
        match self.network().filter(|_| failure.code == ErrorCode::WrongLedger) {
            Some(dir) if self.global.genesis.is_none() => failure
                .why(format!(
                    "no genesis was named, so the command used that of the testnet in {}",
                    dir.display()
                ))
                .only_fix("name the genesis of the ledger that you want: --genesis FILE"),
            _ => failure,
        }
    }

    /// Configures TLS on `builder`. Files given in options take precedence over the local node's
    /// files.
    pub(crate) fn with_tls(&self, mut builder: Builder) -> Result<Builder> {
        let node = &self.global.node_tls;
        if let Some(dir) = self.whole_network().filter(|_| self.global.tls_trust.is_none()) {
            builder = Testnet::load(&dir)?.with_tls(&dir, builder)?;
        }
        let refused = |path: &Path, error, needed| match error {
            // Use `Failure::io`, which reports a permission error under its own error code.
            ClientError::Io(_, error) => Failure::io(path, &error),
            error => {
                Failure::from(error).why(needed).fix("name another file, or create one: quorate tls new")
            }
        };
        let trusted = "the file must contain certificates, in PEM or DER, and may contain their revocation lists, in PEM";
        let identity = "the file must contain a certificate and its private key, both in PEM";
        if let Some(path) = self.global.tls_trust.as_ref().or(node.trust.as_ref()) {
            builder = builder.tls_trust_file(path).map_err(|error| refused(path, error, trusted))?;
        }
        if let Some(path) = &node.certificate {
            builder = builder.tls_known_file(path).map_err(|error| refused(path, error, trusted))?;
        }
        if let Some(path) = &self.global.tls_identity {
            builder = builder.tls_identity_file(path).map_err(|error| refused(path, error, identity))?;
        } else if let Some((certificate, key)) = &node.identity
            && [certificate, key].iter().all(|file| std::fs::File::open(file).is_ok())
        {
            // Use the local node's certificate and key as the client's TLS identity. Unreadable
            // files are not an error: the client then connects without a certificate, which only
            // some gateways require.
            builder = builder
                .tls_identity_files(certificate, key)
                .map_err(|error| refused(certificate, error, identity))?;
        }
        Ok(builder)
    }

    /// Reads the user's key if the command needs one. A read-only command can run without a key
    /// unless the ledger is private.
    fn needed_key(&self, is_private: bool) -> Result<Option<SigningKey>> {
        let Some(path) = self.key_path().filter(|_| self.global.key_use != KeyUse::Nothing) else {
            return Ok(None);
        };
        match self.read_key(&path) {
            Err(_) if self.global.key_use == KeyUse::Reads && !is_private => Ok(None),
            read => read.map(Some),
        }
    }

    /// Makes the client persist its session for the next command. If the session cannot be saved, a
    /// warning appears as soon as the client signs a transaction.
    fn with_session(&self, builder: Builder) -> Builder {
        let output = self.output;
        let Some(dir) = state_dir() else {
            output.note(
                "warning: the next command cannot continue this session: neither XDG_STATE_HOME nor HOME is set",
            );
            return builder;
        };
        builder.sessions_if_usable_in(dir, move |error| {
            // A new session replaces a damaged one, and serves as well.
            if !matches!(error, SessionError::Malformed(..)) {
                output.note(format!("warning: the next command cannot continue this session: {error}"));
            }
        })
    }

    /// Connects a client that only reads to one more gateway of the ledger `trust`. The error says why
    /// that gateway cannot be used. Its connection must open within `patience`.
    pub(crate) async fn client_at(
        &self,
        endpoint: &str,
        trust: &TrustRoot,
        patience: Duration,
    ) -> Result<Client, GatewayError> {
        let builder = Client::builder()
            .endpoints([endpoint])
            .follow_members(false)
            .genesis(trust.clone())
            .timeout(patience);
        let mut builder = self.with_tls(builder).map_err(|failure| failure.sentence())?;
        // The first client has reported any problem with the key.
        if let Ok(Some(key)) = self.needed_key(true) {
            builder = builder.signer(key);
        }
        let client = builder.connect().await.map(|client| client.with_timeout(self.global.timeout));
        client.map_err(|error| {
            error.failures().first().map_or_else(|| error.to_string().into(), |(_, why)| why.clone())
        })
    }

    /// Reads a key file, and decrypts it if a passphrase file is given.
    pub(crate) fn read_key(&self, path: &Path) -> Result<SigningKey> {
        let passphrase = self.passphrase()?;
        let key = SigningKey::read_file(path, passphrase.as_ref().map(|passphrase| passphrase.as_str()))?;
        Ok(key.with_timeout(self.global.timeout))
    }

    /// Loads the configuration of a node whose keys the command reads. `--passphrase-file` may be
    /// meant for `--key` alone, so it applies to the node only if its keys cannot be read otherwise.
    /// New keys of the node thus never get a passphrase that the node does not know.
    pub(crate) fn config_with_keys(&self, file: &NodeFile) -> Result<FileConfig> {
        let mut config = load_config(file)?;
        if self.global.has_passphrase_option && matches!(Keys::load(&config), Err(NodeError::Key(_))) {
            config.node.key_passphrase_file.clone_from(&self.global.passphrase_file);
        }
        Ok(config)
    }

    /// The first line of the passphrase file, if one is given.
    pub(crate) fn passphrase(&self) -> Result<Option<Zeroizing<String>>> {
        let path = self.global.passphrase_file.as_deref();
        Ok(path.map(read_passphrase).transpose()?)
    }

    /// Whether a key file is available for signing requests.
    pub(crate) fn has_key(&self) -> bool {
        self.key_path().is_some()
    }

    fn key_path(&self) -> Option<PathBuf> {
        self.global.key.clone().or_else(|| self.local_key("client.pem"))
    }
}

/// Parses `text` as a ledger id. Returns `None` for anything else, such as a file name.
fn hash(text: &str) -> Option<LedgerId> {
    (text.len() == 64).then(|| text.parse().ok()).flatten()
}

/// Reads a node's configuration file. Environment variables override its values, and a sealed data
/// directory overrides its addresses.
pub(crate) fn load_config(file: &NodeFile) -> Result<FileConfig> {
    let mut config = config_as_written(file)?;
    config.leave_addresses_if_sealed();
    Ok(config)
}

/// Like [`load_config`], but a sealed node keeps its addresses and its certificate.
pub(crate) fn config_as_written(file: &NodeFile) -> Result<FileConfig> {
    let (path, environment) = (file.path(), environment().map_err(NodeError::from)?);
    let config = FileConfig::load(&path, environment.into_iter()).map_err(NodeError::from)?;
    crate::owner::visit(&path, &config);
    Ok(config)
}

/// Reads and checks a genesis file.
pub(crate) fn read_genesis(path: &Path) -> Result<TrustRoot> {
    let text = text_files::read(path)?;
    let refused = |why: String| {
        Failure::new(ErrorCode::BadGenesis)
            .what(format!("{} is not a valid genesis", path.display()))
            .why(why)
            .fix("for a new ledger, correct the file before any node starts; otherwise copy it from a member")
    };
    let genesis = genesis_file::parse(&text).map_err(|error| refused(error.to_string()))?;
    TrustRoot::from_genesis(genesis).map_err(|error| refused(error.to_string()))
}
