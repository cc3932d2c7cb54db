//! What operators send to deploy, upgrade, pause and resume a contract, and why the ledger may refuse it.

use super::{ContractRecord, MAX_PARTS};
use crate::access::{flag, read_text};
use crate::layout::{LayoutError, Reader, Writer};
use crate::{Digest, Seq};

/// Names a module, and says where the state has its bytes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Module {
    /// The SHA-256 of the whole module.
    pub hash: Digest,
    /// Its length.
    pub bytes: u32,
    /// The SHA-256 of each part, in order. There are at most [`MAX_PARTS`].
    pub parts: Vec<Digest>,
}

impl Module {
    pub(super) fn write(&self, writer: &mut Writer) {
        writer.fixed(&self.hash.0).u32(self.bytes).count(self.parts.len());
        for part in &self.parts {
            writer.fixed(&part.0);
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        let (hash, bytes) = (Digest(reader.array()?), reader.u32()?);
        let count = reader.count(MAX_PARTS, "parts")?;
        let parts = reader.fixed(32 * count)?.as_chunks().0.iter().copied().map(Digest).collect();
        Ok(Self { hash, bytes, parts })
    }
}

/// A change of one contract (W2). It names the module that it expects, so a late approval cannot undo a
/// later upgrade, or resume code that the approvers have not seen.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ContractChange {
    /// Adds a contract, or replaces its module. An upgrade keeps the data, and a pause.
    Deploy {
        /// The contract's name.
        name: String,
        /// The new module.
        module: Module,
        /// The hash of the present module. `None` for a new contract.
        replaces: Option<Digest>,
    },
    /// Makes all calls fail.
    Pause {
        /// The contract's name.
        name: String,
    },
    /// Ends a pause.
    Resume {
        /// The contract's name.
        name: String,
        /// The hash of the present module.
        hash: Digest,
    },
}

impl ContractChange {
    /// The name of the contract.
    pub fn name(&self) -> &str {
        let (Self::Deploy { name, .. } | Self::Pause { name } | Self::Resume { name, .. }) = self;
        name
    }

    /// The record that this change makes of `old` in the block at `height`.
    ///
    /// # Errors
    /// If the change expects another record.
    pub fn applied_to(
        &self,
        old: Option<&ContractRecord>,
        height: Seq,
    ) -> Result<ContractRecord, ContractRefusal> {
        let hash_now = old.map(|old| old.module.hash);
        match (self, old) {
            (Self::Deploy { module, replaces, .. }, _) if *replaces == hash_now => Ok(ContractRecord {
                paused: old.is_some_and(|old| old.paused),
                deployed: height,
                module: module.clone(),
            }),
            (_, None) => Err(ContractRefusal::NoSuchContract),
            (Self::Pause { .. }, Some(old)) if old.paused => Err(ContractRefusal::AlreadyPaused),
            (Self::Pause { .. }, Some(old)) => Ok(ContractRecord { paused: true, ..old.clone() }),
            (Self::Resume { .. }, Some(old)) if !old.paused => Err(ContractRefusal::NotPaused),
            (Self::Resume { hash, .. }, Some(old)) if *hash == old.module.hash => {
                Ok(ContractRecord { paused: false, ..old.clone() })
            }
            _ => Err(ContractRefusal::OtherModule),
        }
    }

    pub(crate) fn write(&self, writer: &mut Writer) {
        match self {
            Self::Deploy { name, module, replaces } => {
                module.write(writer.u8(18).short(name.as_bytes()));
                match replaces {
                    None => writer.u8(0),
                    Some(hash) => writer.u8(1).fixed(&hash.0),
                };
            }
            Self::Pause { name } => drop(writer.u8(19).short(name.as_bytes())),
            Self::Resume { name, hash } => drop(writer.u8(20).short(name.as_bytes()).fixed(&hash.0)),
        }
    }

    /// Reads what follows the byte `kind`, which is 18, 19 or 20.
    pub(crate) fn read(kind: u8, reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        let name = read_text(reader)?;
        Ok(match kind {
            18 => {
                let module = Module::read(reader)?;
                let replaces = if flag(reader)? { Some(Digest(reader.array()?)) } else { None };
                Self::Deploy { name, module, replaces }
            }
            19 => Self::Pause { name },
            _ => Self::Resume { name, hash: Digest(reader.array()?) },
        })
    }
}

/// Why the ledger refuses a [`ContractChange`]. See [`crate::Refusal::Contract`].
/// If the last approval finds that the module is bad, that approval *commits* with
/// the byte as its output, and ends the proposal without any change (W3).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ContractRefusal {
    /// See [`super::check_name`].
    BadName,
    /// The name belongs to the ledger, or to another kind of application.
    ReservedName,
    /// The ledger has no contract with this name.
    NoSuchContract,
    /// The contract has another module than the change expects.
    OtherModule,
    /// The contract is paused already.
    AlreadyPaused,
    /// The contract is not paused.
    NotPaused,
    /// A proposal names more than one module.
    SeveralModules,
    /// See [`super::ContractRules::max_contracts`].
    TooManyContracts,
    /// See [`super::ContractRules::max_running_bytes`].
    TooMuchCode,
    /// See [`super::ContractRules::checks_per_block`].
    TooManyChecks,
    /// Nobody has uploaded one of the parts.
    MissingPart,
    /// The parts do not have the module's hash and length.
    WrongParts,
    /// The sandbox does not accept the module.
    BadModule,
}

impl ContractRefusal {
    /// The code of the first refusal. Lower codes belong to [`crate::roles::RoleRefusal`].
    const FIRST_CODE: u8 = 96;
    const ALL: [Self; 13] = [
        Self::BadName,
        Self::ReservedName,
        Self::NoSuchContract,
        Self::OtherModule,
        Self::AlreadyPaused,
        Self::NotPaused,
        Self::SeveralModules,
        Self::TooManyContracts,
        Self::TooMuchCode,
        Self::TooManyChecks,
        Self::MissingPart,
        Self::WrongParts,
        Self::BadModule,
    ];

    /// The byte that encodes this refusal in a transaction's output.
    pub const fn code(self) -> u8 {
        Self::FIRST_CODE + self as u8
    }

    /// The refusal that `code` encodes, or `None` if the code is unknown.
    pub fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|refusal| refusal.code() == code)
    }
}

impl std::fmt::Display for ContractRefusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::BadName => {
                "a contract's name has 1 to 32 of the characters a-z, 0-9 and -, and begins with a letter"
            }
            Self::ReservedName => {
                "the names members, kv, coord, quorate-* and that of the genesis application are reserved"
            }
            Self::NoSuchContract => "the ledger has no contract with this name",
            Self::OtherModule => "the contract has another module than the proposal expects",
            Self::AlreadyPaused => "the contract is paused already",
            Self::NotPaused => "the contract is not paused",
            Self::SeveralModules => "a proposal may name only one module",
            Self::TooManyContracts => "the ledger would have more than 1,000 contracts",
            Self::TooMuchCode => "the contracts that are not paused would have more than 8 MiB of code",
            Self::TooManyChecks => "this block has checked too many modules: try again",
            Self::MissingPart => "a part of the module was never uploaded",
            Self::WrongParts => "the parts do not make up the module that the proposal names",
            Self::BadModule => "the module is invalid, too large, or uses what contracts may not",
        })
    }
}
