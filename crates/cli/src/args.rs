//! Reads the command line. Each command defines its own arguments, in `commands`.

mod environment;
mod help;
mod outputs;
mod slips;
mod style;
mod tables;
#[cfg(test)]
mod tests;
mod unused;

use crate::commands::Command;
use crate::failure::Failure;
use crate::options::Global;
use clap::Parser;
pub(crate) use environment::ignored_variables;
pub(crate) use style::color_in;

#[derive(Debug, Parser)]
#[command(
    name = "quorate",
    version,
    about = ABOUT,
    long_about = format!(
        "{ABOUT}\n\nEach organisation runs a replica, and every write gets a receipt that anyone can check \
         offline. The ledger stays correct while fewer than a third of the replicas crash, lie or are \
         hacked.\n\nTo try it on this machine:  \
         quorate dev"
    ),
    after_help = "No telemetry: the program connects only to the addresses that it is given.",
    infer_subcommands = false,
    propagate_version = false,
    disable_help_subcommand = false
)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
    /// Why the command must not run, although its arguments are well-formed.
    #[arg(skip)]
    pub(crate) refusal: Option<Failure>,
}

const ABOUT: &str = "A database that several organisations share, and that none of them can rewrite";
