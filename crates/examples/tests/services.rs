//! Runs the job queue and audit log examples against a ledger, using their documented commands.

use quorate::DevLedger;
use std::path::Path;
use std::process::{Command, Output};

struct Place {
    ledger: DevLedger,
    directory: tempfile::TempDir,
}

impl Place {
    fn new() -> Self {
        let ledger = DevLedger::start("kv", Vec::new()).unwrap();
        Self { ledger, directory: tempfile::tempdir().unwrap() }
    }

    fn command(&self, program: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.args(arguments).current_dir(self.directory.path());
        command.env("QUORATE_GENESIS", self.ledger.genesis()).env("QUORATE_KEY", self.ledger.key());
        command
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Output {
        self.command(program, arguments).output().unwrap()
    }

    fn succeed(&self, program: &str, arguments: &[&str]) -> String {
        let output = self.run(program, arguments);
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

const JOBS: &str = env!("CARGO_BIN_EXE_jobs");
const AUDIT: &str = env!("CARGO_BIN_EXE_audit");

/// Writes the shell script that workers run. The script appends the text of each job to `done.txt`,
/// then runs `last_line`.
fn write_program(directory: &Path, name: &str, last_line: &str) -> String {
    use std::os::unix::fs::PermissionsExt;
    let path = directory.join(name);
    std::fs::write(&path, format!("#!/bin/sh\necho \"$1\" >> done.txt\n{last_line}\n")).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn workers_share_the_jobs_of_a_queue() {
    let place = Place::new();
    let directory = place.directory.path();
    let done = || {
        let text = std::fs::read_to_string(directory.join("done.txt")).unwrap();
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    for job in ["a", "b", "c", "d"] {
        place.succeed(JOBS, &["add", job, &format!("mail {job}; exit 1")]);
    }
    let twice = place.run(JOBS, &["add", "a", "another text"]);
    let why = String::from_utf8(twice.stderr).unwrap();
    assert!(!twice.status.success() && why.contains("Q0413"), "{why}");

    let fails = write_program(directory, "fails", "exit 1");
    place.succeed(JOBS, &["work", &fails]);
    let all = ["a", "b", "c", "d"].map(|job| format!("mail {job}; exit 1"));
    assert_eq!(done(), all);

    std::fs::remove_file(directory.join("done.txt")).unwrap();
    let works = write_program(directory, "works", "");
    let workers: Vec<_> = (0..3).map(|_| place.command(JOBS, &["work", &works]).spawn().unwrap()).collect();
    for mut worker in workers {
        assert!(worker.wait().unwrap().success());
    }
    assert_eq!(done(), all, "each failed job must be done again, and only once");
    place.succeed(JOBS, &["work", &fails]);
    assert_eq!(done(), all, "no job is left");
}

#[test]
fn everybody_can_check_an_entry_of_the_audit_log() {
    let place = Place::new();
    place.succeed(AUDIT, &["add", "invoice 17: paid", "17.json"]);
    place.succeed(AUDIT, &["add", "invoice 18: open", "18.json"]);
    assert_eq!(place.succeed(AUDIT, &["list"]), "0 \"invoice 17: paid\"\n1 \"invoice 18: open\"\n");
    let checked = place.succeed(AUDIT, &["check", "18.json"]);
    assert!(checked.ends_with(" ms: \"invoice 18: open\"\n"), "{checked}");
    let directory = place.directory.path();
    let proof = std::fs::read_to_string(directory.join("17.json")).unwrap();
    let forged = proof.replace("\"time_ms\": 1", "\"time_ms\": 2");
    assert_ne!(proof, forged);
    std::fs::write(directory.join("forged.json"), forged).unwrap();
    assert!(!place.run(AUDIT, &["check", "forged.json"]).status.success());
}
