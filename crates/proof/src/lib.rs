//! Verifies proofs offline, trusting only the genesis. It handles receipts, proofs that a
//! transaction expired, state proofs and whole ledgers.
//!
//! This crate uses no network and no clock, and reads no file but the genesis. A [`TrustRoot`] is a
//! checked genesis, against which receipts, proofs and certificates are verified.
//!
//! # Where to find
//!
//! - **What does a receipt prove?** It proves that a block contains the transaction and its result, and
//!   that a quorum signed this block or a descendant (`receipt.rs`).

#![warn(missing_docs)]

mod access;
mod any_file;
pub mod chain;
pub mod changes;
mod expiry;
mod expiry_file;
pub mod genesis_file;
mod key_file;
pub mod page;
mod portable;
mod read_index;
mod receipt;
mod receipt_file;
pub mod sealed;
mod state;
mod state_file;
pub mod statement;
mod trust;
mod trust_file;

pub use access::{AccessError, AccessToken};
pub use any_file::{Facts, ProofFile, ProofFileError, VerifiedProof};
pub use expiry::{Expiry, ExpiryError, VerifiedExpiry, never_commits};
pub use key_file::{KeyProof, KeyRights};
pub use read_index::{Nonce, ReadIndex, ReadMark};
pub use receipt::{Receipt, ReceiptError, VerifiedReceipt, is_signed};
pub use state::{ProvenLeaf, ProvenState, StateError};
pub use state_file::{StateProof, Subject};
pub use trust::{CertificateError, HandoverError, TrustError, TrustRoot};
pub use trust_file::TrustFileError;
