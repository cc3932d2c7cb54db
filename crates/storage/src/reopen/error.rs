//! What can be wrong with the sources of a reopening.

use crate::directory::DirectoryError;
use quorate_ledger::LedgerError;
use quorate_types::{ErrorCode, LedgerId, Seq};
use std::path::PathBuf;
use std::{fmt, io};

/// Why the end of a ledger cannot be found.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReopenError {
    /// A data directory is in use or too new, or the operating system refuses to read it.
    #[error("{0}")]
    Directory(#[from] DirectoryError),
    /// The path holds nothing that a node or a backup writes.
    #[error("{0} is neither a backup nor a node's data directory")]
    NoSource(PathBuf),
    /// A node runs in the directory, or a backup is being written to it.
    #[error("{0} is in use by a node or a backup; stop that process first")]
    InUse(PathBuf),
    /// The source belongs to another ledger than the genesis.
    #[error("{path} belongs to another ledger than {expected}{}", found.map(|id| format!(": to {id}")).unwrap_or_default())]
    Foreign { path: PathBuf, found: Option<LedgerId>, expected: LedgerId },
    /// No file of the source has a checksum that fits the ledger.
    #[error("nothing in {0} can be read: it belongs to another ledger, or it is destroyed")]
    Unreadable(PathBuf),
    /// Execution has nowhere to start.
    #[error(
        "the sources have no intact, certified state{}, and lack the blocks from block 1 on{}",
        at_most.map(|height| format!(" at or below block {height}")).unwrap_or_default(),
        flaws.iter().map(|flaw| format!("; {flaw}")).collect::<String>()
    )]
    NoState { at_most: Option<Seq>, flaws: Vec<Flaw> },
    /// The sources end below the block at which the new ledger should begin.
    #[error("the sources reach only block {end}, not block {wanted}")]
    TooShort { end: Seq, wanted: Seq },
    /// Quorums have signed two different histories.
    #[error(
        "the sources hold two certified chains, which differ at block {height}; leave out the sources of one \
         chain, or end below that block with --end-at"
    )]
    TwoChains { height: Seq },
    /// This program computes another header than a quorum has signed.
    #[error(
        "this program's result for block {height} differs from the certified one; use the program that the \
         members ran, or end below that block with --end-at"
    )]
    OtherResult { height: Seq },
    /// This program lacks the ledger's application or rules.
    #[error("{0}")]
    Ledger(#[from] LedgerError),
    /// A read or write failed, and damage to a source is not the reason.
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl ReopenError {
    /// The error code that is shown to users.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Directory(error) => error.code(),
            Self::NoSource(_) | Self::TooShort { .. } => ErrorCode::BadInput,
            Self::InUse(_) => ErrorCode::StoreLocked,
            Self::Foreign { .. } => ErrorCode::StoreOfAnother,
            Self::Unreadable(_) | Self::NoState { .. } | Self::TwoChains { .. } => ErrorCode::LedgerInvalid,
            Self::OtherResult { .. } => ErrorCode::ReplayDiffers,
            Self::Ledger(LedgerError::Rules(_)) => ErrorCode::ProgramTooOld,
            Self::Ledger(LedgerError::Pages(..)) | Self::Io(_) => ErrorCode::Io,
            Self::Ledger(_) => ErrorCode::BadGenesis,
        }
    }
}

/// Damage in a source. The rest of the source is still used, but its store does not count (O3).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Flaw {
    /// The path of the source.
    pub source: PathBuf,
    /// What is damaged.
    pub what: String,
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is damaged: {}", self.source.display(), self.what)
    }
}
