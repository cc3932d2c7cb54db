//! Reads text files specified by the user.

use crate::failure::{Failure, Result};
use quorate_types::ErrorCode;
use quorate_types::text_file::{self, TextFileError};
use std::path::Path;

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
