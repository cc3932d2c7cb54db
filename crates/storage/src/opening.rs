//! Writes the data directory of a reopened ledger (O6, O7).
//!
//! [`Opening::store`] puts the state and the old topic entries into an *unfinished* directory. Once
//! a quorum has signed the opening, [`finish`] makes it look like that of a replica that has just
//! fetched the opening's state. Both can be interrupted at any write, and repeated.

mod proven;
mod topics;

use crate::blocks::{BlockStore, StoredBlock};
use crate::directory::unfinished::{Unfinished, remove_mark};
use crate::directory::{DataDirectory, DirectoryError, Identity, STATE_FOLDER, create_folder, store_at};
use crate::disk::{Disk, RealDisk};
use crate::log::{LogError, RecoveredLog, SegmentedLog};
use crate::reopened::{self, Reopened};
use crate::state::folder::damaged;
use crate::state::{StateStore, is_damage};
use quorate_crypto::{Cache, Ed25519Verifier, genesis_ledger_id, header_hash, verify_one};
use quorate_ledger::reopen::{self, OpeningError};
use quorate_ledger::tree::TreeSizes;
use quorate_ledger::{LedgerError, State, StateProof, Versions};
use quorate_types::{
    BlockCertificate, CertificateKind, CheckpointProof, Epoch, ErrorCode, Genesis, Header, LedgerId, Message,
    PublicKey, Record, ReplicaId, Seq, Signature, SignedStatement, StateKey, Statement, StoreId, View, raise,
};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use crate::directory::has_unfinished_opening;
pub use crate::migration::Progress;
pub use topics::{IncompleteTopic, IncompleteTopics};

/// The memory for the pages of the new state. They are written in order, so more would not help.
const CACHE_BYTES: usize = 32 << 20;

/// Why the directory of a reopened ledger cannot be written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The opening cannot be computed, or its state cannot be copied.
    #[error("{0}")]
    Opening(#[from] OpeningError),
    /// The directory is in use, holds something else, is damaged, or cannot be written.
    #[error("{0}")]
    Directory(#[from] DirectoryError),
    /// The topic entries cannot be read or written, or are wrong. The text names the file.
    #[error("the topic entries cannot be copied: {0}")]
    Topics(io::Error),
    /// The certificate lacks the valid signatures of a quorum.
    #[error("no quorum of the new members has signed the opening")]
    NoQuorum,
    /// The vote key is not in the new genesis.
    #[error("the keys belong to no member of the new ledger")]
    NotAMember,
}

impl StoreError {
    /// The error code that is shown to users.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Opening(OpeningError::Ledger(LedgerError::Pages(io::ErrorKind::InvalidData, _))) => {
                ErrorCode::LedgerInvalid
            }
            Self::Topics(error) if is_damage(error) => ErrorCode::LedgerInvalid,
            Self::Opening(OpeningError::Ledger(LedgerError::Pages(..))) | Self::Topics(_) => ErrorCode::Io,
            Self::Opening(_) | Self::NoQuorum => ErrorCode::BadInput,
            Self::Directory(error) => error.code(),
            Self::NotAMember => ErrorCode::NotAMember,
        }
    }
}

/// All that an opening is made from. The caller has verified it, and keeps the sources locked.
#[derive(Clone, Copy, Debug)]
pub struct Opening<'a> {
    /// The genesis of the old ledger.
    pub old: &'a Genesis,
    /// The old ledger's last block.
    pub end: &'a Header,
    /// The state after `end`.
    pub state: &'a State,
    /// The executed blocks up to `end` that no source stores with a proof.
    pub later: &'a [StoredBlock],
    /// Backups, data directories or directories of nodes. Nothing is written there. A directory that
    /// [`Opening::store`] has written for another member spares reading the blocks again.
    pub sources: &'a [PathBuf],
    /// The genesis of the new ledger.
    pub genesis: &'a Genesis,
    /// The height of the opening.
    pub height: Seq,
}

fn failed(data: &Path) -> impl Fn(io::Error) -> DirectoryError {
    move |error| match is_damage(&error) {
        true => DirectoryError::Damaged(data.to_owned(), error.to_string()),
        false => DirectoryError::Io(data.to_owned(), error),
    }
}

fn disk_in(data: &Path, name: &str) -> io::Result<RealDisk> {
    let folder = data.join(name);
    create_folder(&folder).and_then(|()| RealDisk::open(&folder))
}

fn state_store(data: &Path, ledger: LedgerId) -> io::Result<StateStore> {
    let sizes = TreeSizes { cache_bytes: CACHE_BYTES, ..TreeSizes::default() };
    StateStore::open(Arc::new(disk_in(data, STATE_FOLDER)?), ledger, sizes)
}

fn is_finished(data: &Path) -> bool {
    store_at(data).is_ok()
}

impl Opening<'_> {
    /// The header of the opening. This takes no time to speak of, and writes nothing.
    ///
    /// # Errors
    /// If the fields do not belong together, or the state cannot be read.
    pub fn header(&self) -> Result<Header, StoreError> {
        Ok(reopen::opening_header(self.state, self.end, self.genesis, self.height)?)
    }

    /// The topics that [`Opening::store`] would leave incomplete. Needs room for all entries in a
    /// temporary folder inside `scratch`.
    ///
    /// # Errors
    /// If a disk fails, or a source has wrong entries.
    pub fn incomplete_topics(
        &self,
        scratch: &Path,
        mut progress: impl FnMut(Progress),
    ) -> Result<IncompleteTopics, StoreError> {
        let folder = tempfile::tempdir_in(scratch).map_err(failed(scratch))?;
        self.write_topics(folder.path(), &mut progress).map_err(StoreError::Topics)
    }

    /// Durably stores the opening's state and the old topic entries in the unfinished data directory
    /// `data`, which it creates. Skips what an earlier call has stored, also if the directory has been
    /// finished since. Returns the header of the opening.
    ///
    /// # Errors
    /// If `data` holds anything else, a disk fails, or a source has a wrong state or wrong entries.
    pub fn store(
        &self,
        data: &Path,
        mut progress: impl FnMut(Progress),
    ) -> Result<(Header, IncompleteTopics), StoreError> {
        let header = self.header()?;
        let stored = |progress: &mut _| {
            let file = Reopened::open(data, header.ledger)?;
            let file = file.filter(|file| file.predecessor().opening == header.height);
            file.map(|file| topics::survey(self.state, &file, reopened::NAME, progress)).transpose()
        };
        if is_finished(data) {
            let taken = || DirectoryError::AlreadyInitialised(data.to_owned());
            let incomplete = stored(&mut progress).ok().flatten().ok_or_else(taken)?;
            return Ok((header, incomplete));
        }
        let _directory = Unfinished::begin(data, header_hash(&header))?;
        self.store_state(data, &header, &mut progress)?;
        let incomplete = match stored(&mut progress) {
            Ok(Some(incomplete)) if incomplete.count == 0 => incomplete,
            _ => self.write_topics(data, &mut progress).map_err(StoreError::Topics)?,
        };
        Ok((header, incomplete))
    }

    fn store_state(
        &self,
        data: &Path,
        header: &Header,
        progress: &mut impl FnMut(Progress),
    ) -> Result<(), StoreError> {
        let holds = |store: StateStore| {
            let stored = store.stored().filter(|(state, _)| state.tree.root() == header.state_root);
            stored.map(|(state, _)| state.tree.verify()).transpose()
        };
        match state_store(data, header.ledger).and_then(holds) {
            Ok(Some(())) => return Ok(()),
            Err(error) if !is_damage(&error) => return Err(failed(data)(error).into()),
            _ => std::fs::remove_dir_all(data.join(STATE_FOLDER)).map_err(failed(data))?,
        }
        let store = state_store(data, header.ledger).map_err(failed(data))?;
        let report = |done, total| progress(Progress { step: "copies the state", done, total });
        let (_, state) =
            reopen::open(self.state, self.end, self.genesis, self.height, store.empty_tree(), report)?;
        store.commit(state, None, Seq::ZERO).map_err(failed(data))?;
        Ok(())
    }
}

/// The certificate of the opening `header`, if `signatures` has the valid CHECKPOINTs of a quorum of
/// the members in `genesis`. Ignores invalid signatures. The certificate has no more than a quorum,
/// because peers refuse longer ones.
pub fn certificate(
    genesis: &Genesis,
    header: &Header,
    signatures: &[(ReplicaId, Signature)],
) -> Option<BlockCertificate> {
    let members = genesis.members_of_epoch_0(genesis_ledger_id(genesis)).ok()?;
    let (epoch, height, header) = (Epoch::ZERO, header.height, header_hash(header));
    let is_valid = |(signer, signature): &(ReplicaId, Signature)| {
        let statement = Statement::Checkpoint { seq: height, header };
        let signed = SignedStatement { epoch, signer: *signer, statement, signature: *signature };
        members.counts(*signer)
            && verify_one(&members, &Ed25519Verifier, &Cache::new(0), Message::Vote(signed)).is_ok()
    };
    let valid: BTreeMap<ReplicaId, Signature> = signatures.iter().copied().filter(is_valid).collect();
    let needed = members.quorums().strong();
    let signatures: Vec<_> = valid.into_iter().take(needed).collect();
    let kind = CertificateKind::Checkpoint;
    (signatures.len() == needed).then_some(BlockCertificate { epoch, height, header, kind, signatures })
}

/// Finishes the directory `data` that [`Opening::store`] has written for `header`. It then belongs
/// to the member with the key `vote`, who votes with it. `signatures` are the members' CHECKPOINTs.
/// Changes nothing in a directory that is finished already. Returns the directory's id.
///
/// # Errors
/// If no quorum has signed, `data` does not hold the whole opening, or the disk fails.
pub fn finish(
    data: &Path,
    genesis: &Genesis,
    vote: &PublicKey,
    header: &Header,
    signatures: &[(ReplicaId, Signature)],
) -> Result<StoreId, StoreError> {
    let member = genesis.members.iter().find(|member| member.vote == *vote).ok_or(StoreError::NotAMember)?;
    let certificate = certificate(genesis, header, signatures).ok_or(StoreError::NoQuorum)?;
    let identity = Identity { ledger: genesis_ledger_id(genesis), vote: *vote, transport: member.transport };
    if is_finished(data) {
        DataDirectory::inspect(data, &[identity])?;
        remove_mark(data).map_err(failed(data))?;
        return Ok(store_at(data)?.id);
    }
    let directory = Unfinished::open(data, certificate.header)?;
    let write = || {
        Reopened::open(data, identity.ledger)?.ok_or_else(|| damaged("the topic entries are not stored"))?;
        let store = state_store(data, identity.ledger)?;
        let proof = StateProof { header: header.clone(), certificate };
        begin_stores(&store, disk_in(data, "blocks")?, disk_in(data, "wal")?, proof)?;
        let tree = store.stored().map(|(state, _)| state.tree).unwrap_or_default();
        tree.leaves(&StateKey::RULES_VERSIONS, &[]).collect::<io::Result<_>>()
    };
    let Versions { ledger, application } = Versions::in_leaves(write().map_err(failed(data))?, &genesis.app);
    Ok(directory.finish(&member.name, &identity, &[(raise::LEDGER, ledger), (&genesis.app, application)])?)
}

/// Lets a replica's stores begin at the opening that `proof` certifies. `store` must hold its state
/// already, and `blocks` and `log` nothing but what an interrupted call has left.
///
/// # Errors
/// If a disk fails, or `store` holds another state.
pub fn begin_stores<D: Disk>(store: &StateStore, blocks: D, log: D, proof: StateProof) -> io::Result<()> {
    begin_stores_with(store, blocks, |ledger| SegmentedLog::open(log, ledger), proof)
}

/// Like [`begin_stores`], but `open_log` opens the log. Simulations need small segments.
///
/// # Errors
/// As [`begin_stores`].
pub fn begin_stores_with<D: Disk>(
    store: &StateStore,
    blocks: D,
    open_log: impl FnOnce(LedgerId) -> Result<(SegmentedLog<D>, RecoveredLog), LogError>,
    proof: StateProof,
) -> io::Result<()> {
    let (ledger, hash) = (proof.header.ledger, header_hash(&proof.header));
    let stored = store.stored().filter(|(state, _)| state.header_hash == hash);
    let (state, _) = stored.ok_or_else(|| damaged("the state of the opening is not stored"))?;
    store.commit(state, Some(proof.clone()), Seq::ZERO)?;
    let StateProof { header, certificate } = proof;
    let mut blocks = BlockStore::open(blocks, ledger)?;
    if blocks.tip() < header.height {
        blocks.restart_after(header, certificate.clone())?;
    }
    let checkpoint = CheckpointProof::Checkpoint(certificate);
    let anchor = Record::Anchor {
        epoch: Epoch::ZERO,
        view: View::ZERO,
        active: true,
        stable_checkpoint: checkpoint.clone(),
        local_checkpoint: checkpoint,
    };
    let written = open_log(ledger).and_then(|(mut log, found)| match found.records.as_slice() {
        [] | [Record::Anchor { .. }] => log.add_salt(&[anchor]),
        _ => Err(LogError::Disk(damaged("a node has voted with this log"))),
    });
    written.map_err(|error| if let LogError::Disk(error) = error { error } else { damaged(error) })
}

#[cfg(test)]
mod tests;
