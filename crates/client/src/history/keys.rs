//! Finds all past writes to one key.
//!
//! The state has only the last write of a key. A gateway could list the earlier writes, but could
//! not prove that its list is complete. So the client scans the blocks backwards, starting at the
//! last write, and finds the writes itself.

use super::{PastWrite, WriteKind, predecessor};
use crate::client::Client;
use crate::error::ClientError;
use crate::read::{BlockReader, Guarantee, VerifiedBlock};
use futures_util::future::try_join_all;
use quorate_api::v1;
use quorate_types::effects::{EffectKind, Setter};
use quorate_types::{LedgerTime, PublicKey, StateKey, TransactionId};
use std::collections::VecDeque;

/// The client scans blocks in chunks, and the first chunk has this many blocks. After a chunk
/// without a write, the chunk size doubles, up to `LONGEST_RUN`.
const FIRST_RUN: u64 = 16;
const LONGEST_RUN: u64 = 1_024;
/// The client reads a chunk through several concurrent streams. Each stream covers this many
/// blocks.
const BLOCKS_IN_STREAM: u64 = 256;

/// The writes of one key, newest first, as [`crate::Kv::history`] returns them.
///
/// A quorum of members has signed every block that the client reads, so no gateway can leave out or
/// invent a write.
#[derive(Debug)]
pub struct KeyHistory {
    client: Client,
    key: Vec<u8>,
    /// The history includes only writes before this point, given as a block height and a
    /// transaction index. An index of `None` means the beginning of the block.
    before: Option<(u64, Option<u32>)>,
    /// The lowest block to read.
    from: u64,
    /// The highest block that is not read yet; `None` until the first call of [`KeyHistory::next`].
    top: Option<u64>,
    run: u64,
    walk: Walk,
    found: VecDeque<PastWrite>,
    stale_at: Option<u64>,
    predecessor: Option<v1::Predecessor>,
}

impl KeyHistory {
    pub(crate) fn new(client: Client, key: Vec<u8>) -> Self {
        let (run, walk, found) = (FIRST_RUN, Walk::default(), VecDeque::new());
        Self {
            client,
            key,
            before: None,
            from: 1,
            top: None,
            run,
            walk,
            found,
            stale_at: None,
            predecessor: None,
        }
    }

    /// Limits the history to the writes that come before transaction `index` of the block at
    /// `height`. To continue a history that you have partly read, pass the `height` and `index` of
    /// the oldest write that you received. If `index` is `None`, the whole block at `height` is
    /// left out.
    #[must_use]
    pub fn before(mut self, height: u64, index: Option<u32>) -> Self {
        self.before = Some((height, index));
        self
    }

    /// Limits the history to the blocks at `height` and above. The client does not read older
    /// blocks.
    #[must_use]
    pub fn down_to(mut self, height: u64) -> Self {
        self.from = height.max(1);
        self
    }

    /// Searches for the next older write; `None` if there is none. The search can be slow, because
    /// it reads every block between two writes. It is safe to retry after an error.
    ///
    /// # Errors
    /// If no gateway can be reached, or a block is still [on its way](ClientError::is_on_its_way).
    pub async fn next(&mut self) -> Result<Option<PastWrite>, ClientError> {
        loop {
            if let Some(write) = self.found.pop_front() {
                return Ok(Some(write));
            }
            let top = match self.top {
                Some(top) => top,
                None => self.begin().await?,
            };
            if top < self.from {
                return Ok(None);
            }
            self.read_down_from(top).await?;
        }
    }

    /// Returns the lowest height that the history covers so far. [`KeyHistory::next`] has returned
    /// every write at this height or above. A finished history may not reach back to block 1. This
    /// happens if every reachable gateway has pruned the older blocks, if they belong to the
    /// [`KeyHistory::predecessor`], or if [`KeyHistory::down_to`] excluded them.
    pub fn complete_from(&self) -> u64 {
        let read = self.found.front().map(|next| next.height).or(self.top);
        read.map_or(u64::MAX, |height| height + 1)
    }

    /// `Some(height)` if the history may lack its newest writes, because no quorum answered when it
    /// began. It then begins at this block, which one gateway chose. Call [`KeyHistory::next`] first.
    pub fn stale_at(&self) -> Option<u64> {
        self.stale_at
    }

    /// The ledger from which this one was reopened, if the history has ended at the opening. The
    /// older writes can be proven only by that ledger's archive. Nothing proves the answer, but
    /// f + 1 gateways have given it.
    pub fn predecessor(&self) -> Option<&v1::Predecessor> {
        let has_ended = self.found.is_empty() && self.top.is_some_and(|top| top < self.from);
        self.predecessor.as_ref().filter(|_| has_ended)
    }

    /// Finds the highest block that may contain a write to the key.
    async fn begin(&mut self) -> Result<u64, ClientError> {
        let read = self.client.read_newest(StateKey::Kv(&self.key)).await?;
        let newest = read.state.header.height.get();
        self.stale_at = (read.guarantee != Guarantee::Current).then_some(newest);
        // If the key exists, the state records the height of its last write. The scan can skip all
        // later blocks.
        let last = read.kv(0).map_or(newest, |stored| stored.height);
        let asked = self
            .before
            .map(|(height, index)| if index.is_some() { height } else { height.saturating_sub(1) });
        let top = last.min(asked.unwrap_or(u64::MAX));
        self.top = Some(top);
        Ok(top)
    }

    async fn read_down_from(&mut self, top: u64) -> Result<(), ClientError> {
        let low = top.saturating_sub(self.run - 1).max(self.from);
        let mut parts = Vec::new();
        let mut end = top;
        while end >= low {
            let begin = end.saturating_sub(BLOCKS_IN_STREAM - 1).max(low);
            parts.push(steps_of(&self.client, &self.key, begin, end));
            end = begin - 1;
        }
        match try_join_all(parts).await {
            Ok(parts) => {
                let before = self.before.unwrap_or((u64::MAX, None));
                for block in parts.into_iter().flatten() {
                    let writes = self.walk.writes(block).into_iter();
                    self.found.extend(writes.filter(|write| place(write) < before));
                }
                self.top = Some(low - 1);
                self.run = if self.found.is_empty() { (self.run * 2).min(LONGEST_RUN) } else { FIRST_RUN };
            }
            // Every reachable gateway has pruned the oldest blocks of `low..=top`, and `why` names
            // the lowest block that one of them claims to have. If that claim is missing or false,
            // halving the range finds the block.
            Err(ClientError::NotFound(why) | ClientError::Pruned(why)) if low < top => {
                self.lack_blocks_below(why.first_kept().unwrap_or(0).min(top + 1)).await;
                self.run = (top - low).div_ceil(2);
            }
            Err(ClientError::NotFound(_) | ClientError::Pruned(_)) => self.lack_blocks_below(top + 1).await,
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn lack_blocks_below(&mut self, first: u64) {
        if first > self.from {
            let named = predecessor::agreed(&self.client.pool).await;
            self.predecessor = named.filter(|named| first - 1 <= named.opening_height);
            self.from = first;
        }
    }
}

/// Returns the position of `write` in ledger order. An expiry comes before all transactions in the
/// same block.
fn place(write: &PastWrite) -> (u64, Option<u32>) {
    (write.height, write.index)
}

/// The net effect of one transaction on the key.
#[derive(Clone, Debug)]
struct Step {
    index: u32,
    id: TransactionId,
    sender: PublicKey,
    /// The transaction's last write to the key.
    write: Option<(WriteKind, Option<Vec<u8>>)>,
    /// The key's time to live, measured from the block's time.
    lasts_ms: Option<u64>,
    /// Whether the key was absent before the transaction.
    created: bool,
}

/// How the transactions of one block affected the key, in execution order.
#[derive(Clone, Debug)]
struct Steps {
    height: u64,
    time: LedgerTime,
    steps: Vec<Step>,
}

/// Reads the blocks `begin..=end`, and returns their effects on `key`, newest block first.
async fn steps_of(client: &Client, key: &[u8], begin: u64, end: u64) -> Result<Vec<Steps>, ClientError> {
    let mut blocks = BlockReader::new(client.pool.clone(), begin);
    let mut found = Vec::new();
    for _ in begin..=end {
        found.push(Steps::of(&blocks.next().await?, key));
    }
    found.reverse();
    Ok(found)
}

impl Steps {
    fn of(block: &VerifiedBlock, key: &[u8]) -> Self {
        let steps = block.effects().filter_map(|(index, id, effects)| {
            let sender = block.transactions[index as usize].1.transaction.sender;
            let first = effects.iter().find(|effect| effect.is_write() && effect.name == key);
            let created = first.is_some_and(|effect| !effect.existed);
            let mut step = Step { index, id, sender, write: None, lasts_ms: None, created };
            for effect in effects.into_iter().filter(|effect| effect.stands && effect.name == key) {
                match effect.kind {
                    EffectKind::Set(setter, value) => step.write = Some((kind_of(setter), Some(value))),
                    EffectKind::Deleted => step.write = Some((WriteKind::Delete, None)),
                    EffectKind::GivenExpiry(lasts_ms) => step.lasts_ms = Some(lasts_ms),
                    _ => {}
                }
            }
            (step.write.is_some() || step.lasts_ms.is_some()).then_some(step)
        });
        Self { height: block.header.height.get(), time: block.header.time, steps: steps.collect() }
    }
}

fn kind_of(setter: Setter) -> WriteKind {
    match setter {
        Setter::PutIfAbsent => WriteKind::PutIfAbsent,
        Setter::Cas => WriteKind::CompareAndSet,
        _ => WriteKind::Put,
    }
}

/// Builds the key's history from the [`Steps`] of each block. It visits the newest block first.
#[derive(Debug, Default)]
struct Walk {
    /// The times of the visited blocks, newest first. The first entry is for the block at height
    /// `highest`. The walk uses this list to find the block in which a value expired. At each
    /// write, the walk drops the newer blocks from the list: an older value cannot expire after it
    /// was overwritten.
    times: Vec<LedgerTime>,
    highest: u64,
    /// Several transactions may set an expiry time for the same value, and only the newest counts.
    /// This flag is true once the walk has seen that newest transaction.
    is_decided: bool,
}

impl Walk {
    /// Returns the writes of `block`, newest first. `block` may have set an expiry time for the
    /// key. If the key then expired in a later block, the result also includes that expiry.
    fn writes(&mut self, block: Steps) -> Vec<PastWrite> {
        let Steps { height, time, steps } = block;
        if self.times.is_empty() {
            self.highest = height;
        }
        self.times.push(time);
        let mut found = Vec::new();
        for Step { index, id, sender, write, lasts_ms, created } in steps.into_iter().rev() {
            let new = |kind: WriteKind, value, height, index, time| PastWrite {
                kind,
                value,
                height,
                index,
                time,
                sender,
                id,
                entry: None,
                created: created && kind != WriteKind::Expiry,
            };
            if let Some(lasts_ms) = lasts_ms.filter(|_| !self.is_decided) {
                self.is_decided = true;
                let expires = LedgerTime(time.0.saturating_add(lasts_ms));
                // Find the block in which the value expired: the oldest block whose time is at
                // least `expires`. `times` lists the newest block first.
                let expired = self.times.partition_point(|time| *time >= expires);
                if let Some(first) = expired.checked_sub(1) {
                    let height = self.highest - first as u64;
                    found.push(new(WriteKind::Expiry, None, height, None, self.times[first]));
                }
            }
            if let Some((kind, value)) = write {
                found.push(new(kind, value, height, Some(index), time));
                (self.times, self.highest, self.is_decided) = (vec![time], height, false);
            }
        }
        found
    }
}

#[cfg(test)]
mod tests;
