//! The keys and leaves of the state that record contracts, their code and their fuel.

use super::Module;
use crate::access::flag;
use crate::layout::{LayoutError, Reader, Writer};
use crate::{Digest, LedgerTime, PublicKey, Seq, StateKey, governance};

/// The first byte of an application's leaf if the application is a contract.
const CONTRACT: u8 = 2;

/// The keys that contracts add to the state, beside [`crate::roles::RoleKey::Application`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ContractKey {
    /// The [`Totals`] of all contracts.
    Totals,
    /// The [`Reserve`] of the client with this first key, or that of the ledger. Absent if it is full.
    Reserve(Option<PublicKey>),
    /// The part with this hash. It is outside the ledger's own leaves, which must fit in memory.
    Part(Digest),
    /// Like `Reserve`, for the [`super::SmallReserves`].
    SmallReserve(Option<PublicKey>),
}

impl ContractKey {
    /// The prefix of all `Reserve` keys, and the whole key of the ledger's reserve.
    pub const RESERVES: [u8; 2] = [0, 24];
    /// The same for `SmallReserve`.
    pub const SMALL_RESERVES: [u8; 2] = [0, 28];

    /// Encodes the key.
    pub fn to_bytes(&self) -> Vec<u8> {
        match self {
            Self::Totals => vec![0, 23],
            Self::Reserve(None) => Self::RESERVES.to_vec(),
            Self::Reserve(Some(client)) => [&Self::RESERVES[..], &client.0].concat(),
            Self::SmallReserve(None) => Self::SMALL_RESERVES.to_vec(),
            Self::SmallReserve(Some(client)) => [&Self::SMALL_RESERVES[..], &client.0].concat(),
            Self::Part(hash) => StateKey::Of(governance::APP, &hash.0).to_bytes(),
        }
    }
}

/// The leaf of an application that is a contract.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContractRecord {
    /// Whether calls fail.
    pub paused: bool,
    /// The block that deployed the module. It runs from the next block on.
    pub deployed: Seq,
    /// The module.
    pub module: Module,
}

impl ContractRecord {
    /// Encodes this value as a leaf of the state.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        self.module.write(writer.u8(CONTRACT).u8(self.paused.into()).u64(self.deployed.get()));
        writer.finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is malformed, or the leaf of another kind of application.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        if reader.u8()? != CONTRACT {
            return Err(LayoutError::Invalid("kind of application"));
        }
        let (paused, deployed) = (flag(&mut reader)?, Seq::new(reader.u64()?));
        let module = Module::read(&mut reader)?;
        reader.end()?;
        Ok(Self { paused, deployed, module })
    }
}

/// Sums over all contracts, so that a change need not read them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// How many contracts the ledger has.
    pub contracts: u32,
    /// The length of all modules that are not paused.
    pub running_bytes: u64,
}

impl Totals {
    /// Encodes this value as a leaf of the state.
    pub fn to_bytes(self) -> Vec<u8> {
        Writer::untagged().u32(self.contracts).u64(self.running_bytes).finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let totals = Self { contracts: reader.u32()?, running_bytes: reader.u64()? };
        reader.end().map(|()| totals)
    }
}

/// What a reserve of fuel lacks to be full (W5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reserve {
    /// The fuel that calls have taken, and that time has not yet restored.
    pub taken: u64,
    /// When that was so.
    pub time: LedgerTime,
}

impl Reserve {
    /// What the reserve lacks at the later `time`, if it gains `per_ms` in each millisecond.
    pub const fn taken_at(self, time: LedgerTime, per_ms: u64) -> u64 {
        self.taken.saturating_sub(time.0.saturating_sub(self.time.0).saturating_mul(per_ms))
    }

    /// Encodes this value as a leaf of the state.
    pub fn to_bytes(self) -> Vec<u8> {
        Writer::untagged().u64(self.taken).u64(self.time.0).finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let reserve = Self { taken: reader.u64()?, time: LedgerTime(reader.u64()?) };
        reader.end().map(|()| reserve)
    }
}
