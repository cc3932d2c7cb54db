//! Begins a copy with the state of the genesis or of a checkpoint, in one transaction of the database.

use crate::batch::Batch;
use crate::copy::{Head, LedgerCopy};
use crate::db::Access;
use crate::error::{Error, Result, wrong};
use crate::follower::Follower;
use crate::layout::{HEAD, LEAVES};
use crate::rows::{self, Entry, Record};
use crate::scratch::Scratch;
use quorate_crypto::sparse::key_hash;
use quorate_ledger::tree::{Leaf, Tree, TreeBuilder};
use quorate_ledger::{Machine, applications, genesis_header};
use quorate_proof::TrustRoot;
use quorate_types::{BlockCertificate, Genesis, Header, StateKey, TopicLeaf};
use std::io;
use std::sync::Arc;

/// The state of a checkpoint, while it arrives.
pub struct BaseState {
    scratch: Arc<Scratch>,
    builder: TreeBuilder,
}

impl Default for BaseState {
    fn default() -> Self {
        let (scratch, empty) = Scratch::new();
        Self { scratch, builder: TreeBuilder::beside(&empty) }
    }
}

impl BaseState {
    /// Adds some leaves.
    ///
    /// # Errors
    /// If a temporary file cannot be written.
    pub fn add(&mut self, leaves: Vec<Leaf>) -> Result {
        Ok(self.builder.add(leaves)?)
    }
}

/// A new copy that nobody sees yet. A state has only the hashes of topics, so the caller adds their entries.
pub struct Base {
    copy: LedgerCopy,
    genesis: Genesis,
    state: (Arc<Scratch>, Tree),
    header: Header,
    batch: Batch,
}

impl Base {
    /// Begins an empty `copy` before block 1.
    ///
    /// # Errors
    /// If the database fails, or this program lacks the ledger's application.
    pub fn genesis(copy: LedgerCopy, trust: &TrustRoot) -> Result<Self> {
        let (scratch, empty) = Scratch::new();
        let tree = Machine::genesis_in(trust.genesis(), applications(), &empty)?.state().snapshot().tree;
        Self::new(
            copy,
            trust,
            (scratch, tree.saved()?),
            (genesis_header(trust.genesis())?, None),
            &mut |_, _| {},
        )
    }

    /// Begins an empty `copy` after the verified block `header`. `trust` must know its epoch. `progress`
    /// gets the number of leaves that were written, and of all.
    ///
    /// # Errors
    /// If the database fails, or `state` is not that of `header`.
    pub fn checkpoint(
        copy: LedgerCopy,
        trust: &TrustRoot,
        state: BaseState,
        (header, certificate): (Header, BlockCertificate),
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<Self> {
        let tree = state.builder.finish()?;
        if tree.root() != header.state_root {
            return Err(wrong(LEAVES.name, "the downloaded state is not that of its block"));
        }
        Self::new(copy, trust, (state.scratch, tree), (header, Some(certificate)), progress)
    }

    fn new(
        mut copy: LedgerCopy,
        trust: &TrustRoot,
        state: (Arc<Scratch>, Tree),
        (header, certificate): (Header, Option<BlockCertificate>),
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<Self> {
        let (db, tree, mut batch) = (&mut *copy.db, &state.1, Batch::default());
        db.begin(Access::Write)?;
        if !db.is_empty()? {
            return Err(Error::Overtaken);
        }
        db.create()?;
        db.insert(&HEAD, &[Head::first_row(&header, &trust.handovers_to(header.epoch))])?;
        if certificate.is_some() {
            batch.block(&header, certificate.as_ref(), &[]);
        }
        batch.names = rows::all_names(tree, trust.genesis())?;
        for (done, leaf) in (1..).zip(tree.leaves(&[], &[])) {
            let (key, value) = leaf?;
            let hash = key_hash(&key);
            if let Some(record) = Record::of(&key, &value, |part| tree.get(part))? {
                batch.record(hash, &record, (header.height.get(), None));
            }
            batch.leaf(hash, Some((key, value.into())));
            if batch.is_full() {
                batch.write(db)?;
                progress(done, tree.key_count());
            }
        }
        Ok(Self { copy, genesis: trust.genesis().clone(), state, header, batch })
    }

    /// The topics, each with the number of its entries.
    pub fn topics(&self) -> impl Iterator<Item = Result<(Vec<u8>, u64)>> + use<> {
        topics(&self.state.1).map(|topic| Ok(topic.map(|(name, leaf)| (name, leaf.length))?))
    }

    /// Adds a proven entry. The caller must add all entries of a topic in their order, or none.
    ///
    /// # Errors
    /// If the database fails.
    pub fn add_entry(&mut self, topic: &[u8], number: u64, value: Vec<u8>) -> Result {
        self.batch.entry(&Entry { topic: topic.to_vec(), number, value }, None);
        if self.batch.is_full() { self.batch.write(&mut *self.copy.db) } else { Ok(()) }
    }

    /// Commits the copy.
    ///
    /// # Errors
    /// If the database fails, or this program cannot execute the blocks that follow.
    pub fn finish(mut self) -> Result<Follower> {
        self.batch.write(&mut *self.copy.db)?;
        self.copy.db.run("commit")?;
        Follower::at(self.copy, &self.genesis, self.state, self.header, self.batch)
    }
}

/// The topics of a state.
pub(crate) fn topics(tree: &Tree) -> impl Iterator<Item = io::Result<(Vec<u8>, TopicLeaf)>> + use<> {
    let kind = StateKey::Topic(&[]).to_bytes();
    tree.leaves(&kind, &[]).map(move |leaf| {
        let (key, value) = leaf?;
        Ok((key[kind.len()..].to_vec(), TopicLeaf::from_bytes(&value).map_err(io::Error::other)?))
    })
}
