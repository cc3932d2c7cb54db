//! The arguments of `quorate app`.

use clap::Subcommand;
use std::ffi::OsString;
use std::path::PathBuf;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum App {
    /// Read a key of the application's state
    ///
    /// The answer includes everything that was committed before the read began. It comes with a
    /// proof signed by a quorum of replicas. If stdout is a file or a pipe, the command writes
    /// exactly the bytes of the value.
    #[command(
        after_help = "Examples:\n  quorate app get \"seat 7A\"\n  quorate app get --hex 62616c616e63652f01"
    )]
    Get {
        /// Key
        #[arg(value_name = "KEY")]
        name: OsString,
        /// KEY is written in hex, with two digits for each byte
        #[arg(long)]
        hex: bool,
        /// Write the proof of the answer to this file; `receipt verify` checks it
        #[arg(long, value_name = "FILE")]
        receipt: Option<PathBuf>,
    },
}
