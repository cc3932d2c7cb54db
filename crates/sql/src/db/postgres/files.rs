//! Reads the files that the settings of a connection name.

use quorate_types::text_file::{self, MAX_BYTES, TextFileError};
use std::io::Read;
use std::path::Path;

/// Returns text as UTF-8, without a byte-order mark. Anything else keeps its bytes, as for `psql`: a key may be in DER,
/// and a password or a comment in Latin-1.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, TextFileError> {
    match text_file::read(path, MAX_BYTES) {
        Ok(text) => Ok(text.into_bytes()),
        Err(error @ (TextFileError::Io(_) | TextFileError::TooLarge { .. })) => Err(error),
        Err(error) if !path.is_file() => Err(error),
        Err(_) => {
            let mut bytes = Vec::new();
            std::fs::File::open(path)?.take(MAX_BYTES).read_to_end(&mut bytes)?;
            Ok(bytes)
        }
    }
}
