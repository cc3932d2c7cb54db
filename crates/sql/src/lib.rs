//! Keeps a copy of a ledger in SQLite or PostgreSQL, and proves it.
//!
//! - A [`Follower`] executes verified blocks again, and writes what they change into a [`LedgerCopy`].
//!   It begins with the genesis, or with the state of a checkpoint: see [`Base`].
//! - [`LedgerCopy::query`] asks the copy, [`LedgerCopy::check`] proves it against the genesis, and
//!   [`LedgerCopy::receipt`] proves one transaction.
//!
//! The database is the only durable thing. It holds all leaves of the state, from which each start
//! builds a temporary tree. So no two stores can disagree, and an old backup just catches up.
//!
//! The crate talks to no gateway, and its calls block. `docs/reference/sql.md` describes the tables.

#![warn(missing_docs)]

mod base;
mod batch;
mod cell;
mod check;
mod copy;
mod db;
mod error;
mod follower;
mod json;
mod layout;
mod query;
mod receipt;
mod rows;
mod scratch;
mod tokens;

pub use base::{Base, BaseState};
pub use cell::Cell;
pub use check::Report;
pub use copy::{Head, LedgerCopy};
pub use db::{Location, PATIENCE};
pub use error::{Error, Result};
pub use follower::{Block, Follower};
pub use json::why_no_fields;
pub use query::{At, Page, Question};
pub use scratch::Scratch;
