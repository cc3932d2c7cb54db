//! The options that every command accepts.

use super::duration;
use crate::colour::Color;
use crate::output::Format;
use clap::{Args, ValueEnum};
use quorate_node::FileConfig;
use std::path::PathBuf;
use std::time::Duration;

/// What a command does with the key of the user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum KeyUse {
    /// The command signs transactions.
    #[default]
    Signs,
    /// The command reads the ledger. Only a private ledger requires a key for that.
    Reads,
    /// The command requests only public information, so it needs no key.
    Nothing,
}

/// When a command connects to members whose addresses it was not given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Follow {
    Auto,
    Always,
    Never,
}

/// The TLS files from a node's configuration. Commands that run on the node's machine use these
/// files to connect to gateways.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeTls {
    /// The certificate of the node's client API.
    pub(crate) certificate: Option<PathBuf>,
    /// The certificates that the node trusts. The option `--tls-trust` overrides them.
    pub(crate) trust: Option<PathBuf>,
    /// The node's TLS client certificate and private key, for connections to gateways. The option
    /// `--tls-identity` overrides both files.
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
}

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Gateways to ask: HOST:PORT or https://HOST:PORT, separated by commas
    ///
    /// A gateway is the client API of a replica. By default, commands connect to the testnet in the
    /// current directory. If there is none, they connect to a running `quorate dev`. As a last
    /// resort, they use the addresses in the genesis. The variable may also be called
    /// QUORATE_ENDPOINT.
    #[arg(
        short,
        long,
        visible_alias = "endpoints",
        global = true,
        env = "QUORATE_ENDPOINTS",
        value_delimiter = ',',
        value_name = "URL"
    )]
    pub(crate) endpoint: Vec<String>,
    /// When to connect to members at the addresses that the ledger proves
    ///
    /// `auto` does so unless all given gateways are at other addresses than the members, as a load
    /// balancer is. `never` uses only the given gateways.
    #[arg(
        long,
        global = true,
        value_enum,
        env = "QUORATE_FOLLOW_MEMBERS",
        default_value = "auto",
        value_name = "WHEN"
    )]
    pub(crate) follow_members: Follow,
    /// CA certificates (PEM) to trust for https gateways
    #[arg(long, global = true, env = "QUORATE_TLS_TRUST", value_name = "FILE")]
    pub(crate) tls_trust: Option<PathBuf>,
    #[arg(skip)]
    pub(crate) node_tls: NodeTls,
    #[arg(skip)]
    pub(crate) key_use: KeyUse,
    /// Whether the passphrase file was given on the command line rather than in the environment.
    #[arg(skip)]
    pub(crate) has_passphrase_option: bool,
    /// Whether `--tls-trust` or `--tls-identity` is on the command line, and not only in its variable.
    #[arg(skip)]
    pub(crate) has_tls_option: bool,
    /// The same for the gateways.
    #[arg(skip)]
    pub(crate) has_endpoint_option: bool,
    /// The same for the genesis.
    #[arg(skip)]
    pub(crate) has_genesis_option: bool,
    /// Whether the user gave `--timeout`.
    #[arg(skip)]
    pub(crate) has_timeout_option: bool,
    /// Whether a command that proposes or approves a change waits until the change is in force.
    #[arg(skip)]
    pub(crate) waits: bool,
    /// Whether the user gave `--allow-no-quorum`.
    #[arg(skip)]
    pub(crate) allows_no_quorum: bool,
    /// Whether the user gave `--accept-loss` for a change of members.
    #[arg(skip)]
    pub(crate) accepts_loss: bool,
    /// Certificate and private key of this client (PEM), for gateways that require a client
    /// certificate
    #[arg(long, global = true, env = "QUORATE_TLS_IDENTITY", value_name = "FILE")]
    pub(crate) tls_identity: Option<PathBuf>,
    /// Genesis to check answers against: a file, or the ledger id (64 hex digits)
    ///
    /// The default is the genesis of the testnet in the current directory, or of `quorate dev`. If
    /// you name another ledger, commands ignore both.
    #[arg(long, global = true, env = "QUORATE_GENESIS", value_name = "FILE|HASH")]
    pub(crate) genesis: Option<String>,
    /// Key file that signs transactions
    ///
    /// The default is keys/client.pem from the testnet in the current directory, or from
    /// `quorate dev`.
    #[arg(short, long, global = true, env = "QUORATE_KEY", value_name = "FILE")]
    pub(crate) key: Option<PathBuf>,
    /// File whose first line is the passphrase of key files; `key new` and `reader new` encrypt the new
    /// key with this passphrase
    #[arg(long, global = true, env = "QUORATE_PASSPHRASE_FILE", value_name = "FILE")]
    pub(crate) passphrase_file: Option<PathBuf>,
    /// Format of the data on stdout
    #[arg(short, long, global = true, value_enum, default_value = "table")]
    pub(crate) output: Format,
    /// Print no notes on stderr
    #[arg(short, long, global = true)]
    pub(crate) quiet: bool,
    /// When to use colour
    ///
    /// `auto` uses colour on a terminal, unless NO_COLOR is set or TERM is `dumb`. JSON never has
    /// colour.
    #[arg(long, global = true, value_enum, default_value = "auto")]
    pub(crate) color: Color,
    /// How long to wait for an outcome: a time such as 500ms or 2m
    #[arg(long, global = true, value_parser = duration, default_value = "10s", value_name = "TIME")]
    pub(crate) timeout: Duration,
}

impl Global {
    /// Makes commands connect only to the node that `config` describes. If the node uses TLS,
    /// commands trust the certificate that `config` names, even if its issuer is unknown.
    pub(crate) fn ask_node(&mut self, config: &FileConfig) {
        self.endpoint = vec![config.api.own_endpoint()];
        self.node_tls.certificate = config.api.tls_cert.clone();
        self.use_node_tls(config);
    }

    /// Makes commands use the TLS settings of the node that `config` describes.
    pub(crate) fn use_node_tls(&mut self, config: &FileConfig) {
        self.node_tls.trust = config.peer.gateways_trust.clone();
        self.node_tls.identity = config.shown_certificate().map(|(own, key)| (own.clone(), key.clone()));
    }
}
