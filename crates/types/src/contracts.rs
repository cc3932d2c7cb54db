//! Contracts: WebAssembly modules that operators deploy while the ledger runs
//! (`docs/internals/protocol.md`, section W). A ledger knows them from version 6 of its rules on.
//!
//! An operator uploads a [`Module`] in parts, and proposes a [`ContractChange`]. The contract is then one
//! more application, whose leaf is a [`ContractRecord`]. Each call gets a [`CallContext`], and heavy calls
//! draw on a [`Reserve`] of fuel.

mod change;
mod leaves;
mod uploads;

pub use change::{ContractChange, ContractRefusal, Module};
pub use leaves::{ContractKey, ContractRecord, Reserve, Totals};
pub use uploads::{Pruned, Pruning, part_in, upload_payload};

use crate::layout::{LayoutError, Reader, Writer};
use crate::{LedgerTime, PublicKey, Seq, TransactionId, coord, governance, limits, operation};

/// The largest part of a module.
pub const PART_BYTES: usize = 64 << 10;
/// The largest module.
pub const MODULE_BYTES: usize = 1 << 20;
/// How many parts a module may have.
pub const MAX_PARTS: usize = 64;

/// The output of a call that has lacked fuel, or room for its output, because of other calls. The reason is
/// [`crate::FailReason::LimitExceeded`], which no contract can choose.
pub const BUSY_OUTPUT: &[u8] = b"busy";
/// The output of a call of a paused contract.
pub const PAUSED_OUTPUT: &[u8] = b"the contract is paused";
/// Why a message fails if its receiver is no contract.
pub const MISSING_OUTPUT: &[u8] = b"the ledger has no such contract";
/// Why a message fails if its receiver takes only calls.
pub const DEAF_OUTPUT: &[u8] = b"the contract takes no messages";

/// The rules for contracts. The crate `quorate-sandbox` has the prices, and the limits of one module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContractRules {
    /// How many contracts a ledger may have, paused ones included.
    pub max_contracts: u32,
    /// The sum of the modules that are not paused. Every replica keeps their translations in memory.
    pub max_running_bytes: u64,
    /// How many modules one block checks.
    pub checks_per_block: usize,
    /// The fuel that every call may use.
    pub guaranteed_fuel: u32,
    /// The fuel that a call may use while neither reserve is in debt.
    pub max_fuel: u32,
    /// What a client's reserve gains in each millisecond of ledger time. It holds one second's worth.
    pub client_fuel_per_ms: u64,
    /// The same for the reserve that all clients share.
    pub ledger_fuel_per_ms: u64,
    /// What a call gets while one of those reserves is in debt. `None` if it gets only the guarantee.
    pub small_reserves: Option<SmallReserves>,
    /// Whether a module may import more than the first seven functions, such as `send`.
    pub has_messages: bool,
    /// Whether a call is busy if its output exceeds only what its block has left.
    pub crowded_is_busy: bool,
    /// How many parts one [`Pruning`] examines. `None` if parts are never removed.
    pub parts_per_pruning: Option<usize>,
}

/// A second pair of reserves, which serves modest clients while heavy calls keep the first in debt (W5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SmallReserves {
    /// The fuel that a call may use while neither of them is in debt.
    pub fuel: u32,
    /// Like [`ContractRules::client_fuel_per_ms`].
    pub client_fuel_per_ms: u64,
    /// Like [`ContractRules::ledger_fuel_per_ms`].
    pub ledger_fuel_per_ms: u64,
}

/// The rules of version 6.
pub const RULES: ContractRules = ContractRules {
    max_contracts: 1_000,
    max_running_bytes: 8 << 20,
    checks_per_block: 4,
    guaranteed_fuel: 500_000,
    max_fuel: 50_000_000,
    client_fuel_per_ms: 50_000,
    ledger_fuel_per_ms: 200_000,
    small_reserves: None,
    has_messages: false,
    crowded_is_busy: false,
    parts_per_pruning: None,
};

/// The small reserves of version 7.
pub const SMALL_RESERVES: SmallReserves =
    SmallReserves { fuel: 2_500_000, client_fuel_per_ms: 2_000, ledger_fuel_per_ms: 100_000 };

/// The rules of version 7.
pub const WIDER_RULES: ContractRules = ContractRules {
    small_reserves: Some(SMALL_RESERVES),
    has_messages: true,
    crowded_is_busy: true,
    parts_per_pruning: Some(256),
    ..RULES
};

/// Checks that a contract may have this name.
///
/// # Errors
/// If the name is malformed or reserved.
pub fn check_name(name: &str) -> Result<(), ContractRefusal> {
    let is_well_formed = name.len() <= limits::MAX_APP_BYTES
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    if !is_well_formed {
        return Err(ContractRefusal::BadName);
    }
    let is_reserved = [governance::APP, operation::APP, coord::APP].contains(&name);
    if is_reserved || name.starts_with("quorate-") { Err(ContractRefusal::ReservedName) } else { Ok(()) }
}

/// Whether a contract can get `payload`. The first Rust client reads every payload that begins with a zero
/// byte as operations of `kv`, so a call could otherwise forge changes in that client's watches.
pub fn is_payload(payload: &[u8]) -> bool {
    payload.first() != Some(&0)
}

/// What a contract learns about a call, beside its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallContext<'a> {
    /// The contract's own name.
    pub contract: &'a str,
    /// The sender's first key, which stays when the client replaces its key.
    pub client: PublicKey,
    /// The key that signed the call.
    pub sender: PublicKey,
    /// The height of the call's block.
    pub height: Seq,
    /// The call's place in its block.
    pub index: u32,
    /// The block's time.
    pub time: LedgerTime,
    /// The transaction's id. All zeros in a query.
    pub id: TransactionId,
}

impl<'a> CallContext<'a> {
    /// Where the payload begins in the input.
    pub const BYTES: usize = 148;

    /// What the import `input` reads. Zeros pad the name, so that every field has a fixed place.
    pub fn input(&self, payload: &[u8]) -> Vec<u8> {
        let (mut writer, mut name) = (Writer::untagged(), self.contract.as_bytes().to_vec());
        name.resize(limits::MAX_APP_BYTES, 0);
        writer.fixed(&name).fixed(&self.client.0).fixed(&self.sender.0);
        writer
            .u64(self.height.get())
            .u32(self.index)
            .u64(self.time.0)
            .fixed(&self.id.0)
            .fixed(payload)
            .finish()
    }

    /// Splits what the import `input` reads into the context and the payload.
    ///
    /// # Errors
    /// If `input` is too short, or the name is no text.
    pub fn read(input: &'a [u8]) -> Result<(Self, &'a [u8]), LayoutError> {
        let mut reader = Reader::new(input);
        let name =
            str::from_utf8(reader.fixed(limits::MAX_APP_BYTES)?).map_err(|_| LayoutError::Invalid("name"))?;
        let context = Self {
            contract: name.trim_end_matches('\0'),
            client: PublicKey(reader.array()?),
            sender: PublicKey(reader.array()?),
            height: Seq::new(reader.u64()?),
            index: reader.u32()?,
            time: LedgerTime(reader.u64()?),
            id: TransactionId(reader.array()?),
        };
        Ok((context, &input[Self::BYTES..]))
    }

    /// What the import `message` reads in the contract `to`, if the contract `from` sends it `data` during
    /// this call. The name `from` takes the place of both keys, so the receiver never sees the signer.
    pub fn message(&self, (from, to): (&str, &str), data: &[u8]) -> Vec<u8> {
        let mut client = PublicKey([0; 32]);
        client.0.iter_mut().zip(from.bytes()).for_each(|(place, byte)| *place = byte);
        CallContext { contract: to, client, sender: PublicKey([0; 32]), ..*self }.input(data)
    }
}
