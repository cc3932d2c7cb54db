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
/// The commands that only warn, since the ledger allows their empty NAME: as that of a lock, or of its own rules.
const MAY_BE_EMPTY: [&str; 4] = ["lock", "elect", "lease", "rules"];
/// The options that keep something out of the ledger. No command may go on without them.
pub(super) const PROTECTIVE: [&str; 4] = ["for", "detached", "dry-run", "check"];

/// Refuses the slips that could do lasting harm, and returns a warning for each other one. `parser` has
/// made `matches` from `arguments`.
pub(super) fn check(parser: &Command, matches: &ArgMatches, arguments: &[OsString]) -> Result<Vec<String>> {
    let (path, own) = command_of(matches);
    let command = path.split(' ').try_fold(parser, |command, name| command.find_subcommand(name));
    let may_be_empty = path.split(' ').any(|name| MAY_BE_EMPTY.contains(&name));
    let mut warnings = Vec::new();
    for arg in command.into_iter().flat_map(Command::get_arguments) {
        match check_name(arg, own) {
            Err(failure) if may_be_empty => warnings.push(failure.sentence()),
            checked => checked?,
        }
        warnings.extend(swallowed(arg, own, arguments)?);
    }
    Ok(warnings)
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
fn swallowed(arg: &Arg, own: &ArgMatches, arguments: &[OsString]) -> Result<Option<String>> {
    let Some(long) = arg.get_long().filter(|_| arg.is_allow_hyphen_values_set()) else { return Ok(None) };
    let option = format!("--{long}");
    for value in own.get_raw(arg.get_id().as_str()).into_iter().flatten() {
        let is_next_word = arguments.windows(2).any(|pair| pair[0] == option.as_str() && pair[1] == value);
        let Some(name) = option_name(value).filter(|_| is_next_word) else { continue };
        let what = format!("{} is taken as the value of {option}", value.display());
        let if_meant = format!("if that is meant, write {option}={}", value.display());
        if !PROTECTIVE.contains(&name) {
            return Ok(Some(format!("{what}; {if_meant}")));
        }
        return Err(Failure::new(ErrorCode::Usage)
            .what(format!("{what}, so nothing was sent"))
            .why("perhaps the value came from a variable that is not set")
            .fix(format!("give the value; or, {if_meant}")));
    }
    Ok(None)
}
