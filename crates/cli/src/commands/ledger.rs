//! "Use the ledger": the commands of a client, which write, read and check proofs.

mod app;
mod bench;
mod block;
pub(crate) mod bulk;
mod contract;
pub(crate) mod history;
mod hold;
mod kv;
mod leases;
pub(crate) mod reader;
mod receipt;
pub(crate) mod sealing;
mod sql;
mod topic;
mod tx;

use crate::context::Context;
use crate::failure::Result;
use crate::options::KeyUse;
use crate::runtime::online;
use crate::schema::Schema;
use app::App;
use block::Block;
use clap::Subcommand;
use contract::Contract;
use history::History;
use hold::{Elect, Hold, Lease};
use kv::Kv;
use topic::Topic;
use tx::Tx;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Submit, look up, cancel and benchmark transactions
    #[command(subcommand, alias = "txs")]
    Tx(Tx),
    /// Read, write, import and watch keys and their values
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
                            a key, this command must fetch and check all blocks back to that write. It \
                            goes on past the write that has created the key, since an earlier key may have \
                            had that name. Limit the search with --down-to. If you keep an SQL copy, ask its \
                            index:\n  quorate sql query \"select height, pos, value from history \
                            where app = 'kv' and key = 'price' order by seq desc\"")]
    History(History),
    /// Ask questions in SQL of a verified copy, in SQLite or PostgreSQL
    #[command(subcommand)]
    Sql(sql::Sql),
    /// List and add applications, and read the state of one other than `kv`
    #[command(subcommand, alias = "apps")]
    App(App),
    /// Write, deploy, call and watch contracts: applications in WebAssembly
    #[command(subcommand, alias = "contracts")]
    Contract(Contract),
    /// Run a command while holding an exclusive lock
    #[command(
        after_help = "Example:\n  quorate lock backup -- ./backup.sh\n\nExit codes: the exit code of the \
                      command; 124 if the lease was lost, unless the command failed by itself; 125 if the \
                      command was never started; 4 if another process holds the lock (--no-wait); 126 if \
                      the command cannot be run; 127 if it does not exist.\n\nThe command gets the \
                      environment variables QUORATE_LOCK_NAME, QUORATE_FENCE (a number that grows with \
                      every holder) and QUORATE_LEASE_TTL_MS. Any quorate command that runs with them fences \
                      its writes to this ledger's keys and topics. Before a transaction that cannot carry a \
                      fence, such as the call of a contract, it checks that the lock is still held."
    )]
    Lock(Hold),
    /// Run a command on one of several machines; if that machine fails, another takes over
    #[command(after_help = "On each machine:\n  quorate elect scheduler --restart -- ./scheduler --port \
                            9000\n\nFor exit codes and environment variables, see: quorate lock --help")]
    Elect(Elect),
    /// List locks, show who holds one and until when, or revoke it
    #[command(subcommand, aliases = ["leases", "locks"])]
    Lease(Lease),
    /// Show and watch blocks and their certificates
    #[command(subcommand, alias = "blocks")]
    Block(Block),
    /// Check receipts, which prove outcomes to anybody who has the genesis
    #[command(subcommand, alias = "receipts")]
    Receipt(receipt::Command),
    /// Create and publish the keys that open sealed values
    #[command(subcommand, alias = "readers")]
    Reader(reader::Command),
}

/// The documents that these commands write.
pub(super) const DOCUMENTS: &[&[Schema]] = &[
    tx::DOCUMENTS,
    bench::DOCUMENTS,
    kv::DOCUMENTS,
    bulk::DOCUMENTS,
    topic::DOCUMENTS,
    history::DOCUMENTS,
    app::DOCUMENTS,
    contract::DOCUMENTS,
    hold::DOCUMENTS,
    leases::DOCUMENTS,
    block::DOCUMENTS,
    receipt::DOCUMENTS,
    reader::DOCUMENTS,
    sql::DOCUMENTS,
];

impl Command {
    pub(super) fn key_use(&self) -> KeyUse {
        match self {
            Self::Kv(Kv::Get(get)) => get.key_use(),
            Self::History(_)
            | Self::Sql(_)
            | Self::Reader(reader::Command::Show { .. })
            | Self::App(App::Get { .. } | App::List(_))
            | Self::Contract(Contract::List(_) | Contract::Show { .. } | Contract::Watch { .. })
            | Self::Kv(Kv::History { .. } | Kv::List { .. } | Kv::Watch { .. })
            | Self::Topic(
                Topic::History { .. } | Topic::List { .. } | Topic::Read { .. } | Topic::Watch { .. },
            )
            | Self::Tx(Tx::Show { .. } | Tx::Status { .. })
            | Self::Block(Block::Show { .. } | Block::List { .. } | Block::Watch { .. })
            | Self::Lease(Lease::List(_) | Lease::Show { .. }) => KeyUse::Reads,
            _ => KeyUse::Signs,
        }
    }
}

pub(super) fn run(context: &Context, command: Command) -> Result<u8> {
    let done = match command {
        Command::Tx(command) => online(tx::run(context, command)),
        Command::Kv(command) => online(kv::run(context, command)),
        Command::Topic(command) => online(topic::run(context, command)),
        Command::History(asked) => online(history::run(context, asked)),
        Command::Sql(command) => sql::run(context, command),
        Command::App(command) => online(app::run(context, command)),
        Command::Contract(command) => contract::run(context, command),
        Command::Lock(hold) => return online(hold::run(context, &hold, false)),
        Command::Elect(elect) => return online(hold::run(context, &elect.hold, elect.restart)),
        Command::Lease(Lease::End { name, wait }) => online(leases::revoke(&wait.onto(context), name)),
        Command::Lease(Lease::List(asked)) => online(leases::list(context, asked)),
        Command::Lease(Lease::Show { name, receipt }) => {
            online(hold::show(context, &name, receipt.as_deref()))
        }
        Command::Block(command) => online(block::run(context, command)),
        Command::Receipt(command) => receipt::run(context, &command),
        Command::Reader(command) => reader::run(context, &command),
    };
    done.map(|()| 0)
}
