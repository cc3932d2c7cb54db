//! Checks that code which serves only the previous release leaves in time. A comment marks such code with
//! the first version that no longer needs it.

use std::path::Path;
use std::process::Command;

/// Split, so that this file has no mark.
const MARK: &str = concat!("Un", "til ");

fn major_and_minor(version: &str) -> (u32, u32) {
    let mut numbers = version.split(['.', ':']).map(|number| number.parse().unwrap());
    (numbers.next().unwrap(), numbers.next().unwrap())
}

/// Whether the mark in `line` has run out in `version`.
fn is_due(line: &str, version: &str) -> bool {
    major_and_minor(line.rsplit_once(MARK).unwrap().1) <= major_and_minor(version)
}

#[test]
fn no_code_outlives_the_version_in_its_mark() {
    let found = Command::new("grep")
        .args(["-rnoIE", "--exclude-dir=node_modules", "--exclude-dir=target"])
        .args([&format!("(//|#) {MARK}[0-9]+[.][0-9]+:"), "crates", "deploy", "tests", ".ci"])
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."))
        .output()
        .unwrap();
    assert!(matches!(found.status.code(), Some(0 | 1)), "{found:?}");
    let marks = String::from_utf8(found.stdout).unwrap();
    let due = Vec::from_iter(marks.lines().filter(|line| is_due(line, env!("CARGO_PKG_VERSION"))));
    assert!(
        due.is_empty(),
        "this version no longer needs the marked code, so delete it:\n{}",
        due.join("\n")
    );
}

#[test]
fn a_mark_is_due_from_its_version_on() {
    let line = format!("crates/node/src/lib.rs:7:// {MARK}0.6:");
    let due = ["0.5.9", "0.6.0", "0.10.0", "1.0.0"].map(|version| is_due(&line, version));
    assert_eq!(due, [false, true, true, true]);
}
