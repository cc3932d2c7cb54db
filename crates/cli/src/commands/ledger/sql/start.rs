//! Starts a follower: it continues its copy, or begins one with the genesis or the last checkpoint.

use super::failures::Stop;
use crate::escape::quoted;
use crate::output::Output;
use crate::progress::Steps;
use quorate_client::{Client, ClientError, Guarantee, VerifiedBlock};
use quorate_sql::{Base, BaseState, Block, Follower, LedgerCopy};
use quorate_types::{BlockCertificate, Header};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;

/// How long to wait for gateways that have failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Gateways replace the state of a checkpoint with the next, which ends a download.
const DOWNLOADS: usize = 3;
/// How many verified blocks wait for the follower.
const WAITING_BLOCKS: usize = 8;

/// Where a new copy may begin.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    Genesis,
    /// With the last checkpoint if the gateways have removed block 1.
    Earliest,
    Checkpoint,
}

/// A follower's calls block, so it runs outside the runtime of its client.
pub(super) struct Source<'a> {
    pub(super) runtime: &'a Runtime,
    pub(super) client: &'a Client,
    pub(super) output: Output,
}

impl Source<'_> {
    /// The caller must hold the lock of `copy`.
    pub(super) fn follower(&self, mut copy: LedgerCopy, start: Start) -> Result<Follower, Stop> {
        let mut steps = Steps::new(self.output);
        if copy.head()?.is_some() {
            return Ok(Follower::resume(copy, &self.client.trust(), &mut |done, all| {
                steps.at("proving", "leaves", done, all)
            })?);
        }
        // A copy never gets what it has skipped. A block that is on its way is an error here, which a follower outlasts.
        let has_all_blocks = start != Start::Checkpoint
            && match self.runtime.block_on(self.client.block(1)) {
                Err(error) if error.is_pruned() && start == Start::Genesis => return Err(Stop::Late(error)),
                Err(error) if error.is_pruned() => false,
                Ok(_) | Err(ClientError::NotFound(_)) => true,
                Err(error) => return Err(error.into()),
            };
        if has_all_blocks {
            return Ok(Base::genesis(copy, &self.client.trust())?.finish()?);
        }
        let mut tries = 1;
        let (state, block) = loop {
            match self.runtime.block_on(self.checkpoint(&mut steps)) {
                Err(Stop::Ledger(ClientError::NotFound(_) | ClientError::Pruned(_))) if tries < DOWNLOADS => {
                    tries += 1
                }
                // A young ledger has no checkpoint.
                Err(Stop::Ledger(ClientError::NotFound(_) | ClientError::Pruned(_)))
                    if start == Start::Checkpoint =>
                {
                    return self.follower(copy, Start::Earliest);
                }
                done => break done?,
            }
        };
        let height = block.0.height;
        let mut base = Base::checkpoint(copy, &self.client.trust(), state, block, &mut |done, all| {
            steps.at("writing", "leaves", done, all)
        })?;
        drop(steps);
        self.output
            .note(format!("the copy begins with the state after block {height}, and has no earlier history"));
        for topic in base.topics() {
            let (topic, length) = topic?;
            if !self.add_entries(&mut base, &topic, length)? {
                self.output.note(format!(
                    "no gateway has all of the topic {}, so the copy lacks its first {length} entries",
                    quoted(&topic)
                ));
            }
        }
        Ok(base.finish()?)
    }

    async fn checkpoint(&self, steps: &mut Steps) -> Result<(BaseState, (Header, BlockCertificate)), Stop> {
        let (mut download, mut state) = (self.client.download_checkpoint().await?, BaseState::default());
        while let Some(leaves) = download.next().await? {
            // The leaves come in the order of their hashes.
            let place = leaves.last().map_or(0, |(key, _)| quorate_crypto::sparse::key_hash(key).0[0]);
            steps.at("fetching", "parts", place.into(), 256);
            state.add(leaves)?;
        }
        Ok((state, (download.header().clone(), download.certificate().clone())))
    }

    /// Returns `false`, and adds nothing, if the gateways have removed some of the first `length` entries.
    fn add_entries(&self, base: &mut Base, topic: &[u8], length: u64) -> Result<bool, Stop> {
        let of = self.client.topic(topic).without_authors();
        // This reads the whole topic once, to prove it by its hash.
        let mut pages = match self.runtime.block_on(of.proven_pages(0, Guarantee::Proven)) {
            Err(error) if error.is_pruned() => return Ok(false),
            pages => pages?,
        };
        let mut next = 0;
        while next < length {
            let behind = || ClientError::Unreachable("a gateway is behind the checkpoint".into());
            let page = self.runtime.block_on(pages.next())?.ok_or_else(behind)?;
            for entry in page.into_iter().take_while(|entry| entry.index < length) {
                base.add_entry(topic, entry.index, entry.entry)?;
                next = entry.index + 1;
            }
        }
        Ok(true)
    }

    /// Fetches the blocks that `follower` lacks, while it works. After an error, the same block is tried again.
    pub(super) fn blocks(&self, follower: &Follower) -> mpsc::Receiver<Result<Block, ClientError>> {
        let (sender, receiver) = mpsc::channel(WAITING_BLOCKS);
        let mut blocks = self.client.blocks(follower.height().next().get());
        let block = |VerifiedBlock { header, certificate, transactions, .. }| Block {
            header,
            certificate: certificate.map(|(certificate, _)| certificate),
            transactions,
        };
        self.runtime.spawn(async move {
            loop {
                let next = tokio::select! {
                    next = blocks.next() => next.map(block),
                    () = sender.closed() => return,
                };
                let has_failed = next.is_err();
                if sender.send(next).await.is_ok() && has_failed {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        });
        receiver
    }
}
