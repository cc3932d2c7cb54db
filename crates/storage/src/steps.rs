//! Functions with which a running replica reads and changes its stores. The threads of the node and
//! the event loop of the simulator call the same functions, so the simulator tests the released
//! code.

use crate::blocks::{BlockStore, StoredBlock};
use crate::disk::Disk;
use crate::transfer::TransferFile;
use quorate_ledger::{
    AdmissionControl, ExecutedBlock, Fetched, Machine, StateProof, StoredState, TransferRecord,
};
use quorate_pbft::{Installed, ReplicaStatus};
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::{BlockCertificate, CertifiedBlock, Header, Parameters, Seq, limits};
use std::io;
use std::sync::Arc;

/// Stores an executed block, which is durable after the next [`BlockStore::sync`].
///
/// # Errors
/// If the disk fails; the process must then stop (D3).
pub fn append_executed<D: Disk>(blocks: &mut BlockStore<D>, block: &ExecutedBlock) -> io::Result<()> {
    blocks.append(StoredBlock { block: block.block(), results: block.results.clone() })
}

/// The proof of the state after a block: the block's header with this certificate. `None` if the
/// header or the certificate is missing.
///
/// # Errors
/// If the block cannot be read.
pub fn proof_of_state<D: Disk>(
    blocks: &BlockStore<D>,
    height: Seq,
    certificate: Option<BlockCertificate>,
) -> io::Result<Option<StateProof>> {
    let Some(certificate) = certificate else { return Ok(None) };
    Ok(blocks.header(height)?.map(|header| StateProof { header, certificate }))
}

/// Removes old blocks. Keeps the blocks that a restart needs: those above the durable state, and
/// those that the replica must still certify or vote on. Below those, it keeps `retain` more
/// blocks. Returns whether any block was removed.
///
/// # Errors
/// If the disk fails; the process must then stop (D3).
pub fn prune<D: Disk>(
    blocks: &mut BlockStore<D>,
    status: &ReplicaStatus,
    durable_state: Seq,
    retain: u64,
) -> io::Result<bool> {
    let needed = durable_state.min(status.local_checkpoint).min(status.certified);
    blocks.prune(needed.minus(retain))
}

/// The answer to a peer that asks for blocks.
#[derive(Debug)]
pub enum PeerBlocks {
    /// The wanted blocks, but at most as many as one answer may have. The list is empty if this
    /// replica does not have the first block or its proof yet.
    Blocks(Vec<Arc<CertifiedBlock>>),
    /// This replica has removed the first block that the peer asks for.
    Gone {
        /// The first block that is stored.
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

/// A pending change to the block store. The caller must apply it. The change removes all blocks, so
/// that the store continues after the block of a fetched state.
#[derive(Debug)]
pub struct BlockStoreRestart {
    header: Header,
    certificate: BlockCertificate,
}

impl BlockStoreRestart {
    /// Removes all blocks from the store. The change is durable when this function returns.
    ///
    /// # Errors
    /// If the disk fails; the process must then stop (D3).
    pub fn apply<D: Disk>(self, blocks: &mut BlockStore<D>) -> io::Result<()> {
        blocks.restart_after(self.header, self.certificate)
    }
}

/// Replaces the executed state by a fetched one (T3). First replaces the stored state and its
/// proof, then the blocks, then the state of the machine. If the process ends after the first step,
/// the next start finds that the blocks end below the stored state, and does the second step.
///
/// `replace_state` must return only after the new state is durable. `begin_blocks` must return only
/// after the change of the blocks is durable.
///
/// # Errors
/// The first error that `replace_state` or `begin_blocks` returns; the process must then stop (D3).
///
/// # Panics
/// If the hash of the state is not the root in its header; the transfer has already checked this.
/// Also if the program does not know the rules that the state follows; the caller must check this
/// with [`Machine::check_rules_of`].
pub fn install<E>(
    fetched: Fetched,
    machine: &mut Machine,
    replace_state: impl FnOnce(StoredState, StateProof) -> Result<(), E>,
    begin_blocks: impl FnOnce(BlockStoreRestart) -> Result<(), E>,
) -> Result<(Installed, AdmissionControl), E> {
    let Fetched { header, certificate, state } = fetched;
    let proof = StateProof { header: header.clone(), certificate: certificate.clone() };
    let begin = BlockStoreRestart { header: header.clone(), certificate: certificate.clone() };
    if mutant(Mutant::InstallBlocksFirst) {
        begin_blocks(begin)?;
        replace_state(state.clone(), proof)?;
    } else {
        replace_state(state.clone(), proof)?;
        begin_blocks(begin)?;
    }
    machine
        .install(state, &header)
        .expect("the state must match its header, against which the transfer has checked every part");
    let installed = Installed::of(&header, certificate, machine.pending_work());
    Ok((installed, machine.state().admission_control()))
}

/// Stores a record of a state transfer, so that the replica can continue the transfer after a
/// restart. If a record is lost, the replica fetches the affected part of the state again.
///
/// # Errors
/// If the disk fails.
pub fn keep_transfer<D: Disk>(transfer: &mut TransferFile<D>, record: &TransferRecord) -> io::Result<()> {
    match record {
        TransferRecord::Begin(messages) => transfer.begin(messages),
        TransferRecord::Add(message) => transfer.add(message),
        TransferRecord::End => transfer.end(),
    }
}

#[cfg(test)]
mod tests;
