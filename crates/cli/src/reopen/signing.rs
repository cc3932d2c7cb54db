//! Gives a new member its data directory, and signs the opening in its name (O6).
//!
//! The order of the steps keeps a member from voting in two ledgers with one id. The state is stored
//! before the keys are tied to it, they are tied before they sign, and the genesis comes last.

use super::derive::{Ending, Successor};
use super::error::{Error, Result, Unfit};
use super::files::{self, at};
use super::inputs::{Old, Watcher};
use super::notes::{self, Note};
use super::plan_file::Plan;
use crate::names::word;
use quorate_crypto::{Ed25519Signer, Signer, header_hash};
use quorate_custody::SigningKey;
use quorate_node::{FileConfig, is_initialised};
use quorate_proof::genesis_file;
use quorate_storage::opening::{self, Opening, has_unfinished_opening};
use quorate_types::{GenesisMember, ReplicaId, Signature, text_file};
use std::fs::File;
use std::path::{Path, PathBuf};

/// The file beside a member's keys that holds the hash of the opening which they have signed.
pub(crate) const RECORD: &str = "OPENING";
pub(crate) const KEYS: [&str; 2] = ["vote.pem", "transport.pem"];

/// A member of the new ledger, on this machine.
pub(crate) struct NewNode {
    pub(crate) dir: PathBuf,
    pub(crate) config: FileConfig,
    pub(crate) member: GenesisMember,
    vote: SigningKey,
    /// Keeps a second command from signing another plan with these keys at the same time.
    _lock: File,
}

/// Fails if the keys have signed an opening, and their data directory does not hold it.
pub(crate) fn check_not_lost(config: &FileConfig) -> Result {
    let node = &config.node;
    if node.keys.join(RECORD).exists() && !is_initialised(&node.dir) && !has_unfinished_opening(&node.dir) {
        return Err(Error::Member(node.dir.clone(), Unfit::DirectoryLost));
    }
    Ok(())
}

/// Notes in each sealed source that the ledger of `plan` was opened from it. A later plan then warns
/// that this ledger may have taken writes, and opens above it. Returns warnings.
#[must_use]
pub(crate) fn name_successor(old: &Old, plan: &Plan) -> Vec<String> {
    if plan.choices.clone.is_some() {
        return Vec::new();
    }
    let note = Note { old: plan.end.ledger, new: plan.opening.ledger, height: plan.opening.height.get() };
    let mut warnings = Vec::from_iter(notes::keep(old, note));
    for place in old.places.iter().filter(|place| is_initialised(&place.data)) {
        // A copy may be read-only, which must not keep the new ledger from starting.
        if let Err(error) = quorate_storage::reopen::name_successor(&place.data, plan.opening.ledger) {
            warnings.push(format!("the seal does not name the new ledger: {error}"));
        }
    }
    warnings
}

impl NewNode {
    /// Reads the keys of the node in `dir`, and checks that they may sign `plan`. Changes nothing.
    pub(crate) fn open(
        (dir, config): (&Path, FileConfig),
        passphrase: Option<&str>,
        plan: &Plan,
        old: &Old,
    ) -> Result<Self> {
        let node = &config.node;
        let unfit = |how| Error::Member(node.keys.clone(), how);
        let vote = SigningKey::read_file(&node.keys.join(KEYS[0]), passphrase).map_err(Error::Key)?;
        let transport = Ed25519Signer::read_file(&node.keys.join(KEYS[1]), passphrase).map_err(Error::Key)?;
        let is_own = |member: &&GenesisMember| {
            (member.vote, member.transport) == (vote.public_key(), transport.public_key())
        };
        let member = plan.members.iter().find(is_own).cloned().ok_or_else(|| unfit(Unfit::KeysOfNoMember))?;
        [dir, &node.dir, &node.keys, &node.genesis]
            .into_iter()
            .try_for_each(|path| old.check_outside(path))?;
        let lock = at(&node.keys, File::open(node.keys.join(KEYS[0])))?;
        if matches!(lock.try_lock(), Err(std::fs::TryLockError::WouldBlock)) {
            return Err(unfit(Unfit::KeysInUse));
        }
        let record = node.keys.join(RECORD);
        if record.exists() {
            let signed = text_file::read(&record, text_file::MAX_BYTES);
            if signed.map_err(|error| Error::Text(record, error))?.trim() != plan.opening.header.to_string() {
                return Err(unfit(Unfit::KeysOfOtherPlan));
            }
            check_not_lost(&config)?;
        } else if is_initialised(&node.dir) {
            return Err(Error::Member(node.dir.clone(), Unfit::DirectoryTaken));
        }
        Ok(Self { dir: dir.to_owned(), config, member, vote, _lock: lock })
    }

    /// Stores the opening's state, and adds this member's CHECKPOINT to `plan`. If `earlier` has signed
    /// on this machine, its topic entries spare reading all blocks again.
    pub(crate) fn sign(
        &self,
        watcher: &impl Watcher,
        ending: &Ending<'_>,
        successor: &Successor,
        plan: &mut Plan,
        earlier: Option<&Self>,
    ) -> Result {
        let (node, member) = (&self.config.node, &self.member);
        // A finished directory may be in use, or may have replaced a lost one.
        if !is_initialised(&node.dir) {
            let stored = watcher.step(&format!("writing the directory of {}", word(&member.name)), |tell| {
                ending.with_opening(successor, |opening| {
                    let earlier = earlier.map(|earlier| &earlier.config.node.dir);
                    let sources: Vec<_> = opening.sources.iter().chain(earlier).cloned().collect();
                    Opening { sources: &sources, ..opening }.store(&node.dir, tell)
                })
            });
            stored.map_err(Error::Store)?;
        }
        if !node.keys.join(RECORD).exists() {
            files::write(&node.keys.join(RECORD), &format!("{}\n", header_hash(&successor.header)))?;
        }
        // The standby of a pair signs no statement (P3).
        let members = successor.trust.members();
        if members.by_vote_key(&member.vote).is_some_and(|id| members.counts(id)) {
            let signature = self.vote.sign(&successor.checkpoint_bytes()).map_err(Error::Sign)?;
            plan.signatures.insert(member.name.clone(), signature);
        }
        Ok(())
    }

    /// Lets the node start. `signers` must be a quorum.
    pub(crate) fn finish(&self, successor: &Successor, signers: &[(ReplicaId, Signature)]) -> Result {
        let (node, genesis) = (&self.config.node, successor.trust.genesis());
        opening::finish(&node.dir, genesis, &self.member.vote, &successor.header, signers)
            .map_err(Error::Store)?;
        // The addresses in an existing file may have been corrected since.
        if !node.genesis.exists() {
            files::write(&node.genesis, &genesis_file::print(genesis))?;
        }
        Ok(())
    }
}
