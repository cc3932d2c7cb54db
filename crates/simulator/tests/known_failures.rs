//! Replays failures of other systems. `docs/internals/known-failures.md` maps each of them to its test.

mod attacks;
pub(crate) mod censored;
pub(crate) mod epochs;
pub(crate) mod expiry;
mod lagging_primary;
mod large_requests;
mod late_requests;
pub(crate) mod memory;
mod recovery;
pub(crate) mod removed_keys;
pub(crate) mod reopening;
pub(crate) mod short_views;
pub(crate) mod state_store;
pub(crate) mod transfer;
mod views;
pub(crate) mod world;
