//! Why the files of a ledger cannot be read, or do not verify.

use quorate_storage::state::is_damage;
use quorate_types::ErrorCode;
use std::io;
use std::path::{Path, PathBuf};

pub(crate) type Result<T, E = AuditError> = std::result::Result<T, E>;

/// Why a copy of a ledger has not passed an audit.
#[derive(Debug, thiserror::Error)]
#[error("{}: {cause}", path.display())]
#[non_exhaustive]
pub struct AuditError {
    /// The directory that the caller named.
    pub path: PathBuf,
    /// The data directory in it.
    pub(super) data: PathBuf,
    /// What is wrong.
    pub cause: Cause,
}

/// The cause of an [`AuditError`]. A field `good` is the last block that is proven all the same.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Cause {
    /// The directory holds no ledger.
    #[error("it contains no blocks/ directory, no data/blocks/ directory and no *.blk files")]
    NoLedger,
    /// The system refuses to read this path.
    #[error("{1}")]
    Io(PathBuf, io::Error),
    /// The block files in this directory cannot be read.
    #[error("the blocks cannot be read: {1}")]
    Blocks(PathBuf, io::Error),
    /// The state cannot be read.
    #[error("the state cannot be read: {0}")]
    State(io::Error),
    /// The topic entries that a reopened ledger has inherited are damaged.
    #[error("the old topic entries cannot be read: {0}")]
    OldEntries(io::Error),
    /// A temporary file cannot be used.
    #[error("a temporary file cannot be used: {0}")]
    Temporary(io::Error),
    /// The proof of an epoch's end is not valid.
    #[error("the handover of epoch {epoch} is not valid: {why}")]
    Handover { epoch: u64, why: String },
    /// Blocks are missing, or fail their checksums.
    #[error("{why}; the blocks up to {good} are good")]
    Damaged { good: u64, why: String },
    /// A backup has less than its last run left in it.
    #[error("{0}")]
    Incomplete(String),
    /// The files are intact, but their content is not what the members signed.
    #[error("{why}; the blocks up to {good} are good")]
    NotAsSigned { good: u64, why: String },
    /// This program cannot use the genesis.
    #[error("the genesis cannot be used: {0}")]
    Genesis(String),
    /// A replay has met rules that this program does not know.
    #[error("{0}")]
    UnknownRules(String),
    /// A replay lacks the blocks up to this one.
    #[error(
        "it lacks the blocks up to {0}: retain-days or retain-blocks is set, or the replica has fetched a state"
    )]
    Pruned(u64),
    /// A replay cannot pass the reopening at this block.
    #[error("the ledger was reopened at block {0}, so no blocks lead from its genesis to its state")]
    Reopened(u64),
}

impl AuditError {
    pub(super) fn new(path: &Path, data: &Path, cause: Cause) -> Self {
        Self { path: path.to_owned(), data: data.to_owned(), cause }
    }

    /// The error code that explains this error.
    pub fn code(&self) -> ErrorCode {
        match &self.cause {
            Cause::NoLedger | Cause::Genesis(_) | Cause::Pruned(_) | Cause::Reopened(_) => {
                ErrorCode::BadInput
            }
            Cause::Io(_, error) | Cause::Blocks(_, error) | Cause::Temporary(error) => match error.kind() {
                io::ErrorKind::PermissionDenied => ErrorCode::Permissions,
                _ => ErrorCode::Io,
            },
            Cause::State(error) if !is_damage(error) => ErrorCode::Io,
            Cause::UnknownRules(_) => ErrorCode::ProgramTooOld,
            _ => ErrorCode::LedgerInvalid,
        }
    }
}
