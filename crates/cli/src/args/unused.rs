//! Refuses an option that would have no effect, since a user who types one relies on it. Variables of the
//! environment reach every command, so a command that has no use for one passes it by.

use crate::failure::{Failure, Result};
use clap::ArgMatches;
use clap::parser::ValueSource;
use quorate_types::ErrorCode;
use std::path::Path;

/// The ids of the options that choose a ledger, and the key for it.
const OF_LEDGER: [&str; 6] = ["endpoint", "follow_members", "genesis", "key", "tls_trust", "tls_identity"];
/// The commands that take their ledger, keys and certificates from elsewhere.
const WITH_OWN_LEDGER: [&str; 7] = ["dev", "testnet", "setup", "tls", "etcd", "node run", "node check"];
/// The commands that have nothing to do with a ledger. They accept its options, which cannot mislead
/// here, so that a script can pass the same ones everywhere.
const WITHOUT_LEDGER: [&str; 10] = [
    "password",
    "reader new",
    "contract new",
    "contract build",
    "contract test",
    "explain",
    "schema",
    "completions",
    "man",
    "version",
];
/// The commands that write keys, and cannot encrypt them.
const WITH_PLAIN_KEYS: [&str; 3] = ["dev", "testnet new", "tls"];

fn is_among(command: &str, names: &[&str]) -> bool {
    names.iter().any(|name| format!("{command} ").starts_with(&format!("{name} ")))
}

/// Why `command`, such as `testnet up`, refuses the global option with the given `id`, if it does.
fn why_refused(command: &str, id: &str) -> Option<&'static str> {
    if id == "passphrase_file" {
        return is_among(command, &WITH_PLAIN_KEYS)
            .then_some("this command cannot encrypt the keys that it writes");
    }
    (OF_LEDGER.contains(&id) && is_among(command, &WITH_OWN_LEDGER)).then(|| {
        match command.split(' ').next() {
            Some("node") => "a node takes its genesis, keys and certificates from quorate.toml",
            Some("dev" | "testnet") => {
                "this command acts on a local network, with the files in its directory"
            }
            _ => "this option is for connections to a ledger's gateways, and this command makes none",
        }
    })
}

/// Whether `command` has no use for the global option with the given `id`.
pub(super) fn ignores(command: &str, id: &str) -> bool {
    why_refused(command, id).is_some() || (OF_LEDGER.contains(&id) && is_among(command, &WITHOUT_LEDGER))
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

/// Fails for an option on the command line that has no effect.
pub(super) fn check(matches: &ArgMatches) -> Result {
    let (command, last) = command_of(matches);
    let source = |id: &str| last.ids().any(|known| known == id).then(|| last.value_source(id)).flatten();
    let is_typed = |id: &str| source(id) == Some(ValueSource::CommandLine);
    let refused = |id: &str, why: &str| {
        let option = format!("--{}", id.replace('_', "-"));
        Failure::new(ErrorCode::Usage)
            .what(format!("{option} would have no effect on `{command}`, so nothing was done"))
            .why(why)
            .fix(format!("leave {option} out"))
    };
    for id in OF_LEDGER.into_iter().chain(["passphrase_file"]).filter(|id| is_typed(id)) {
        if let Some(why) = why_refused(&command, id) {
            return Err(
                refused(id, why).fix(format!("see the command's own options: quorate {command} --help"))
            );
        }
    }
    if is_typed("receipt") && is_typed("dry_run") {
        return Err(refused("receipt", "--dry-run commits nothing, so there is no receipt"));
    }
    let path = |id| last.get_raw(id).and_then(|mut values| values.next()).map(Path::new);
    if is_typed("dir")
        && source("config").is_some()
        && let (Some(dir), Some(config)) = (path("dir"), path("config"))
        && folder_of(config).canonicalize().ok() != dir.canonicalize().ok()
    {
        let (by, undo) = match is_typed("config") {
            true => ("--config", "leave --config out"),
            false => ("QUORATE_CONFIG", "unset QUORATE_CONFIG"),
        };
        let why = format!("{by} names the file {}, which is in another directory", config.display());
        return Err(refused("dir", &why).fix(format!("or, for the node in {}, {undo}", dir.display())));
    }
    Ok(())
}

fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use crate::args::Cli;
    use clap::CommandFactory;

    #[test]
    fn an_option_without_effect_is_refused() {
        for (line, refused) in [
            ("--genesis g.toml node run", Some("--genesis")),
            ("testnet kill 0 -e a:1", Some("--endpoint")),
            ("node check --tls-identity a", Some("--tls-identity")),
            ("tls new --host a --out a --passphrase-file words", Some("--passphrase-file")),
            ("testnet new net --passphrase-file words", Some("--passphrase-file")),
            ("tx submit --payload a --dry-run --receipt r", Some("--receipt")),
            ("node run --dir src --config Cargo.toml", Some("--dir")),
            ("node run --dir . --config Cargo.toml", None),
            ("node run --passphrase-file words", None),
            ("--genesis g.toml -e a:1 node status", None),
            ("--genesis g.toml -k a.pem version", None),
        ] {
            let matches = Cli::command().try_get_matches_from(format!("quorate {line}").split(' ')).unwrap();
            let failure = super::check(&matches).err();
            assert_eq!(failure.as_ref().and_then(|one| one.headline().split(' ').next()), refused, "{line}");
        }
    }
}
