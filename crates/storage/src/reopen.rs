//! Finds the *end* of a ledger that cannot go on: the last block that its surviving files prove or
//! make likely. A new ledger then opens with the state after that block (O1 – O3).
//!
//! 1. [`seal`] keeps a surviving data directory from ever voting again.
//! 2. [`Source::open`] opens such a directory, a copy of one, or a backup, for reading only.
//! 3. [`find_end`] verifies the sources, executes up to the end, and lists what may be lost.
//!
//! Nothing in a source is believed without the signatures of the old members, except whose store it
//! is and that it is complete. Only the list of losses depends on those two claims.

mod aside;
mod backups;
mod chain;
mod end;
mod epochs;
mod error;
mod logs;
mod loss;
mod source;
mod start;
mod stranded;

pub use crate::directory::{Seal, check_sealable, name_successor, seal, seal_of};
pub use crate::migration::Progress;
pub use crate::state::Scratch;
pub use end::{Certified, End, Search, find_end};
pub use error::{Flaw, ReopenError};
pub use loss::{Doubt, Loss};
pub use source::{Source, Store};

#[cfg(test)]
mod tests;
