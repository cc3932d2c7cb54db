//! Lets a client watch keys and receive their changes as a stream.

use super::block::Change;
use super::blocks::Blocks;
use super::expiries::Expiries;
use super::lists::read_expiring;
use crate::error::ClientError;
use crate::gateways::Pool;
use futures_util::StreamExt;
use futures_util::stream::{BoxStream, unfold};
use quorate_types::PublicKey;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// How many blocks before its start height a watch reads, to learn when keys expire. A watch that
/// starts at a past height must report every key that has expired since that height. Such a key is
/// gone from the current state, so only the block that set its expiry time still shows that time.
/// That block may lie before the start height.
const EARLIER_BLOCKS: u64 = 256;
/// How long the client waits to learn which keys will expire. The limit keeps a gateway from
/// holding up the watch.
const EXPIRING_TIMEOUT: Duration = Duration::from_secs(2);

/// An ordered stream of key changes, without gaps or repetitions. [`crate::Kv::watch`] opens one.
#[derive(Debug)]
pub struct Changes {
    pool: Arc<Pool>,
    /// The height of the first block whose changes the caller wants.
    from: u64,
    prefix: Vec<u8>,
    /// The stream of blocks, and the expiry times of the watched keys. `None` until the first call
    /// of [`Changes::next`].
    following: Option<(Blocks, Expiries)>,
    /// The task that computes the value of `following`.
    beginning: Option<JoinHandle<(Blocks, Expiries)>>,
    found: VecDeque<(u64, Change, Option<PublicKey>)>,
    /// See [`Changes::sender`].
    sender: Option<PublicKey>,
}

impl Changes {
    pub(crate) fn new(pool: Arc<Pool>, prefix: Vec<u8>, from: u64) -> Self {
        let (from, found) = (from.max(1), VecDeque::new());
        Self { pool, from, prefix, following: None, beginning: None, found, sender: None }
    }

    /// Waits for the next change, and returns it with the height of its block. To continue after a
    /// restart, begin a new watch at that height. The new watch repeats all changes of that block.
    ///
    /// # Errors
    /// Fails in the same cases as [`Blocks::next`].
    pub async fn next(&mut self) -> Result<(u64, Change), ClientError> {
        loop {
            if let Some((height, change, sender)) = self.found.pop_front() {
                self.sender = sender;
                return Ok((height, change));
            }
            let (blocks, expiries) = match &mut self.following {
                Some(following) => following,
                none => {
                    // Run `begin` as a separate task, so that its work is not lost if the caller
                    // cancels this call. The following call of `next` then picks up the task's
                    // result.
                    let (pool, prefix, from) = (&self.pool, &self.prefix, self.from);
                    let start = || tokio::spawn(begin(pool.clone(), prefix.clone(), from));
                    let begun = self.beginning.get_or_insert_with(start).await;
                    self.beginning = None;
                    none.insert(begun.map_err(|_| ClientError::Closed)?)
                }
            };
            let block = match blocks.next().await {
                Ok(block) => block,
                Err(ClientError::NotFound(_) | ClientError::Unreachable(_))
                    if blocks.height() < self.from =>
                {
                    // No reachable gateway has the blocks before `from`. The watch uses those
                    // blocks only to find expiring keys, so it can skip them and start at `from`.
                    *blocks = Blocks::new(self.pool.clone(), self.from);
                    continue;
                }
                Err(error) => return Err(error),
            };
            let height = block.header.height.get();
            let changes = expiries.changes(&block);
            if height >= self.from {
                self.found.extend(changes.into_iter().map(|change| {
                    let made_by = block.transactions.get(change.index as usize);
                    (height, change, made_by.map(|(_, signed, _)| signed.transaction.sender))
                }));
            }
        }
    }

    /// Tells who made the latest change that [`Changes::next`] returned: the sender of the
    /// transaction. Returns `None` if the change was the expiry of a key.
    pub fn sender(&self) -> Option<PublicKey> {
        self.sender
    }

    /// Converts `self` into a [`crate::Stream`], as [`Blocks::into_stream`] does.
    pub fn into_stream(self) -> BoxStream<'static, Result<(u64, Change), ClientError>> {
        unfold(self, |mut changes| async move { Some((changes.next().await, changes)) }).boxed()
    }
}

/// Finds the keys that are due to expire, and chooses the first block to read. That block may be
/// below `from`, because an earlier block may have set an expiry that the watch must report.
async fn begin(pool: Arc<Pool>, prefix: Vec<u8>, from: u64) -> (Blocks, Expiries) {
    let mut expiries = Expiries::new(prefix.clone());
    let mut first = from.saturating_sub(EARLIER_BLOCKS).max(1);
    if from > 1 {
        // Ask a gateway which keys are due to expire. If that request fails or times out, the watch
        // goes on without the answer. It still learns most expiry times from the transactions that
        // set them, because it reads up to `EARLIER_BLOCKS` blocks before height `from`.
        if let Ok(Ok((height, keys))) = timeout(EXPIRING_TIMEOUT, read_expiring(&pool, &prefix)).await {
            if height < from {
                first = first.max(from.min(height + 1));
            }
            for (key, stored) in keys.into_iter().filter(|(_, stored)| stored.height < first) {
                expiries.set(key, stored.expires);
            }
        }
    }
    (Blocks::new(pool, first), expiries)
}
