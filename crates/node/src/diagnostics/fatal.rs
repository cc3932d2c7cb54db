//! Ends the process when the node must not continue: its disk (D3) or its engine for contracts (W6)
//! failed, its state is damaged, or its program is too old.

use quorate_ledger::UnknownRules;
use quorate_types::ErrorCode;
use std::io::Write;

/// Prints the error and ends the process at once. The node must not send any more messages after a
/// failed write or sync, so the process exits without even running destructors.
pub(crate) fn disk_failed(what: &str, error: &dyn std::fmt::Display) -> ! {
    let text = ErrorCode::DiskFailed.text();
    // stderr may be a file on the failed disk. Ignore a failed write, so that the process still
    // exits with the right code.
    let _ = writeln!(
        std::io::stderr(),
        "error[{}]: {}: {what}: {error}\n  why: {}\n  fix: {}",
        text.code,
        text.what,
        text.why,
        text.fix
    );
    tracing::error!(event = "disk_failed", what, %error, "the disk failed; stopping");
    std::process::exit(i32::from(text.exit))
}

/// Ends the process because a read has found damage in the state store. Exits with the same code as
/// after a disk failure, so that service managers restart the node. The restarted node rebuilds the
/// state.
pub(crate) fn state_is_damaged(error: &std::io::Error) -> ! {
    let text = ErrorCode::DiskFailed.text();
    let _ = writeln!(
        std::io::stderr(),
        "error[{}]: the stored state is damaged\n  why: {error}\n  fix: check the disk, and start the node again: it rebuilds the state",
        text.code
    );
    tracing::error!(event = "state_read_failed", %error, "the stored state is damaged; stopping");
    std::process::exit(i32::from(text.exit))
}

/// Ends the process because a call of a contract has no result. Other replicas may have one, so this
/// replica must not invent it. Exits as after a disk failure, so that service managers restart the node.
pub(crate) fn engine_failed(error: &std::io::Error) -> ! {
    let text = ErrorCode::DiskFailed.text();
    let _ = writeln!(
        std::io::stderr(),
        "error[{}]: a block cannot be executed\n  why: {error}\n  fix: check that the machine has free memory, and start the node again; if all nodes stop here, they need a corrected program",
        text.code
    );
    tracing::error!(event = "engine_failed", %error, "the engine for contracts has failed; stopping");
    std::process::exit(i32::from(text.exit))
}

/// Ends the process because a block or a fetched state needs rules that this program does not know.
/// The node neither executes the block nor installs the state. The data directory stays unchanged,
/// so that a newer program can continue from it.
pub(crate) fn program_too_old(unknown: &UnknownRules) -> ! {
    let text = ErrorCode::ProgramTooOld.text();
    let _ = writeln!(
        std::io::stderr(),
        "error[{}]: {}\n  why: {unknown}\n  fix: {}",
        text.code,
        text.what,
        text.fix
    );
    tracing::error!(event = "program_too_old", version = unknown.version, "{unknown}; stopping");
    std::process::exit(i32::from(text.exit))
}
