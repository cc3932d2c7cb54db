//! Guards the two kinds of data directory that `quorate reopen` leaves: sealed ones of the old ledger
//! (O1), and unfinished ones of the new ledger (O6).

use crate::failure::{Failure, Result};
use quorate_storage::directory::has_unfinished_opening;
use quorate_types::ErrorCode;
use std::path::Path;

/// Fails if `dir` is sealed. A reopening relies on its member never voting again.
pub(super) fn check_not_sealed(dir: &Path) -> Result {
    if !quorate_node::is_sealed(dir) {
        return Ok(());
    }
    Err(Failure::input(
        format!("{} is sealed", dir.display()),
        "its ledger is being reopened, or has been; if this member voted again, two ledgers could go on",
    )
    .fix("to read its blocks, run it as an archive: quorate node run --dir DIR")
    .fix("for the new ledger, use the directories that quorate reopen writes"))
}

/// Fails with `code` if `quorate reopen sign` has not finished `dir`.
pub(super) fn check_not_unfinished(dir: &Path, code: ErrorCode) -> Result {
    if !has_unfinished_opening(dir) {
        return Ok(());
    }
    Err(Failure::new(code)
        .what(format!("{} holds the unfinished opening of a reopened ledger", dir.display()))
        .why("quorate reopen sign has begun this directory, and finishes it once a quorum has signed the plan")
        .fix("when the plan has enough signatures, run this again: quorate reopen sign PLAN SOURCE... --dir DIR")
        .fix("if quorate reopen all was interrupted, repeat that command"))
}

/// Fails if no other data directory may take the place of `dir`.
pub(super) fn check_replaceable(dir: &Path) -> Result {
    check_not_sealed(dir)?;
    check_not_unfinished(dir, ErrorCode::AlreadyInitialised)
}
