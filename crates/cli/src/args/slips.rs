//! Notices what a shell variable leaves behind if it is not set: an empty name, or an option that has
//! taken the next option for its value.

use super::unused::command_of;
use crate::checks::named;
use crate::failure::{Failure, Result};
use crate::values::option_name;
use clap::{Arg, ArgMatches, Command};
use quorate_types::ErrorCode;
use std::ffi::OsString;

/// How the help calls a text that names something. Keys, topics and values are bytes, not text.
const NAMES: [&str; 6] = ["NAME", "CLIENT", "OPERATOR", "READER", "ROLE", "ID"];
/// The options that keep something out of the ledger. No command may go on without them.
const PROTECTIVE: [&str; 4] = ["for", "detached", "dry-run", "check"];

/// Refuses such slips. `parser` has made `matches` from `arguments`.
pub(super) fn check(parser: &Command, matches: &ArgMatches, arguments: &[OsString]) -> Result {
    let (path, own) = command_of(matches);
    let Some(command) = path.split(' ').try_fold(parser, |command, name| command.find_subcommand(name))
    else {
        return Ok(());
    };
    let is_option = |name: &str| {
        let is_named = |arg: &Arg| arg.get_long() == Some(name) || name.chars().eq(arg.get_short());
        PROTECTIVE.contains(&name) || command.get_arguments().chain(parser.get_arguments()).any(is_named)
    };
    for arg in command.get_arguments() {
        // An SDK can take a lease with an empty name, and the commands must be able to show and end it.
        if !path.split(' ').any(|name| name == "lease") {
            check_name(arg, own)?;
        }
        check_not_swallowed(arg, own, arguments, is_option)?;
    }
    Ok(())
}

fn check_name(arg: &Arg, own: &ArgMatches) -> Result {
    let kind = arg.get_value_names().and_then(|names| names.first()).map_or("", |name| name.as_str());
    let Ok(Some(mut texts)) = own.try_get_many::<String>(arg.get_id().as_str()) else { return Ok(()) };
    if !NAMES.contains(&kind) {
        return Ok(());
    }
    let what =
        arg.get_long().map_or_else(|| format!("argument {kind}"), |long| format!("{kind} of --{long}"));
    texts.try_for_each(|text| named(&what, text.as_bytes()))
}

/// An option whose value may begin with a hyphen takes any next word, even another option.
fn check_not_swallowed(
    arg: &Arg,
    own: &ArgMatches,
    arguments: &[OsString],
    is_option: impl Fn(&str) -> bool,
) -> Result {
    let Some(long) = arg.get_long().filter(|_| arg.is_allow_hyphen_values_set()) else { return Ok(()) };
    let option = format!("--{long}");
    for value in own.get_raw(arg.get_id().as_str()).into_iter().flatten() {
        let is_next_word = arguments.windows(2).any(|pair| pair[0] == option.as_str() && pair[1] == value);
        if is_next_word && option_name(value).is_some_and(&is_option) {
            let value = value.display();
            return Err(Failure::new(ErrorCode::Usage)
                .what(format!("{value} is taken as the value of {option}, so nothing was sent"))
                .why("perhaps the value came from a variable that is not set")
                .fix(format!("give the value; or, if that is meant, write {option}={value}")));
        }
    }
    Ok(())
}
