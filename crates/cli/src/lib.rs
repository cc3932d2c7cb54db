//! The `quorate` command line: testnets, nodes, transactions, receipts.
//!
//! To run your own application, write a program that passes the application to `main_with`:
//!
//! ```no_run
//! use quorate::{Application, Execution, Namespace, TransactionContext};
//! use std::sync::Arc;
//!
//! /// Counts the transactions of each sender.
//! struct Counter;
//!
//! impl Application for Counter {
//!     fn name(&self) -> &str {
//!         "counter"
//!     }
//!
//!     fn execute(&self, context: &TransactionContext, _: &[u8], state: &mut Namespace<'_>) -> Execution {
//!         let count = state.get(&context.sender.0).map_or(0, |value| value[0]).wrapping_add(1);
//!         state.put(&context.sender.0, vec![count]);
//!         Execution::committed([count])
//!     }
//! }
//!
//! fn main() -> std::process::ExitCode {
//!     quorate::main_with(vec![Arc::new(Counter)])
//! }
//! ```

// `println!` and `eprintln!` panic if the line cannot be written. Use the module `output` instead
// of these macros.
#![deny(clippy::print_stderr, clippy::print_stdout)]

mod args;
mod clock;
mod commands;
mod context;
mod dev_ledger;
mod failure;
mod guarded;
mod key_names;
mod names;
mod output;
mod panics;
mod parent;
mod process;
mod progress;
mod runtime;
mod schema;
mod testnet;
mod text_files;
mod values;

use args::{Backup, Cli, Command, Lease, Node};
use context::Context;
pub use dev_ledger::{DevError, DevLedger};
use failure::Result;
use guarded::Rest;
/// The allocator that the `quorate` binary uses. With the system allocator, a replica under load
/// would spend a tenth of its time on allocation. To use `MiMalloc` in your own program, add this
/// line to `main.rs`:
/// `#[global_allocator] static ALLOCATOR: quorate::MiMalloc = quorate::MiMalloc;`.
pub use mimalloc::MiMalloc;
use output::Output;
pub use quorate_ledger::{Application, Execution, Namespace, TestLedger, TransactionContext};
use quorate_types::AccessChange;
pub use quorate_types::{FailReason, LedgerTime, PublicKey, Seq, TransactionId};
use std::process::ExitCode;
use std::sync::Arc;

/// Runs the command line, with `applications` available in addition to the built-in `kv`. Users
/// select an application with `dev --app NAME` or `testnet new --app NAME`.
pub fn main_with(applications: Vec<Arc<dyn Application>>) -> ExitCode {
    quorate_ledger::add_applications(applications);
    panics::install_report();
    let cli = Cli::read().unwrap_or_else(|message| output::end_with(&message));
    let global = cli.global;
    let output = Output { format: global.output, quiet: global.quiet, color: global.color };
    let context = Context { global, output };
    // Commands such as `lock` run this program again as a helper process. The helper does not warn
    // about misspelt environment variables, because the original process has already done so.
    if !matches!(cli.command, Command::Below { .. } | Command::Guard { .. }) {
        for warning in args::misspelt_variables() {
            output.note(format!("warning: {warning}"));
        }
    }
    match run(&context, cli.command) {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            failure.report(output.is_json());
            ExitCode::from(failure.exit())
        }
    }
}

fn run(context: &Context, command: Command) -> Result<u8> {
    match command {
        // Run `dev` and `testnet` on the main thread. Both commands start replicas, and the kernel
        // kills a replica when the thread that started it ends.
        Command::Dev(options) => commands::dev::run(context, &options),
        Command::Testnet(command) => commands::testnet::run(context, command).map(|()| 0),
        Command::Node(Node::Run { file, listen, peer_listen, with_parent }) => {
            commands::node::run(context, &file, (listen, peer_listen), with_parent).map(|()| 0)
        }
        Command::Node(Node::Init { file, join }) => commands::node::init(context, &file, join).map(|()| 0),
        Command::Receipt(command) => commands::receipt::run(context, &command).map(|()| 0),
        Command::Verify(command) => commands::verify::run(context, &command).map(|()| 0),
        Command::Backup(Backup::Verify { backup, replay }) => {
            commands::backup::verify(context, backup, replay).map(|()| 0)
        }
        Command::Backup(Backup::Restore { backup, file }) => {
            commands::backup::restore(context, &backup, &file).map(|()| 0)
        }
        Command::Key(command) => commands::key::run(context, &command).map(|()| 0),
        Command::Tls(command) => commands::tls::run(context, &command).map(|()| 0),
        Command::Genesis(command) => commands::genesis::run(context, command).map(|()| 0),
        Command::Debug(command) => commands::debug::run(context, &command).map(|()| 0),
        Command::Explain { code } => commands::tools::explain(context, &code).map(|()| 0),
        Command::Schema { name } => commands::tools::print_schema(context, name.as_deref()).map(|()| 0),
        Command::Completions { shell } => {
            commands::tools::completions(shell);
            Ok(0)
        }
        Command::Man { out } => commands::tools::man(out.as_deref()).map(|()| 0),
        Command::Below { parent, command } => guarded::below(parent, &command),
        Command::Guard { parent, rest_stays, command } => {
            guarded::guard(parent, if rest_stays { Rest::Stays } else { Rest::Ends }, &command)
        }
        Command::Version => {
            commands::tools::version(context);
            Ok(0)
        }
        online => runtime::run(runtime::new(0)?, run_online(context, online)),
    }
}

/// Runs the commands that talk to gateways.
async fn run_online(context: &Context, command: Command) -> Result<u8> {
    match command {
        Command::Tx(command) => commands::tx::run(context, command).await.map(|()| 0),
        Command::Kv(command) => commands::kv::run(context, command).await.map(|()| 0),
        Command::Topic(command) => commands::topic::run(context, command).await.map(|()| 0),
        Command::History(asked) => commands::history::run(context, asked).await.map(|()| 0),
        Command::App(command) => commands::app::run(context, command).await.map(|()| 0),
        Command::Lock(hold) => commands::hold::run(context, &hold, false).await,
        Command::Elect(elect) => commands::hold::run(context, &elect.hold, elect.restart).await,
        Command::Lease(Lease::End { name }) => {
            let end = AccessChange::EndLease(name.into_bytes());
            commands::access::decide(context, end).await.map(|()| 0)
        }
        Command::Lease(Lease::Show { name, receipt }) => {
            commands::hold::show(context, &name, receipt.as_deref()).await.map(|()| 0)
        }
        Command::Block(command) => commands::block::run(context, command).await.map(|()| 0),
        Command::Status => commands::status::run(context).await,
        Command::Health { deep } => commands::health::run(context, deep).await,
        Command::Why => commands::why::run(context).await,
        Command::Member(command) => commands::member::run(context, command).await.map(|()| 0),
        Command::Client(command) => commands::access::run(context, command).await.map(|()| 0),
        Command::Operator(command) => commands::access::run_operators(context, command).await.map(|()| 0),
        Command::Rules(command) => commands::rules::run(context, command).await.map(|()| 0),
        Command::Node(Node::Downgrade { store_format, file }) => {
            commands::node::downgrade(context, &file, &store_format).map(|()| 0)
        }
        Command::Node(Node::Recover { file }) => commands::node::recover(context, &file).await.map(|()| 0),
        Command::Node(Node::Status { file }) => commands::node::status(context, &file).await.map(|()| 0),
        Command::Backup(Backup::Create { out, file }) => {
            commands::backup::create(context, &out, &file).await.map(|()| 0)
        }
        _ => unreachable!("`run` handles every other command"),
    }
}
