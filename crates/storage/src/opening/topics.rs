//! Collects the old ledger's topic entries from the sources into `reopened.redb` (O7).

use super::proven::{Proofs, matches_header, read_proven};
use super::{Opening, Progress};
use crate::blocks::{StoredBlock, sets_among};
use crate::disk::{Disk, RealDisk, Suffixed};
use crate::index::stored_entries;
use crate::reopened::{Draft, NAME, OldEntry, Predecessor, Reopened};
use crate::state::folder::damaged;
use crate::state::is_damage;
use quorate_crypto::{Cache, Ed25519Verifier, genesis_ledger_id, header_hash, sha256, verify_one};
use quorate_ledger::State;
use quorate_types::{BlockCertificate, LedgerId, Operation, StateKey, TopicLeaf};
use std::io;
use std::path::{Path, PathBuf};

/// The topics of which the sources lack entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct IncompleteTopics {
    /// How many there are.
    pub count: u64,
    /// The first [`IncompleteTopics::MAX_LISTED`] of them, by name.
    pub listed: Vec<IncompleteTopic>,
    /// The damage in the sources' files of inherited entries, if a topic is incomplete.
    pub damage: Vec<String>,
}

impl IncompleteTopics {
    /// The most topics in [`IncompleteTopics::listed`].
    pub const MAX_LISTED: usize = 100;
}

/// A topic of which the sources lack entries.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IncompleteTopic {
    /// The name, as a client chose it.
    pub topic: Vec<u8>,
    /// How many entries the topic has at the end.
    pub length: u64,
    /// How many of them the sources hold.
    pub held: u64,
}

fn topics(state: &State) -> impl Iterator<Item = io::Result<(Vec<u8>, TopicLeaf)>> + use<> {
    let kind = StateKey::Topic(&[]).to_bytes();
    state.snapshot().tree.leaves(&kind, &[]).map(move |leaf| {
        let (mut key, leaf) = leaf?;
        Ok((key.split_off(kind.len()), TopicLeaf::from_bytes(&leaf).map_err(damaged)?))
    })
}

/// The data directory in `source`, which may be the directory of a node.
fn data_in(source: &Path) -> PathBuf {
    Some(source.join("data")).filter(|data| data.join("blocks").is_dir()).unwrap_or_else(|| source.to_owned())
}

/// A backup that has passed through other storage may have its block files beside its state.
fn blocks_in(data: &Path) -> PathBuf {
    Some(data.join("blocks")).filter(|blocks| blocks.is_dir()).unwrap_or_else(|| data.to_owned())
}

fn named(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Treats damage like absence, since another source may have the entries. Keeps the first in `damage`.
fn unless_damaged<T>(read: io::Result<T>, damage: &mut Option<io::Error>) -> io::Result<Option<T>> {
    match read {
        Err(error) if is_damage(&error) => {
            damage.get_or_insert(error);
            Ok(None)
        }
        read => read.map(Some),
    }
}

impl Opening<'_> {
    /// Writes the file into `folder`. Keeps the entries of the file that an earlier call has left
    /// there, since that call may have had other sources.
    pub(super) fn write_topics(
        &self,
        folder: &Path,
        progress: &mut impl FnMut(Progress),
    ) -> io::Result<IncompleteTopics> {
        let all = topics(self.state).map(|topic| Ok(topic?.1.length)).sum::<io::Result<u64>>()?;
        let new = genesis_ledger_id(self.genesis);
        let mut draft = Draft::begin(folder, new)?;
        let sources: Vec<PathBuf> = self.sources.iter().map(|source| data_in(source)).collect();
        let (mut inherited, mut damage) = (Vec::new(), Vec::new());
        for data in sources.iter().map(PathBuf::as_path).chain([folder]) {
            let mut found = None;
            if draft.flush()? < all && self.inherit(data, new, &mut draft, &mut found)? {
                inherited.push(data.join(NAME).display().to_string());
            }
            damage.extend(found.map(|error| named(data)(error).to_string()));
        }
        draft.flush()?;
        self.later.iter().try_for_each(|stored| self.add_entries(stored, &mut draft))?;
        for data in &sources {
            if draft.flush()? < all {
                self.add_blocks(&blocks_in(data), &mut draft, progress)?;
            }
        }
        let predecessor = Predecessor { ledger: self.end.ledger, end: self.end.height, opening: self.height };
        // The entries from blocks are proven, so only an inherited one can be wrong.
        let incomplete =
            draft.finish(predecessor, |file| survey(self.state, file, &inherited.join(" or "), progress))?;
        Ok(if incomplete.count > 0 { IncompleteTopics { damage, ..incomplete } } else { incomplete })
    }

    /// Adds the entries from the file that the old or the `new` ledger has in `data`. Returns whether
    /// there is one.
    fn inherit(
        &self,
        data: &Path,
        new: LedgerId,
        draft: &mut Draft,
        damage: &mut Option<io::Error>,
    ) -> io::Result<bool> {
        let opened = Reopened::open(data, self.end.ledger)
            .or_else(|error| Reopened::open(data, new).map_err(|_| error));
        let opened = unless_damaged(opened, damage).map_err(named(data))?;
        let Some(file) = opened.flatten() else { return Ok(false) };
        for topic in topics(self.state) {
            let (topic, leaf) = topic?;
            for entry in file.entries(&topic, 0..leaf.length) {
                if let Some((index, entry)) = unless_damaged(entry, damage).map_err(named(data))? {
                    draft.add(&topic, index, &entry)?;
                }
            }
        }
        Ok(true)
    }

    fn add_blocks(
        &self,
        folder: &Path,
        draft: &mut Draft,
        progress: &mut impl FnMut(Progress),
    ) -> io::Result<()> {
        let files = std::fs::read_dir(folder).map_err(named(folder))?.flatten();
        let files = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "blk"));
        let total = 2 * files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum::<u64>();
        let known =
            self.later.iter().map(|later| later.block.header.parent).chain([header_hash(self.end)]).collect();
        let proofs = Proofs { ledger: self.end.ledger, known, is_signed: &|found| self.is_signed(found) };
        let mut report =
            |done| progress(Progress { step: "collects topic entries", done, total: total.max(done) });
        let disk = RealDisk::open(folder)?;
        for suffix in sets_among(&disk.list()?).into_values().chain([String::new()]) {
            read_proven(&Suffixed(&disk, &suffix), &proofs, &mut report, |stored| {
                self.add_entries(stored, draft)
            })
            .map_err(named(folder))?;
        }
        Ok(())
    }

    /// Whether the members who decided its height have signed `certificate`.
    fn is_signed(&self, certificate: &BlockCertificate) -> bool {
        let (epoch, height) = (certificate.epoch, certificate.height);
        let Some(set) = self.state.member_set(epoch) else { return false };
        let Ok(members) = set.members(self.end.ledger, epoch) else { return false };
        let members = members.with_standby(self.old.standby);
        set.after < height
            && self.state.member_set(epoch.next()).is_none_or(|next| height <= next.after)
            && verify_one(&members, &Ed25519Verifier, &Cache::new(0), certificate.clone()).is_ok()
    }

    fn add_entries(&self, stored: &StoredBlock, draft: &mut Draft) -> io::Result<()> {
        let (height, mut found) = (stored.block.header.height, stored_entries(stored));
        found.retain(|found| !found.appended.is_empty());
        let Some(batch) = &stored.block.batch else { return Ok(()) };
        if found.is_empty() || height > self.end.height || !matches_header(stored) {
            return Ok(());
        }
        for found in found {
            let transaction = &batch.transactions[found.index as usize].transaction;
            let mut operations = transaction.operations().map(|all| all.0).unwrap_or_default();
            for (topic, index, operation) in found.appended {
                if let Some(Operation::Append { entry, .. }) = operations.get_mut(operation as usize) {
                    let (sender, entry) = (transaction.sender, std::mem::take(entry));
                    draft.add(&topic, index, &OldEntry { height, transaction: found.id, sender, entry })?;
                }
            }
        }
        Ok(())
    }
}

/// Compares `file` with the topics in `state`. Fails if a whole topic has another running hash, and
/// then blames `suspect`.
pub(super) fn survey(
    state: &State,
    file: &Reopened,
    suspect: &str,
    progress: &mut impl FnMut(Progress),
) -> io::Result<IncompleteTopics> {
    let (mut incomplete, mut done) = (IncompleteTopics::default(), 0);
    for topic in topics(state) {
        let ((topic, leaf), mut held) = (topic?, TopicLeaf::EMPTY);
        for entry in file.entries(&topic, 0..leaf.length) {
            let running_hash = sha256(&held.entry_bytes(&sha256(&entry?.1.entry)));
            (held, done) = (TopicLeaf { length: held.length + 1, running_hash }, done + 1);
            if done % 1_024 == 0 {
                progress(Progress { step: "checks topic entries", done, total: file.entry_count() });
            }
        }
        if held.length == leaf.length && held != leaf {
            let topic = topic.escape_ascii();
            return Err(damaged(format!("{suspect} has a wrong entry of the topic \"{topic}\"")));
        }
        if held.length < leaf.length {
            incomplete.count += 1;
            if incomplete.listed.len() < IncompleteTopics::MAX_LISTED {
                incomplete.listed.push(IncompleteTopic { topic, length: leaf.length, held: held.length });
            }
        }
    }
    Ok(incomplete)
}
