//! "Start here": the commands that run a ledger on this machine.

mod dev;
mod testnet;

use crate::context::Context;
use crate::failure::Result;
use crate::schema::Document;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a temporary ledger on this machine, by default with four replicas; stopping the command
    /// deletes the ledger
    #[command(
        after_help = "Examples:\n  quorate dev\n  quorate dev -n 7\n  quorate dev -- quorate kv put hello \
                      world"
    )]
    Dev(dev::Dev),
    /// Run, stop and resume a ledger on this machine, and inject faults into its replicas and links
    #[command(subcommand, alias = "testnets")]
    Testnet(testnet::Command),
}

/// The documents that these commands write.
pub(super) const DOCUMENTS: &[&[Document]] = &[testnet::DOCUMENTS];

/// Call this on the main thread. Both commands start replicas, and the kernel kills a replica when
/// the thread that started it ends.
pub(super) fn run(context: &Context, command: Command) -> Result<u8> {
    match command {
        Command::Dev(options) => dev::run(context, &options),
        Command::Testnet(command) => testnet::run(context, command).map(|()| 0),
    }
}
