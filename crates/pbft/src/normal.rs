//! The normal case: how a request becomes a certified block while the view lasts.
//!
//! 1. [`requests`] takes a request in, and forwards it to the primary when [`crate::flow`] allows.
//! 2. [`proposal`] lets the primary propose a batch. [`batches`] keeps each batch, and
//!    fetches those that are missing.
//! 3. [`agreement`] exchanges PRE-PREPARE, PREPARE and COMMIT, and collects them in a [`slot`].
//! 4. [`commit`] commits the slot, and hands the slots to the host in order.
//! 5. [`execution`] takes the host's result. [`attestation`] signs the block's header, and builds the
//!    certificate from the ATTESTs of a quorum.
//! 6. [`checkpoint`] makes a checkpoint stable, moves the window, and forgets what lies below it.

mod agreement;
pub(crate) mod attestation;
mod batches;
pub(crate) mod checkpoint;
mod commit;
mod execution;
mod proposal;
mod requests;
pub(crate) mod slot;
