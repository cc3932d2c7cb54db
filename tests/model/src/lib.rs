//! Explores small clusters of the real protocol core with stateright. The search is exhaustive
//! within stated bounds.
//!
//! A cluster has four members (f = 1). Either all four are correct, or one is a Byzantine member,
//! the liar. The liar sends anything that it can sign within the bounds. Correct replicas run
//! [`quorate_pbft::Replica`]. They use cheap test signatures, which go through the real
//! verification code. Every sent message can reach every replica at any time, any number of times,
//! or never.
//!
//! A row is one set of bounds (see [`Row`]). A turn is the work of one replica on one event. In
//! addition to its bounds, every row makes these simplifications:
//! - Replicas start after the exchange of HELLOs. When a replica restarts after a crash, two
//!   HELLO-REPLYs arrive before any other message. The replies hold the highest statements that the
//!   replica ever sent. If the crash came between two turns, the model also tries replies without
//!   statements.
//! - The network drops STATUS, FETCH, FORWARD, EVIDENCE, ATTEST and certificates for clients.
//!   Replicas never suspect their view on their own initiative (V1). Instead, the model may at any
//!   time tell a replica that two others suspect the view, whether or not that is true. If a row
//!   sets `batches`, replicas can obtain any batch at any time.
//! - A NEW-VIEW travels with its VIEW-CHANGEs. If the receiver has not entered a view yet, that
//!   view's votes and proposals wait in the network rather than in the receiver's buffer (R2).
//! - A turn and the sync of its records are one step, unless a crash comes between them. This
//!   simplification hides no behaviour: if a crash undoes a turn before the sync, other replicas
//!   never see that turn.
//! - In rows whose name contains `no decisions`, COMMITs are never delivered. The model then uses
//!   the sent COMMITs to check agreement (S1), and to check that view changes keep committed
//!   batches (S9). It does not explore what a replica does after committing a slot.
//! - All replicas start with one proof that the liar has equivocated. A replica keeps only its
//!   first proof, so later proofs add no states to explore. Replicas still suspect the liar if it
//!   equivocates again as primary.
//! - A prepared certificate needs PREPAREs from q−1 backups. When the liar builds a certificate for
//!   a VIEW-CHANGE, it tries only one such set of backups.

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
