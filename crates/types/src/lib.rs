//! The vocabulary of Quorate: identifiers, quorum arithmetic, statements and their signed layouts,
//! notices, log records, transactions, headers, limits and error codes.
//!
//! This crate reads no clock and computes no hashes. Only [`text_file`] reads files. This crate
//! defines which bytes are signed and hashed; `quorate-crypto` hashes, signs and verifies them.
//!
//! Labels such as (C1) in the comments refer to clauses of `docs/internals/protocol.md`.
//!
//! # Glossary
//!
//! Members and their roles:
//! - **replica**: one running copy of the ledger. A **member** is a replica with a vote.
//! - **learner**: a replica that follows the ledger without voting, for example after it lost its
//!   disk.
//! - **epoch**: the time during which one set of members runs the ledger.
//! - **view**: the time during which one member of an epoch is the primary.
//! - **primary**: the member that proposes batches in a view. The other members are **backups**.
//! - **view change**: the replacement of a primary, by VIEW-CHANGE messages and a NEW-VIEW.
//! - **handover**: a proof that identifies an epoch's last block and the next epoch's members.
//! - **quorum**: a set of at least q members, where q is large enough that any two quorums share a
//!   correct member.
//! - **core**: the code of the protocol, which does no IO. The **host** is the layer around the
//!   core. The host admits transactions, answers clients and transfers states.
//!
//! Agreement:
//! - **transaction**: a client's signed request, which the ledger executes.
//! - **batch**: a timestamped list of transactions. The primary proposes one batch for each slot.
//! - **null batch**: a batch with neither transactions nor a timestamp. A new primary uses it to
//!   fill slots for which no batch was prepared.
//! - **slot**: a place in the order of batches; its sequence number is the height of its block.
//! - **statement**: a message that a member signs and must not contradict, such as a PREPARE.
//! - **notice**: an unsigned message, such as a STATUS. Unlike a statement, a notice makes no
//!   promise.
//! - **prepared**: a slot is prepared if a quorum has accepted the same batch for it in one view.
//! - **committed**: a slot is committed if a quorum has sent COMMIT for the same batch. This batch
//!   is then final.
//! - **window**: the range of slots that members vote on. It begins above the stable checkpoint.
//! - **request pool**: the transactions that a replica holds until they are executed.
//!
//! The ledger:
//! - **block**: an executed batch with its header. The header contains hashes of the results, of
//!   the state, and of the member set that applies to the next block.
//! - **attestation**: a signed statement (ATTEST) in which a member reports the header that it
//!   computed for a block.
//! - **certificate**: the signatures of a quorum on the same batch or the same header.
//! - **checkpoint**: a block whose height is a multiple of K, the genesis parameter
//!   `checkpoint-every`. A member signs a CHECKPOINT for the block once it can restore the block's
//!   state from disk.
//! - **stable checkpoint**: the highest checkpoint with a certificate.
//! - **local checkpoint**: the highest certified block whose state this replica can restore from
//!   its disk.
//! - **ledger time**: the time of the last executed block.
//! - **void**: a transaction is void in a block if the block includes it but does not execute it,
//!   for example because it has expired.
//!
//! On disk:
//! - **log**: the file of a replica's votes and certificates. A replica syncs the log to disk
//!   before it sends a vote.
//! - **store**: a replica's data directory. A replica may vote only while it uses the store that
//!   the members have *admitted* (accepted) for it. The directory contains the *block store* and
//!   the *state store*.
//! - **prune**: to remove old blocks.
//!
//! Tests:
//! - **seed**: the number that determines all random faults in one run of the simulator. The word
//!   also stands for that run.
//!
//! Clients:
//! - **gateway**: the replica to which a client talks. The client need not trust its gateway.
//! - **session**: a numbered sequence of transactions from one client. The ledger executes at most
//!   one transaction for each number.
//! - **receipt**: the proof that a transaction was executed, with its result.
//! - **genesis**: the file that lists a ledger's initial members and its parameters. It is the root
//!   of trust for every proof.

#![warn(missing_docs)]

pub mod access;
pub mod bytes;
pub mod contracts;
pub mod coord;
pub mod decisions;
pub mod effects;
pub mod error_code;
pub mod genesis;
pub mod governance;
pub mod header;
pub mod ids;
pub mod layout;
pub mod lease;
pub mod limits;
pub mod members;
pub mod message;
pub mod names;
pub mod notice;
pub mod operation;
pub mod probes;
pub mod quorum;
pub mod raise;
pub mod record;
pub mod result;
pub mod roles;
pub mod rules;
pub mod state;
pub mod statement;
pub mod text_file;
pub mod time;
pub mod transaction;

pub use access::{AccessChange, AccessRequest, KeyRecord, OperatorRecord, ViewTimeouts};
pub use bytes::{Digest, LedgerId, PublicKey, Signature, StoreId, TransactionId};
pub use error_code::ErrorCode;
pub use genesis::{Genesis, GenesisFormat, GenesisMember, NamedKey, Parameters, RegistryMode};
pub use governance::{Change, Governance, Handover, Joiner, MemberSet, Pending, Ready, Refusal, Seat};
pub use header::{Block, BlockCertificate, CertificateKind, CertifiedBlock, Header, PendingWork};
pub use ids::{Epoch, Number, ReplicaId, Seq, SessionId, View};
pub use lease::Lease;
pub use members::{Member, Members};
pub use message::{
    CheckpointProof, CommitCertificate, Message, NewView, PreparedCertificate, Proposal, StateLeaves,
    StateParts, StateSlice, ViewChange,
};
pub use notice::{Fetch, Hello, HelloReply, Notice, SlotStatus, Status, Suspicion};
pub use operation::{Operation, OperationOutput, Operations};
pub use quorum::{QuorumError, Quorums};
pub use raise::{Approval, Declaration, Raise, RaiseTarget};
pub use record::{Record, Reservation};
pub use result::{FailReason, TransactionResult, VoidReason};
pub use rules::RuleSet;
pub use state::{NumberState, SessionLeaf, StateKey, StatePart, TopicLeaf};
pub use statement::{SignedStatement, Statement, StatementKind};
pub use time::{LedgerTime, Monotonic, Now, Wall};
pub use transaction::{Batch, SignedTransaction, Transaction, TransactionNonce};
