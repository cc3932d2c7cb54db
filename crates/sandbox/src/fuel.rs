//! The prices of work. Each charge precedes its work, except that for the length of a value.
//!
//! Instructions are paid by the *run*, when it begins. A run ends after `loop`, `if`, `else`, `end` or
//! `br_if`. So every branch leads to the start of a run.

/// Each local of a function that is entered.
pub const LOCAL: u64 = 1;
/// An ordinary instruction.
pub const PLAIN: u64 = 2;
/// A memory access, a call, a division, a count of bits, and arithmetic or a conversion with floats.
pub const HEAVY: u64 = 16;
/// Each run whose instructions cost anything.
pub const RUN: u64 = 16;
/// So many bytes cost one unit: initial and grown memory, data segments, `memory.copy` and
/// `memory.fill`, what passes to or from an import, and the whole value that `get` finds.
pub const BYTES_PER_UNIT: u64 = 8;
/// Each function, global, segment, table entry and element of a segment, for a new instance.
pub const ITEM: u64 = 100;
/// `input`, `message`, `has_role`, `ledger_id` and `finish`.
pub const IMPORT: u64 = 500;
/// `get`.
pub const LOOKUP: u64 = 5_000;
/// `next`. A block steps over each deleted key only once, for which the `delete` has paid.
pub const STEP: u64 = 5_000;
/// `put` and `delete`.
pub const CHANGE: u64 = 5_000;
/// Each byte of the key and the value of a `put`, and of the key of a `delete`. The block holds them all.
pub const WRITTEN_BYTE: u64 = 50;
/// `send`. The receiver pays for its own instance.
pub const SEND: u64 = 20_000;
/// `client_of` and `key_has_role`.
pub const CLIENT: u64 = 5_000;
/// `sha256`.
pub const HASH: u64 = 1_000;
/// `ed25519`.
pub const SIGNATURE: u64 = 50_000;
/// Each byte of the data of `sha256` and `ed25519`.
pub const HASHED_BYTE: u64 = 4;

pub(crate) const fn of_bytes(bytes: usize) -> u64 {
    bytes as u64 / BYTES_PER_UNIT
}
