//! The host of a replica, which sits between the network and the protocol core
//! ([`quorate_pbft::Replica`]). The host uses no threads, sockets, files or clocks. The node and
//! the simulator run the same host.
//!
//! For each event, the host returns an [`Output`], which holds an outbox and a list of actions. The
//! outbox contains log records, and effects (such as messages to send) that must wait until those
//! records are durable. The caller passes the outbox to `quorate_pbft::release`, which syncs the
//! records and then returns the effects. The caller may perform the actions at once.

mod action;
mod budgets;
mod forwarded;
mod held_back;
mod host;
mod peer_health;
mod prefilter;
mod recent_blocks;
mod transfer;
mod waiting_clients;

pub use action::{Action, Answer, Refusal};
pub use host::{Event, Host, HostConfig, Output, Recorder};
pub use prefilter::is_useful;
pub use quorate_pbft::Class;
pub use recent_blocks::{CertifiedOutcome, receipt};
