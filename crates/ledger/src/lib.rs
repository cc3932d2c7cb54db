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
//! - [`reopen`] derives a new ledger from the last state of an old one.
//!
//! [`tree`], [`transfer`] and [`store`] come from the crate `quorate-state`.
//!
//! # The way of one block
//!
//! 1. Before a transaction is ordered, [`admission`] predicts whether it could take effect.
//! 2. [`machine`] gets the ordered batch, and `execution` runs its transactions one by one.
//! 3. `sessions` uses up the transaction's number, so that the transaction runs at most once.
//! 4. Unless the sender has exhausted its budget (`budgets`), the payload goes to `governance` if it
//!    changes the ledger itself. Otherwise it goes to the [`application`], which is built in (`apps`),
//!    added by the program, or one of the [`contracts`]. The sender's `roles` must allow that.
//! 5. The application reads and writes its keys through a [`namespace`], which collects the changes.
//! 6. [`machine`] applies the changes to the [`state`], and seals the [`block`].
//!
//! Labels such as (C1) in the comments refer to clauses of `docs/internals/protocol.md`.
//!
//! # Where to find
//!
//! - **How do clients and operators change?** `change_access` (`governance/access.rs`).

pub mod admission;
pub mod application;
mod apps;
pub mod block;
mod budgets;
mod config;
pub mod contracts;
pub mod coord;
mod error;
mod execution;
mod genesis;
mod governance;
mod kept;
mod leaves;
pub mod machine;
mod meter;
pub mod namespace;
mod opening_mark;
pub mod panics;
mod program;
mod registry;
pub mod reopen;
mod roles;
mod sessions;
mod snapshot;
pub mod state;
mod test_ledger;
#[cfg(test)]
mod testing;
mod trace;
mod versions;

pub use admission::{Admission, AdmissionControl};
pub use application::{Application, Execution, TransactionContext};
pub use apps::{add_applications, applications, built_in_applications, kv};
pub use block::{ApplicationPanic, ContractCall, ExecutedBlock, OversizedLeaf, SAFE_LEAF_BYTES, SealedBlock};
pub use budgets::Account;
pub use error::{LedgerError, UnknownRules};
pub use genesis::genesis_header;
pub use kept::KeptState;
pub use machine::Machine;
pub use namespace::Namespace;
pub use program::Program;
pub use quorate_state::tree::Changes;
pub use quorate_state::{store, transfer, tree};
pub use roles::ClientRights;
pub use snapshot::{KvPage, KvScan, Snapshot};
pub use state::{SharedState, State};
pub use store::{StateProof, StoredState};
pub use test_ledger::TestLedger;
pub use trace::{Trace, Write, Writes};
pub use transfer::{
    Assembly, Fetched, PartLeaves, PartedState, ResumedTransfer, TransferError, TransferRecord,
};
pub use versions::Versions;
