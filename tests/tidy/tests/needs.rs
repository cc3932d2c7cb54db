//! Tests how a test that lacks a program ends, by running one in a child process.

#[path = "../../cluster/support/needs.rs"]
mod needs;

use std::process::Command;

#[test]
#[ignore = "the other test of this file runs it"]
fn lacks_a_program() {
    assert!(!needs::lacks(&["sh"]));
    assert!(needs::lacks(&["sh", "no-such-program"]));
}

#[test]
fn a_missing_program_skips_a_test_aloud_and_fails_it_in_ci() {
    let run = |ci: &str| {
        let mut test = Command::new(std::env::current_exe().unwrap());
        test.args(["--ignored", "lacks_a_program"]).env("CI", ci).output().unwrap()
    };
    let skipped = run("");
    assert!(skipped.status.success());
    assert_eq!(
        String::from_utf8_lossy(&skipped.stderr),
        "skipped lacks_a_program, because it needs programs that are not installed: no-such-program\n"
    );
    assert!(!run("true").status.success());
}
