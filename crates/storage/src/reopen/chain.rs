//! The headers and certificates of all sources, and which blocks they prove together (M8). A block
//! from one source may be proven by a certificate from another.

use super::epochs::Epochs;
use super::error::ReopenError;
use super::source::Flaws;
use crate::blocks::{KeptBlocks, Survey};
use crate::disk::Unchanged;
use quorate_crypto::{HashedBatch, header_hash, null_batch_digest};
use quorate_types::{Block, BlockCertificate, CertifiedBlock, Digest, Header, Seq};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// What a source holds at one height. It is not verified.
pub(super) struct Held {
    /// The index of the source.
    pub(super) at: usize,
    pub(super) hash: Digest,
    pub(super) header: Header,
    /// The batch that the header names, if the source has it. The inner `None` is the null batch.
    pub(super) batch: Option<Option<Arc<HashedBatch>>>,
    /// Whether the block is in block files that the source's archive serves, with its results.
    pub(super) is_stored: bool,
}

pub(super) struct Chain<'a> {
    pub(super) epochs: Epochs<'a>,
    flaws: &'a Flaws<'a>,
    /// The block files of each source.
    pub(super) surveys: Vec<Option<Survey<Unchanged>>>,
    /// The blocks that sources have set aside (D9), with the index of their source.
    pub(super) kept: BTreeMap<usize, KeptBlocks<Unchanged>>,
    /// For each source, the runs among those blocks that its node takes back.
    usable: BTreeMap<usize, Vec<RangeInclusive<Seq>>>,
    /// The headers and certificates outside the block files, with the index of their source.
    headers: BTreeMap<Seq, Vec<(usize, Header)>>,
    fetched: BTreeMap<Seq, Vec<(usize, Block)>>,
    certificates: BTreeMap<Seq, Vec<(usize, BlockCertificate)>>,
    /// The height of the highest certificate, valid or not.
    highest: Seq,
    /// The blocks that the last proof has passed on its way to a certificate.
    linked: BTreeSet<(Seq, Digest)>,
}

impl<'a> Chain<'a> {
    pub(super) fn new(
        epochs: Epochs<'a>,
        flaws: &'a Flaws<'a>,
        surveys: Vec<Option<Survey<Unchanged>>>,
    ) -> Result<Self, ReopenError> {
        let (kept, usable, headers, fetched, certificates, linked) = Default::default();
        let mut chain = Self {
            epochs,
            flaws,
            surveys,
            kept,
            usable,
            headers,
            fetched,
            certificates,
            highest: Seq::ZERO,
            linked,
        };
        for (at, handover) in std::mem::take(&mut chain.epochs.handovers) {
            chain.add_proof(at, handover.header, handover.certificate);
        }
        for at in 0..chain.surveys.len() {
            chain.highest = chain.highest.max(chain.certified_below(at, Seq::MAX)?.unwrap_or(Seq::ZERO));
            if let Some(base) = chain.surveys[at].as_ref().and_then(|survey| survey.base.clone()) {
                chain.add_proof(at, base.header, base.certificate);
            }
        }
        Ok(chain)
    }

    pub(super) fn add_kept(
        &mut self,
        at: usize,
        kept: KeptBlocks<Unchanged>,
        usable: Vec<RangeInclusive<Seq>>,
    ) {
        self.usable.insert(at, usable);
        self.highest = self.highest.max(kept.extent().map_or(Seq::ZERO, |(_, last)| last));
        self.kept.insert(at, kept);
    }

    pub(super) fn add_proof(&mut self, at: usize, header: Header, certificate: BlockCertificate) {
        self.headers.entry(header.height).or_default().push((at, header));
        self.add_certificate(at, certificate);
    }

    pub(super) fn add_certificate(&mut self, at: usize, certificate: BlockCertificate) {
        self.highest = self.highest.max(certificate.height);
        self.certificates.entry(certificate.height).or_default().push((at, certificate));
    }

    pub(super) fn add_fetched(&mut self, at: usize, CertifiedBlock { block, links, .. }: &CertifiedBlock) {
        self.fetched.entry(block.header.height).or_default().push((at, block.clone()));
        for link in links {
            let known = self.headers.entry(link.height).or_default();
            if !known.iter().any(|(other, header)| (*other, header) == (at, link)) {
                known.push((at, link.clone()));
            }
        }
    }

    /// The height of the highest certificate below `limit` in the source `at`, valid or not.
    pub(super) fn certified_below(&self, at: usize, limit: Seq) -> Result<Option<Seq>, ReopenError> {
        let stored = self.surveys[at].as_ref().map(|survey| survey.certified_below(limit)).transpose();
        let stored = self.flaws.unless_damaged(at, "the blocks", stored)?.flatten().flatten();
        let other = self.certificates.range(..limit).rfind(|(_, all)| all.iter().any(|(of, _)| *of == at));
        Ok(stored.max(other.map(|(height, _)| *height)))
    }

    /// The lowest block from which the source `at` stores every block up to `height`. It is above `height` if the
    /// source lacks that block.
    pub(super) fn stored_from(&self, at: usize, height: Seq) -> Seq {
        let runs = self.surveys[at]
            .iter()
            .flat_map(|survey| &survey.runs)
            .chain(self.usable.get(&at).into_iter().flatten());
        let mut from = height.next();
        while let Some(run) = runs.clone().find(|run| *run.start() < from && from <= run.end().next()) {
            from = *run.start();
        }
        from
    }

    /// The headers of all sources at `height`, those from block files first.
    pub(super) fn held(&self, height: Seq) -> Result<Vec<Held>, ReopenError> {
        let mut held = Vec::new();
        let mut add = |at, header: Header, batch, is_stored| {
            held.push(Held { at, hash: header_hash(&header), header, batch, is_stored });
        };
        let hashed = |block: &Block| block.batch.clone().map(|batch| Arc::new(HashedBatch::new(batch)));
        for (at, survey) in self.surveys.iter().enumerate() {
            let Some(survey) =
                survey.as_ref().filter(|survey| survey.runs.iter().any(|run| run.contains(&height)))
            else {
                continue;
            };
            match self.flaws.unless_damaged(at, "the blocks", survey.block(height))?.flatten() {
                Some(stored) => add(at, stored.block.header.clone(), Some(hashed(&stored.block)), true),
                None => self.flaws.note(at, format!("block {height} does not match its header")),
            }
        }
        for (at, kept) in &self.kept {
            if let Some(stored) = self.flaws.unless_damaged(*at, "the blocks", kept.block(height))?.flatten()
            {
                let is_usable = self.usable[at].iter().any(|run| run.contains(&height));
                add(*at, stored.block.header.clone(), Some(hashed(&stored.block)), is_usable);
            }
        }
        for (at, block) in self.fetched.get(&height).into_iter().flatten() {
            let batch = hashed(block);
            let digest = batch.as_ref().map_or_else(null_batch_digest, |batch| batch.digest());
            add(*at, block.header.clone(), (digest == block.header.batch_digest).then_some(batch), false);
        }
        for (at, header) in self.headers.get(&height).into_iter().flatten() {
            add(*at, header.clone(), None, false);
        }
        Ok(held)
    }

    /// The header hashes at `height` that have a valid certificate of their own.
    fn signed(&self, height: Seq) -> Result<BTreeSet<Digest>, ReopenError> {
        let mut all = self.certificates.get(&height).cloned().unwrap_or_default();
        for (at, survey) in self.surveys.iter().enumerate() {
            let stored = survey.as_ref().map(|survey| survey.certificate(height)).transpose();
            let stored = self.flaws.unless_damaged(at, "the blocks", stored)?.flatten().flatten();
            all.extend(stored.map(|certificate| (at, certificate)));
        }
        for (at, kept) in &self.kept {
            let found = self.flaws.unless_damaged(*at, "the blocks", kept.certificate(height))?.flatten();
            all.extend(found.map(|certificate| (*at, certificate)));
        }
        let mut signed = BTreeSet::new();
        for (at, certificate) in all {
            if signed.contains(&certificate.header) || self.epochs.get(certificate.epoch).is_none() {
                continue;
            }
            if self.epochs.is_valid(&certificate) {
                signed.insert(certificate.header);
            } else {
                self.flaws.note(at, format!("the certificate of block {height} does not verify"));
            }
        }
        Ok(signed)
    }

    /// Whether a chain of headers leads from the header `hash` at `height` to a valid certificate
    /// of a later block.
    fn is_linked(&mut self, height: Seq, hash: Digest) -> Result<bool, ReopenError> {
        if self.linked.contains(&(height, hash)) {
            return Ok(true);
        }
        // For each height from `height` on: the descendants of the header, with their parents.
        let mut levels = vec![BTreeMap::from([(hash, hash)])];
        let mut top = height;
        while top < self.highest {
            top = top.next();
            let below = &levels[levels.len() - 1];
            let children = self.held(top)?.into_iter().filter(|held| below.contains_key(&held.header.parent));
            let level: BTreeMap<Digest, Digest> =
                children.map(|held| (held.hash, held.header.parent)).collect();
            if level.is_empty() {
                break;
            }
            let certified = self.signed(top)?.into_iter().find(|signed| level.contains_key(signed));
            levels.push(level);
            if let Some(mut hash) = certified {
                self.linked.clear();
                for level in levels.iter().rev() {
                    self.linked.insert((top, hash));
                    (top, hash) = (top.previous(), level[&hash]);
                }
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The header hashes at `height` that a certificate proves. `held` is [`Chain::held`].
    fn all_proven(&mut self, height: Seq, held: &[Held]) -> Result<BTreeSet<Digest>, ReopenError> {
        let mut proven = self.signed(height)?;
        for hash in held.iter().map(|held| held.hash).collect::<BTreeSet<_>>() {
            if !proven.contains(&hash) && self.is_linked(height, hash)? {
                proven.insert(hash);
            }
        }
        Ok(proven)
    }

    /// The hash of the certified header at `height`, if the sources prove one.
    ///
    /// # Errors
    /// If they prove two.
    pub(super) fn proven(&mut self, height: Seq, held: &[Held]) -> Result<Option<Digest>, ReopenError> {
        let mut proven = self.all_proven(height, held)?;
        if proven.len() < 2 {
            return Ok(proven.pop_first());
        }
        // Name the first block at which the chains differ, as far as the sources reach back.
        let mut height = height;
        loop {
            let held = self.held(height)?;
            proven = held
                .iter()
                .filter(|held| proven.contains(&held.hash))
                .map(|held| held.header.parent)
                .collect();
            if proven.len() < 2 || height == Seq::ZERO {
                return Err(ReopenError::TwoChains { height });
            }
            height = height.previous();
        }
    }
}
