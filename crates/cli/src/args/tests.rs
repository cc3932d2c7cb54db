//! Tries slips on every command of the tree.

use super::slips;
use super::unused::command_of;
use crate::args::Cli;
use clap::builder::Resettable;
use clap::parser::ValueSource;
use clap::{Arg, Command, CommandFactory, value_parser};
use std::any::TypeId;
use std::ffi::OsString;

fn is_text(arg: &Arg) -> bool {
    arg.get_value_parser().type_id() == TypeId::of::<String>()
}

/// Makes all arguments optional and all values valid, so that no other error hides a slip.
fn lenient(mut command: Command, change: fn(Arg) -> Arg) -> Command {
    for group in Vec::from_iter(command.get_groups().map(|group| group.get_id().to_string())) {
        command = command.mut_group(group, |group| group.required(false));
    }
    let relax = |arg: Arg| {
        let arg = change(arg.required(false).required_unless_present(Resettable::Reset));
        match (arg.get_action().takes_values(), is_text(&arg)) {
            (true, true) => arg.value_parser(value_parser!(String)),
            (true, false) => arg.value_parser(value_parser!(OsString)),
            (false, _) => arg,
        }
    };
    command.mut_args(relax).mut_subcommands(|below| lenient(below, change))
}

/// Each command from `command` down, as its words and its own arguments.
fn commands(command: &Command, above: &[String]) -> Vec<(Vec<String>, Vec<Arg>)> {
    let path = [above, &[command.get_name().to_owned()]].concat();
    let mut all = vec![(path.clone(), command.get_arguments().cloned().collect())];
    all.extend(command.get_subcommands().flat_map(|below| commands(below, &path)));
    all
}

/// A command line that gives `value` to each of `given`, and fills the positions before them.
fn line(path: &[String], all: &[Arg], given: &[&Arg], value: &str) -> Vec<OsString> {
    let is_given = |arg: &Arg| given.iter().any(|one| one.get_id() == arg.get_id());
    let mut words = path.to_vec();
    for arg in all.iter().filter(|arg| is_given(arg)) {
        let end = if arg.get_action().takes_values() { format!("={value}") } else { String::new() };
        words.extend(arg.get_long().map(|long| format!("--{long}{end}")));
    }
    let positions = Vec::from_iter(all.iter().filter(|arg| arg.is_positional() && !arg.is_last_set()));
    let count = positions.iter().rposition(|arg| is_given(arg)).map_or(0, |last| last + 1);
    words.extend(positions[..count].iter().map(|arg| if is_given(arg) { value } else { "x" }.to_owned()));
    if given.iter().any(|arg| arg.is_last_set()) {
        words.extend(["--", value].map(str::to_owned));
    }
    words.into_iter().map(OsString::from).collect()
}

/// The ids of what `arg` requires. clap shows them nowhere else.
fn requirements(arg: &Arg) -> Vec<String> {
    let all = format!("{arg:?}");
    let (list, _) = all.split_once(", requires: [").unwrap().1.split_once(']').unwrap();
    list.split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

fn read(line: &str) -> Result<Cli, clap::Error> {
    Cli::read_from(std::iter::once("quorate").chain(line.split(' ')).map(OsString::from))
}

#[test]
fn an_option_without_what_it_requires_is_refused() {
    let (mut parser, mut tried, mut waived) = (lenient(Cli::command(), |arg| arg), 0, Vec::new());
    for (path, all) in commands(&parser, &[]) {
        for (arg, beside) in all.iter().flat_map(|arg| all.iter().map(move |beside| (arg, beside))) {
            for required in requirements(arg) {
                tried += 1;
                let line = line(&path, &all, &[arg, beside], "x");
                let Ok(matches) = parser.try_get_matches_from_mut(&line) else { continue };
                if command_of(&matches).1.value_source(&required) != Some(ValueSource::CommandLine) {
                    waived.push(line);
                }
            }
        }
    }
    assert!(tried > 0, "the walk finds no requirements");
    // clap waives a requirement that conflicts with a given argument.
    assert!(waived.is_empty(), "declare that these options conflict: {waived:?}");
}

#[test]
fn an_empty_name_is_refused() {
    let (mut parser, mut names) = (lenient(Cli::command(), |arg| arg.requires(Resettable::Reset)), 0);
    for (path, all) in commands(&parser, &[]) {
        for arg in all.iter().filter(|arg| is_text(arg)) {
            let help = arg.get_help().map(ToString::to_string).unwrap_or_default().to_lowercase();
            let is_name =
                ["name of", "name or key", "client's name"].iter().any(|words| help.contains(words));
            if is_name && !path.iter().any(|name| name == "lease") {
                let line = line(&path, &all, &[arg], "");
                let matches = parser.try_get_matches_from_mut(&line).unwrap();
                assert!(slips::check(&parser, &matches, &line).is_err(), "{line:?}");
                names += 1;
            }
        }
    }
    assert!(names > 20, "the walk finds only {names} names");
    // Two spaces enclose an empty word.
    for line in ["role give a b  c", "member add r --replace=", "app get k --app=", "proposal approve "] {
        assert!(read(line).unwrap().refusal.is_some(), "{line}");
    }
    for line in ["kv put k ", "kv delete ", "kv cas k v --expect=", "kv list ", "history "] {
        assert!(read(line).unwrap().refusal.is_none(), "{line}");
    }
    for line in ["lock  -- true", "elect  -- true", "rules raise --app="] {
        assert!(read(line).unwrap().refusal.is_some(), "{line}");
    }
    assert!(read("lease show ").unwrap().refusal.is_none());
}

#[test]
fn no_option_swallows_another_in_silence() {
    let (mut parser, mut taken) = (lenient(Cli::command(), |arg| arg.requires(Resettable::Reset)), 0);
    for (path, all) in commands(&parser, &[]) {
        let open = all.iter().filter(|arg| arg.is_allow_hyphen_values_set()).filter_map(Arg::get_long);
        for long in open {
            for (next, is_refused) in [
                ("--for=bob", true),
                ("--dry-run", true),
                ("--timeout=1s", true),
                ("-q", true),
                ("-text", false),
            ] {
                let words = path.iter().cloned().chain([format!("--{long}"), next.to_owned()]);
                let line = Vec::from_iter(words.map(OsString::from));
                let matches = parser.try_get_matches_from_mut(&line).unwrap();
                assert_eq!(slips::check(&parser, &matches, &line).is_err(), is_refused, "{line:?}");
                taken += 1;
            }
        }
    }
    assert!(taken > 0, "the walk finds no such option");
    assert!(read("tx submit --payload --dry-run").unwrap().refusal.is_some());
    for line in ["kv cas k v --expect=--for=bob", "kv cas k v --expect -5"] {
        assert!(read(line).unwrap().refusal.is_none(), "{line}");
    }
}

#[test]
fn no_output_overwrites_what_has_another_purpose() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("old"), "{}").unwrap();
    std::fs::write(folder.path().join("key"), "-----BEGIN ENCRYPTED PRIVATE KEY-----").unwrap();
    std::fs::hard_link(folder.path().join("old"), folder.path().join("twin")).unwrap();
    std::os::unix::fs::symlink("new", folder.path().join("link")).unwrap();
    for (line, is_refused) in [
        ("kv put k v --for bob --detached ~/new --receipt ~/./new", true),
        ("kv put k v --for bob --detached ~/new --receipt ~/link", true),
        ("kv put k v --for @~/old --receipt ~/old", true),
        ("kv put k --file ~/old --receipt ~/twin", true),
        ("kv get k --open ~/new --open ~/old --receipt ~/old", true),
        ("-k ~/old client show a --receipt ~/old", true),
        ("--genesis ~/old kv get k --receipt ~/old", true),
        ("kv get k --receipt ~/key", true),
        ("tx bench --hdr ~/key", true),
        ("dev --ready-file ~/key", true),
        ("-k ~/key kv put ~/old ~/old --for bob --detached ~/new --receipt ~/old", false),
        ("kv put k --file /dev/null --receipt /dev/null", false),
    ] {
        let words = line.split(' ').map(|word| word.replace('~', folder.path().to_str().unwrap()));
        let cli = Cli::read_from(std::iter::once("quorate".to_owned()).chain(words).map(OsString::from));
        assert_eq!(cli.unwrap().refusal.is_some(), is_refused, "{line}");
    }
}
