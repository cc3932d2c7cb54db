//! Determines which epoch a replica runs in after it restarts or after an epoch ends (G2).

use super::{RecoveryError, recover};
use crate::blocks::{BlockStore, unless_damaged};
use crate::disk::Disk;
use crate::handovers::{Handovers, name_of};
use crate::log::LogError;
use quorate_crypto::{Cache, Verifier, header_hash, verify_one};
use quorate_ledger::Machine;
use quorate_pbft::{Log, Recovered};
use quorate_types::{
    BlockCertificate, CertificateKind, CheckpointProof, Epoch, Handover, Members, Record, View,
};

/// What the protocol needs to go on.
#[derive(Debug)]
pub struct Resumed {
    /// The members of the epoch that the replica is about to run in.
    pub members: Members,
    pub recovered: Recovered,
}

/// The last steps of a start, which follow the opening of the stores: opens the epoch, and builds the protocol
/// core's input. `records` is the content of `log`, before and afterwards. `window` is the ledger's parameter.
///
/// # Errors
/// If a store cannot be read or written, or if the stores contradict each other.
pub fn resume<D: Disk>(
    (log, records): (&mut impl Log<Error = LogError>, &mut Vec<Record>),
    handovers: &mut Handovers<D>,
    (verifier, window): (&dyn Verifier, u64),
    (blocks, machine): (&mut BlockStore<D>, &Machine),
) -> Result<Resumed, RecoveryError> {
    let members = open_epoch((log, records), handovers, verifier, (blocks, machine))?;
    let recovered = recover(&members, window, verifier, records.clone(), blocks, machine)?;
    Ok(Resumed { members, recovered })
}

/// The epoch to which the log with these `records` belongs.
pub(super) fn epoch_of(records: &[Record]) -> Epoch {
    match records.first() {
        Some(Record::Anchor { epoch, .. }) => *epoch,
        _ => Epoch::ZERO,
    }
}

/// Reads the handovers of all epochs that are known to have ended. These include the epochs before `epoch`.
pub(super) fn handovers_of<D: Disk>(
    handovers: &Handovers<D>,
    epoch: Epoch,
) -> Result<Vec<Handover>, RecoveryError> {
    let stored = handovers.from(Epoch::ZERO, usize::MAX).map_err(RecoveryError::of_handover)?;
    let lacking = Epoch::ZERO.plus(stored.len() as u64);
    if lacking < epoch {
        return Err(RecoveryError::Handover(format!("handovers/{} is missing", name_of(lacking))));
    }
    Ok(stored)
}

/// Opens the log's epoch, or the next epoch if the log's epoch has ended for this replica (G2). An
/// epoch has ended for a replica once two conditions hold. First, the replica can restore the
/// epoch's final state from its disk. Second, the replica's current state lists the next epoch's
/// members. Once both hold, this function stores the handover, and replaces the log with a new one
/// for the next epoch.
///
/// A replica can receive an epoch's handover from its peers before it has that epoch's blocks. This
/// function then skips every epoch for which the replica has a handover, and starts a new log for
/// the epoch that follows. The replica later fetches a state instead of the missing blocks.
fn open_epoch<D: Disk>(
    (log, records): (&mut impl Log<Error = LogError>, &mut Vec<Record>),
    handovers: &mut Handovers<D>,
    verifier: &dyn Verifier,
    (blocks, machine): (&mut BlockStore<D>, &Machine),
) -> Result<Members, RecoveryError> {
    // Once an epoch has a handover, the code below discards that epoch's log records. Sync the
    // handovers first, so that a power cut cannot lose both the records and the handover.
    handovers.make_durable().map_err(RecoveryError::Disk)?;
    let epoch = epoch_of(records);
    let mut ended = handovers_of(handovers, epoch)?;
    let last = machine.members(epoch.next()).map(|next| next.after());
    if let Some(certificate) = local_certificate(records).filter(|local| Some(local.height) == last) {
        let before = ended.iter().find(|handover| handover.header.epoch.next() == epoch);
        let members = members_after(before, machine)?;
        let handover = handover(&members, verifier, (blocks, machine), certificate.clone())?;
        handovers.keep(&handover).map_err(RecoveryError::Disk)?;
        ended = handovers_of(handovers, epoch.next())?;
    }
    let members = members_after(ended.last(), machine)?;
    if let Some(handover) = ended.pop() {
        prove_last_block(handover.certificate, blocks)?;
    }
    if members.epoch() == epoch {
        return Ok(members);
    }
    if records.is_empty() && machine.height() > members.after() {
        let why =
            format!("the log was lost: it is empty, although there are blocks up to {}", machine.height());
        return Err(RecoveryError::Corrupt(why));
    }
    *records = vec![begin(&members, machine)?];
    log.compact(records)?;
    Ok(members)
}

/// Stores the certificate that ended an epoch with its block, if nothing else proves that block. The
/// handover may have come from a peer, and the next epoch certifies no old blocks. On an idle ledger,
/// their transactions would have no receipts. A damaged block gets its certificate when its file is mended.
fn prove_last_block<D: Disk>(
    certificate: BlockCertificate,
    blocks: &mut BlockStore<D>,
) -> Result<(), RecoveryError> {
    let last = certificate.height;
    if blocks.proven() < last
        && last <= blocks.tip()
        && unless_damaged(blocks.header(last))?
            .is_some_and(|header| header_hash(&header) == certificate.header)
    {
        blocks.append_certificate(certificate)?;
        blocks.sync()?;
    }
    Ok(())
}

/// The members that `handover` names, or else those of the genesis.
fn members_after(handover: Option<&Handover>, machine: &Machine) -> Result<Members, RecoveryError> {
    let first = machine.members(Epoch::ZERO);
    let first = first.ok_or_else(|| RecoveryError::State("the state names no members".to_owned()))?;
    let Some(Handover { header, certificate, next }) = handover else { return Ok(first) };
    let invalid = |_| RecoveryError::Handover(format!("handovers/{} is invalid", name_of(header.epoch)));
    let members = next.members(header.ledger, header.epoch.next()).map_err(invalid)?;
    Ok(members.with_standby(first.has_standby()).opened_with(certificate.clone()))
}

/// Builds the handover for an epoch that has ended. `members` is that epoch's member set.
fn handover<D: Disk>(
    members: &Members,
    verifier: &dyn Verifier,
    (blocks, machine): (&mut BlockStore<D>, &Machine),
    certificate: BlockCertificate,
) -> Result<Handover, RecoveryError> {
    let (epoch, last) = (members.epoch(), certificate.height);
    let refused = |why| RecoveryError::Corrupt(format!("epoch {epoch} has a bad final certificate: {why}"));
    let certificate =
        verify_one(members, verifier, &Cache::new(0), certificate).map_err(refused)?.into_inner();
    let missing = || RecoveryError::Blocks(format!("block {last}, the last of epoch {epoch}, is missing"));
    let header = blocks.header(last)?.ok_or_else(missing)?;
    if header_hash(&header) != certificate.header || certificate.kind != CertificateKind::Checkpoint {
        let why = format!("the stored block {last} does not match the certificate that ended epoch {epoch}");
        return Err(RecoveryError::Corrupt(why));
    }
    // Store the certificate with the block. Peers that are still in the old epoch accept its last
    // block only with a certificate signed by that epoch's members.
    if unless_damaged(blocks.certificate(last))?.is_none() {
        blocks.append_certificate(certificate.clone())?;
        blocks.sync()?;
    }
    let next = machine.state().member_set(epoch.next()).ok_or_else(missing)?;
    Ok(Handover { header, certificate, next })
}

/// Builds the first log record of a new epoch. If the replica has executed the previous epoch's
/// last block, that block is the record's local checkpoint. Otherwise the local checkpoint is the
/// genesis.
fn begin(members: &Members, machine: &Machine) -> Result<Record, RecoveryError> {
    let (executed, after) = (machine.height(), members.after());
    let hash = machine.state().header_hash();
    if executed > after || (executed == after && members.after_header() != Some(hash)) {
        let why = format!(
            "epoch {} begins after block {after}, but the last stored block, {executed}, is above that block or has a different hash. The members may have two histories, so keep this directory",
            members.epoch()
        );
        return Err(RecoveryError::Corrupt(why));
    }
    let local = if executed == after { members.opening() } else { CheckpointProof::Genesis };
    Ok(Record::Anchor {
        epoch: members.epoch(),
        view: View::ZERO,
        active: true,
        stable_checkpoint: members.opening(),
        local_checkpoint: local,
    })
}

/// The certificate of the highest local checkpoint in the log.
pub(super) fn local_certificate(records: &[Record]) -> Option<&BlockCertificate> {
    let certificates = records.iter().filter_map(|record| match record {
        Record::Anchor { local_checkpoint: CheckpointProof::Checkpoint(certificate), .. }
        | Record::LocalCheckpoint(certificate) => Some(certificate),
        _ => None,
    });
    certificates.max_by_key(|certificate| certificate.height)
}
