//! Tests the work of operators: setting up, changing and watching a ledger.

mod at_rest;
mod audit;
mod automation;
mod backup;
mod backup_runs;
pub(crate) mod by_hand;
mod client_lists;
mod consortium;
mod member_checks;
pub(crate) mod members;
mod new_disk;
mod node_files;
pub(crate) mod operating;
mod organisations;
mod pair;
pub(crate) mod proposals;
mod raises;
pub(crate) mod recording;
pub(crate) mod reopened;
pub(crate) mod reopening;
mod requests;
mod roles;
mod rules;
mod saved_files;
mod tls;
mod two_ledgers;
