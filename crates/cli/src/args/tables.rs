//! Knows which commands print exactly one table. Only these can print CSV.

use super::unused::command_of;
use crate::failure::Failure;
use clap::ArgMatches;
use quorate_types::ErrorCode;

const WITH_TABLE: &[&str] = &[
    "app keys",
    "app list",
    "block list",
    "client list",
    "contract list",
    "history",
    "kv history",
    "kv list",
    "lease list",
    "password list",
    "proposal list",
    "role list",
    "sql query",
    "status",
    "testnet status",
    "topic history",
    "topic list",
    "topic read",
];
/// The flags with which these commands print something else, or a second table.
const WITHOUT_TABLE: [&str; 2] = ["raw", "links"];

/// Says why the command cannot print CSV, or returns `None` if it can.
pub(super) fn why_no_csv(matches: &ArgMatches) -> Option<Failure> {
    let (mut command, own) = command_of(matches);
    if WITH_TABLE.contains(&command.as_str()) {
        let flag = WITHOUT_TABLE.into_iter().find(|flag| matches!(own.try_get_one(flag), Ok(Some(&true))))?;
        command += &format!(" --{flag}");
    }
    let failure = Failure::new(ErrorCode::Usage).what(format!("`{command}` cannot print CSV"));
    Some(failure.why("its output is not one table").fix("leave out -o csv, or pass -o records for JSON"))
}
