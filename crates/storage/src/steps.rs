//! The operations that a running replica performs on its stores. The node's threads and the
//! simulator's event loop call the same functions, so the simulator tests the production code.

use crate::blocks::{BlockStore, StoredBlock};
use crate::disk::Disk;
use crate::transfer::TransferFile;
use quorate_crypto::header_hash;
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

/// Builds the proof of the state at `height` from that block's header and `certificate`. Returns
/// `None` if either is missing.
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

/// Removes old blocks, and returns whether any were removed. The blocks that a restart needs are
/// kept: those above `durable_state`, and those that the replica must still certify or vote on.
/// Another `retain` blocks are kept below the oldest needed block.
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
    /// The requested blocks, up to the limit for one answer. The list is empty if this replica
    /// still lacks the first requested block or its proof.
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

/// A pending change to the block store, which the caller must apply. The change removes all blocks,
/// and makes the store resume at the first height above a fetched state.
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

/// Replaces the replica's state with `fetched` (T3). This function first replaces the stored state
/// and its proof, then resets the block store, and finally updates `machine`. If the process exits
/// after the first step, recovery finds that the blocks end below the stored state, and resets the
/// block store itself.
///
/// `replace_state` and `begin_blocks` must each make their change durable before they return.
///
/// # Errors
/// The first error that `replace_state` or `begin_blocks` returns; the process must then stop (D3).
///
/// # Panics
/// If the fetched state does not hash to the state root in its header, which the state transfer has
/// already ruled out. Also panics if the program does not know the state's rules, so the caller
/// must call [`Machine::check_rules_of`] first.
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

/// Reads the completely fetched state that `proof` certifies out of `transfer`.
///
/// # Errors
/// If the disk fails or the file is damaged; the process must then stop (D3).
pub fn read_fetched<D: Disk>(proof: StateProof, transfer: &TransferFile<D>) -> io::Result<Fetched> {
    let StateProof { header, certificate } = proof;
    let mut leaves = Vec::new();
    for more in transfer.leaves() {
        leaves.extend(more?);
    }
    let state = StoredState { height: header.height, header_hash: header_hash(&header), leaves };
    Ok(Fetched { header, certificate, state })
}

/// Stores a record of a state transfer.
///
/// # Errors
/// If the disk fails; the process must then stop (D3).
pub fn keep_transfer<D: Disk>(transfer: &mut TransferFile<D>, record: &TransferRecord) -> io::Result<()> {
    match record {
        TransferRecord::Begin { parts, kept } => transfer.begin(parts, kept),
        TransferRecord::Add(message) => transfer.add(message),
        TransferRecord::End => transfer.end(),
    }
}

#[cfg(test)]
mod tests;
