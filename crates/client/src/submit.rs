//! Submits signed transactions and obtains their proven outcomes.

mod backlog;
mod choice;
mod denial;
mod not_committed;
mod outcome;
mod receipts;
mod routes;
mod stream;
mod submitter;
mod task;
mod window;

pub use denial::Denial;
pub use not_committed::NotCommitted;
pub use outcome::{Outcome, ProvenOutcome};
pub(crate) use receipts::{outcome_of, permanent_fault};
pub(crate) use submitter::Submitter;
