//! Recovers a replica at startup. Recovery reads the stores on disk, rebuilds the ledger's state
//! machine, and prepares the protocol core's input. The node and the simulator call the same
//! functions.

mod epoch;
mod ledger;
mod takeover;

use crate::blocks::{BlockStore, Disputed, Known, lacks_places, salvage, unless_damaged};
use crate::disk::{Disk, is_full};
use crate::journal::Journal;
use crate::log::LogError;
use crate::state::{StateStore, is_damage};
use crate::steps::proof_of_state;
use quorate_crypto::{Cache, CheckedRecord, HashedBatch, Verified, Verifier, header_hash, verify_all};
use quorate_ledger::{LedgerError, Machine, Program, genesis_header};
use quorate_pbft::Recovered;
use quorate_types::probes::hit;
use quorate_types::{
    BlockCertificate, CheckpointProof, Genesis, LedgerId, Members, PendingWork, Record, Seq, limits,
};
use std::sync::Arc;

pub use epoch::{Resumed, resume};
pub use ledger::{LedgerSource, OpenedLedger, Repair};
pub use takeover::take_over;

/// How many log records are passed to the verifier in one call.
const RECORDS_PER_CALL: usize = 64;

/// Why a replica cannot start from its stores.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The disk failed.
    #[error("{0}")]
    Disk(std::io::Error),
    /// The log cannot be used.
    #[error("{0}")]
    Log(#[from] LogError),
    /// The state is damaged.
    #[error("{0}")]
    State(String),
    /// A block that the replica needs in order to start is damaged.
    #[error("the store is damaged: {0}")]
    Blocks(String),
    /// The handover of an epoch that has ended is damaged or missing.
    #[error("{0}")]
    Handover(String),
    /// Executing the certified block at this height again gave another header.
    #[error("the store is damaged: block {0} got a different header when this replica executed it again")]
    Differs(Seq),
    /// This program cannot use the genesis, or does not know the ledger's version of the rules.
    #[error("{0}")]
    Ledger(LedgerError),
    /// The log contradicts the other stores in a way that no crash can cause, so it may lack votes.
    #[error("the store is damaged: {0}")]
    Corrupt(String),
}

/// Damage counts as damage to blocks, unless the reader of the state or of a handover says otherwise. So no
/// step of a start can mistake it for lost votes, which only a [`LogError`] or a contradiction shows (D8).
impl From<std::io::Error> for RecoveryError {
    fn from(error: std::io::Error) -> Self {
        if is_damage(&error) { Self::Blocks(error.to_string()) } else { Self::Disk(error) }
    }
}

impl From<LedgerError> for RecoveryError {
    fn from(error: LedgerError) -> Self {
        match error {
            LedgerError::Pages(kind, why) => Self::of_state(std::io::Error::new(kind, why)),
            LedgerError::StateMismatch { .. } => Self::State(error.to_string()),
            other => Self::Ledger(other),
        }
    }
}

impl RecoveryError {
    /// Classifies a state store error as either data corruption or a disk failure.
    fn of_state(error: std::io::Error) -> Self {
        if is_damage(&error) { Self::State(error.to_string()) } else { Self::Disk(error) }
    }

    /// Classifies the error of reading a handover as either damage or a disk failure.
    pub fn of_handover(error: std::io::Error) -> Self {
        if is_damage(&error) { Self::Handover(error.to_string()) } else { Self::Disk(error) }
    }

    /// Whether this error reports a missing, truncated or damaged file on a working disk. Returns
    /// `false` after a failed write or sync: the process must then stop and must not try again
    /// (D3).
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Blocks(_) | Self::Corrupt(_))
    }
}

/// How the block store was opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Opened {
    /// The blocks were intact.
    Intact,
    /// A crash had interrupted the installation of a fetched state, and recovery has completed the
    /// installation (T3).
    Installed,
    /// Block files were damaged, as the string describes. The store has kept the good blocks, and
    /// lists the files in [`BlockStore::damaged_files`].
    Damaged(String),
}

/// Opens a replica's block store. Expects to find every block that had been synced to disk. It
/// works out the height of the last synced block from the local checkpoint in the log (`records`)
/// and from the state in `store`. If an expected block is damaged or missing, the store
/// opens with a hole in its place, which the running replica fills from its peers (D8).
///
/// `opening` is the height of the last block before the log's epoch; see
/// [`crate::Handovers::opening`].
///
/// # Errors
/// If a store cannot be read or written, or nothing shows where the stored blocks begin.
pub fn open_blocks<D: Disk>(
    disk: impl Fn() -> std::io::Result<D>,
    (ledger, file_bytes): (LedgerId, usize),
    store: &StateStore,
    (records, opening): (&[Record], Seq),
) -> Result<(BlockStore<D>, Opened), RecoveryError> {
    let local = local_checkpoint_in(records);
    let position = store.position().unwrap_or(Seq::ZERO);
    // Normally all blocks up to the stored state's height must be on disk. The exception is a state
    // that was fetched from peers: if a crash interrupted its installation (T3), an intact block
    // store ends below that height. So with a fetched state, only the blocks up to the local
    // checkpoint must be on disk.
    let durable = if was_fetched(records, opening, position) { local } else { local.max(position) };
    let open = |durable| disk().and_then(|disk| BlockStore::open_with(disk, ledger, file_bytes, durable));
    let proof = store.proof().filter(|proof| proof.header.height == position);
    let salvage = || {
        let of_state = store.stored().map(|(state, _)| (state.height, state.header_hash));
        let of_log = epoch::local_certificate(records).map(|local| (local.height, local.header));
        let hash = of_state.into_iter().chain(of_log).find(|(height, _)| *height == durable);
        let known = Known { durable, hash: hash.map(|(_, hash)| hash), proof: proof.as_ref() };
        salvage(&mut disk()?, ledger, &known)
    };
    let opened = lacks_places(&mut disk()?, ledger).and_then(|lacks| match lacks.then(salvage) {
        // This salvage only saves time, and a node with a full disk must start in order to prune.
        Some(Err(error)) if !is_full(&error) => Err(error),
        _ => open(durable),
    });
    let (mut blocks, aside) = match opened {
        Err(damage) if is_damage(&damage) => {
            let salvaged = salvage().and_then(|()| open(durable));
            (salvaged?, Opened::Damaged(damage.to_string()))
        }
        opened => (opened?, Opened::Intact),
    };
    blocks.pin(proof);
    let installed = finish_install(&mut blocks, store)?;
    // Another version may have dropped the index records of the blocks that are set aside.
    if blocks.has_kept_blocks()? {
        store.index().note_lacking(blocks.first().previous());
    }
    let opened = if installed && aside == Opened::Intact { Opened::Installed } else { aside };
    Ok((blocks, opened))
}

/// Whether the state stored at height `position` was fetched from other replicas rather than
/// computed locally. When a replica computes a state itself, it logs the local checkpoint before it
/// stores the state (K2). So a stored state above the local checkpoint was fetched.
///
/// That comparison does not work if the replica has missed the end of an epoch. Its log then
/// belongs to a later epoch and has no local checkpoint yet. In this case, the function compares
/// `position` with `opening`, the last block before the log's epoch (G2). The replica missed the
/// end of the earlier epoch, so it never executed block `opening` itself. Therefore a state at or
/// above `opening` was fetched.
fn was_fetched(records: &[Record], opening: Seq, position: Seq) -> bool {
    match local_checkpoint_in(records) {
        Seq::ZERO if opening > Seq::ZERO => position >= opening,
        local => position > local,
    }
}

/// Finishes installing a fetched state if a crash interrupted the installation (T3). After such a
/// crash, the new state is stored, but the block store still ends at a lower height. Returns
/// whether there was an installation to finish.
///
/// # Errors
/// If a store cannot be read or written.
fn finish_install<D: Disk>(blocks: &mut BlockStore<D>, store: &StateStore) -> Result<bool, RecoveryError> {
    let (height, proof) = (store.position(), store.proof());
    match proof.filter(|proof| height == Some(proof.header.height) && proof.header.height > blocks.tip()) {
        None => Ok(false),
        Some(proof) => {
            blocks.skip_to(proof)?;
            Ok(true)
        }
    }
}

/// The result of `replay`: a machine that has executed all stored blocks.
#[derive(Debug)]
pub struct Replayed {
    /// The machine.
    pub machine: Machine,
    /// The heights of the blocks that [`replay`] has taken out of use, because executing the first
    /// of them again gave a different header.
    pub disputed: Option<Disputed>,
}

/// Rebuilds the machine by loading the stored state and re-executing all later blocks (K1). Adds
/// these blocks to the index and the journal. `local` is the local checkpoint, and `certificate` proves it.
///
/// If a block's recomputed header differs from its stored header, one of the two executions was
/// wrong. If no certificate proves the stored header, this function takes that block and all later
/// ones out of use. The replica then fetches these blocks again from the members (K4).
///
/// # Errors
/// If a store cannot be read, or if a recomputed header differs from the certified one.
pub fn replay<D: Disk>(
    ledger: (&Program, &Genesis),
    blocks: &mut BlockStore<D>,
    store: &StateStore,
    (local, certificate): (Seq, Option<&BlockCertificate>),
    journal: Option<&Journal>,
) -> Result<Replayed, RecoveryError> {
    match execute_again(ledger, blocks, store, (local, certificate), journal)? {
        Again::Same(machine) => Ok(Replayed { machine, disputed: None }),
        Again::Differs(height) if height > local.max(blocks.proven()) => {
            hit("a block executes to something else the second time");
            let disputed = blocks.dispute(height)?;
            match execute_again(ledger, blocks, store, (local, certificate), journal)? {
                Again::Same(machine) => Ok(Replayed { machine, disputed: Some(disputed) }),
                Again::Differs(height) => Err(RecoveryError::Differs(height)),
            }
        }
        Again::Differs(height) => Err(RecoveryError::Differs(height)),
    }
}

/// The result of executing the stored blocks again.
enum Again {
    /// Every recomputed header matches the stored header.
    Same(Machine),
    /// The height of the first block whose header differs from the stored one.
    Differs(Seq),
}

fn execute_again<D: Disk>(
    ledger: (&Program, &Genesis),
    blocks: &BlockStore<D>,
    store: &StateStore,
    (local, certificate): (Seq, Option<&BlockCertificate>),
    journal: Option<&Journal>,
) -> Result<Again, RecoveryError> {
    let mut machine = stored_machine(ledger, blocks, store)?;
    while machine.height() < blocks.tip() {
        let height = machine.height().next();
        let missing = || RecoveryError::Blocks(format!("block {height} is missing"));
        let stored = blocks.block(height)?.ok_or_else(missing)?;
        machine.check_rules().map_err(LedgerError::from)?;
        let batch = stored.block.batch.clone().map(|batch| Arc::new(HashedBatch::new(batch)));
        journal.inspect(|journal| journal.prepare(&machine));
        let executed = machine.try_execute(height, batch).map_err(RecoveryError::of_state)?;
        if executed.header != stored.block.header {
            // Check whether a corrupt state caused the mismatch. Checksums are not enough: faulty
            // memory may have changed a page before its checksum was computed.
            store
                .stored()
                .map_or(Ok(()), |(state, _)| state.tree.verify())
                .map_err(RecoveryError::of_state)?;
            return Ok(Again::Differs(height));
        }
        store.index().add_block(&executed).map_err(RecoveryError::of_state)?;
        journal.inspect(|journal| journal.add(&executed));
        // Save the state to disk at each checkpoint, up to the local checkpoint. Saving frees old
        // pages of the state store, and lets an interrupted replay resume at that checkpoint.
        if height <= local
            && height.is_checkpoint(ledger.1.parameters.checkpoint_every)
            && let Some(state) = machine.take_checkpoint(height).map_err(RecoveryError::of_state)?
        {
            let proof = unless_damaged(proof_of_state(blocks, height, certificate.cloned()))?;
            journal.inspect(|journal| journal.sync());
            store.commit(state, proof, blocks.first()).map_err(RecoveryError::of_state)?;
        }
    }
    Ok(Again::Same(machine))
}

/// Builds the ledger's state machine from the stored state, or from the genesis if no state is
/// stored.
fn stored_machine<D: Disk>(
    (program, genesis): (&Program, &Genesis),
    blocks: &BlockStore<D>,
    store: &StateStore,
) -> Result<Machine, RecoveryError> {
    let stored = store.stored().map(|(state, _)| state);
    let header = match &stored {
        None => None,
        Some(stored) if stored.height == Seq::ZERO => Some(genesis_header(genesis)?),
        Some(stored) => Some(blocks.header(stored.height)?.ok_or_else(|| {
            RecoveryError::Blocks(format!(
                "the stored state is the state after block {}, but this block is missing",
                stored.height
            ))
        })?),
    };
    if stored.is_none() && blocks.first() > Seq::new(1) {
        let first = blocks.first();
        let why =
            format!("the state is missing, and the blocks below {first} that could restore it were removed");
        return Err(RecoveryError::State(why));
    }
    Ok(match stored.zip(header) {
        None => Machine::genesis_in(genesis, program.clone(), store.empty_tree())?,
        Some((stored, header)) => Machine::restore(genesis, program.clone(), stored, &header)?,
    })
}

/// Builds the protocol core's input: the verified log records and a summary of the stored blocks.
///
/// # Errors
/// If a record fails verification, or the blocks end below the local checkpoint. Also fails if a
/// stored block is more than `window` blocks above the log's stable checkpoint. That case means
/// that the end of the log has been lost (D4), because the replica must have logged a later
/// checkpoint before it executed the block.
pub fn recover<D: Disk>(
    members: &Members,
    window: u64,
    verifier: &dyn Verifier,
    records: Vec<Record>,
    blocks: &BlockStore<D>,
    machine: &Machine,
) -> Result<Recovered, RecoveryError> {
    let local = local_checkpoint_in(&records);
    if machine.height() < local {
        let tip = machine.height();
        let why = format!("the log has the local checkpoint {local}, but the blocks end at {tip}");
        return Err(RecoveryError::Blocks(why));
    }
    not_cut_short(&records, machine.height(), window)?;
    let verified = verify_records(members, verifier, records)?;
    // The replica has finished voting on the blocks up to `settled`. Normally `settled` is the
    // local checkpoint. Blocks of earlier epochs need no more votes either.
    let settled = local.max(members.after()).min(machine.height());
    // Blocks far below the local checkpoint count as certified even without their own certificates,
    // because the chain of headers links them to the certified checkpoint (M8).
    let far_below = local.minus(limits::RECENT_BLOCKS as u64);
    // Blocks of earlier epochs also count as certified. The members of this epoch cannot certify
    // them, but the handovers prove them.
    let certified = blocks.certified().max(far_below).max(members.after()).min(machine.height());
    let first = settled.min(certified).next();
    let (mut batches, mut headers) = (Vec::new(), Vec::new());
    // Start one block before `first`, so that `headers` includes the local checkpoint. The core
    // compares that header with the checkpoint's certificate (K4).
    let mut height = if first > Seq::new(1) { first.previous() } else { first };
    // A fetched state may lie billions of heights above the log's checkpoint (O5).
    height = height.max(blocks.first().previous());
    while height <= machine.height() {
        // The replica needs no vote on a damaged block below the local checkpoint.
        let header = blocks.header(height);
        if let Some(header) = if height < settled { unless_damaged(header) } else { header }? {
            headers.push((height, header_hash(&header)));
            if height > settled {
                batches.push((height, header.batch_digest));
            }
        }
        height = height.next();
    }
    let state = machine.state();
    Ok(Recovered {
        records: verified,
        executed: (state.height(), state.header_hash(), state.time()),
        batches,
        certified,
        headers,
        pending_work: PendingWork {
            closes: machine.members(members.epoch().next()).map(|next| next.after()),
            ..machine.pending_work()
        },
        disputed: blocks.disputed().map_or(Seq::ZERO, |disputed| disputed.to),
    })
}

/// The highest local checkpoint in the log.
pub fn local_checkpoint_in(records: &[Record]) -> Seq {
    records.iter().fold(Seq::ZERO, |local, record| match record {
        Record::Anchor { local_checkpoint: proof, .. } => local.max(proof.height()),
        Record::LocalCheckpoint(certificate) => local.max(certificate.height),
        _ => local,
    })
}

/// Checks that the end of the log is not lost. A replica executes at most `window` blocks beyond
/// the stable checkpoint in its log (N2, K2). If the last executed block, `executed`, is higher
/// than that, the log must have lost a later checkpoint.
fn not_cut_short(records: &[Record], executed: Seq, window: u64) -> Result<(), RecoveryError> {
    let end = stable_checkpoint_in(records).plus(window);
    if executed <= end {
        return Ok(());
    }
    let why = format!(
        "the end of the log is missing: the replica has executed block {executed}, but the rest of its log \
         allows blocks only up to {end}"
    );
    Err(RecoveryError::Corrupt(why))
}

/// The highest stable checkpoint in the log.
fn stable_checkpoint_in(records: &[Record]) -> Seq {
    records.iter().fold(local_checkpoint_in(records), |stable, record| match record {
        Record::Anchor { stable_checkpoint: proof, .. } => stable.max(proof.height()),
        Record::StableCheckpoint(certificate) => stable.max(certificate.height),
        _ => stable,
    })
}

/// The certificate of the highest stable checkpoint in the log.
pub fn stable_certificate(records: &[Record]) -> Option<&BlockCertificate> {
    let certificates = records.iter().filter_map(|record| match record {
        Record::Anchor { stable_checkpoint: CheckpointProof::Checkpoint(certificate), .. }
        | Record::StableCheckpoint(certificate) => Some(certificate),
        _ => None,
    });
    certificates.max_by_key(|certificate| certificate.height)
}

/// Verifies the records of the replica's own log in the same way as messages from peers. Also
/// recomputes the digests in the records (M3).
fn verify_records(
    members: &Members,
    verifier: &dyn Verifier,
    records: Vec<Record>,
) -> Result<Vec<Verified<CheckedRecord>>, RecoveryError> {
    let cache = Cache::new(1 << 16);
    let mut verified = Vec::with_capacity(records.len());
    let mut records = records.into_iter().peekable();
    while records.peek().is_some() {
        let some: Vec<Record> = records.by_ref().take(RECORDS_PER_CALL).collect();
        for result in verify_all(members, verifier, &cache, some) {
            let refused = |why| RecoveryError::Corrupt(format!("a record of the log does not verify: {why}"));
            verified.push(result.map_err(refused)?);
        }
    }
    Ok(verified)
}

#[cfg(test)]
mod tests;
