//! Starts a new ledger from the last state of an old one (O1 – O10). Needs neither a terminal nor a network.
//!
//! [`derive`] computes the end and the opening from the sources. [`rivals`] finds earlier reopenings, and
//! [`undone`] lost decisions. The members agree on a [`Plan`], and [`signing`] gives each its data directory.

mod derive;
mod error;
pub(crate) mod files;
mod inputs;
mod notes;
mod plan_file;
mod rivals;
pub(crate) mod signing;
pub(crate) mod undone;

pub(crate) use derive::{Ending, Stage, Successor, check_ledger};
pub(crate) use error::{Error, Mismatch, Unfit};
pub(crate) use inputs::{Choices, Old, Place, Watcher};
pub(crate) use plan_file::{Plan, Point};
pub(crate) use rivals::Rivals;

#[cfg(test)]
mod tests;
