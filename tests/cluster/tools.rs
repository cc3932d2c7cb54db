//! Tests what holds for every command: help, JSON schemas and exit codes.

mod bench;
pub(crate) mod commands;
mod ledger_check;
mod references;
pub(crate) mod terminal;
