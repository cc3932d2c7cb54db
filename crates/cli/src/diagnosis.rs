//! Judges a ledger by what its replicas report, for `status`, `health`, `why` and the console.
//! Nothing here prints.
//!
//! - `survey` asks the members, and tells silence from refusal.
//! - `quorum` counts the replicas that vote, and notices if they have computed different results.
//! - `pair` says which failure a primary and its standby survive at this moment.
//! - `clocks` compares the replicas' clocks with each other and with the ledger's time.
//! - `traffic` says what the links carry, and which is full.
//! - `causes` asks each replica twice what it waits for. It names the replica and the protocol phase
//!   behind each problem, and suggests a fix.
//! - `documents` has the JSON forms of all this.

pub(crate) mod causes;
pub(crate) mod clocks;
pub(crate) mod documents;
pub(crate) mod pair;
pub(crate) mod quorum;
pub(crate) mod survey;
pub(crate) mod traffic;
