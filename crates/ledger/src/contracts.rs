//! Runs contracts, the applications whose code is part of the state (section W of
//! `docs/internals/protocol.md`).
//!
//! ```text
//! upload ──▶ parts ──last approval──▶ record ──first call──▶ translation ──each call──▶ sandbox
//! ```
//!
//! `governance` stores parts and records. Here, `modules` joins the parts and keeps translations,
//! `reserves` decides how much fuel a call gets, and `call` gives the sandbox a [`Namespace`] and the
//! `registry`. A [`Query`] makes the same call on a snapshot, and discards the writes.
//!
//! [`Namespace`]: crate::Namespace

mod call;
mod modules;
mod query;
mod registry;
mod reserves;

pub(crate) use call::Caller;
pub(crate) use modules::{Modules, checked, record_in};
pub use query::{Answer, Query};
pub(crate) use registry::Registry;
pub(crate) use reserves::Reserves;

/// Whether `error`, with which a block or a query has failed, comes from the engine and not from the disk.
pub fn is_engine_failure(error: &std::io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<quorate_sandbox::EngineFailure>())
}
