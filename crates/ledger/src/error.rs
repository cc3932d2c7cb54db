//! The errors that keep a ledger from starting or from executing its next block, and refusals.

use quorate_types::contracts::ContractRefusal;
use quorate_types::genesis::GenesisError;
use quorate_types::roles::RoleRefusal;
use quorate_types::{QuorumError, Refusal, Seq, raise};
use std::io;

/// Why a ledger cannot be started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LedgerError {
    /// The genesis breaks a rule.
    #[error("the genesis cannot be used: {0}")]
    Genesis(#[from] GenesisError),
    /// The members of the genesis cannot form a cluster.
    #[error("the genesis cannot be used: {0}")]
    Members(#[from] QuorumError),
    /// The application name in the genesis matches none of the program's applications, or more than
    /// one.
    #[error("the genesis names application {0:?}, but this program has none or several with this name")]
    Application(String),
    /// The stored state does not match the header of its last block.
    #[error("the stored state at height {height} does not match the header of block {height}")]
    StateMismatch {
        /// The height of the stored state.
        height: Seq,
    },
    /// The program is too old: it does not know the rules that the ledger follows.
    #[error("{0}")]
    Rules(#[from] UnknownRules),
    /// A page of the state cannot be read or written. The error kind is `InvalidData` if the page
    /// is corrupt.
    #[error("{1}")]
    Pages(io::ErrorKind, String),
}

impl From<io::Error> for LedgerError {
    fn from(error: io::Error) -> Self {
        Self::Pages(error.kind(), error.to_string())
    }
}

/// The error returned when the ledger's execution rules are newer than any version that this
/// program supports.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} follows version {version} of its rules, and this program knows version {known} at most",
    raise::subject(application)
)]
pub struct UnknownRules {
    /// The application whose rules are too new, or [`raise::LEDGER`] if the ledger's own rules are.
    pub application: String,
    /// The version that the ledger follows.
    pub version: u32,
    /// The newest version that the program knows.
    pub known: u32,
}

/// The code of a [`Refusal`], a [`RoleRefusal`] or a [`ContractRefusal`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Refused(pub(crate) u8);

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self(refusal.code())
    }
}

impl From<RoleRefusal> for Refused {
    fn from(refusal: RoleRefusal) -> Self {
        Self(refusal.code())
    }
}

impl From<ContractRefusal> for Refused {
    fn from(refusal: ContractRefusal) -> Self {
        Self(refusal.code())
    }
}

impl Refused {
    /// W3: whether a module has failed its check.
    pub(crate) fn concerns_module(self) -> bool {
        use ContractRefusal::{BadModule, MissingPart, WrongParts};
        matches!(ContractRefusal::from_code(self.0), Some(MissingPart | WrongParts | BadModule))
    }
}
