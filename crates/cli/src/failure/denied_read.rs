//! Explains a read that the client's roles do not allow.

use super::Failure;
use quorate_types::ErrorCode;

/// A gateway's refusal of a read has these words before the missing right (A14).
const LACK: &str = "roles lack the right to ";

/// Returns the failure for a read, if the gateway's text `why` says that the key's roles do not allow
/// it. A gateway may lie, so none of its text becomes part of a command.
pub(crate) fn denied_read(why: &str) -> Option<Failure> {
    let need = why.split_once(LACK)?.1.split("; ").next()?;
    let is_whole = need.starts_with("read all applications");
    let failure = Failure::new(ErrorCode::MayNotRead).what(format!("this key may not {need}"));
    let (why, right) = match is_whole {
        true => ("blocks and the outcomes of others show the data of all clients", "read --all-apps"),
        false if need.contains('*') => {
            ("none of its roles has this right; a list needs one grant for its whole prefix", "read RANGE")
        }
        false => ("none of its roles has this right", "read RANGE"),
    };
    Some(
        failure
            .why(format!("the ledger is private, and {why}"))
            .fix("see the key's roles: quorate client show CLIENT")
            .fix(format!("an operator can grant the right: quorate role allow ROLE {right}")),
    )
}
