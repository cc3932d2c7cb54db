//! Lets a client watch keys and receive their changes as a stream.

use super::block::{Change, VerifiedBlock};
use super::following::Followers;
use super::resume::{ExpiryGap, Resumed, resume};
use crate::error::ClientError;
use futures_util::StreamExt;
use futures_util::stream::{BoxStream, unfold};
use quorate_types::PublicKey;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::task::JoinHandle;

/// An ordered stream of key changes, without repetitions. [`crate::Kv::watch`] opens one. It has every
/// write and deletion, and every expiry outside of [`Changes::expiry_gap`].
#[derive(Debug)]
pub struct Changes {
    followers: Arc<Followers>,
    /// The height of the first block whose changes the caller wants.
    from: u64,
    prefix: Vec<u8>,
    look_back: Option<u64>,
    /// `None` until the watch has begun.
    following: Option<Resumed>,
    /// The task that computes the value of `following`.
    beginning: Option<JoinHandle<Result<Resumed, ClientError>>>,
    found: VecDeque<(u64, Change, Option<PublicKey>)>,
    /// See [`Changes::sender`].
    sender: Option<PublicKey>,
}

/// What one block has done to the watched keys. See [`Changes::next_block`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BlockChanges {
    /// The height of the block.
    pub height: u64,
    /// The changes in order, each with the sender of its transaction. An expiry has none.
    pub changes: Vec<(Change, Option<PublicKey>)>,
}

impl Changes {
    pub(crate) fn new(followers: Arc<Followers>, prefix: Vec<u8>, from: u64) -> Self {
        let (from, found) = (from.max(1), VecDeque::new());
        Self {
            followers,
            from,
            prefix,
            look_back: None,
            following: None,
            beginning: None,
            found,
            sender: None,
        }
    }

    /// Sets how many blocks before its first the watch reads to close an [`ExpiryGap`], however long that takes.
    #[must_use]
    pub fn look_back(mut self, blocks: u64) -> Self {
        self.look_back = Some(blocks);
        self
    }

    /// Waits for the next change, and returns it with the height of its block. To continue after a
    /// restart, begin a new watch at that height. The new watch repeats all changes of that block.
    ///
    /// # Errors
    /// Fails in the same cases as [`crate::Blocks::next`].
    pub async fn next(&mut self) -> Result<(u64, Change), ClientError> {
        loop {
            if let Some((height, change, sender)) = self.found.pop_front() {
                self.sender = sender;
                return Ok((height, change));
            }
            let BlockChanges { height, changes } = self.next_block().await?;
            self.found.extend(changes.into_iter().map(|(change, sender)| (height, change, sender)));
        }
    }

    /// Waits for the next block, even if it changes no watched key. If [`Changes::next`] has begun a
    /// block, returns the rest of that one. Like that method, this one is cancel safe.
    ///
    /// # Errors
    /// Fails in the same cases as [`Changes::next`].
    pub async fn next_block(&mut self) -> Result<BlockChanges, ClientError> {
        if let Some(&(height, ..)) = self.found.front() {
            let changes = self.found.drain(..).map(|(_, change, sender)| (change, sender)).collect();
            return Ok(BlockChanges { height, changes });
        }
        let (block, changes) = self.next_whole_block().await?;
        let changes = changes.into_iter().map(|change| {
            let made_by = block.transactions.get(change.index as usize);
            (change, made_by.map(|(_, signed, _)| signed.transaction.sender))
        });
        Ok(BlockChanges { height: block.header.height.get(), changes: changes.collect() })
    }

    /// Like [`Changes::next_block`], but returns the block itself too. It skips the rest of a block that
    /// [`Changes::next`] has begun.
    ///
    /// # Errors
    /// Fails in the same cases as [`Changes::next`].
    pub async fn next_whole_block(&mut self) -> Result<(Arc<VerifiedBlock>, Vec<Change>), ClientError> {
        self.found.clear();
        let Resumed { blocks, expiries, .. } = self.following().await?;
        let block = blocks.next_shared().await?;
        let changes = expiries.changes(&block);
        Ok((block, changes))
    }

    /// Tells which expiries the watch may miss; `None` if it reports all. The answer does not change,
    /// so ask once, before the first [`Changes::next`]. Like that method, this one is cancel safe,
    /// and waits until the ledger has the block before the watch's first.
    ///
    /// If there is a gap, read the keys again with [`crate::Kv::list`], and treat those that are
    /// gone as expired.
    ///
    /// # Errors
    /// Fails in the same cases as [`Changes::next`].
    pub async fn expiry_gap(&mut self) -> Result<Option<ExpiryGap>, ClientError> {
        Ok(self.following().await?.gap.clone())
    }

    async fn following(&mut self) -> Result<&mut Resumed, ClientError> {
        match &mut self.following {
            Some(following) => Ok(following),
            none => {
                // A separate task does not lose its work if the caller cancels this call. The next
                // call picks up the task's result.
                let (followers, prefix, from) = (&self.followers, &self.prefix, self.from);
                let start = || tokio::spawn(resume(followers.clone(), prefix.clone(), from, self.look_back));
                let begun = self.beginning.get_or_insert_with(start).await;
                self.beginning = None;
                let begun = begun.map_err(|_| ClientError::Closed)??;
                if let Some(gap) = &begun.gap {
                    tracing::warn!("{gap}");
                }
                Ok(none.insert(begun))
            }
        }
    }

    /// Tells who made the latest change that [`Changes::next`] returned: the sender of the
    /// transaction. Returns `None` if the change was the expiry of a key.
    pub fn sender(&self) -> Option<PublicKey> {
        self.sender
    }

    /// Converts `self` into a [`crate::Stream`], as [`crate::Blocks::into_stream`] does.
    pub fn into_stream(self) -> BoxStream<'static, Result<(u64, Change), ClientError>> {
        unfold(self, |mut changes| async move { Some((changes.next().await, changes)) }).boxed()
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        // The task may be waiting for a block in the far future.
        if let Some(beginning) = &self.beginning {
            beginning.abort();
        }
    }
}
