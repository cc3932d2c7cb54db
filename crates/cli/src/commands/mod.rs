//! The commands, in the groups that `--help` shows.
//!
//! The module of a group lists its commands with their summaries, and runs them. The module of a
//! command holds its arguments, the schemas of the JSON documents that it writes, and its code. What
//! commands of several groups share stands outside this folder.

pub(crate) mod ledger;
pub(crate) mod operate;
mod start;
mod tools;

use crate::context::Context;
use crate::failure::Result;
use crate::guarded::{self, Rest};
use crate::options::KeyUse;
use crate::schema::{Catalogue, Schema};
use clap::Subcommand;

// Neither this enum nor the enum of a group has a doc comment, because clap would show it as the
// description of the program.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    Start(start::Command),
    #[command(flatten)]
    Ledger(ledger::Command),
    #[command(flatten)]
    Operate(operate::Command),
    #[command(flatten)]
    Tools(tools::Command),
    /// Run a command that the kernel kills when the process `parent` ends
    #[command(hide = true)]
    Below {
        parent: u32,
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Run a command. If the process `parent` exits, terminate the command and its descendants
    #[command(hide = true)]
    Guard {
        parent: u32,
        /// Let the command's descendants keep running after the command exits
        #[arg(long)]
        rest_stays: bool,
        /// Hold the lock of this file while the command runs
        #[arg(long)]
        turn: Option<std::path::PathBuf>,
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
}

/// Some commands that `--help` shows under one heading.
pub(crate) struct Group {
    pub(crate) heading: &'static str,
    /// Whether the group has the command of this name.
    pub(crate) has: fn(&str) -> bool,
    documents: &'static [&'static [Schema]],
}

pub(crate) const GROUPS: [Group; 4] = [
    Group { heading: "Start here", has: start::Command::has_subcommand, documents: start::DOCUMENTS },
    Group { heading: "Use the ledger", has: ledger::Command::has_subcommand, documents: ledger::DOCUMENTS },
    Group { heading: "Operate", has: operate::Command::has_subcommand, documents: operate::DOCUMENTS },
    Group { heading: "Tools", has: tools::Command::has_subcommand, documents: tools::DOCUMENTS },
];

impl Command {
    pub(crate) fn key_use(&self) -> KeyUse {
        match self {
            Self::Ledger(command) => command.key_use(),
            Self::Operate(command) => command.key_use(),
            Self::Start(start::Command::Console(_)) => KeyUse::Reads,
            _ => KeyUse::Signs,
        }
    }
}

/// Runs `command`, and returns its exit code. Call this on the main thread. `program` builds the
/// definition of the whole command line, for `man` and `completions`.
pub(crate) fn run(context: &Context, command: Command, program: fn() -> clap::Command) -> Result<u8> {
    match command {
        Command::Start(command) => start::run(context, command),
        Command::Ledger(command) => ledger::run(context, command),
        Command::Operate(command) => operate::run(context, command),
        Command::Tools(command) => tools::run(context, command, program(), &documents()).map(|()| 0),
        Command::Below { parent, command } => guarded::below(parent, &command),
        Command::Guard { parent, rest_stays, turn, command } => guarded::guard(
            parent,
            if rest_stays { Rest::Stays } else { Rest::Ends },
            turn.as_deref(),
            &command,
        ),
    }
}

/// The documents that any command writes.
fn documents() -> Catalogue {
    Catalogue(GROUPS.iter().flat_map(|group| group.documents.concat()).collect())
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_document_has_a_valid_schema() {
        let documents = super::documents();
        for name in documents.names() {
            assert!(jsonschema::meta::is_valid(&documents.find(name).unwrap()), "{name}");
        }
    }
}
