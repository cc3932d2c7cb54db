//! "Operate": the commands that set up a ledger, change it, back it up and watch over it.

pub(crate) mod access;
mod backup;
mod card;
mod debug;
mod etcd;
mod genesis;
mod health;
mod key;
pub(crate) mod member;
mod node;
pub(crate) mod password;
mod proposal;
pub(crate) mod reopen;
mod reopened_stores;
mod role;
mod rules;
mod setup;
mod status;
mod tls;
mod verify;
mod why;

use crate::context::Context;
use crate::diagnosis::documents::WHY;
use crate::failure::Result;
use crate::options::KeyUse;
use crate::runtime::online;
use crate::schema::Schema;
use access::{Access, Operators};
use clap::Subcommand;
use key::Key;
use node::Node;
use tls::Tls;
use verify::Verify;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Prepare a member for production: its keys, certificate and configuration
    #[command(subcommand)]
    Setup(setup::Command),
    /// Create and show keys
    #[command(subcommand, alias = "keys")]
    Key(Key),
    /// Create TLS certificates for the client APIs of nodes
    #[command(subcommand)]
    Tls(Tls),
    /// Set the passwords with which clients log in at a proxy
    #[command(subcommand, alias = "passwords")]
    Password(password::Command),
    /// Create, show and check a genesis: what the members agree on before block 1
    #[command(subcommand)]
    Genesis(genesis::Command),
    /// Set up, run and recover one replica
    #[command(subcommand, alias = "nodes")]
    Node(Node),
    /// Show and change the members
    #[command(subcommand, alias = "members")]
    Member(member::Command),
    /// Show and change which clients may send transactions
    #[command(subcommand, alias = "clients")]
    Client(Access),
    /// Show and change the operators, who approve changes
    #[command(subcommand, alias = "operators")]
    Operator(Operators),
    /// Show and change what clients may read and write, and how much they may add
    #[command(subcommand, alias = "roles")]
    Role(role::Command),
    /// Show, approve and withdraw proposed changes of every kind
    #[command(subcommand, alias = "proposals")]
    Proposal(proposal::Command),
    /// Show the version of the ledger's execution rules, or raise it after a software upgrade
    #[command(subcommand)]
    Rules(rules::Command),
    /// Copy a replica's ledger, and restore a replica from the copy
    #[command(subcommand)]
    Backup(backup::Command),
    /// Start a new ledger from the last state of one that has lost its quorum, or clone a ledger
    #[command(subcommand)]
    Reopen(reopen::Command),
    /// Move keys and leases from an etcd to a ledger, or back
    #[command(subcommand)]
    Etcd(etcd::Command),
    /// Check the files of a replica's ledger against the genesis, offline
    #[command(after_help = "Exit codes: 0 the ledger is valid, 6 the ledger is not what the members \
                            signed")]
    Verify(Verify),
    /// Show the state of every replica, and whether the ledger can commit
    #[command(
        after_help = "Exit codes: 0 normal, 10 works but tolerates no further fault, 7 no quorum. For a pair: 0 in step, \
                      10 the primary commits alone, 7 the primary is away or hands over"
    )]
    Status {
        /// Also show each link's round trip, loss and rate
        #[arg(long)]
        links: bool,
    },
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
    Why {
        /// Also show each link's round trip, loss and rate
        #[arg(long)]
        links: bool,
    },
    /// Examine recordings of what a replica did
    #[command(subcommand)]
    Debug(debug::Debug),
}

/// The documents that these commands write.
pub(super) const DOCUMENTS: &[&[Schema]] = &[
    setup::DOCUMENTS,
    key::DOCUMENTS,
    tls::DOCUMENTS,
    password::DOCUMENTS,
    genesis::DOCUMENTS,
    node::DOCUMENTS,
    member::DOCUMENTS,
    access::DOCUMENTS,
    role::DOCUMENTS,
    proposal::DOCUMENTS,
    rules::DOCUMENTS,
    backup::DOCUMENTS,
    reopen::DOCUMENTS,
    verify::DOCUMENTS,
    debug::DOCUMENTS,
    &[status::STATUS.schema(), health::HEALTH.schema(), WHY.schema(), etcd::ETCD_COPY.schema()],
];

impl Command {
    pub(super) fn key_use(&self) -> KeyUse {
        match self {
            Self::Status { .. } | Self::Health { deep: false } | Self::Node(Node::Status { .. }) => {
                KeyUse::Nothing
            }
            Self::Why { .. }
            | Self::Member(member::Command::List { .. } | member::Command::Request { .. })
            | Self::Client(Access::List { .. } | Access::Show { .. })
            | Self::Operator(Operators::List { .. })
            | Self::Role(role::Command::List { .. } | role::Command::Show { .. })
            | Self::Proposal(proposal::Command::List { .. } | proposal::Command::Show { .. })
            | Self::Rules(rules::Command::Show { .. }) => KeyUse::Reads,
            _ => KeyUse::Signs,
        }
    }
}

pub(super) fn run(context: &Context, command: Command) -> Result<u8> {
    let done = match command {
        Command::Setup(command) => setup::run(context, &command),
        Command::Key(command) => key::run(context, &command),
        Command::Tls(command) => tls::run(context, &command),
        Command::Password(command) => password::run(context, &command),
        Command::Genesis(command) => genesis::run(context, command),
        Command::Node(Node::Init { file, join }) => node::init(context, &file, join),
        Command::Node(Node::Check { file }) => node::check(context, &file),
        Command::Node(Node::Run { file, listen, peer_listen, with_parent }) => {
            node::run(context, &file, (listen, peer_listen), with_parent)
        }
        Command::Node(Node::Recover { file, wait }) => online(node::recover(&wait.onto(context), &file)),
        Command::Node(Node::SetAside { file }) => backup::set_aside(context, &file),
        Command::Node(Node::Supply { source, file }) => node::history::supply(context, &source, &file),
        Command::Node(Node::GiveUp { up_to, file }) => node::history::give_up(context, up_to, &file),
        Command::Node(Node::Status { file }) => online(node::status(context, &file)),
        Command::Member(command) => online(member::run(context, command)),
        Command::Client(command) => online(access::run(context, command)),
        Command::Operator(command) => online(access::run_operators(context, command)),
        Command::Role(command) => online(role::run(context, command)),
        Command::Proposal(command) => online(proposal::run(context, command)),
        Command::Rules(command) => online(rules::run(context, command)),
        Command::Backup(backup::Command::Create { out, file }) => {
            online(backup::create(context, &out, &file))
        }
        Command::Backup(backup::Command::Verify { backup, replay }) => {
            backup::verify(context, backup, replay)
        }
        Command::Backup(backup::Command::Restore { backup, file }) => {
            backup::restore(context, &backup, &file)
        }
        Command::Reopen(command) => reopen::run(context, &command),
        Command::Etcd(command) => online(etcd::run(context, &command)),
        Command::Verify(command) => verify::run(context, &command),
        Command::Status { links } => return online(status::run(context, links)),
        Command::Health { deep } => return online(health::run(context, deep)),
        Command::Why { links } => return online(why::run(context, links)),
        Command::Debug(command) => debug::run(context, &command),
    };
    done.map(|()| 0)
}
