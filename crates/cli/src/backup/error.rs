//! Why a backup cannot be made, or cannot restore a node.

use super::Awaited;
use crate::ledger_files::{AuditError, LedgerFiles};
use quorate_client::ClientError;
use quorate_node::NodeError;
use quorate_storage::backup::BackupError;
use quorate_types::LedgerId;
use std::path::PathBuf;

pub(super) type Result<T = (), E = Error> = std::result::Result<T, E>;

/// A path is that of the backup, unless a comment names another.
#[derive(Debug)]
pub(crate) enum Error {
    Backup(BackupError),
    Files(AuditError),
    Download(ClientError),
    /// The data directory of a restored node cannot be made.
    Node(NodeError),
    /// This program cannot use the genesis.
    Genesis(String),
    /// The backup needs blocks that the node has yet to get.
    OnItsWay(Awaited),
    /// The ledger of the node in this directory differs from what the members signed.
    NotAsSigned(PathBuf, String),
    /// The inherited topic entries cannot be copied.
    OldEntries(PathBuf, std::io::Error),
    OtherLedger {
        backup: PathBuf,
        found: LedgerId,
        expected: LedgerId,
    },
    StateNotClosed(PathBuf),
    /// The certificate of the state is not valid.
    StateUnproven(PathBuf, String),
    /// A restore has found blocks or a state that are damaged, or that the members have not signed.
    Unproven(PathBuf, String),
}

impl Error {
    pub(super) fn not_as_signed(files: &LedgerFiles, why: String) -> Self {
        Self::NotAsSigned(files.named.clone(), why)
    }

    pub(super) fn io(path: impl Into<PathBuf>, error: std::io::Error) -> Self {
        Self::Backup(BackupError::Io(path.into(), error))
    }
}

impl From<BackupError> for Error {
    fn from(error: BackupError) -> Self {
        Self::Backup(error)
    }
}

impl From<AuditError> for Error {
    fn from(error: AuditError) -> Self {
        Self::Files(error)
    }
}
