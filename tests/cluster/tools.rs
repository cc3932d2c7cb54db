//! Tests what holds for every command: help, JSON schemas and exit codes.

pub(crate) mod commands;
mod references;
pub(crate) mod terminal;
