//! The arguments of `quorate client` and `quorate operator`.

use super::values::duration;
use clap::{Args, Subcommand, ValueEnum};
use quorate_types::RegistryMode;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Access {
    /// Register clients, so that they can send transactions
    ///
    /// The command returns when all reachable gateways accept transactions from the new clients.
    #[command(
        after_help = "Examples:\n  quorate client add shop qpk1... --key operator.pem\n  quorate client add \
                            --file clients.csv --key operator.pem\n\nThe file has a client on each line: \
                            NAME,KEY. Spreadsheets save such files as CSV."
    )]
    Add {
        /// Name of the client
        #[arg(required_unless_present = "file", requires = "public")]
        name: Option<String>,
        /// Public key of the client, as `quorate key show` prints it, or a file with the key
        #[arg(value_name = "KEY")]
        public: Option<String>,
        /// File with one NAME,KEY line for each client, or - to read stdin. Clients that are
        /// already registered are skipped
        #[arg(long, conflicts_with = "name")]
        file: Option<PathBuf>,
    },
    /// Permanently remove a client, including its current and former keys
    Remove {
        /// Name or key of the client
        client: String,
    },
    /// Refuse the transactions of a client until it is unfrozen
    Freeze {
        /// Name or key of the client
        client: String,
    },
    /// Accept the transactions of a frozen client again
    ///
    /// The ledger then also accepts unexpired transactions that were signed during the freeze. So
    /// if a thief may have signed with the client's key, remove the client instead.
    Unfreeze {
        /// Name or key of the client
        client: String,
    },
    /// Replace your own client key
    ///
    /// You sign the change with the old key (--key). The old key can sign transactions for one more
    /// hour. A client can replace its key once an hour.
    #[command(
        after_help = "Example:\n  quorate key new --out next.pem\n  quorate client rotate --to next.pem \
                            --key shop.pem"
    )]
    Rotate {
        /// File with the client's new private key
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
        /// Revoke the old key immediately
        #[arg(long)]
        at_once: bool,
    },
    /// List the keys of all clients
    List {
        /// List former keys: the keys of removed clients, and keys that were replaced
        #[arg(long)]
        former: bool,
    },
    /// Show the access rights of a key. For a removed client, show which block removed it. The
    /// answer has a proof signed by a quorum of members
    Show {
        /// Name or key of the client, or a file with the key
        client: String,
        /// Write the proof to this file; `receipt verify` checks it
        #[arg(long, value_name = "FILE")]
        receipt: Option<PathBuf>,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Operators {
    /// List the operators, the settings that they control, and the pending proposals
    List,
    /// Add an operator, who can then propose and approve changes
    Add {
        /// Name of the operator
        name: String,
        /// Public key of the operator, as `quorate key show` prints it, or a file with the key
        #[arg(value_name = "KEY")]
        public: String,
        /// Add the key as a spare for an existing operator, given by name or key. An operator who
        /// approves with several keys counts only once
        #[arg(long, value_name = "OPERATOR")]
        spare_of: Option<String>,
    },
    /// Remove an operator's key, and the proposals that this key has signed
    ///
    /// The operator's other keys stay valid, which is right for a lost key. If the person leaves,
    /// add --all-keys.
    Remove {
        /// Name or key of the operator
        operator: String,
        /// Remove every key of this person, including spare keys
        #[arg(long)]
        all_keys: bool,
    },
    /// Set how many operators must approve each change
    Approvals {
        /// The number of approvals that a change needs
        number: u16,
    },
    /// Change who may read and write, or how long members wait for a primary
    Set(Settings),
    /// Approve a change that another operator proposed
    Approve {
        /// Id of the proposal, from `operator list` or `member list`
        id: String,
    },
    /// Take back a change that you proposed
    Withdraw {
        /// Id of the proposal, from `operator list` or `member list`
        id: String,
    },
}

#[derive(Clone, Debug, Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Settings {
    /// Who may read and write
    #[arg(long, value_enum, value_name = "MODE")]
    pub(crate) registry: Option<Registry>,
    /// How long members wait for a primary before they replace it
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) view_timeout: Option<Duration>,
    /// Upper limit for the view timeout. The timeout starts at --view-timeout and doubles after
    /// each failed view change
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) view_timeout_max: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Registry {
    /// Only registered clients and operators may write; anyone may read
    Closed,
    /// Only registered clients and operators may write or read
    Private,
    /// Anyone may write and read
    Open,
}

impl From<Registry> for RegistryMode {
    fn from(mode: Registry) -> Self {
        match mode {
            Registry::Closed => Self::Closed,
            Registry::Private => Self::Private,
            Registry::Open => Self::Open,
        }
    }
}
