//! Reading the trust root from a genesis file.

use crate::genesis_file::{GenesisFileError, parse};
use crate::trust::{TrustError, TrustRoot};
use quorate_types::text_file::{self, TextFileError};
use std::path::Path;

/// Why a genesis file cannot be used. The first field of each variant is the file's path.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TrustFileError {
    /// The file cannot be read, or is not a text file.
    #[error("{0}: {1}")]
    Text(String, TextFileError),
    /// The text is not a genesis.
    #[error("{0}: {1}")]
    Malformed(String, GenesisFileError),
    /// The file parses, but the genesis in it fails validation.
    #[error("{0}: {1}")]
    Refused(String, TrustError),
}

impl TrustRoot {
    /// Reads and validates a genesis file. If somebody else sent you the file, check that it is the
    /// right one: ask them for the ledger id, and compare that id with the result of
    /// `TrustRoot::ledger`. The id is a hash of the genesis, so it changes if somebody alters the
    /// members' keys or the parameters.
    ///
    /// # Errors
    /// If the file cannot be read, is malformed, or its genesis breaks a rule.
    pub fn read_file(path: impl AsRef<Path>) -> Result<Self, TrustFileError> {
        let (path, name) = (path.as_ref(), quorate_crypto::discretion::file_name(path.as_ref()));
        let text = match text_file::read(path, text_file::MAX_BYTES) {
            Ok(text) => text,
            Err(error) => return Err(TrustFileError::Text(name, error)),
        };
        match parse(&text).map(Self::from_genesis) {
            Ok(Ok(trust)) => Ok(trust),
            Ok(Err(error)) => Err(TrustFileError::Refused(name, error)),
            Err(error) => Err(TrustFileError::Malformed(name, error)),
        }
    }
}
