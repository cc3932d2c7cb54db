//! The data structure that holds the state of a ledger: a map from keys to values, with a Merkle
//! root. This crate executes no transaction. `quorate-ledger` does, and re-exports the three
//! modules.
//!
//! - [`tree`] implements the map. The state lives on disk, with a cache in memory. The tree does no
//!   IO of its own: it appends its pages to a [`tree::PageLog`], which `quorate-storage` provides.
//! - [`store`] has the types in which execution and the state store pass a saved tree to each other.
//! - [`transfer`] splits a state into parts that another replica can reassemble.
//!
//! The other items let execution work on large values without reading them ([`Outline`],
//! [`Glimpse`], [`Tail`]), and remove many leaves in one pass ([`Candidate`], [`Condition`]).
//!
//! Labels such as (T2) in the comments refer to clauses of `docs/internals/protocol.md`.

pub mod store;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod transfer;
pub mod tree;

pub use tree::outline::{Glimpse, Outline, Tail, Tails};
pub use tree::sweep::{Candidate, Condition};
