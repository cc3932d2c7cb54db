//! Reports panics, which are bugs in this program.

use crate::output::to_stderr;
use quorate_types::ErrorCode;
use std::backtrace::Backtrace;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The data directory of the node that this process runs.
static DATA: OnceLock<PathBuf> = OnceLock::new();

/// Makes the panic hook write its reports to the node's data directory `data`. By default, reports
/// go to the temporary directory, which may be deleted when the node's service or container stops.
pub(crate) fn report_to(data: &Path) {
    DATA.get_or_init(|| data.to_owned());
}

/// Installs a panic hook that writes a report to a file, prints the file's path to stderr, and
/// exits with code 70. The hook ignores a panic in an application that runs on the ledger, because
/// the ledger catches that panic.
pub(crate) fn install_report() {
    std::panic::set_hook(Box::new(|panic| {
        if quorate_ledger::panics::keep_if_caught(panic) {
            return;
        }
        to_stderr(report(panic, &Backtrace::force_capture(), DATA.get()));
        std::process::exit(i32::from(ErrorCode::Internal.exit()));
    }));
}

/// Writes the report to a file, and returns the text for stderr. For a node, the returned text also
/// includes the backtrace. The node's log thus keeps the backtrace even after the next panic
/// overwrites the file.
fn report(panic: &dyn Display, backtrace: &dyn Display, data: Option<&PathBuf>) -> String {
    let path = data.map_or_else(
        || std::env::temp_dir().join(format!("quorate-panic-{}.txt", std::process::id())),
        |data| data.join("panic.txt"),
    );
    let command: Vec<_> = std::env::args_os().map(|part| part.to_string_lossy().into_owned()).collect();
    let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("QUORATE_COMMIT"));
    let report =
        format!("quorate {version}, commit {commit}\n{}\n{panic}\n\n{backtrace}\n", command.join(" "));
    let written = std::fs::write(&path, &report);
    let text = ErrorCode::Internal.text();
    let what = format!("error[{}]: {}: {panic}", text.code, text.what);
    // Print the error message after the backtrace, because users and `quorate why` look at the end
    // of the node's log.
    match written {
        Ok(()) => {
            let shown = if data.is_some() { report } else { String::new() };
            format!("{shown}{what}\n  why: {}\n  fix: {}: {}", text.why, text.fix, path.display())
        }
        Err(error) => format!(
            "{report}{what}\n  why: an assertion failed, and the report cannot be written to {}: {error}\n  \
             fix: {}: the lines above",
            path.display(),
            text.fix
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::report;

    #[test]
    fn the_report_of_a_node_is_in_its_data_directory_and_its_log() {
        let data = tempfile::tempdir().expect("a directory");
        let shown = report(&"it broke", &"frame 1", Some(&data.path().to_owned()));
        let file = std::fs::read_to_string(data.path().join("panic.txt")).expect("a report");
        assert!(file.contains("it broke") && file.contains("frame 1"), "{file}");
        assert!(shown.contains("frame 1") && shown.contains("panic.txt"), "{shown}");
        let lost = report(&"it broke", &"frame 1", Some(&data.path().join("missing")));
        assert!(lost.contains("frame 1") && lost.contains("cannot be written"), "{lost}");
    }
}
