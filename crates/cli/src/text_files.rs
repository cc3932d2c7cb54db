//! Reads text files specified by the user.

use crate::failure::{Failure, Result};
use quorate_types::ErrorCode;
use quorate_types::text_file::{self, TextFileError};
use std::path::Path;
use zeroize::Zeroizing;

/// Reads the text file at `path`, or standard input if `path` is `-`. Accepts the UTF-8 and UTF-16
/// variants that text editors write. Refuses files larger than `text_file::MAX_BYTES`, which is
/// more than any hand-written file needs.
pub(crate) fn read(path: &Path) -> Result<String> {
    read_at_most(path, text_file::MAX_BYTES).map_err(|error| refused(path, &error))
}

/// Like [`read`], but the size limit is `most` bytes.
pub(crate) fn read_at_most(path: &Path, most: u64) -> Result<String, TextFileError> {
    if path == Path::new("-") {
        return text_file::read_from(std::io::stdin(), most);
    }
    text_file::read(path, most)
}

/// Reads a file whose only line is a password. Spaces are part of it.
pub(crate) fn password(path: &Path) -> Result<String> {
    let text = Zeroizing::new(read(path)?);
    let why = match text.trim_end_matches(['\r', '\n']) {
        "" => "it is empty",
        lines if lines.contains(['\r', '\n']) => "it has several lines",
        line => return Ok(line.to_owned()),
    };
    Err(Failure::input(format!("{} has no password", path.display()), why)
        .only_fix("name a file that has only the password; only one option can read standard input"))
}

/// Says why a file cannot be read as text.
pub(crate) fn refused(path: &Path, error: &TextFileError) -> Failure {
    match error {
        TextFileError::Io(error) => Failure::io(path, error),
        _ => Failure::new(ErrorCode::BadInput)
            .what(format!("{} cannot be read", path.display()))
            .why(error.to_string())
            .fix("check that this is the right file"),
    }
}
