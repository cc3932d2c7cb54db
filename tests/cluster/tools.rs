//! Tests what holds for every command: help, JSON schemas and exit codes.

pub(crate) mod agent;
mod bench;
pub(crate) mod commands;
mod ledger_check;
mod references;
pub(crate) mod terminal;
