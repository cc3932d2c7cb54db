//! The configuration of a node. Each key takes its value from the first source that sets it:
//! command-line flags, the environment, the file, or the defaults. Unknown keys are errors.
//!
//! Parameters that replicas must agree on are in the genesis rather than in the configuration.

mod names;
mod origin;

pub use names::{nearest, variables};
pub use origin::Origin;
use quorate_ledger::tree::TreeSizes;
use quorate_storage::blocks::Retention;
use quorate_types::text_file::{self, TextFileError};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::{NonZeroU16, NonZeroU32};
use std::path::{Path, PathBuf};

/// The file quorate.toml. Every key is optional.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct FileConfig {
    pub node: NodeSection,
    pub api: ApiSection,
    pub peer: PeerSection,
    pub log: LogSection,
    pub threads: ThreadSection,
    pub storage: StorageSection,
    pub testnet: TestnetSection,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct NodeSection {
    /// The member's name comes from the ledger. The node warns if this one differs.
    pub name: String,
    /// The data directory.
    pub dir: PathBuf,
    pub genesis: PathBuf,
    /// The directory of vote.pem and transport.pem.
    pub keys: PathBuf,
    /// A file whose first line is the passphrase for the vote key and the transport key. Needed
    /// only if the keys are encrypted. Only the owner of this file may have access to it.
    pub key_passphrase_file: Option<PathBuf>,
    /// A directory in which the node records every input to the protocol, so that
    /// `quorate debug replay` can replay the inputs. Each start of the node begins a new file.
    pub record: Option<PathBuf>,
}

impl Default for NodeSection {
    fn default() -> Self {
        Self {
            name: String::new(),
            dir: "data".into(),
            genesis: "../genesis.toml".into(),
            keys: ".".into(),
            key_passphrase_file: None,
            record: None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct ApiSection {
    pub listen: SocketAddr,
    /// The server certificate, in PEM format. If both `tls-cert` and `tls-key` are set, the client
    /// API accepts only TLS.
    pub tls_cert: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
    /// CA certificates, in PEM format. If set, each client must present a certificate issued by one
    /// of these CAs.
    pub tls_clients: Option<PathBuf>,
    /// Allows the client API to listen beyond loopback without TLS.
    pub plain: bool,
    /// How many transactions per second one client key may submit to this node. By default there is
    /// no such limit.
    pub client_rate: Option<NonZeroU32>,
    /// The file in which the node logs who reads what, and whom it refuses. By default there is no
    /// such log.
    pub access_log: Option<PathBuf>,
    /// The size in MiB at which the node rotates the access log: it renames the file and begins a
    /// new one.
    pub access_log_mib: NonZeroU16,
    /// The web pages that may call this node with gRPC-web. By default, it takes no gRPC-web.
    pub origins: Vec<Origin>,
    /// How long an HTTP/1 connection may take to bring the headers of its next request. A load balancer
    /// must give up an idle connection before the node does, and most do so after 60 s.
    pub idle_timeout_seconds: NonZeroU16,
}

impl ApiSection {
    /// The URL at which a process on the same machine can reach this node's client API.
    pub fn own_endpoint(&self) -> String {
        let mut listen = self.listen;
        if listen.ip().is_unspecified() {
            listen.set_ip(std::net::Ipv4Addr::LOCALHOST.into());
        }
        let scheme = if self.tls_cert.is_some() { "https" } else { "http" };
        format!("{scheme}://{listen}")
    }
}

impl Default for ApiSection {
    fn default() -> Self {
        let listen = SocketAddr::from(([127, 0, 0, 1], 7238));
        let access_log_mib = NonZeroU16::new(64).expect("64 is not zero");
        Self {
            listen,
            tls_cert: None,
            tls_key: None,
            tls_clients: None,
            plain: false,
            client_rate: None,
            access_log: None,
            access_log_mib,
            origins: Vec::new(),
            idle_timeout_seconds: NonZeroU16::new(75).expect("75 is not zero"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct PeerSection {
    pub listen: SocketAddr,
    /// Addresses of members by name. They override the addresses in the genesis and the member set.
    pub addresses: BTreeMap<String, String>,
    /// The client APIs of other nodes, each as `HOST:PORT`. If the member set changes while this
    /// node is stopped, the node asks these APIs for the new set. The default is the client APIs
    /// listed in the genesis and the member set.
    pub gateways: Vec<String>,
    /// The certificates, in PEM format, that this node trusts when it connects to `gateways` over
    /// TLS. If a gateway asks for a client certificate, this node presents `gateways-cert`.
    pub gateways_trust: Option<PathBuf>,
    /// The client certificate that this node presents to gateways, in PEM format, and the matching
    /// key. By default, the node presents the certificate of its own client API. In that case, the
    /// API's certificate must be valid for both server and client authentication.
    pub gateways_cert: Option<PathBuf>,
    pub gateways_key: Option<PathBuf>,
    /// Whether this member passes its turns as the primary on to the next, as one on a thin link should.
    pub decline_to_lead: bool,
}

impl Default for PeerSection {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from((std::net::Ipv6Addr::UNSPECIFIED, 7238)),
            addresses: BTreeMap::new(),
            gateways: Vec::new(),
            gateways_trust: None,
            gateways_cert: None,
            gateways_key: None,
            decline_to_lead: false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct LogSection {
    /// Which messages to log, as a filter in the syntax of the `tracing` crate. Examples: `info`,
    /// `debug`, `quorate_node=debug`.
    pub level: String,
    pub format: LogFormat,
}

impl Default for LogSection {
    fn default() -> Self {
        Self { level: "info".to_owned(), format: LogFormat::Auto }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogFormat {
    /// `Pretty` on a terminal, `Json` otherwise.
    #[default]
    Auto,
    Pretty,
    Json,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct ThreadSection {
    /// How many threads run the network and the API. 0 means one per CPU core.
    pub runtime: usize,
    /// How many threads verify signatures. 0 means one per CPU core. If set to 1, the protocol
    /// thread verifies signatures itself, which works best when several replicas share CPU cores.
    pub verify: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct StorageSection {
    /// How many blocks to keep below the local checkpoint. By default, the node keeps all blocks.
    /// It removes only whole files of blocks, so it may keep more blocks than requested.
    pub retain_blocks: Option<u64>,
    /// For how many days of ledger time to keep blocks. If `retain_blocks` is set too, the node keeps
    /// what either wants.
    pub retain_days: Option<NonZeroU16>,
    /// The size of a block file in MiB. A file is at most 4 GiB, even if this value is larger.
    pub block_file_mib: NonZeroU16,
    /// The node warns the operator when the data directory exceeds this size in MiB. Exceeding this
    /// limit never makes the node remove data.
    pub max_disk_mib: Option<u64>,
    /// The size of the in-memory cache for state pages, in MiB. The rest of the state stays on
    /// disk.
    pub cache_mib: NonZeroU16,
}

impl Default for StorageSection {
    fn default() -> Self {
        let block_file_mib = NonZeroU16::new(64).expect("64 is not zero");
        let cache_mib = NonZeroU16::new(128).expect("128 is not zero");
        Self { retain_blocks: None, retain_days: None, block_file_mib, max_disk_mib: None, cache_mib }
    }
}

impl StorageSection {
    /// The sizes of the state's cache and pages.
    pub fn tree_sizes(&self) -> TreeSizes {
        let usual = TreeSizes::default();
        // A write hashes all leaves of its row again. Where that is slow, smaller rows repay their memory.
        let row_leaves = if quorate_crypto::lacks_sha_instructions() { 3 } else { usual.row_leaves };
        TreeSizes { cache_bytes: usize::from(self.cache_mib.get()) << 20, row_leaves, ..usual }
    }

    /// Which blocks the node keeps.
    pub fn retention(&self) -> Retention {
        Retention { blocks: self.retain_blocks, days: self.retain_days }
    }

    pub(crate) fn block_file_bytes(&self) -> usize {
        usize::from(self.block_file_mib.get()) << 20
    }

    pub(crate) fn max_disk_bytes(&self) -> Option<u64> {
        self.max_disk_mib.map(|mib| mib.saturating_mul(1 << 20))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct TestnetSection {
    /// Enables the other settings of this section, which inject faults. Configuring a fault without
    /// enabling `fault-injection` is an error.
    pub fault_injection: bool,
    /// An extra delay for every sync of the log, in milliseconds.
    pub slow_log_sync_ms: u64,
    /// Makes a sync of the log fail after this many syncs have succeeded.
    pub fail_log_sync_after: Option<u64>,
    /// The name of a key to corrupt. Once the key exists in the ledger, the replica flips a bit of
    /// its value in memory. The replica's state then differs from that of the other replicas.
    pub corrupt_key: Option<String>,
    /// Makes the engine for contracts fail at every call, once the node has started.
    pub fail_contracts: bool,
}

/// Why a configuration cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("{0}: {1}")]
    Io(PathBuf, std::io::Error),
    #[error("{0}: {1}")]
    Text(PathBuf, TextFileError),
    #[error("{0}: {1}")]
    Parse(PathBuf, toml::de::Error),
    #[error("{file}: {}\ndid you mean {meant}?", .error.to_string().trim_end())]
    Misspelt { file: PathBuf, error: toml::de::Error, meant: String },
    #[error("environment variable {0}: {1}")]
    Environment(String, String),
    #[error(
        "testnet.slow-log-sync-ms, fail-log-sync-after, fail-contracts and corrupt-key need testnet.fault-injection = true"
    )]
    FaultInjection,
    #[error("peer.gateways-cert and peer.gateways-key belong together: set both or none")]
    HalfGatewayIdentity,
    #[error(
        "api.access-log-mib is set, but the node keeps no access log: name its file in api.access-log, or remove the size"
    )]
    NoAccessLog,
    #[error(
        "peer.addresses has an address for {name:?}, but no member has this name: correct or remove it; \
         the members are {members}"
    )]
    UnknownPeer { name: String, members: String },
}

impl FileConfig {
    /// O1: if the data directory is sealed, gives up the configured addresses. The new ledger's node may
    /// need them, and a client that still used them would read stale values. The certificate does not
    /// name the loopback address, so TLS stays on only if it also decides who may connect.
    pub fn leave_addresses_if_sealed(&mut self) {
        if quorate_storage::directory::is_sealed(&self.node.dir) {
            self.api.listen = SocketAddr::from(([127, 0, 0, 1], 7239));
            self.peer.listen = SocketAddr::from(([127, 0, 0, 1], 0));
            if self.api.tls_clients.is_none() {
                (self.api.tls_cert, self.api.tls_key) = (None, None);
            }
        }
    }

    /// Returns the paths of the certificate and the key with which this node authenticates to
    /// gateways.
    pub fn shown_certificate(&self) -> Option<(&PathBuf, &PathBuf)> {
        let own = self.peer.gateways_cert.as_ref().zip(self.peer.gateways_key.as_ref());
        own.or_else(|| self.api.tls_cert.as_ref().zip(self.api.tls_key.as_ref()))
    }

    /// Reads the configuration file at `path`. Variables in `environment` override individual keys:
    /// for example, `QUORATE_API__LISTEN` overrides `api.listen`. Paths in the configuration are
    /// relative to the file.
    ///
    /// # Errors
    /// If the file cannot be read, or has an unknown key or a malformed value.
    pub fn load(
        path: &Path,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        let text = text_file::read(path, text_file::MAX_BYTES).map_err(|error| match error {
            TextFileError::Io(error) => ConfigError::Io(path.to_owned(), error),
            error => ConfigError::Text(path.to_owned(), error),
        })?;
        Self::from_text(path, &text, environment)
    }

    /// Like [`FileConfig::load`], but takes the contents of the file as `text`.
    ///
    /// # Errors
    /// If the text has an unknown key or a malformed value.
    pub fn from_text(
        path: &Path,
        text: &str,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        let parse = |error| ConfigError::Parse(path.to_owned(), error);
        let mut table: toml::Table = toml::from_str(text).map_err(parse)?;
        // Parse the file once before applying the environment variables, so that an error can name
        // the line in the file.
        let _: Self = toml::from_str(text).map_err(|error| match names::meant(&table) {
            Some(meant) => ConfigError::Misspelt { file: path.to_owned(), error, meant },
            None => parse(error),
        })?;
        let mut misspelt = Vec::new();
        // Docker Compose files often set unneeded variables to an empty value, so an empty variable
        // counts as not set.
        for (name, value) in environment.filter(|(_, value)| !value.is_empty()) {
            match name.strip_prefix("QUORATE_").and_then(|rest| rest.split_once("__")) {
                Some((section, key)) => override_key(&mut table, &name, (section, key), &value)?,
                None if name.starts_with("QUORATE_API_TLS_") => misspelt.push(name),
                None => {}
            }
        }
        let mut config: Self = toml::Value::Table(table).try_into().map_err(parse)?;
        for listen in [&mut config.api.listen, &mut config.peer.listen] {
            *listen = quorate_system::listenable(*listen);
        }
        let base = path.parent().unwrap_or(Path::new("."));
        let node = &mut config.node;
        let api = &mut config.api;
        let optional = [
            &mut node.key_passphrase_file,
            &mut node.record,
            &mut api.tls_cert,
            &mut api.tls_key,
            &mut api.tls_clients,
            &mut api.access_log,
            &mut config.peer.gateways_trust,
            &mut config.peer.gateways_cert,
            &mut config.peer.gateways_key,
        ];
        let named = optional.into_iter().flatten();
        for path in [&mut node.dir, &mut node.genesis, &mut node.keys].into_iter().chain(named) {
            *path = base.join(&*path);
        }
        // Users may type `_` for `__` in the name of an environment variable. The node usually only
        // warns about this typo. But it refuses to start if the typo leaves a TLS setting unset,
        // since it would then serve clients without the intended protection.
        let has_tls = config.api.tls_cert.is_some() && config.api.tls_key.is_some();
        let is_missed = |name: &String| match name.as_str() {
            "QUORATE_API_TLS_CERT" | "QUORATE_API_TLS_KEY" => !has_tls,
            "QUORATE_API_TLS_CLIENTS" => config.api.tls_clients.is_none(),
            _ => false,
        };
        if let Some(name) = misspelt.into_iter().find(is_missed) {
            let right = name.replace("_API_", "_API__");
            return Err(ConfigError::Environment(name, format!("no such key; did you mean {right}?")));
        }
        let faults = &config.testnet;
        let any = faults.slow_log_sync_ms > 0
            || faults.fail_log_sync_after.is_some()
            || faults.fail_contracts
            || faults.corrupt_key.is_some();
        if any && !faults.fault_injection {
            return Err(ConfigError::FaultInjection);
        }
        if config.peer.gateways_cert.is_some() != config.peer.gateways_key.is_some() {
            return Err(ConfigError::HalfGatewayIdentity);
        }
        if config.api.access_log.is_none()
            && config.api.access_log_mib != ApiSection::default().access_log_mib
        {
            return Err(ConfigError::NoAccessLog);
        }
        Ok(config)
    }
}

/// Returns the environment variables that may override configuration keys. Pass the result to
/// [`FileConfig::load`].
///
/// # Errors
/// If the value of such a variable is not UTF-8.
pub fn environment() -> Result<Vec<(String, String)>, ConfigError> {
    // Skip variables whose names are not UTF-8, since those belong to other programs.
    let own = std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value)));
    own.filter(|(name, _)| name.starts_with("QUORATE_"))
        .map(|(name, value)| match value.into_string() {
            Ok(value) => Ok((name, value)),
            Err(_) => Err(ConfigError::Environment(name, "its value is not UTF-8".to_owned())),
        })
        .collect()
}

/// Sets `section.key` in `table` to `text`, the value of the environment variable `name`.
fn override_key(
    table: &mut toml::Table,
    name: &str,
    (section, key): (&str, &str),
    text: &str,
) -> Result<(), ConfigError> {
    let wrong = |why: String| ConfigError::Environment(name.to_owned(), why);
    let kebab = |part: &str| part.to_lowercase().replace('_', "-");
    let section = kebab(section);
    let mut errors = Vec::new();
    for value in values(text) {
        let mut changed = table.clone();
        let keys = changed.entry(&section).or_insert_with(|| toml::Value::Table(toml::Table::new()));
        let keys = keys.as_table_mut().ok_or_else(|| wrong("no such section".to_owned()))?;
        keys.insert(kebab(key), value);
        match toml::Value::Table(changed.clone()).try_into::<FileConfig>() {
            Ok(_) => {
                *table = changed;
                return Ok(());
            }
            Err(error) => errors.push(error.message().to_owned()),
        }
    }
    // The interpretation that has the key's type tells best what is wrong.
    let telling = errors.iter().find(|error| !error.starts_with("invalid type")).or(errors.first());
    Err(wrong(telling.cloned().unwrap_or_default()))
}

/// Returns the possible interpretations of `text`, the value of an environment variable. In order,
/// they are: a TOML value (number, boolean, list or table), a plain string, and a comma-separated
/// list. The caller uses the first interpretation that fits the key's type, so `0` is a number for
/// `threads.verify` but a string for `node.name`.
fn values(text: &str) -> impl Iterator<Item = toml::Value> {
    let structure = || {
        let document: toml::Table = toml::from_str(&format!("value = {text}")).ok()?;
        document.get("value").filter(|_| text.starts_with(['{', '['])).cloned()
    };
    let number = text.trim().parse().map(toml::Value::Integer).ok();
    let typed = number.or_else(|| text.trim().parse().map(toml::Value::Boolean).ok()).or_else(structure);
    let list = text.split(',').map(|item| toml::Value::String(item.trim().to_owned())).collect();
    typed.into_iter().chain([toml::Value::String(text.to_owned()), toml::Value::Array(list)])
}

#[cfg(test)]
mod tests;
