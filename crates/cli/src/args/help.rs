//! Shows the commands of `quorate --help` in groups, and shortens the global options in the help of
//! a command. clap has no setting for either.
//!
//! clap still formats, wraps and highlights the list, and this module inserts the headings. Scripts
//! read the list as clap writes it: it runs from `Commands:` to the first line that is not
//! indented, and each command's name follows exactly two spaces. So a heading is indented further,
//! and the line above it holds two spaces.

use super::unused::ignores;
use crate::commands::GROUPS;
use clap::error::ErrorKind;
use clap::{Arg, Command};
use std::ffi::OsString;

const INDENT: &str = "  ";

/// clap returns a help text as an error. If `error` is the help of the whole program, returns that
/// help with groups. If it is the help of a command, returns that help with a short list of the
/// global options. Returns any other error as it is.
/// `parser` has made `error` from `arguments`.
pub(super) fn with_groups(error: clap::Error, parser: Command, arguments: &[OsString]) -> clap::Error {
    if !matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand) {
        return error;
    }
    // Parsing tells the parser the name under which this program was called.
    let mut called = parser.clone();
    drop(called.try_get_matches_from_mut(arguments));
    let (usage, header) = (called.render_usage(), *called.get_styles().get_header());
    let template = format!(
        "{{about-with-newline}}\n{}\n\n{header}Commands:{header:#}\n{}\n\n{{all-args}}{{after-help}}",
        usage.ansi(),
        listing(called)
    );
    // Hide the commands, or `{all-args}` would list them again.
    let global: Vec<Arg> = parser.get_arguments().filter(|arg| arg.is_global_set()).cloned().collect();
    let grouped = parser.help_template(template).mut_subcommands(|command| {
        // A command that has a global option of its own does not inherit the visible one.
        let hidden = global.iter().map(|arg| arg.clone().hide(true));
        with_short_list(command, "", &global).args(hidden).hide(true)
    });
    grouped.try_get_matches_from(arguments).err().unwrap_or(error)
}

/// Adds the names of the `global` options to the help of `command` and its subcommands. `parents`
/// are the words before the command's name.
fn with_short_list(command: Command, parents: &str, global: &[Arg]) -> Command {
    let path = format!("{parents}{}", command.get_name());
    let used = global.iter().filter(|arg| !ignores(&path, arg.get_id().as_str()));
    let names: Vec<String> = used.filter_map(|arg| Some(format!("--{}", arg.get_long()?))).collect();
    let header = *command.get_styles().get_header();
    let list = format!(
        "{header}Global options:{header:#}\n{INDENT}{}\n{INDENT}`quorate --help` explains them.",
        names.join(", ")
    );
    let before = |rest: &clap::builder::StyledStr| format!("{list}\n\n{}", rest.ansi());
    let (short, long) = (command.get_after_help().map(before), command.get_after_long_help().map(before));
    let command = command.after_help(short.unwrap_or(list));
    let command = if let Some(long) = long { command.after_long_help(long) } else { command };
    command.mut_subcommands(|below| with_short_list(below, &format!("{path} "), global))
}

/// clap's list of the commands of `program`, with a heading above the first command of each group.
fn listing(program: Command) -> String {
    let header = *program.get_styles().get_header();
    let visible = program.get_subcommands().filter(|command| !command.is_hide_set());
    let width = visible.map(|command| command.get_name().len()).max().unwrap_or(0);
    let list = program.help_template("{subcommands}").render_help();
    let (plain, styled) = (list.to_string(), list.ansi().to_string());
    let mut groups = GROUPS.iter().peekable();
    let mut lines = Vec::new();
    for (plain, styled) in plain.lines().zip(styled.lines()) {
        let name = plain.strip_prefix(INDENT).and_then(|rest| rest.split(' ').next()).unwrap_or_default();
        if let Some(group) = groups.next_if(|group| (group.has)(name)) {
            if !lines.is_empty() {
                lines.push(INDENT.to_owned());
            }
            lines.push(format!("{INDENT}{:width$}{INDENT}{header}--- {} ---{header:#}", "", group.heading));
        }
        lines.push(styled.to_owned());
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Cli;
    use clap::CommandFactory;

    /// What the program prints for `arguments` on a terminal with `columns` columns.
    fn printed(arguments: &[&str], columns: usize) -> clap::Error {
        let arguments: Vec<OsString> = ["quorate"].iter().chain(arguments).map(OsString::from).collect();
        // A variable such as QUORATE_KEY would count as an argument.
        let parser = Cli::command().term_width(columns).mut_args(|arg| arg.env(None));
        let error = parser.clone().try_get_matches_from(&arguments).expect_err("a help text");
        with_groups(error, parser, &arguments)
    }

    /// The name of each listed command, and the heading above it.
    fn listed(help: &str) -> Vec<(&str, &str)> {
        let (_, list) = help.split_once("Commands:\n").expect("a list of commands");
        let (mut heading, mut found) = ("", Vec::new());
        for line in list.lines().take_while(|line| line.starts_with(INDENT)) {
            if let Some(next) = line.trim().strip_prefix("--- ") {
                heading = next.trim_end_matches(" ---");
            } else if !line.starts_with("   ") {
                found.extend(line.split_whitespace().next().map(|name| (name, heading)));
            }
        }
        found
    }

    #[test]
    fn every_visible_command_stands_in_exactly_one_group() {
        let program = Cli::command();
        let mut expected = Vec::new();
        for command in program.get_subcommands().filter(|command| !command.is_hide_set()) {
            let groups: Vec<_> = GROUPS.iter().filter(|group| (group.has)(command.get_name())).collect();
            assert_eq!(groups.len(), 1, "{command}");
            expected.push((command.get_name(), groups[0].heading));
        }
        expected.push(("help", "Tools"));
        for arguments in [&["--help"][..], &["-h"], &["help"], &[]] {
            let help = printed(arguments, 100).to_string();
            assert_eq!(listed(&help), expected, "{help}");
            assert_eq!(help.matches("Commands:").count(), 1, "{help}");
            assert!(help.find("Commands:") < help.find("Global options:"), "{help}");
            assert!(help.contains("Usage: quorate [OPTIONS] <COMMAND>\n"), "{help}");
        }
    }

    #[test]
    fn the_groups_are_wrapped_and_highlighted_like_the_rest() {
        let help = printed(&["-h"], 60).render();
        assert!(help.to_string().lines().all(|line| line.len() <= 60), "{help}");
        let header = *Cli::command().get_styles().get_header();
        assert!(help.ansi().to_string().contains(&format!("{header}--- Operate ---{header:#}")));
    }

    #[test]
    fn the_help_of_a_command_only_names_the_global_options() {
        for arguments in [&["kv", "put", "--help"][..], &["kv", "put", "-h"], &["help", "kv", "put"]] {
            let help = printed(arguments, 100).to_string();
            let (own, global) = help.split_once("Global options:\n").expect("a heading");
            assert!(own.contains("--ttl") && !own.contains("--endpoint"), "{own}");
            let list = global.split("\n\n").next().expect("a list");
            assert!(list.contains("--endpoint") && list.lines().count() <= 3, "{help}");
        }
        let version = printed(&["version", "--help"], 100).to_string();
        assert!(version.contains("--output") && !version.contains("--endpoint"), "{version}");
        assert!(printed(&["--help"], 100).to_string().contains("A gateway is the client API"));
    }

    #[test]
    fn help_without_a_request_stays_an_error() {
        let (asked, bare) = (printed(&["--help"], 100), printed(&[], 100));
        assert_eq!((asked.exit_code(), asked.use_stderr()), (0, false));
        assert_eq!((bare.exit_code(), bare.use_stderr()), (2, true));
    }
}
