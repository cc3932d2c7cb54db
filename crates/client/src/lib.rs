//! Rust client for Quorate ledgers: signs transactions, submits them, and reads the ledger.
//!
//! A [`Client`] talks to several gateways and trusts none of them. It checks every answer against
//! the genesis of the ledger. It sends a transaction to one gateway first. Until an outcome
//! arrives, the client keeps resending the same bytes to other gateways. Resending is safe because
//! the ledger executes a transaction at most once. The client reports a transaction as executed
//! only after verifying its receipt.
//!
//! # Write and read
//!
//! ```no_run
//! # async fn example() -> Result<(), quorate_client::Error> {
//! use quorate_client::Client;
//! let client = Client::builder()
//!     .genesis_file("mynet/genesis.toml")?
//!     .key_file("mynet/keys/client.pem")?
//!     .connect()
//!     .await?;
//! let proven = client.kv().put("hello", "world").await?.committed()?;
//! println!("{proven}");
//! let value = client.kv().value("hello").await?;
//! # Ok(())
//! # }
//! ```
//!
//! A call that writes returns an [`Outcome`]: the transaction committed, it failed, or its outcome
//! is not known yet. [`Outcome::committed`] turns every outcome except a commit into an error.
//! After a timeout the transaction may still commit, so ask for its outcome with
//! [`Client::outcome`] before you repeat the write.
//!
//! # What a read guarantees
//!
//! | call | what it guarantees |
//! |---|---|
//! | [`Kv::value`], [`Topic::read`], [`Contract::get`] | the same as [`Client::read_current`] |
//! | [`Kv::list`], any [`Pager`], [`Contract::query`] | the same, by the signatures of f + 1 members |
//! | [`Client::read_current`] | linearizable: includes every write acknowledged before the call |
//! | [`Client::read_proven`] | the state at one certified block, which may be old |
//! | [`Client::read_local`] | nothing: one node answers, which may be behind or lie |
//!
//! # Watch changes
//!
//! ```no_run
//! # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
//! let mut changes = client.kv().watch("config/", 1);
//! loop {
//!     let (height, change) = changes.next().await?;
//!     println!("block {height}: {}", String::from_utf8_lossy(&change.key));
//! }
//! # }
//! ```
//!
//! # Verify a receipt offline
//!
//! ```no_run
//! # fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use quorate_client::{Receipt, TrustRoot};
//! let trust = TrustRoot::read_file("mynet/genesis.toml")?;
//! let receipt = Receipt::from_json(&std::fs::read_to_string("receipt.json")?)?;
//! let verified = receipt.verify(&trust)?;
//! println!("transaction {} is in block {}", verified.id, verified.height);
//! # Ok(())
//! # }
//! ```
//!
//! [`Client::writer`] joins many writes into few transactions, [`Client::lock`] takes a lock,
//! [`Client::blocks`] streams all blocks, and [`Client::with_timeout`] sets a timeout for a single
//! call. The crate logs with `tracing`. The folder `examples` has complete programs.
//!
//! # Where to find
//!
//! - **How does a command know what it signs?** `client/access/rows.rs` reads lists that members sign.
//!   `client/access/governance/recent.rs` decides how new they and the proofs must be.
//! - **How do joined writes keep their order?** `writer/queue.rs` holds a write back while
//!   its key or topic is in flight. After an unknown or refused outcome, nothing leaves until
//!   `writer/settle.rs` has proof that the transaction cannot execute later.
//! - **Which gateway gets a write?** `submit/choice.rs` decides by measured waits.
//! - **Why can a slow gateway not hold a watch?** `read/blocks.rs` lets another gateway race
//!   against it. `gateways/meter.rs` tells a slow link from a stalled answer.
//! - **How do a client's watches share one subscription?** See `read/following.rs`.
//! - **Who proves a single block, or the author of an entry?** `read/certified.rs` and
//!   `read/authors.rs`.
//! - **How does a client follow the members?** `gateways/follower.rs` asks for them and checks
//!   the proof. `gateways/addresses.rs` decides which addresses to use.

#![warn(missing_docs)]

mod builder;
mod checks;
mod client;
mod error;
mod failures;
mod gateways;
mod history;
mod kv;
pub mod lease;
mod link;
mod read;
pub mod relay;
mod session;
mod signing;
mod submit;
mod unproven;
mod writer;

/// Values that only named readers can open. See [`Client::seal`].
pub mod sealed {
    pub use crate::client::{Authors, NoReader, ReaderFault, Recipient, Written};
    pub use quorate_sealed::*;
}

pub use builder::Builder;
pub use checks::{check_change, check_operations};
pub use client::governance;
pub use client::{
    Access, AccessSettings, ChangeProposal, Client, ClientKey, ClientRights, Contract, Evidence, Leaves,
    Membership, Newest, OperatorKey, QueryAnswer, SessionPool, StateDownload,
};
pub use error::{ClientError, Error};
pub use failures::{Failures, GatewayError};
pub use history::{KeyHistory, Moment, PastWrite, TopicHistory, WriteKind};
pub use kv::{Kv, Topic};
pub use lease::{Candidate, HeldLease, LeaseError, LeaseGuard};
pub use link::LinkFault;
pub use read::{
    AppEntry, AppKeys, Appended, BlockChanges, BlockRows, Blocks, Call, Calls, Change, Changes, Freshness,
    Guarantee, KeyValue, Listing, LocalRead, Pager, ProvenEntries, ProvenRead, TopicEntry, VerifiedBlock,
    Watch,
};
pub use session::{PendingFile, Session, SessionError};
pub use submit::{Denial, NotCommitted, Outcome, ProvenOutcome};
pub use unproven::Unproven;
pub use writer::{PendingWrite, WriteError, Writer, Written};

pub use futures_util::stream::{BoxStream, Stream};
pub use quorate_api::{Cause, EndpointError, Reason, condition, raises, v1};
pub use quorate_crypto::{
    Ed25519Signer, KeyError, MerklePath, Signer, SparsePath, public_key_from_text, public_key_to_text,
    transaction_id,
};
pub use quorate_custody::{ExternalSigner, Reference, SignError, SignFault, SigningKey};
pub use quorate_proof::changes::{By, Event, Row, Selector};
pub use quorate_proof::genesis_file::{self, GenesisFileError};
pub use quorate_proof::statement::{Stated, StatedRow, Statement, StatementError, VerifiedStatement};
pub use quorate_proof::{
    CertificateError, Expiry, ExpiryError, HandoverError, KeyProof, KeyRights, ProvenLeaf, ProvenState,
    Receipt, ReceiptError, StateError, StateProof, TrustError, TrustFileError, TrustRoot, VerifiedExpiry,
    VerifiedReceipt,
};
pub use quorate_types::operation::StoredValue;
pub use quorate_types::text_file::TextFileError;
pub use quorate_types::{
    AccessChange, AccessRequest, Approval, BlockCertificate, CertificateKind, Digest, Epoch, ErrorCode,
    FailReason, Genesis, Handover, Header, KeyRecord, Lease, LedgerId, LedgerTime, MemberSet, Members,
    NamedKey, Number, Operation, OperationOutput, Operations, Parameters, PublicKey, RaiseTarget, Refusal,
    RegistryMode, ReplicaId, Seq, SessionId, SessionLeaf, Signature, SignedTransaction, StateKey,
    StateLeaves, StateParts, TopicLeaf, Transaction, TransactionId, TransactionResult, ViewTimeouts,
    VoidReason,
};
pub use quorate_types::{contracts, roles};

fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
