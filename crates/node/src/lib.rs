//! The node process: threads, sockets, files, the client API and metrics around the engine.
//!
//! | where | what |
//! |---|---|
//! | `node.rs` | runs one epoch after the other until the operator stops the process |
//! | `check.rs` | checks settings without starting the node |
//! | `signals.rs` | stops the node when an operator asks for it |
//! | `startup/` | reads the files, opens the stores, starts the threads; creates data directories |
//! | `pipeline/` | the threads that process messages and transactions, and their shared data |
//! | `api/` | the client API: gRPC, and HTTP with JSON |
//! | `diagnostics/` | metrics, recordings, log lines about a stall, injected faults |
//!
//! The folders form layers, from top to bottom: `api`, `startup`, `pipeline`, `diagnostics`. A
//! layer imports only from the layers below it. The protocol itself is in `quorate-pbft`; the
//! simulator runs the same code.
//!
//! # Where to find
//!
//! - **How does a read over HTTP become current?** `pipeline/marks.rs` collects the marks of a
//!   quorum over the peer links, and `api/http/json/freshness.rs` picks a certified state.
//! - **Who records votes and view changes for `GetActivity`?** `diagnostics/activity.rs`. The
//!   core thread gives it the verified messages of peers, and `pipeline/dispatch.rs` the
//!   replica's own as they leave.

// `println!` and `eprintln!` panic if they cannot write, so this crate must not use them.
#![deny(clippy::print_stderr, clippy::print_stdout)]

mod api;
pub mod check;
pub mod config;
mod diagnostics;
mod error;
mod node;
mod pipeline;
mod signals;
mod startup;

pub use api::certificate::certificate_warning;
pub use api::chain::certificate_expiry_ms;
pub use api::errors::WAITS_TO_JOIN;
pub use api::server_tls::ServerTls;
pub use api::status::{LACKS_OPENING, NOT_ADMITTED};
pub use api::waiting::waiting_at;
pub use config::FileConfig;
pub use diagnostics::logging::{Prioritised, for_journal, init_logging, init_logging_with_colour};
pub use diagnostics::stall::results_text;
pub use diagnostics::{metrics, recording};
pub use error::{NodeError, TlsError};
pub use node::{RunningNode, run, run_with};
pub use pipeline::disk_space::free_bytes;
pub use pipeline::dispatch::{Outgoing, stream_of};
pub use pipeline::rules::outdated_release;
pub use quorate_pbft::longest_term;
pub use quorate_storage::directory::{StoreAt, is_sealed, store_at};
pub use signals::stop_signal;
pub use startup::epochs::{SLOW_LOOKUP, gateways};
pub use startup::identity::{Keys, LocalMember, MEMBER_FILES, VOTE_FILES, load_member, make_next_keys};
pub use startup::init::{init, init_from_backup, init_recovered, is_initialised};

/// Gives `bytes` to the private parsers of this crate, and panics if one misbehaves.
#[cfg(feature = "fuzzing")]
pub fn fuzz(bytes: &[u8]) {
    pipeline::history::wire::fuzz(bytes);
    pipeline::marks::wire::fuzz(bytes);
    pipeline::pages::wire::fuzz(bytes);
    api::auth::need::fuzz(bytes);
    let _ = api::chain::Chain::of(&[bytes.into()]).map(|chain| chain.refusal(Some("localhost"), 0));
}
