//! Says what to do if a value cannot be sealed or opened.

use crate::failure::Failure;
use quorate_client::sealed::{NoReader, ReaderFault, ReaderFileError, SealError};
use quorate_types::ErrorCode;

/// The failure for the value that `what` names.
pub(crate) fn does_not_open(what: &str, error: SealError) -> Failure {
    let fix = match error {
        SealError::NotSealed => {
            "to see the plain value, which anybody with the right may have written, leave out --open"
        }
        SealError::Signature => {
            "if the ledger was reopened since the value was written, add: --sealed-on OLD_LEDGER_ID"
        }
        SealError::NoBox | SealError::OtherBox => {
            "get this value's box from its writer, and add: --detached FILE"
        }
        SealError::NotAReader => {
            "name your earlier reader keys too; or ask a reader to write it again, or to disclose it"
        }
        SealError::Revoked => "do not trust it; to see who has written it: quorate history --help",
        SealError::Undated => {
            "do not trust it yet; if its author has written it, a key that may read all blocks opens it, at a \
             replica that keeps them"
        }
        _ => "ask its writer to write it again",
    };
    Failure::new(error.code()).what(format!("{what} does not open")).why(error.to_string()).only_fix(fix)
}

impl From<NoReader> for Failure {
    fn from(error: NoReader) -> Self {
        let fix = match error.fault {
            ReaderFault::MayNotSend => "leave this client out; to see its state: quorate client show KEY",
            ReaderFault::Replaced => "sign with the client's newest key: --key FILE",
            _ => {
                "ask it to run: quorate reader publish FILE; or name the file of its public key: --for @FILE.pub"
            }
        };
        Self::new(ErrorCode::BadKey).what("nothing was sent").why(error.to_string()).only_fix(fix)
    }
}

impl From<ReaderFileError> for Failure {
    fn from(error: ReaderFileError) -> Self {
        match error {
            ReaderFileError::File(error) => error.into(),
            other => Self::new(ErrorCode::BadKey)
                .what("the file has no usable reader key")
                .why(other.to_string())
                .only_fix("use the files of quorate reader new --out FILE: FILE to open and publish, and --for @FILE.pub to seal"),
        }
    }
}
