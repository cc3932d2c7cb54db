//! Lets a client watch keys and receive their changes as a stream.

use super::block::Change;
use super::watch::{BlockRows, Watch};
use crate::error::ClientError;
use futures_util::StreamExt;
use futures_util::stream::{BoxStream, unfold};
use quorate_types::PublicKey;
use std::collections::VecDeque;

/// An ordered stream of every write, deletion and expiry of some keys, without repetitions. [`crate::Kv::watch`] and
/// [`crate::Contract::watch_keys`] open one.
#[derive(Debug)]
pub struct Changes {
    watch: Watch,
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

/// The watch must select only the writes and expiries of keys.
impl From<Watch> for Changes {
    fn from(watch: Watch) -> Self {
        Self { watch, found: VecDeque::new(), sender: None }
    }
}

impl Changes {
    /// See [`Watch::proven`]. The stream then has **no expiries**.
    #[must_use]
    pub fn proven(self) -> Self {
        Self { watch: self.watch.proven(), ..self }
    }

    /// Waits for the next change, and returns it with the height of its block. To continue after a
    /// restart, begin a new watch at that height. The new watch repeats all changes of that block.
    ///
    /// # Errors
    /// Fails in the same cases as [`Watch::next`].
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

    /// Like [`Watch::next`], which also returns some blocks without changes. If [`Changes::next`] has begun a block,
    /// returns the rest of that one. Both methods are cancel safe.
    ///
    /// # Errors
    /// Fails in the same cases as [`Watch::next`].
    pub async fn next_block(&mut self) -> Result<BlockChanges, ClientError> {
        if let Some(&(height, ..)) = self.found.front() {
            let changes = self.found.drain(..).map(|(_, change, sender)| (change, sender)).collect();
            return Ok(BlockChanges { height, changes });
        }
        let BlockRows { height, rows } = self.watch.next().await?;
        let changes = rows.into_iter().map(|row| (row.by.map(|by| by.sender), row));
        Ok(BlockChanges { height, changes: changes.map(|(sender, row)| (row.into(), sender)).collect() })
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
