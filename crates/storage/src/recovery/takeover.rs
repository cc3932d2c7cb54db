//! Lets a replica reuse its open stores in the next epoch instead of reloading the state from disk.

use super::epoch::local_certificate;
use crate::blocks::BlockStore;
use crate::disk::Disk;
use crate::state::StateStore;
use quorate_crypto::header_hash;
use quorate_ledger::Machine;
use quorate_types::Record;

/// Returns whether the replica can keep using its open `blocks`, `store` and `machine` in the next
/// epoch. This reuse is called a *takeover*. If the result is `true`, all three match what
/// [`open_blocks`](super::open_blocks) and [`replay`](super::replay) would load from disk.
/// Otherwise the caller must drop them and recover from disk. `records` is the content of the log
/// on disk.
///
/// The caller must have made all blocks durable, and must not call this function after a disk has
/// failed in this process (D3).
///
/// This function checks that `machine` has executed up to the last block of its epoch. It also
/// checks that the log's local checkpoint has a certificate for that block's header.
/// [`resume`](super::resume) verifies that a quorum has signed this certificate. A recovery
/// from disk makes two more checks, which a takeover does not need:
///
/// - Recovery re-executes blocks to find wrong headers (K4). In a takeover, the certificate proves
///   the last header, and thereby all earlier ones.
/// - Recovery looks for torn or unsynced files and for partly installed states. Only a process that
///   has exited can leave those behind. In a takeover, the process that wrote the files is still
///   running.
pub fn take_over<D: Disk>(
    blocks: &BlockStore<D>,
    store: &StateStore,
    machine: &Machine,
    records: &[Record],
) -> bool {
    let Some(certificate) = local_certificate(records) else { return false };
    let last = certificate.height;
    let Ok(Some(header)) = blocks.header(last) else { return false };
    let ends_epoch = machine.members(certificate.epoch.next()).is_some_and(|next| next.after() == last);
    let is_certified = header_hash(&header) == certificate.header;
    let is_executed = {
        let state = machine.state();
        (state.height(), state.header_hash(), state.root()) == (last, certificate.header, header.state_root)
    };
    let fits =
        ends_epoch && is_certified && is_executed && blocks.tip() == last && store.position() <= Some(last);
    fits && machine.check_rules().is_ok()
}

#[cfg(test)]
mod tests;
