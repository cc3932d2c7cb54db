//! Runs the `console` blocks of a page as a reader would, and compares what each command prints
//! with the page.
//!
//! A line that begins with `$ ` is a command, and the lines after it are its stdout and stderr. The
//! command must succeed, unless it has a comment that begins with `# exit code N`.

mod compare;

use crate::harness::{Place, TIME_LIMIT, pause};
use crate::pages;
use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::time::Instant;

/// Commands that a reader may repeat without harm. Replicas need a moment to start, to catch up or
/// to notice a failure, so these commands run until they print what the page shows.
const REPEATABLE: [&str; 5] =
    ["quorate status", "quorate why", "quorate history ", "quorate kv get ", "quorate tx status "];

/// A command of a page, and what the page says about its result.
#[derive(Debug, PartialEq)]
pub struct Step<'t> {
    pub command: &'t str,
    exit: i32,
    output: String,
}

/// The commands in the `console` blocks of `page`, in order.
pub fn steps(page: &str) -> Vec<Step<'_>> {
    let mut steps: Vec<Step<'_>> = Vec::new();
    for line in pages::blocks_in(page, "console").into_iter().flat_map(str::lines) {
        if let Some(command) = line.strip_prefix("$ ") {
            let exit = command.split_once("# exit code ").map_or(0, |(_, rest)| {
                rest.split(':').next().unwrap().parse().expect("a number follows `exit code`")
            });
            steps.push(Step { command, exit, output: String::new() });
        } else {
            let output = &mut steps.last_mut().expect("a block begins with a command").output;
            output.extend([line, "\n"]);
        }
    }
    steps
}

/// A reader's terminal in the directory of a [`Place`].
pub struct Console<'p> {
    place: &'p Place,
    /// The `cd` and `export` commands so far. Each command has a new shell, which repeats them.
    setup: String,
    /// For each hash that the page has shown, the hash that this run printed in its place.
    hashes: BTreeMap<String, String>,
}

impl<'p> Console<'p> {
    /// Opens a terminal whose ledger listens on the place's address, where the page has 127.0.0.1. The
    /// program is at `target/debug/quorate`, which is not on the PATH.
    pub fn new(place: &'p Place) -> Self {
        let built = place.path("target/debug");
        std::fs::create_dir_all(&built).unwrap();
        std::os::unix::fs::symlink(&place.program, built.join("quorate")).unwrap();
        Self { place, setup: String::new(), hashes: BTreeMap::new() }
    }

    /// Puts the program on the PATH.
    pub fn installed(mut self) -> Self {
        self.setup.push_str("export PATH=$PWD/target/debug:$PATH\n");
        self
    }

    /// Runs `step`. Panics unless its output and its exit code are those of the page.
    pub fn run(&mut self, step: &Step<'_>) {
        let command = self.adapted(step.command);
        let is_repeatable = REPEATABLE.iter().any(|start| command.starts_with(start));
        let start = Instant::now();
        let output = loop {
            let (exit, output) = self.execute(&command);
            let difference = self.difference(&step.output, &output).or_else(|| {
                (exit != Some(step.exit)).then(|| format!("exit code {exit:?}, not {}", step.exit))
            });
            let Some(difference) = difference else { break output };
            assert!(is_repeatable && start.elapsed() < TIME_LIMIT, "{difference}\n\n$ {command}\n{output}");
            pause(start);
        };
        for (shown, printed) in compare::hashes(&step.output).zip(compare::hashes(&output)) {
            let known = self.hashes.entry(shown.to_owned()).or_insert_with(|| printed.to_owned());
            assert_eq!(known, printed, "the page shows {shown} for two different hashes");
        }
        if command.starts_with("cd ") || command.starts_with("export ") {
            self.setup.extend([&command, "\n"]);
        }
    }

    /// Describes the first line in which `printed` differs from the page's text `shown`, apart from
    /// ids and times.
    pub fn difference(&self, shown: &str, printed: &str) -> Option<String> {
        let home = self.place.path("home").display().to_string();
        compare::difference(
            shown,
            &printed.replace(&home, "/home/you").replace(&self.place.address, "127.0.0.1"),
        )
    }

    /// Gives `command` the hashes of this run, and moves a new testnet to the test's own address.
    fn adapted(&self, command: &str) -> String {
        let moved = format!("testnet new --base-port 0 --address {} ", self.place.address);
        let command = command.replace("testnet new ", &moved);
        self.hashes.iter().fold(command, |command, (shown, printed)| command.replace(shown, printed))
    }

    /// Returns the exit code of `command`, and its stdout and stderr in the order of writing.
    fn execute(&self, command: &str) -> (Option<i32>, String) {
        let log = tempfile::NamedTempFile::new_in(self.place.dir.path()).unwrap();
        let status = Command::new("sh")
            .args(["-eu", "-c", &format!("{}{command}", self.setup)])
            .current_dir(self.place.dir.path())
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("HOME", self.place.path("home"))
            .envs(self.place.environment.clone())
            .stdin(Stdio::null())
            .stdout(log.as_file().try_clone().unwrap())
            .stderr(log.as_file().try_clone().unwrap())
            .status()
            .unwrap();
        (status.code(), std::fs::read_to_string(log.path()).unwrap())
    }
}

#[test]
fn a_block_is_split_into_commands_with_their_output_and_exit_code() {
    let page = "```sh\nno\n```\n```console\n$ a\n$ b # exit code 10: why\none\n\n  two\n```\ntext\n";
    let expected = [
        Step { command: "a", exit: 0, output: String::new() },
        Step { command: "b # exit code 10: why", exit: 10, output: "one\n\n  two\n".to_owned() },
    ];
    assert_eq!(steps(page), expected);
}

#[test]
fn a_step_fails_on_another_exit_code_or_on_more_output() {
    let place = Place::new();
    let mut console = Console::new(&place);
    let mut passes = |block: &str| {
        let page = format!("```console\n{block}```");
        let run = std::panic::AssertUnwindSafe(|| steps(&page).iter().for_each(|step| console.run(step)));
        std::panic::catch_unwind(run).is_ok()
    };
    assert!(passes("$ echo a; echo b >&2; exit 3 # exit code 3\na\nb\n"));
    assert!(!passes("$ echo a; exit 3\na\n"));
    assert!(!passes("$ echo a # exit code 3\na\n"));
    assert!(!passes("$ echo a; echo b >&2\na\n"));
    let [one, two, shown] = ["1", "2", "a"].map(|digit| digit.repeat(64));
    assert!(passes(&format!("$ echo {one}\n{shown}\n$ test {shown} = {one}\n")));
    assert!(!passes(&format!("$ echo {two}\n{shown}\n")));
}
