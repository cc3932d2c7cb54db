//! Tests how a test that lacks a program ends, by running one in a child process.

use std::process::Command;
use support::needs;

#[test]
fn a_missing_program_skips_a_test_aloud_and_fails_it_in_ci() {
    if std::env::var_os("IS_CHILD").is_some() {
        assert!(!needs::lacks(&["sh"]));
        return assert!(needs::lacks(&["sh", "no-such-program"]));
    }
    let name = "skipping::a_missing_program_skips_a_test_aloud_and_fails_it_in_ci";
    let run = |ci: &str| {
        let mut test = Command::new(std::env::current_exe().unwrap());
        test.args(["--exact", name]).env("IS_CHILD", "1").env("CI", ci).output().unwrap()
    };
    let skipped = run("");
    assert!(skipped.status.success());
    assert_eq!(
        String::from_utf8_lossy(&skipped.stderr),
        format!("skipped {name}, because it needs programs that are not installed: no-such-program\n")
    );
    assert!(!run("true").status.success());
}
