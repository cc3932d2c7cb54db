//! The errors of a node. Each error has a code that users can look up with `quorate explain`.

use crate::config::ConfigError;
use quorate_crypto::KeyError;
use quorate_ledger::LedgerError;
use quorate_network::NetworkError;
use quorate_proof::genesis_file::GenesisFileError;
use quorate_storage::backup::BackupError;
use quorate_storage::recovery::RecoveryError;
use quorate_storage::{DirectoryError, LogError};
use quorate_types::ErrorCode;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Why a node did not start, or why it stopped.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error("{0}")]
    Config(#[from] ConfigError),
    #[error("{0}: {1}")]
    Read(PathBuf, std::io::Error),
    #[error("{0}: {1}")]
    GenesisFile(PathBuf, GenesisFileError),
    #[error("{0}: {1}")]
    Genesis(PathBuf, String),
    #[error("{0}")]
    Key(#[from] KeyError),
    #[error("the vote key cannot be used: {0}")]
    Signer(#[from] quorate_custody::SignError),
    #[error(
        "the {which} key in {directory} belongs to no member, or the two keys belong to different members"
    )]
    NotAMember { which: &'static str, directory: PathBuf },
    #[error("{0}")]
    Directory(#[from] DirectoryError),
    #[error("{0}")]
    Log(#[from] LogError),
    #[error("{0}")]
    Disk(std::io::Error),
    #[error("{0}")]
    State(String),
    #[error("{0}")]
    Recovery(#[from] RecoveryError),
    #[error("{0}")]
    Backup(#[from] BackupError),
    #[error("{0}")]
    Network(#[from] NetworkError),
    #[error("{0}")]
    Tls(#[from] TlsError),
    #[error("cannot listen on TCP {0}: {1}")]
    Listen(SocketAddr, std::io::Error),
}

/// Why the client API cannot use TLS.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("the client API would listen on {0} without TLS")]
    Needed(SocketAddr),
    #[error("set both api.tls-cert and api.tls-key, or neither; api.tls-clients needs both")]
    Half,
    #[error("{0} cannot be used for TLS: {1}")]
    File(PathBuf, String),
    #[error("the TLS library refuses the certificate or the key: {0}")]
    Refused(String),
}

impl NodeError {
    /// If this error is a failure to listen on a socket, returns the protocol, the address and the
    /// OS error.
    pub fn socket(&self) -> Option<(&'static str, SocketAddr, &std::io::Error)> {
        match self {
            Self::Listen(address, error) => Some(("tcp", *address, error)),
            Self::Network(NetworkError::Bind(address, error)) => Some(("udp", *address, error)),
            _ => None,
        }
    }

    /// The cause and the fix, if this error is damage that the node cannot repair, but that has cost no votes.
    /// The usual advice for a damaged store would destroy an intact vote log.
    pub fn advice_that_keeps_votes(&self) -> Option<(&'static str, &'static str)> {
        Some(match self {
            Self::Recovery(RecoveryError::Handover(_)) => (
                "no other node has supplied that handover; the vote log is not affected",
                "start this node again while another member runs, or copy the file from a member or a backup",
            ),
            Self::Recovery(RecoveryError::State(_) | RecoveryError::Blocks(_)) => (
                "this node has neither peers nor all the blocks to rebuild its state; the vote log is not affected",
                "keep this directory, and make a new ledger from it and a backup: quorate reopen --help",
            ),
            Self::Recovery(RecoveryError::Differs(_)) => (
                "this program, or this machine's memory, computes other results than the members have certified; \
                 the vote log is not affected",
                "run the program that the other members run, and test this machine's memory",
            ),
            _ => return None,
        })
    }

    /// The error code that `quorate explain` describes.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Signer(_) => ErrorCode::BadKey,
            Self::Config(_) | Self::Tls(_) => ErrorCode::BadConfig,
            Self::Read(..) => ErrorCode::Io,
            Self::Recovery(RecoveryError::Ledger(LedgerError::Rules(_))) => ErrorCode::ProgramTooOld,
            Self::GenesisFile(..) | Self::Genesis(..) | Self::Recovery(RecoveryError::Ledger(_)) => {
                ErrorCode::BadGenesis
            }
            Self::Key(KeyError::Permissions(..)) => ErrorCode::Permissions,
            Self::Key(_) => ErrorCode::BadKey,
            Self::NotAMember { .. } => ErrorCode::NotAMember,
            Self::Directory(error) => error.code(),
            // `InvalidData` indicates damaged data rather than a failed disk: the read succeeded,
            // but the bytes differ from those that were written.
            Self::Disk(error) | Self::Recovery(RecoveryError::Disk(error))
                if error.kind() == std::io::ErrorKind::InvalidData =>
            {
                ErrorCode::StoreCorrupt
            }
            Self::Log(LogError::Disk(_) | LogError::Poisoned)
            | Self::Recovery(RecoveryError::Log(LogError::Disk(_) | LogError::Poisoned))
            | Self::Disk(_)
            | Self::Recovery(RecoveryError::Disk(_)) => ErrorCode::DiskFailed,
            Self::Backup(BackupError::Io(..)) => ErrorCode::Io,
            Self::Log(_) | Self::State(_) | Self::Recovery(_) | Self::Backup(_) => ErrorCode::StoreCorrupt,
            Self::Network(NetworkError::Bind(..)) | Self::Listen(..) => ErrorCode::PortInUse,
            Self::Network(NetworkError::Identity(_)) => ErrorCode::BadKey,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Recovery writes to the log, so a disk failure can show up as a recovery error. That error
    /// must have the same code as any other disk failure.
    #[test]
    fn d3_a_failed_disk_has_one_code_wherever_it_fails() {
        let failed = || std::io::Error::other("the sync failed");
        let errors = [
            NodeError::Disk(failed()),
            LogError::Disk(failed()).into(),
            RecoveryError::Disk(failed()).into(),
            RecoveryError::Log(LogError::Disk(failed())).into(),
        ];
        for error in errors {
            assert_eq!(error.code(), ErrorCode::DiskFailed, "{error:?}");
        }
    }
}
