//! The normal case: how a request becomes a certified block while the view lasts.
//!
//! 1. [`requests`] takes a request in. It waits in the [`request_pool`] until there is [`credit`] for its
//!    [`weight`], and [`lane`] hands it over to the primary.
//! 2. [`batching`] lets the primary cut a batch and propose it. [`batches`] keeps each batch, and
//!    fetches those that are missing.
//! 3. [`agreement`] exchanges PRE-PREPARE, PREPARE and COMMIT, and collects them in a [`slot`].
//! 4. [`commit`] commits the slot, and hands the slots to the host in order.
//! 5. [`execution`] takes the host's result. [`attestation`] signs the block's header, and builds the
//!    certificate from the ATTESTs of a quorum.
//! 6. [`checkpoint`] makes a checkpoint stable, moves the window, and forgets what lies below it.

mod agreement;
pub(crate) mod attestation;
mod batches;
pub(crate) mod batching;
pub(crate) mod checkpoint;
mod commit;
mod credit;
mod execution;
pub(crate) mod lane;
pub(crate) mod request_pool;
mod requests;
mod senders;
pub(crate) mod slot;
mod uplink;
pub(crate) mod weight;
