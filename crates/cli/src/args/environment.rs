//! Parses the command line. Some options can also be set through environment variables.

use super::{Cli, help, outputs, slips, tables, unused};
use crate::output::Format;
use clap::builder::Resettable;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, Command, CommandFactory, FromArgMatches};
use quorate_node::config::{nearest, variables};
use std::ffi::OsString;

/// The prefix of this program's environment variables.
const PREFIX: &str = "QUORATE_";
/// The variable of `--endpoint`, and its second name, which counts if the first is not set.
const ENDPOINTS: [&str; 2] = ["QUORATE_ENDPOINTS", "QUORATE_ENDPOINT"];
/// Variables that `dev`, `lock`, `elect` and the watches set for the commands that they run.
const GIVEN: [&str; 16] = [
    "QUORATE_PROXY",
    "QUORATE_LOCK_NAME",
    "QUORATE_LOCK_HOLDERS",
    "QUORATE_LOCK_FENCES",
    "QUORATE_FENCE",
    "QUORATE_LEASE_TTL_MS",
    "QUORATE_WATCH_EVENT",
    "QUORATE_WATCH_KEY",
    "QUORATE_WATCH_VALUE",
    "QUORATE_WATCH_HEIGHT",
    "QUORATE_WATCH_REV",
    "QUORATE_WATCH_ID",
    "QUORATE_WATCH_INDEX",
    "QUORATE_WATCH_KEY_HEX",
    "QUORATE_WATCH_AUTHOR",
    "QUORATE_WATCH_AUTHOR_STATE",
];

impl Cli {
    /// Reads the arguments and the environment variables of this process.
    pub(crate) fn read() -> Result<Self, clap::Error> {
        Self::read_from(std::env::args_os())
    }

    /// The definition of the command line, for the variables that this process has.
    fn parser() -> Command {
        let name = ENDPOINTS.into_iter().find(|name| value_of(name).is_some()).unwrap_or(ENDPOINTS[0]);
        let named = |arg: Arg| if arg.get_id() == "endpoint" { arg.env(name) } else { arg };
        without_empty_variables(Self::command().mut_args(named))
    }

    pub(super) fn read_from(arguments: impl Iterator<Item = OsString>) -> Result<Self, clap::Error> {
        let arguments: Vec<OsString> = arguments.collect();
        let mut command = Self::parser();
        let matches = command.try_get_matches_from_mut(&arguments).or_else(|error| {
            let strict = without_hyphen_values(Self::parser());
            strict
                .try_get_matches_from(&arguments)
                .map_err(|_| help::with_groups(name_variable(error), Self::parser(), &arguments))
        })?;
        let mut cli = Self::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?;
        if cli.global.output == Format::Csv {
            cli.refusal = tables::why_no_csv(&matches);
        }
        let checked = unused::check(&matches)
            .and_then(|()| outputs::check(&matches))
            .and_then(|()| slips::check(&command, &matches, &arguments));
        cli.refusal = checked.err().or(cli.refusal.take());
        let global = &mut cli.global;
        let is_typed = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
        global.has_passphrase_option = is_typed("passphrase_file");
        global.has_tls_option = is_typed("tls_trust") || is_typed("tls_identity");
        global.has_endpoint_option = is_typed("endpoint");
        global.has_genesis_option = is_typed("genesis");
        global.has_timeout_option = is_typed("timeout");
        global.key_use = cli.command.key_use();
        // Tolerate spaces after commas, and a trailing comma.
        if global.endpoint.iter().any(|endpoint| !endpoint.trim().is_empty()) {
            global.endpoint.retain(|endpoint| !endpoint.trim().is_empty());
        }
        Ok(cli)
    }
}

fn value_of(variable: &str) -> Option<OsString> {
    std::env::var_os(variable).filter(|value| !value.is_empty())
}

/// Treats environment variables with an empty value as not set. Compose files and CI systems often
/// give unneeded variables an empty value.
fn without_empty_variables(command: Command) -> Command {
    let unset = |arg: Arg| {
        let value = arg.get_env().and_then(std::env::var_os);
        if value.is_some_and(|value| value.is_empty()) { arg.env(Resettable::Reset) } else { arg }
    };
    command.mut_args(unset).mut_subcommands(without_empty_variables)
}

/// Forbids a leading hyphen in the positional values of `command` and its subcommands. If the
/// hyphen were allowed, clap would mistake an option such as `-ojson` for a positional value.
fn without_hyphen_values(command: Command) -> Command {
    let strict = |arg: Arg| if arg.is_positional() { arg.allow_hyphen_values(false) } else { arg };
    command.mut_args(strict).mut_subcommands(without_hyphen_values)
}

/// If `error` comes from an environment variable that is not UTF-8, returns an error that names the
/// variable.
fn name_variable(error: clap::Error) -> clap::Error {
    let command = Cli::parser();
    let is_other =
        |name: &&std::ffi::OsStr| std::env::var_os(name).is_some_and(|value| value.to_str().is_none());
    match command.get_arguments().filter_map(Arg::get_env).find(is_other) {
        Some(name) if error.kind() == ErrorKind::InvalidUtf8 => {
            let text = format!("the environment variable {} is not UTF-8\n", name.display());
            clap::Error::raw(ErrorKind::InvalidUtf8, text)
        }
        _ => error,
    }
}

/// Appends to `found` the name of each environment variable that can set an option of `command` or
/// of its subcommands.
fn of_options(command: &Command, found: &mut Vec<String>) {
    let names = command.get_arguments().filter_map(Arg::get_env);
    found.extend(names.filter_map(|name| name.to_str().map(str::to_owned)));
    for command in command.get_subcommands() {
        of_options(command, found);
    }
}

/// Returns a warning for each environment variable that looks meant for this program, but is not read: its
/// name only resembles a known one, or another variable overrides it.
pub(crate) fn ignored_variables() -> Vec<String> {
    // Do not decode the values: another program's variable may not be valid UTF-8.
    let set = std::env::vars_os().filter(|(_, value)| !value.is_empty());
    let mut found = misspelt(set.filter_map(|(name, _)| name.into_string().ok()));
    if let [Some(first), Some(second)] = ENDPOINTS.map(value_of)
        && first != second
    {
        found.push(format!(
            "the environment variable {} is ignored, because {} is set",
            ENDPOINTS[1], ENDPOINTS[0]
        ));
    }
    found
}

fn misspelt(names: impl Iterator<Item = String>) -> Vec<String> {
    let names: Vec<String> =
        names.filter(|name| name.starts_with(PREFIX) && !GIVEN.contains(&name.as_str())).collect();
    if names.is_empty() {
        return Vec::new();
    }
    let mut known: Vec<String> = variables().chain(ENDPOINTS.map(str::to_owned)).collect();
    of_options(&Cli::command(), &mut known);
    let unknown = names.into_iter().filter(|name| !known.contains(name));
    let warning = |name: String| {
        let meant = nearest(&name, known.iter().map(String::as_str))?;
        Some(format!("the environment variable {name} is ignored; did you mean {meant}?"))
    };
    unknown.filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_with_almost_the_right_name_are_named() {
        let of = |name: &str| misspelt(std::iter::once(name.to_owned())).pop();
        let meant = |name: &str, right: &str| {
            let warning = of(name).unwrap_or_default();
            assert!(warning.contains(name) && warning.ends_with(&format!("{right}?")), "{name}: {warning}");
        };
        meant("QUORATE_API_LISTEN", "QUORATE_API__LISTEN");
        meant("QUORATE_END_POINTS", "QUORATE_ENDPOINTS");
        meant("QUORATE_TLSTRUST", "QUORATE_TLS_TRUST");
        // For a service named `quorate`, Kubernetes sets QUORATE_SERVICE_HOST and
        // QUORATE_PORT_7238_TCP_ADDR. These variables must not be reported as misspelt.
        for other in [
            "QUORATE_KEY",
            "QUORATE_ENDPOINT",
            "QUORATE_CONFIG",
            "QUORATE_API__LISTEN",
            "QUORATE_WATCH_KEY",
            "QUORATE_SERVICE_HOST",
            "QUORATE_PORT_7238_TCP_ADDR",
            "HOME",
        ] {
            assert_eq!(of(other), None);
        }
    }

    #[test]
    fn a_list_of_gateways_may_have_spaces_and_a_last_comma() {
        let of = |list: &str| {
            let arguments = ["quorate", "-e", list, "status"].map(OsString::from);
            Cli::read_from(arguments.into_iter()).unwrap().global.endpoint.len()
        };
        assert_eq!(of("a:1, b:2,"), 2);
        assert_eq!(of(""), 1, "an empty address is refused and not replaced by the default");
    }

    #[test]
    fn options_with_attached_values_may_stand_between_the_values() {
        let read = |arguments: &[&str]| Cli::read_from(arguments.iter().map(OsString::from));
        let put = read(&["quorate", "kv", "put", "a", "-ojson", "b"]).unwrap();
        assert!(matches!(put.global.output, crate::output::Format::Json));
        assert!(read(&["quorate", "kv", "put", "a", "-5"]).is_ok(), "a value may begin with a hyphen");
    }

    #[test]
    fn an_option_has_the_same_name_in_every_command() {
        for line in [
            "status --endpoints a:1",
            "testnet new net --name a --application kv --registry private",
            "testnet chaos --duration 1s",
            "testnet partition 0|1 --duration 1s",
            "dev --application kv",
            "tx bench --for 1s",
            "genesis new --chain-name a --member m@a:1 --registry open",
            "rules raise --app kv",
            "operator set --private",
        ] {
            let read = Cli::read_from(std::iter::once("quorate").chain(line.split(' ')).map(OsString::from));
            assert!(read.is_ok(), "{line}: {}", read.unwrap_err());
        }
    }

    #[test]
    fn only_the_option_gives_a_node_its_passphrase_file() {
        let has = |arguments: &[&str]| {
            let arguments = [&["quorate", "node", "run"], arguments].concat();
            Cli::read_from(arguments.into_iter().map(OsString::from)).unwrap().global.has_passphrase_option
        };
        assert!(has(&["--passphrase-file", "words"]));
        assert!(!has(&[]));
    }
}
