//! The arguments of every command, with their help texts.

mod access;
mod app;
mod environment;
mod history;
mod hold;
mod key_use;
mod ledger;
mod members;
mod rules;
mod testnet;
mod tls;
mod values;

use crate::output::{Color, Format};
pub(crate) use access::{Access, Operators, Settings};
pub(crate) use app::App;
use clap::{Args, Parser, Subcommand};
pub(crate) use environment::misspelt_variables;
pub(crate) use history::History;
pub(crate) use hold::{Elect, Hold};
pub(crate) use key_use::KeyUse;
pub(crate) use ledger::{Bench, Block, Kv, Lease, Topic, Tx, Watch, Write};
pub(crate) use members::{Backup, Genesis, Key, Member, NewGenesis, Node, NodeFile};
use quorate_node::FileConfig;
pub(crate) use rules::{Raising, Rules};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
pub(crate) use testnet::{NewTestnet, OneNode, Testnet, UpTestnet};
pub(crate) use tls::{NodeCertificate, Tls};
pub(crate) use values::replica;
use values::{application, duration};

#[derive(Debug, Parser)]
#[command(
    name = "quorate",
    version,
    about = "A Byzantine fault-tolerant ledger: n = 3f + 1 replicas keep one signed order, even if f of \
             them lie",
    long_about = "A Byzantine fault-tolerant ledger: n = 3f + 1 replicas that need not trust each other \
                  keep one ordered, signed ledger. Up to f of them may crash, lie or be hacked.\n\nStart here:  \
                  quorate dev",
    after_help = "Start here: dev, testnet.  Use the ledger: tx, kv, topic, history, app, lock, elect, lease, \
                  block, receipt.  Operate: key, tls, genesis, node, member, client, operator, rules, backup, verify, status, health, why, debug.  \
                  Tools: explain, schema, completions, man, version.\n\nNo telemetry: the program connects only to \
                  the addresses that it is given.",
    infer_subcommands = false,
    propagate_version = false,
    disable_help_subcommand = false
)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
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
    /// resort, they use the addresses in the genesis.
    #[arg(short, long, global = true, env = "QUORATE_ENDPOINTS", value_delimiter = ',', value_name = "URL")]
    pub(crate) endpoint: Vec<String>,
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
    /// Certificate and private key of this client (PEM), for gateways that require a client
    /// certificate
    #[arg(long, global = true, env = "QUORATE_TLS_IDENTITY", value_name = "FILE")]
    pub(crate) tls_identity: Option<PathBuf>,
    /// Genesis to check answers against: a file, or the ledger id (64 hex digits)
    ///
    /// The default is the genesis of the testnet in the current directory, or of `quorate dev`.
    #[arg(long, global = true, env = "QUORATE_GENESIS", value_name = "FILE|HASH")]
    pub(crate) genesis: Option<String>,
    /// Key file that signs transactions
    ///
    /// The default is keys/client.pem from the testnet in the current directory, or from
    /// `quorate dev`.
    #[arg(short, long, global = true, env = "QUORATE_KEY", value_name = "FILE")]
    pub(crate) key: Option<PathBuf>,
    /// File whose first line is the passphrase of the key file; `key new` encrypts the new key with
    /// this passphrase
    #[arg(long, global = true, env = "QUORATE_PASSPHRASE_FILE", value_name = "FILE")]
    pub(crate) passphrase_file: Option<PathBuf>,
    /// Format of the data on stdout
    #[arg(short, long, global = true, value_enum, default_value = "table")]
    pub(crate) output: Format,
    /// Print no notes on stderr
    #[arg(short, long, global = true)]
    pub(crate) quiet: bool,
    /// When to highlight text on stderr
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

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a temporary ledger on this machine, by default with four replicas; stopping the command
    /// deletes the ledger
    #[command(
        after_help = "Examples:\n  quorate dev\n  quorate dev -n 7\n  quorate dev -- quorate kv put hello \
                      world"
    )]
    Dev(Dev),
    /// Run, stop and resume a ledger on this machine, and inject faults into its replicas and links
    #[command(subcommand, alias = "testnets")]
    Testnet(Testnet),
    /// Submit, look up, cancel and benchmark transactions
    #[command(subcommand, alias = "txs")]
    Tx(Tx),
    /// Read, write and watch keys and their values
    #[command(subcommand)]
    Kv(Kv),
    /// Append to, read and watch replicated logs
    #[command(subcommand, alias = "topics")]
    Topic(Topic),
    /// List the writes to a key or topic, newest first, with the author, time and kind of each
    ///
    /// Every listed write is in a block that a quorum of members signed. No write is skipped.
    #[command(after_help = "Examples:\n  quorate history price\n  quorate history price --before 17.3 \
                            --receipts proofs\n  quorate history --topic audit\n\nThe ledger indexes every \
                            topic entry, but only the last write of each key. To find an earlier write of \
                            a key, this command must fetch and check all blocks back to that write. If \
                            that takes too long, limit the search with --down-to.")]
    History(History),
    /// Read the state of an application other than `kv`
    #[command(subcommand)]
    App(App),
    /// Run a command while holding an exclusive lock
    #[command(
        after_help = "Example:\n  quorate lock backup -- ./backup.sh\n\nExit codes: the exit code of the \
                      command; 124 if quorate stopped the command because the lease was lost; 125 if the \
                      command was never started; 4 if another process holds the lock (--no-wait); 126 if \
                      the command cannot be run; 127 if it does not exist.\n\nThe command gets the \
                      environment variables QUORATE_LOCK_NAME, QUORATE_FENCE (a number that grows with \
                      every holder) and QUORATE_LEASE_TTL_MS."
    )]
    Lock(Hold),
    /// Run a command on one of several machines; if that machine fails, another takes over
    #[command(after_help = "On each machine:\n  quorate elect scheduler --restart -- ./scheduler --port \
                            9000\n\nFor exit codes and environment variables, see: quorate lock --help")]
    Elect(Elect),
    /// Show who holds a lock and until when, or revoke the lock
    #[command(subcommand, alias = "leases")]
    Lease(Lease),
    /// Run a command that the kernel kills when the process `parent` ends
    #[command(hide = true)]
    Below {
        parent: u32,
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Run a command. If the process `parent` exits, terminate the command and its descendants
    #[command(hide = true)]
    Guard {
        parent: u32,
        /// Let the command's descendants keep running after the command exits
        #[arg(long)]
        rest_stays: bool,
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Show and watch blocks and their certificates
    #[command(subcommand, alias = "blocks")]
    Block(Block),
    /// Examine recordings of what a replica did
    #[command(subcommand)]
    Debug(Debug),
    /// Check receipts, which prove outcomes to anybody who has the genesis
    #[command(subcommand, alias = "receipts")]
    Receipt(Receipt),
    /// Check the files of a replica's ledger against the genesis, offline
    #[command(after_help = "Exit codes: 0 the ledger is valid, 6 the ledger is not what the members \
                            signed")]
    Verify(Verify),
    /// Copy a replica's ledger, and restore a replica from the copy
    #[command(subcommand)]
    Backup(Backup),
    /// Create and show keys
    #[command(subcommand, alias = "keys")]
    Key(Key),
    /// Create TLS certificates for the client APIs of nodes
    #[command(subcommand)]
    Tls(Tls),
    /// Create, show and check a genesis: what the members agree on before block 1
    #[command(subcommand)]
    Genesis(Genesis),
    /// Show and change the members
    #[command(subcommand, alias = "members")]
    Member(Member),
    /// Show and change which clients may send transactions
    #[command(subcommand, alias = "clients")]
    Client(Access),
    /// Show and change the operators, who approve changes
    #[command(subcommand, alias = "operators")]
    Operator(Operators),
    /// Show the version of the ledger's execution rules, or raise it after a software upgrade
    #[command(subcommand)]
    Rules(Rules),
    /// Set up, run and recover one replica
    #[command(subcommand, alias = "nodes")]
    Node(Node),
    /// Show the state of every replica, and whether the ledger can commit
    #[command(after_help = "Exit codes: 0 normal, 10 works but tolerates no further fault, 7 no quorum")]
    Status,
    /// Check that a replica accepts transactions. With --deep, also check that the ledger commits
    /// and that the replicas agree
    #[command(after_help = "Exit codes: 0 healthy, 7 not healthy, 6 replicas contradict each other. --deep \
                            submits an empty transaction.")]
    Health {
        /// Commit an empty transaction, and compare the replicas' blocks
        #[arg(long)]
        deep: bool,
    },
    /// Diagnose a stalled or degraded ledger: name the replica and the protocol phase, and suggest
    /// a fix
    #[command(
        after_help = "Exit codes: 0 nothing is wrong, 10 the ledger works but something is wrong, 7 the ledger \
                      cannot commit"
    )]
    Why,
    /// Explain an error code, and what to do about it
    Explain {
        /// A code such as Q0412, or `list` for all codes
        code: String,
    },
    /// Print the JSON Schemas of everything that -o json writes
    Schema {
        /// Name of a schema, such as kv.get; without it, list all names
        name: Option<String>,
    },
    /// Print completions for a shell
    Completions {
        /// Shell to print completions for
        shell: clap_complete::Shell,
    },
    /// Print the manual page
    Man {
        /// Write a manual page for each command to this directory, instead of printing one page
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
    },
    /// Print the version of this program
    Version,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Dev {
    /// Number of replicas
    #[arg(short, default_value_t = 4)]
    pub(crate) n: u16,
    /// Port of the first replica; each further replica uses the next port. 0 chooses free ports
    #[arg(long, alias = "base-port", default_value_t = 7238)]
    pub(crate) port: u16,
    /// Loopback address of all replicas
    #[arg(long, default_value = "127.0.0.1", hide = true)]
    pub(crate) address: IpAddr,
    /// Allow n = 1, 2 or 3: such a ledger works while more than half of its replicas run, but
    /// tolerates no replica that lies
    #[arg(long)]
    pub(crate) allow_crash_only: bool,
    /// Application that executes the transactions
    #[arg(long, value_name = "NAME", default_value = "kv", value_parser = application)]
    pub(crate) app: String,
    /// Once the network is ready, write the path of its directory to FILE
    #[arg(long, value_name = "FILE")]
    pub(crate) ready_file: Option<PathBuf>,
    /// Command to run once the network is ready; when the command ends, the network stops
    #[arg(last = true, value_name = "CMD")]
    pub(crate) command: Vec<String>,
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Debug {
    /// Replay the recording of a replica, and check that its protocol core produces the recorded
    /// output
    #[command(after_help = "A node records every input of its core if node.record names a directory:\n  \
                            QUORATE_NODE__RECORD=/tmp/recordings quorate testnet up\n  quorate debug replay /tmp/recordings/FILE")]
    Replay {
        /// The recording
        file: PathBuf,
    },
    /// List the received messages in a replica's recording, with the time, sender and content of
    /// each
    #[command(after_help = "What member 2 sent:\n  quorate debug show /tmp/recordings/FILE --from 2\n\nA \
                            repeated message is listed once: the node drops repetitions before they reach its core.")]
    Show {
        /// The recording
        file: PathBuf,
        /// List only the messages from the member with this index
        #[arg(long, value_name = "MEMBER")]
        from: Option<u16>,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Receipt {
    /// Check a receipt against the genesis, offline
    Verify {
        /// The receipt; - for stdin
        file: PathBuf,
    },
    /// Print the content of a receipt without checking it
    Show {
        /// The receipt; - for stdin
        file: PathBuf,
    },
}

#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct Verify {
    #[command(subcommand)]
    pub(crate) what: Option<VerifyWhat>,
    /// Directory of a node, its data directory, or a directory of block files. The node may be
    /// running
    #[arg(required = true)]
    pub(crate) path: Option<PathBuf>,
    /// Also execute every block again, and compare the results and the state
    #[arg(long)]
    pub(crate) replay: bool,
    /// Number of threads that check blocks; by default one for each core
    #[arg(short, long)]
    pub(crate) jobs: Option<u8>,
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum VerifyWhat {
    /// Find the first block, transaction and key in which two ledgers differ. Also show which
    /// version the members signed
    Compare {
        /// Node directory, data directory or block directory of the first ledger
        a: PathBuf,
        /// Node directory, data directory or block directory of the second ledger
        b: PathBuf,
    },
}
