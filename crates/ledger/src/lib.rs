//! Deterministic execution of batches, and the state that the members of a ledger certify.
//!
//! - [`Machine`] executes batches and returns an [`ExecutedBlock`] for each.
//! - [`State`] is the state after the last block. Replicas use a [`Snapshot`] of the state to
//!   answer reads and build proofs.
//! - [`AdmissionControl`] lets a gateway predict whether a new transaction could take effect.
//! - [`Application`] is the trait for applications, which execute the payloads of transactions.
//!   [`kv::Kv`] is built in. With [`TestLedger`], a unit test can execute single payloads.
//! - [`tree`] implements the data structure that holds the state. The state lives on disk, with a
//!   cache in memory.
//! - [`transfer`] splits a state into parts that another replica can reassemble.
//!
//! Labels such as (C1) in the comments refer to clauses of `docs/internals/protocol.md`.

mod access;
pub mod admission;
pub mod application;
pub mod block;
mod config;
mod execution;
mod governance;
pub mod kv;
mod leaves;
pub mod machine;
pub mod namespace;
pub mod panics;
mod program;
mod raise;
mod registry;
mod sessions;
mod snapshot;
pub mod state;
mod test_ledger;
#[cfg(test)]
mod testing;

pub use admission::{Admission, AdmissionControl};
pub use application::{Application, Execution, TransactionContext};
pub use block::{ApplicationPanic, ExecutedBlock, OversizedLeaf, SAFE_LEAF_BYTES, SealedBlock};
pub use config::genesis_header;
pub use machine::{LedgerError, Machine, add_applications, applications, built_in_applications};
pub use namespace::Namespace;
pub use program::{Program, UnknownRules, Versions};
pub use quorate_state::tree::Changes;
pub use quorate_state::{store, transfer, tree};
pub use snapshot::{KvPage, KvScan, Snapshot};
pub use state::{SharedState, State};
pub use store::{StateProof, StoredState};
pub use test_ledger::TestLedger;
pub use transfer::{
    Assembly, Fetched, PartLeaves, PartedState, ResumedTransfer, TransferError, TransferRecord,
};
