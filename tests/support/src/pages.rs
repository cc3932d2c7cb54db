//! Extracts the shell commands of a documentation page, and runs them.

use std::path::Path;
use std::process::{Command, Stdio};

/// The shell blocks of a page, in order.
pub fn blocks(page: &str) -> Vec<&str> {
    blocks_in(page, "sh")
}

/// The code blocks of `page` that are marked as `language`, in order.
pub fn blocks_in<'t>(page: &'t str, language: &str) -> Vec<&'t str> {
    let begin = format!("```{language}\n");
    page.split(&begin).skip(1).filter_map(|rest| Some(rest.split_once("```")?.0)).collect()
}

/// Runs the shell code `block` in `directory`. Puts `program` on the PATH, and uses `home` as the
/// home directory. The block must succeed.
pub fn run(block: &str, program: &str, directory: &Path, home: &Path) {
    let beside = Path::new(program).parent().unwrap().display();
    let path = format!("{beside}:{}", std::env::var("PATH").unwrap_or_default());
    // Send the output to a file, not to a pipe. The shell code may start background processes that
    // keep a pipe open, and reading the pipe would then hang.
    let log = directory.join("output");
    let file = std::fs::File::create(&log).unwrap();
    let status = Command::new("sh")
        .args(["-eu", "-c", block])
        .current_dir(directory)
        .env("PATH", path)
        .env("HOME", home)
        .stdin(Stdio::null())
        .stdout(file.try_clone().unwrap())
        .stderr(file)
        .status()
        .unwrap();
    assert!(status.success(), "{status}\n{block}\n{}", std::fs::read_to_string(&log).unwrap());
}
