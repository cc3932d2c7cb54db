//! "Tools": the commands that describe this program, and need no ledger.

mod explain;
mod manual;
mod schema;
mod version;

use crate::context::Context;
use crate::failure::{ERROR, Result};
use crate::schema::{Catalogue, Schema};
use clap::Subcommand;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Explain an error code, and what to do about it
    Explain {
        /// A code such as Q0412, or `list` for all codes
        code: String,
    },
    /// Print the JSON Schemas of everything that -o json writes
    Schema {
        /// Name of a schema, such as kv.get; without it, list all names
        name: Option<String>,
    },
    /// Print completions for a shell
    Completions {
        /// Shell to print completions for
        shell: clap_complete::Shell,
    },
    /// Print the manual page
    Man {
        /// Write a manual page for each command to this directory, instead of printing one page
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
    },
    /// Print the version of this program
    Version,
}

/// The documents that these commands write, and that of any command that fails.
pub(super) const DOCUMENTS: &[&[Schema]] =
    &[explain::DOCUMENTS, schema::DOCUMENTS, version::DOCUMENTS, &[ERROR.schema()]];

/// `program` defines the whole command line, and `documents` lists what all its commands write.
pub(super) fn run(
    context: &Context,
    command: Command,
    program: clap::Command,
    documents: &Catalogue,
) -> Result {
    match command {
        Command::Explain { code } => explain::run(context, &code)?,
        Command::Schema { name } => schema::run(context, documents, name.as_deref())?,
        Command::Completions { shell } => manual::completions(program, shell),
        Command::Man { out } => manual::man(program, out.as_deref())?,
        Command::Version => version::run(context),
    }
    Ok(())
}
