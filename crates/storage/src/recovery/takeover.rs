//! Lets a replica enter the next epoch with the stores that it has open, without loading the state
//! from disk.

use super::epoch::local_certificate;
use crate::blocks::BlockStore;
use crate::disk::Disk;
use quorate_crypto::header_hash;
use quorate_ledger::{Machine, StateStore};
use quorate_types::Record;

/// Whether the next epoch may begin with the block store, the state store and the machine of the
/// ended epoch. If the result is `true`, the stores and the machine equal what
/// [`open_blocks`](super::open_blocks) and [`replay`](super::replay) would load from disk. If the
/// result is `false`, the caller must drop the stores and the machine, and recover them from disk.
/// `records` are the records that the log has on disk.
///
/// The caller must have made all blocks durable, and must not call this function after a disk has
/// failed in this process (D3).
///
/// The machine must be at the last block of its epoch, and the certificate in the log must name the
/// header of that block. [`open_epoch`](super::open_epoch) verifies that a quorum has signed this
/// certificate. So this function can leave out the other checks of a recovery:
///
/// - A recovery hashes the whole state, to compare it with the header. This machine already knows
///   the root of its state, which this function compares with the header. If faulty memory has
///   corrupted the state, a later header will differ from those of the other members. Such a fault
///   shows in the same way within an epoch (K4).
/// - A recovery executes blocks again, to find wrong headers (K4). Here the certificate proves the
///   last header, and thereby all earlier ones.
/// - A recovery looks for torn or unsynced files and for interrupted installations of a state. Only
///   a process that has ended leaves such remains, and this process still runs.
pub fn take_over<D: Disk, S: StateStore>(
    blocks: &BlockStore<D>,
    store: &S,
    machine: &mut Machine,
    records: &[Record],
) -> bool {
    let Some(certificate) = local_certificate(records) else { return false };
    let last = certificate.height;
    let (Ok(Some(header)), Ok(Some(stored))) = (blocks.header(last), store.position()) else { return false };
    let ends_epoch = machine.members(certificate.epoch.next()).is_some_and(|next| next.after() == last);
    let is_certified = header_hash(&header) == certificate.header;
    let is_executed = {
        let state = machine.state();
        (state.height(), state.header_hash(), state.root()) == (last, certificate.header, header.state_root)
    };
    let fits = ends_epoch && is_certified && is_executed && blocks.tip() == last && stored <= last;
    if !fits || machine.check_rules().is_err() {
        return false;
    }
    // The stored state may be older than the last block. The machine must keep the changes of
    // exactly the blocks above the stored state, as after a recovery.
    machine.committed(stored);
    true
}

#[cfg(test)]
mod tests;
