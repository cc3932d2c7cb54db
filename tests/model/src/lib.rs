//! Model-checks small clusters that run the real protocol core, using the `stateright` crate. The
//! search is exhaustive within stated bounds.
//!
//! A cluster has four members (f = 1). Either all four are correct, or one is a Byzantine member,
//! the liar. The liar sends anything that it can sign within the bounds. Correct replicas run
//! [`quorate_pbft::Replica`]. They use cheap test signatures, which go through the real
//! verification code. Every sent message can reach every replica at any time, any number of times,
//! or never.
//!
//! Each search has its own set of bounds, called a *row* (see [`Row`]). A *turn* is one replica's
//! handling of one event. Every search also makes these simplifications:
//! - The model skips the first exchange of HELLOs, in which a starting replica asks the others what
//!   it has signed. When a replica restarts after a crash, two HELLO-REPLYs arrive before any other
//!   message. The replies report the restarted replica's own statements with the highest view and
//!   slot. If the crash came between two turns, the model also tries replies that hold no
//!   statements.
//! - The network drops all STATUS, FETCH, FORWARD, EVIDENCE and ATTEST messages. It also drops the
//!   certificates that are meant for clients. Replicas never suspect their view on their own
//!   initiative (V1). Instead, the model may at any time tell a replica that two others suspect the
//!   view, whether or not that is true. If a row sets `batches`, replicas can obtain any batch at
//!   any time.
//! - A NEW-VIEW travels with its VIEW-CHANGEs. If the receiver has not entered a view yet, that
//!   view's votes and proposals wait in the network rather than in the receiver's buffer (R2).
//! - A replica takes a turn and syncs that turn's log records in a single step of the model, unless
//!   it crashes before the sync. Such a crash keeps none, some or all of the turn's records, and
//!   other replicas see only the votes that may leave before the sync (D7).
//! - In rows whose name contains `no decisions`, COMMITs are never delivered. The model then uses
//!   the sent COMMITs to check agreement (S1), and to check that view changes keep committed
//!   batches (S9). It does not explore what a replica does after committing a slot.
//! - All replicas start with one proof that the liar has equivocated. This keeps the search small:
//!   a replica keeps only its first such proof, so later proofs create no new states. Replicas
//!   still suspect the liar if it equivocates again as primary.
//! - One row has a pair in place of the four members. Its network also carries STORED, its primary
//!   gets the requests one at a time, and may once give up waiting for the standby (P4).
//! - A prepared certificate needs PREPAREs from q−1 backups. When the liar builds a certificate for
//!   a VIEW-CHANGE, it tries only one of the possible sets of q−1 backups.

mod envelopes;
mod explorer;
mod fixtures;
mod liar;
mod model;
mod node;
mod rows;

pub use explorer::Figures;
pub use liar::Lie;
pub use rows::{Outcome, Row, check, row, rows};
