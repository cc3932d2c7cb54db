//! The arguments of the operator commands `quorate key`, `genesis`, `node`, `member` and `backup`.

use super::values::{NewLedger, duration};
use clap::{Args, Subcommand};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Key {
    /// Create a key
    New {
        /// File to write the key to. With --role replica, give a directory instead
        #[arg(long)]
        out: PathBuf,
        /// `client` and `operator` create one key. `replica` creates the two keys of a member, and
        /// writes their public parts to member.toml
        #[arg(long, value_parser = ["client", "operator", "replica"], default_value = "client")]
        role: String,
        /// Name of the member in member.toml; by default the name of the directory
        #[arg(long)]
        name: Option<String>,
    },
    /// Print the public key of a key file
    Show {
        /// The key file
        file: PathBuf,
    },
    /// Create an HTTP token for a private ledger: an `authorization` header, signed with --key
    Token {
        /// How long the token is valid, at most a day
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration)]
        valid_for: Duration,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Genesis {
    /// Create a genesis from the public keys of its members
    New(NewGenesis),
    /// Show a genesis, and how many faulty members it tolerates
    Show {
        /// Genesis file; by default the genesis of the ledger in use
        file: Option<PathBuf>,
    },
    /// Print the ledger id, which is a hash of everything in the genesis except the addresses
    Hash {
        /// Genesis file; by default the genesis of the ledger in use
        file: Option<PathBuf>,
    },
    /// Check that a genesis is valid, and warn of mistakes that nobody can correct later
    Check {
        /// Genesis file, or - to read from stdin
        file: PathBuf,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct NewGenesis {
    /// Name of the ledger
    #[arg(long)]
    pub(crate) name: String,
    /// A member's member.toml file, followed by the address that other members connect to
    #[arg(long = "member", required = true, value_name = "MEMBER.toml@HOST:PORT")]
    pub(crate) members: Vec<String>,
    /// Public key of a client that may write
    #[arg(long = "client", value_name = "qpk1...")]
    pub(crate) clients: Vec<String>,
    /// Public key of an operator. Operators approve membership changes
    #[arg(long = "operator", value_name = "qpk1...")]
    pub(crate) operators: Vec<String>,
    #[command(flatten)]
    pub(crate) ledger: NewLedger,
    /// Write https:// addresses into the genesis, for client APIs that use TLS
    #[arg(long)]
    pub(crate) https: bool,
    /// File to write the genesis to
    #[arg(long, default_value = "genesis.toml")]
    pub(crate) out: PathBuf,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct NodeFile {
    /// Directory of the node, with quorate.toml, vote.pem and transport.pem
    #[arg(long, default_value = ".")]
    pub(crate) dir: PathBuf,
    /// Configuration file; by default quorate.toml in the node's directory
    #[arg(short, long, env = "QUORATE_CONFIG")]
    pub(crate) config: Option<PathBuf>,
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Node {
    /// Create the data directory of a new member
    Init {
        #[command(flatten)]
        file: NodeFile,
        /// Prepare a node that is not listed in the genesis; `member add` makes the node a member
        /// later
        #[arg(long)]
        join: bool,
    },
    /// Run a node until SIGTERM
    Run {
        #[command(flatten)]
        file: NodeFile,
        /// TCP address of the client API; by default the api.listen setting
        #[arg(long)]
        listen: Option<SocketAddr>,
        /// UDP address on which to listen for other members; by default the peer.listen setting
        #[arg(long)]
        peer_listen: Option<SocketAddr>,
        /// Die when the process with this pid dies
        #[arg(long, hide = true)]
        with_parent: Option<u32>,
    },
    /// Convert a stopped node's data directory to an older store format, which older releases can read
    Downgrade {
        /// The store format. Format 3 is also possible after a raise of the rules
        #[arg(long, value_name = "N", default_value = "1", value_parser = ["1", "3"])]
        store_format: String,
        #[command(flatten)]
        file: NodeFile,
    },
    /// Replace the lost disk of a member
    #[command(after_help = "Run this command twice on the machine that lost its disk:\n  1. While the node \
                            is stopped. The command creates an empty data directory. The node can then \
                            run, but does not vote yet.\n  2. Once the node runs and follows the ledger. \
                            Pass the key of a client or operator with --key. The command asks the members \
                            to admit the data directory. Then the node votes again.")]
    Recover {
        #[command(flatten)]
        file: NodeFile,
    },
    /// Show the state of one node
    Status {
        #[command(flatten)]
        file: NodeFile,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Member {
    /// List the members, the number of tolerated faults, and the proposed changes
    List,
    /// Give a member new keys
    ///
    /// Run this on the machine of the member's node, with the key of an operator.
    #[command(
        after_help = "When the next epoch begins, the node switches to the new keys and deletes the old \
                      keys."
    )]
    Rotate {
        #[command(flatten)]
        file: NodeFile,
    },
    /// Propose a node as a new member
    ///
    /// Run this on the machine of the node, with the key of an operator.
    #[command(
        after_help = "Example, where the directory eve holds vote.pem, transport.pem and quorate.toml:\n  \
                      quorate node init --dir eve --join\n  quorate node run --dir eve &\n  \
                      quorate member add --dir eve --peer 10.0.0.5:7238 --key operator.pem"
    )]
    Add {
        #[command(flatten)]
        file: NodeFile,
        /// Address at which the other members reach the node
        #[arg(long, value_name = "HOST:PORT")]
        peer: String,
        /// URL of the node's client API; by default the address of --peer, with https:// if the
        /// node uses TLS
        #[arg(long, value_name = "URL")]
        api: Option<String>,
        /// Existing member that the new node replaces
        #[arg(long, value_name = "NAME")]
        replace: Option<String>,
        /// Number of faulty members to tolerate after the change; unchanged by default
        #[arg(long)]
        faults: Option<u16>,
    },
    /// Print a new member's signed confirmation that its node follows the ledger
    ///
    /// Send the output to the operator who gives the last approval. That operator passes the output
    /// to `member approve --ready`.
    Ready {
        #[command(flatten)]
        file: NodeFile,
    },
    /// Propose to remove a member
    Remove {
        /// Name of the member
        name: String,
        /// Number of faulty members to tolerate after the change; unchanged by default
        #[arg(long)]
        faults: Option<u16>,
    },
    /// Change a member's peer address or client API address
    #[command(group(clap::ArgGroup::new("addresses").required(true).multiple(true).args(["peer", "api"])))]
    Address {
        /// Name of the member
        name: String,
        /// Address at which the other members reach the node
        #[arg(long, value_name = "HOST:PORT")]
        peer: Option<String>,
        /// URL of the node's client API
        #[arg(long, value_name = "URL")]
        api: Option<String>,
    },
    /// Approve a change that another operator proposed
    Approve {
        /// Id of the proposal, from `member list`
        id: String,
        /// Statement that `member ready` printed on the new member's machine. By default, the
        /// command fetches the statement from the new member's client API
        #[arg(long, value_name = "TEXT")]
        ready: Option<String>,
    },
    /// Take back a change that you proposed
    Withdraw {
        /// Id of the proposal, from `member list`
        id: String,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Backup {
    /// Copy a node's ledger to a directory, or add new blocks to an earlier copy
    ///
    /// The node may be running.
    Create {
        /// Directory of the backup
        out: PathBuf,
        #[command(flatten)]
        file: NodeFile,
    },
    /// Check everything in a backup against the genesis, as `quorate verify` does
    Verify {
        /// Directory of the backup
        backup: PathBuf,
        /// Also execute every block again, and compare the results and the state
        #[arg(long)]
        replay: bool,
    },
    /// Create the data directory of a node from a backup
    #[command(
        after_help = "The node then follows the ledger without voting, since a backup does not contain \
                      the votes that the node has cast. To let the node vote, run this once it has \
                      caught up: quorate node recover"
    )]
    Restore {
        /// Directory of the backup
        backup: PathBuf,
        #[command(flatten)]
        file: NodeFile,
    },
}
