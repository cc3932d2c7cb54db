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
//!
//! # Where to find
//!
//! - **Who audits a copy of the ledger?** `audit.rs`. `quorate verify` prints its report.
//! - **Who backs a ledger up, or reopens it?** `backup.rs` and `reopen.rs`, which know no terminal either.
//! - **Why does a watch with a cursor lose nothing?** `watch/feed.rs` stores its position only after a
//!   delivery, and `guarded/turn.rs` makes a command wait for one that a killed watch has left.
//! - **Where is a command?** In `commands`, in the group that `quorate --help` shows. For
//!   example, `commands/ledger/kv.rs` holds the arguments, the code and the JSON schemas of
//!   `quorate kv`, and `commands/ledger.rs` lists the command with its summary.
//! - **How does a command write JSON, or a file?** A new document is a struct that derives its schema
//!   (`schema.rs`). Keys, certificates and proofs go through `safe_files.rs`.

// `println!` and `eprintln!` panic if the line cannot be written. Use the module `output` instead
// of these macros.
#![deny(clippy::print_stderr, clippy::print_stdout)]

mod archive;
mod args;
pub mod audit;
mod backup;
mod budget;
mod bundles;
mod checks;
mod colour;
mod commands;
mod console;
mod context;
mod denial;
mod dev_ledger;
mod diagnosis;
mod escape;
mod failure;
mod fences;
mod founding;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod governance;
mod guarded;
mod key_files;
mod key_names;
mod ledger_files;
mod lookalikes;
mod moment;
mod names;
mod options;
mod outcome;
mod output;
mod owner;
mod pages;
mod panics;
mod parent;
mod progress;
mod reopen;
mod runtime;
mod safe_files;
mod schema;
mod table;
mod text_files;
mod transaction_file;
mod values;
mod watch;

use args::Cli;
use clap::CommandFactory;
use commands::Command;
use context::Context;
pub use dev_ledger::{DevError, DevLedger};
/// The allocator that the `quorate` binary uses. With the system allocator, a replica under load
/// would spend a tenth of its time on allocation. To use `MiMalloc` in your own program, add this
/// line to `main.rs`:
/// `#[global_allocator] static ALLOCATOR: quorate::MiMalloc = quorate::MiMalloc;`.
pub use mimalloc::MiMalloc;
use output::Output;
pub use quorate_ledger::{Application, Execution, Namespace, TestLedger, TransactionContext};
pub use quorate_types::{FailReason, LedgerTime, PublicKey, Seq, TransactionId};
use std::process::ExitCode;
use std::sync::Arc;

/// Runs the command line, with `applications` available in addition to the built-in `kv`. Users
/// select an application with `dev --app NAME` or `testnet new --app NAME`.
pub fn main_with(applications: Vec<Arc<dyn Application>>) -> ExitCode {
    quorate_ledger::add_applications(applications);
    panics::install_report();
    let cli =
        Cli::read().unwrap_or_else(|message| output::end_with(&message, args::color_in(std::env::args_os())));
    let global = cli.global;
    let output = Output { format: global.output, quiet: global.quiet, color: global.color };
    let context = Context { global, output };
    // Commands such as `lock` run this program again as a helper process. The helper does not warn
    // about misspelt environment variables, because the original process has already done so.
    if !matches!(cli.command, Command::Below { .. } | Command::Guard { .. }) {
        for warning in args::ignored_variables() {
            output.note(format!("warning: {warning}"));
        }
    }
    let ended = cli.refusal.map_or_else(|| commands::run(&context, cli.command, Cli::command), Err);
    owner::leave(output);
    match ended {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            output.report(&failure);
            ExitCode::from(failure.exit())
        }
    }
}
