//! Replays failures of other systems. `docs/internals/known-failures.md` maps each of them to its test.

#[path = "../allocator/mod.rs"]
mod allocator;
mod attacks;
mod censored;
mod epochs;
mod expiry;
mod lagging_primary;
mod large_requests;
mod late_requests;
mod memory;
mod recovery;
mod removed_keys;
mod reopening;
mod short_views;
mod state_store;
mod transfer;
mod views;
mod world;
