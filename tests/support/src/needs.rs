//! Skips tests that need more than Rust and a C compiler, on a machine that lacks it. With
//! `CI=true` such a test fails instead, so that CI cannot lose a test unnoticed.

use std::io::Write;
use std::path::PathBuf;

/// The user's PATH, followed by the directories of system tools such as `chroot`. Some systems
/// leave those out for users other than root.
pub fn search_path() -> String {
    format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default())
}

fn find(program: &str) -> Option<PathBuf> {
    search_path()
        .split(':')
        .map(|directory| PathBuf::from(directory).join(program))
        .find(|path| path.is_file())
}

/// Returns true if one of `programs` is missing, and then calls `skip`. The test must return.
#[must_use]
pub fn lacks(programs: &[&str]) -> bool {
    let missing: Vec<&str> = programs.iter().copied().filter(|program| find(program).is_none()).collect();
    if !missing.is_empty() {
        skip(&format!("it needs programs that are not installed: {}", missing.join(", ")));
    }
    !missing.is_empty()
}

/// Tells the user that the current test is skipped, and why. Panics if `CI` is `true`.
pub fn skip(why: &str) {
    let is_ci = std::env::var("CI").is_ok_and(|value| value == "true");
    assert!(!is_ci, "with CI=true, this test may not be skipped, but {why}");
    // The test runner hides what a passing test prints with `eprintln!`, but not direct writes.
    let line = format!("skipped {}, because {why}\n", std::thread::current().name().unwrap_or("a test"));
    std::io::stderr().write_all(line.as_bytes()).unwrap();
}
