//! The operations that a running replica performs on its stores. The node's threads and the
//! simulator's event loop call the same functions, so the simulator tests the production code.

use crate::blocks::{BlockStore, Retention, StoredBlock};
use crate::disk::Disk;
use crate::state::StateStore;
use crate::state::folder::damaged;
use crate::transfer::TransferFile;
use quorate_crypto::{HashedBatch, header_hash};
use quorate_ledger::tree::TreeBuilder;
use quorate_ledger::{
    AdmissionControl, ExecutedBlock, Fetched, Machine, StateProof, StoredState, TransferRecord,
};
use quorate_pbft::{Installed, ReplicaStatus};
use quorate_types::{Block, BlockCertificate, CertifiedBlock, Parameters, Seq, limits};
use std::io;
use std::sync::Arc;

/// Stores an executed block, which is durable after the next [`BlockStore::sync`].
///
/// # Errors
/// If the disk fails; the process must then stop (D3).
pub fn append_executed<D: Disk>(blocks: &mut BlockStore<D>, block: &ExecutedBlock) -> io::Result<()> {
    blocks.append(StoredBlock { block: block.block(), results: block.results.clone() })
}

/// Executes a block of an earlier epoch that was set aside, and stores it with its verified
/// `certificate` (D9). Stores the state too if `is_checkpoint`. Returns `false`, with the stores
/// unchanged and `machine` spoilt, if the block gets another header than it had.
///
/// # Errors
/// If the disk fails, or the state is damaged; the process must then stop (D3).
pub fn execute_kept<D: Disk>(
    (blocks, store, journal, machine): (&mut BlockStore<D>, &StateStore, &crate::Journal, &mut Machine),
    (stored, certificate): (StoredBlock, Option<BlockCertificate>),
    is_checkpoint: bool,
) -> io::Result<bool> {
    let (Block { header, batch }, height) = (stored.block, machine.height().next());
    journal.prepare(machine);
    let executed = machine.try_execute(height, batch.map(|batch| Arc::new(HashedBatch::new(batch))))?;
    if executed.header != header {
        return Ok(false);
    }
    journal.add(&executed);
    append_executed(blocks, &executed)?;
    certificate.map_or(Ok(()), |certificate| blocks.append_certificate(certificate))?;
    store.index().add_block(&executed)?;
    if is_checkpoint && let Some(state) = machine.take_checkpoint(height)? {
        blocks.sync()?;
        journal.sync();
        store.commit(state, proof_of_state(blocks, height, None)?, Seq::ZERO)?;
        blocks.seal(height)?;
    }
    Ok(true)
}

/// Builds the proof of the state at `height` from that block's header and `certificate`. Falls back
/// to the block's stored certificate if `certificate` is `None` or is for another height. Returns
/// `None` if the header or a certificate is unavailable.
///
/// # Errors
/// If the block cannot be read.
pub fn proof_of_state<D: Disk>(
    blocks: &BlockStore<D>,
    height: Seq,
    certificate: Option<BlockCertificate>,
) -> io::Result<Option<StateProof>> {
    let given = certificate.filter(|certificate| certificate.height == height);
    let certificate = if given.is_some() { given } else { blocks.certificate(height)? };
    let Some(certificate) = certificate else { return Ok(None) };
    Ok(blocks.header(height)?.map(|header| StateProof { header, certificate }))
}

/// Takes the state for the local checkpoint `seq` out of `machine`, so that the caller can store
/// it. While the replica catches up, `seq` can lie between two regular checkpoints (multiples of
/// `checkpoint-every`). The function may then return the state of the regular checkpoint just below
/// `seq`. Returns `None` if `store` already has a state with a certificate at or above `seq`.
///
/// # Errors
/// If the state cannot be written; the process must then stop (D3).
pub fn state_to_store(
    machine: &mut Machine,
    store: &StateStore,
    seq: Seq,
) -> io::Result<Option<StoredState>> {
    if store.proof().is_some_and(|proof| proof.header.height >= seq) {
        Ok(None)
    } else {
        machine.take_checkpoint(seq)
    }
}

/// Removes or seals old block files, and returns whether any were removed. Sealing a file lets the
/// replica restart without reading that file; see [`BlockStore::seal`].
///
/// Some blocks are neither removed nor sealed, because a restart needs them: the blocks above the
/// height `durable_state`, and the blocks that the replica must still certify or vote on. Of the
/// older blocks, the store keeps at least the newest `retain`, or all of them if `retain` is
/// `None`. Blocks above the height `held` are never removed.
///
/// # Errors
/// If the disk fails; the process must then stop (D3).
pub fn retire_blocks<D: Disk>(
    blocks: &mut BlockStore<D>,
    status: &ReplicaStatus,
    durable_state: Seq,
    (retain, held): (Option<u64>, Seq),
) -> io::Result<bool> {
    let needed = durable_state.min(status.local_checkpoint).min(status.certified);
    let removed = retain.map_or(Ok(false), |retain| blocks.prune(needed.minus(retain).min(held)))?;
    blocks.seal(needed)?;
    Ok(removed)
}

/// Removes the old block files that [`retire_blocks`] would remove, but at startup, before the
/// replica writes to its stores. A replica on a full disk never reaches another checkpoint. `local`
/// is the local checkpoint in the log. Returns whether any file was removed.
///
/// # Errors
/// If the disk fails; the process must then stop (D3).
pub fn prune_at_start<D: Disk>(
    blocks: &mut BlockStore<D>,
    store: &StateStore,
    local: Seq,
    retention: Retention,
) -> io::Result<bool> {
    let Some(retain) = retention.least_blocks() else { return Ok(false) };
    let old =
        retention.last_old((blocks.first().previous(), blocks.tip()), |height| blocks.time_of(height))?;
    // The replica asks for no certificates of blocks far below its local checkpoint (M8).
    let certified = blocks.certified().max(local.minus(limits::RECENT_BLOCKS as u64));
    let needed = store.position().unwrap_or(Seq::ZERO).min(local).min(certified);
    blocks.prune(needed.minus(retain).min(old))
}

/// The answer to a peer that asks for blocks.
#[derive(Debug)]
pub enum PeerBlocks {
    /// The requested blocks, up to the limit for one answer. The list is empty if this replica
    /// still lacks the first requested block or its proof.
    Blocks(Vec<Arc<CertifiedBlock>>),
    /// The peer asked for blocks from a height that this replica has already pruned.
    Gone {
        /// The height of the oldest block that this replica still has.
        first: Seq,
    },
}

/// Returns certified blocks for a peer, starting at height `from`.
///
/// # Errors
/// If the blocks cannot be read.
pub fn blocks_for_peer<D: Disk>(
    blocks: &BlockStore<D>,
    from: Seq,
    parameters: &Parameters,
) -> io::Result<PeerBlocks> {
    let first = blocks.first();
    if from < first {
        return Ok(PeerBlocks::Gone { first });
    }
    let (most, bytes) = (limits::FETCH_BLOCKS, limits::FETCH_BYTES);
    let found = blocks.certified_blocks(from, most, bytes, parameters.most_links())?;
    Ok(PeerBlocks::Blocks(found.into_iter().map(Arc::new).collect()))
}

/// Resets the block store when the replica adopts a state fetched from its peers. [`install`]
/// creates this value, and its caller must apply it. The reset removes all blocks, and the store
/// then continues with the first block after the fetched state.
#[derive(Debug)]
pub struct BlockStoreRestart(StateProof);

impl BlockStoreRestart {
    /// Removes all blocks from the store. The change is durable when this function returns.
    ///
    /// # Errors
    /// If the disk fails; the process must then stop (D3).
    pub fn apply<D: Disk>(self, blocks: &mut BlockStore<D>) -> io::Result<()> {
        blocks.skip_to(self.0)
    }
}

/// Sets the stored blocks aside before the state at `height` is installed, since the peers may have
/// pruned them (D9).
///
/// # Errors
/// If the disk fails; the process must then stop (D3).
pub fn keep_blocks<D: Disk>(blocks: &mut BlockStore<D>, store: &StateStore, height: Seq) -> io::Result<()> {
    // The index has only the blocks that this store could read.
    if blocks.has_kept_blocks()? || !blocks.damaged_files().is_empty() {
        store.index().note_lacking(height);
    }
    blocks.keep_all()
}

/// Replaces the replica's state with `fetched` (T3). This function first replaces the stored state
/// and its proof, then resets the block store, and finally updates `machine`. If the process exits
/// after the first step, recovery finds that the blocks end below the stored state, and resets the
/// block store itself.
///
/// `replace_state` and `begin_blocks` must each make their change durable before they return.
///
/// # Errors
/// If `replace_state` or `begin_blocks` fails, or the machine refuses the state. The process must
/// then stop (D3). The machine refuses a state whose rules version this program does not know. This
/// check comes only after the state store and the block store have been changed. To detect such a
/// state before anything changes, call [`Machine::check_rules_of`] first.
pub fn install(
    fetched: Fetched,
    machine: &mut Machine,
    replace_state: impl FnOnce(StoredState, StateProof) -> io::Result<()>,
    begin_blocks: impl FnOnce(BlockStoreRestart) -> io::Result<()>,
) -> io::Result<(Installed, AdmissionControl)> {
    let Fetched { header, certificate, state } = fetched;
    let proof = StateProof { header: header.clone(), certificate: certificate.clone() };
    let begin = BlockStoreRestart(proof.clone());
    replace_state(state.clone(), proof)?;
    begin_blocks(begin)?;
    machine.install(state, &header).map_err(io::Error::other)?;
    let installed = Installed::of(&header, certificate, machine.pending_work());
    Ok((installed, machine.state().admission_control()))
}

/// Copies a fully fetched state from `transfer` into the page files of `store`. `proof` certifies
/// that state. The new pages stay unused until the caller installs the state.
///
/// # Errors
/// If the disk fails or the file is damaged; the process must then stop (D3).
pub fn read_fetched<D: Disk>(
    proof: StateProof,
    transfer: &TransferFile<D>,
    store: &StateStore,
) -> io::Result<Fetched> {
    let StateProof { header, certificate } = proof;
    let mut builder = TreeBuilder::beside(store.empty_tree());
    transfer.leaves().try_for_each(|leaves| builder.add(leaves?))?;
    let tree = builder.finish()?;
    if tree.root() != header.state_root {
        return Err(damaged("the fetched parts do not match the state root"));
    }
    let state = StoredState { height: header.height, header_hash: header_hash(&header), tree };
    Ok(Fetched { header, certificate, state })
}

/// Saves the progress of a state transfer in the transfer file. First frees the room of a damaged state in
/// `store` that the fetched one replaces (D4).
///
/// # Errors
/// If the disk fails; the process must then stop (D3).
pub fn keep_transfer<D: Disk>(
    transfer: &mut TransferFile<D>,
    store: &StateStore,
    record: &TransferRecord,
) -> io::Result<()> {
    match record {
        TransferRecord::Begin { parts, kept } => {
            store.remove_set_aside(parts.header.height)?;
            transfer.begin(parts, kept)
        }
        TransferRecord::Add(message) => transfer.add(message),
        TransferRecord::End => transfer.end(),
    }
}

#[cfg(test)]
mod tests;
