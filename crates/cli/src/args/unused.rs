//! Knows which global options a command does not use. Every command accepts all of them, so that a
//! script can pass the same ones everywhere. But a user who types one expects it to do something.
//! The same holds for a command's own options, of which some depend on others.

use clap::ArgMatches;
use clap::parser::ValueSource;

/// The commands that talk to no ledger of the user's choice, and sign with no key of the user's.
const SELF_CONTAINED: [&str; 17] = [
    "dev",
    "testnet",
    "setup",
    "tls",
    "etcd",
    "password",
    "reader new",
    "contract new",
    "contract build",
    "contract test",
    "node run",
    "node check",
    "explain",
    "schema",
    "completions",
    "man",
    "version",
];
/// The ids of the options that choose a ledger, and the key for it.
const OF_LEDGER: [&str; 6] = ["endpoint", "follow_members", "genesis", "key", "tls_trust", "tls_identity"];
/// Commands, each with the id of an option and of the one that it requires. clap waives a requirement
/// that conflicts with a given argument. A test finds all options to which that can happen.
const WAIVED: [(&str, &str, &str); 5] = [
    ("kv import", "numbers", "records"),
    ("member rotate", "label", "agent"),
    ("member rotate", "max_bytes", "agent"),
    ("topic append", "from_line", "lines"),
    ("topic append", "verbatim", "lines"),
];

/// Whether `command`, such as `testnet up`, ignores the global option with the given `id`.
pub(super) fn ignores(command: &str, id: &str) -> bool {
    let is_below = |name: &&str| format!("{command} ").starts_with(&format!("{name} "));
    OF_LEDGER.contains(&id) && SELF_CONTAINED.iter().any(is_below)
}

/// The command, such as `testnet up`, and its own arguments.
pub(super) fn command_of(matches: &ArgMatches) -> (String, &ArgMatches) {
    let (mut names, mut last) = (Vec::new(), matches);
    while let Some((name, below)) = last.subcommand() {
        names.push(name);
        last = below;
    }
    (names.join(" "), last)
}

/// Returns a warning for each option on the command line that has no effect.
pub(super) fn warnings(matches: &ArgMatches) -> Vec<String> {
    let (command, last) = command_of(matches);
    let source = |id: &str| last.ids().any(|known| known == id).then(|| last.value_source(id)).flatten();
    let is_typed = |id: &str| source(id) == Some(ValueSource::CommandLine);
    let instead =
        if command.starts_with("node ") { "; a node takes its settings from quorate.toml" } else { "" };
    let ignored = OF_LEDGER.into_iter().filter(|id| ignores(&command, id) && is_typed(id));
    let mut warnings: Vec<String> = ignored
        .map(|id| format!("--{} has no effect on `{command}`{instead}", id.replace('_', "-")))
        .collect();
    for (of, id, required) in WAIVED {
        if of == command && is_typed(id) && !is_typed(required) {
            warnings.push(format!("--{} has no effect without --{required}", id.replace('_', "-")));
        }
    }
    if is_typed("receipt") && is_typed("dry_run") {
        warnings.push("--receipt has no effect with --dry-run".to_owned());
    }
    let path = |id| last.get_raw(id).and_then(|mut values| values.next()).map(std::path::Path::new);
    if is_typed("dir")
        && source("config").is_some()
        && let (Some(dir), Some(config)) = (path("dir"), path("config"))
        && config.canonicalize().ok().as_deref().and_then(|config| config.parent())
            != dir.canonicalize().ok().as_deref()
    {
        let by = if is_typed("config") { "--config" } else { "QUORATE_CONFIG" };
        warnings.push(format!("--dir has no effect, because {by} names the file {}", config.display()));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use crate::args::Cli;
    use clap::CommandFactory;

    #[test]
    fn an_option_without_effect_is_named() {
        let of = |line: &str| super::warnings(&Cli::command().get_matches_from(line.split(' '))).join("\n");
        assert!(of("quorate --genesis g.toml node run").starts_with("--genesis has no effect on `node run`"));
        assert_eq!(of("quorate testnet kill 0 --tls-trust a"), "--tls-trust has no effect on `testnet kill`");
        assert!(of("quorate node run --dir src --config Cargo.toml").starts_with("--dir has no effect"));
        assert_eq!(of("quorate node run --dir . --config Cargo.toml"), "");
        assert_eq!(of("quorate --genesis g.toml -e a:1 node status"), "");
    }
}
