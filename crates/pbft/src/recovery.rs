//! How a replica gets back what it lacks, after a start or after lost messages.
//!
//! 1. [`restart`] restores the protocol state from the log.
//! 2. [`handshake`] asks the peers for votes that the log may have lost. Only then does the replica
//!    vote again.
//! 3. [`repair`] compares the STATUS of a peer with what this replica holds, and resends the rest.
//!    [`crate::flow`] holds back what may still be on its way.
//! 4. [`catching_up`] fetches certified blocks if the replica is further behind. [`fetch`] answers
//!    such requests from peers.
//! 5. [`transfer`] installs a fetched state if the peers have removed those blocks, or they are very many.
//!
//! [`epochs`] ends the replica's epoch. The host then starts a new replica, which begins at step 1.

pub(crate) mod catching_up;
mod epochs;
mod fetch;
pub(crate) mod handshake;
mod repair;
mod restart;
pub(crate) mod transfer;
