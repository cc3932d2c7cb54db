//! What a replica notices about itself and its peers.
//!
//! 1. As votes arrive, [`equivocation`] finds a member that has signed two contradictory statements,
//!    and [`two_results`] finds a block for which members have computed different results.
//! 2. After every input, [`invariants`] checks the replica's own state.
//! 3. When the host asks, [`status`] says where the replica stands, and [`why`] says what it waits
//!    for.

mod equivocation;
mod invariants;
pub(crate) mod status;
pub(crate) mod two_results;
pub(crate) mod why;
