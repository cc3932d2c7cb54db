//! Explains a read that the client's roles do not allow.

use super::Failure;
use quorate_client::Cause;
use quorate_types::ErrorCode;

/// The failure for a read that lacks the right in `cause`. A gateway may lie, so none of its text becomes
/// part of a command.
pub(super) fn denied_read(cause: &Cause) -> Failure {
    let need = cause.figure("right").unwrap_or("read this");
    let failure = Failure::new(ErrorCode::MayNotRead).what(format!("this key may not {need}"));
    let range = "read RANGE; for data outside kv, add --app NAME";
    let (why, right) = match cause.figure("scope") {
        Some("all") => ("blocks and the outcomes of others show the data of all clients", "read --all-apps"),
        Some("prefix") => ("none of its roles has this right; one grant must cover the whole prefix", range),
        _ => ("none of its roles has this right", range),
    };
    failure
        .why(format!("the ledger is private, and {why}"))
        .fix("see the key's roles: quorate client show CLIENT")
        .fix(format!("an operator can grant the right: quorate role allow ROLE {right}"))
}
