//! Finds all past writes to one key.
//!
//! The state has only the last write of a key. So the client reads the key's rows backwards, starting at that write.

use super::past::PastRows;
use super::{PastWrite, WriteKind, predecessor};
use crate::checks::named;
use crate::client::Client;
use crate::error::ClientError;
use crate::read::Guarantee;
use quorate_api::v1;
use quorate_proof::changes::{By, Event, Row, Selector};
use quorate_types::effects::Setter;
use quorate_types::{LedgerTime, StateKey, limits, operation};

/// The client reads blocks in runs, and the first run has this many blocks. After a run
/// without a write, the length doubles, up to `LONGEST_RUN`.
const FIRST_RUN: u64 = 16;
const LONGEST_RUN: u64 = 1_024;

/// The writes of one key, newest first, as [`crate::Kv::history`] returns them.
///
/// f + 1 members sign the writes, so no gateway can leave one out or invent one. The client needs only the right to
/// read the key.
#[derive(Debug)]
pub struct KeyHistory {
    client: Client,
    app: String,
    key: Vec<u8>,
    /// The history includes only writes before this point, given as a block height and a
    /// transaction index. An index of `None` means the beginning of the block.
    before: Option<(u64, Option<u32>)>,
    /// The lowest block to read.
    from: u64,
    /// `None` until the first call of [`KeyHistory::next`].
    source: Option<PastRows>,
    /// The highest block that is not read yet.
    top: u64,
    run: u64,
    walk: Walk,
    stale_at: Option<u64>,
    predecessor: Option<v1::Predecessor>,
}

impl KeyHistory {
    pub(crate) fn new(client: Client, app: String, key: Vec<u8>) -> Self {
        Self {
            client,
            app,
            key,
            before: None,
            from: 1,
            source: None,
            top: 0,
            run: FIRST_RUN,
            walk: Walk::default(),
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
    /// members read every block between two writes. It is safe to retry after an error.
    ///
    /// # Errors
    /// If no gateway can be reached, or a block is still [on its way](ClientError::is_on_its_way).
    pub async fn next(&mut self) -> Result<Option<PastWrite>, ClientError> {
        if self.source.is_none() {
            self.begin().await?;
        }
        loop {
            let expiry = match self.walk.open_lifetime() {
                Some((expires, blocks)) => self.client.first_block_at(expires, blocks, false).await?,
                None if !self.walk.rows.is_empty() => None,
                None if self.top < self.from => return Ok(None),
                None => {
                    Box::pin(self.read_on()).await?;
                    continue;
                }
            };
            let is_wanted =
                |write: &PastWrite| self.before.is_none_or(|before| (write.height, write.index) < before);
            if let Some(write) = self.walk.step(expiry).filter(is_wanted) {
                return Ok(Some(write));
            }
        }
    }

    /// Returns the lowest height that the history covers so far. [`KeyHistory::next`] has returned
    /// every write at this height or above. A finished history may not reach back to block 1. This
    /// happens if every reachable gateway has pruned the older blocks, if they belong to the
    /// [`KeyHistory::predecessor`], or if [`KeyHistory::down_to`] excluded them.
    pub fn complete_from(&self) -> u64 {
        self.source
            .as_ref()
            .map_or(u64::MAX, |_| self.walk.rows.last().map_or(self.top, |next| next.height) + 1)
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
        let has_ended = self.walk.rows.is_empty() && self.top < self.from;
        self.predecessor.as_ref().filter(|_| has_ended)
    }

    /// Finds the highest block that may contain a write to the key.
    async fn begin(&mut self) -> Result<(), ClientError> {
        named("the application's name", self.app.as_bytes(), limits::MAX_APP_BYTES)?;
        let is_kv = self.app == operation::APP;
        let key = if is_kv { StateKey::Kv(&self.key) } else { StateKey::Of(&self.app, &self.key) };
        let read = self.client.read_newest(key).await?;
        let newest = read.state.header.height.get();
        self.stale_at = (read.guarantee != Guarantee::Current).then_some(newest);
        // If a key of `kv` exists, the state records the height of its last write.
        let last = is_kv.then(|| read.kv(0)).flatten().map_or(newest, |stored| stored.height);
        let asked = self
            .before
            .map(|(height, index)| if index.is_some() { height } else { height.saturating_sub(1) });
        self.top = last.min(asked.unwrap_or(u64::MAX));
        self.walk.lasts_until = Some(self.top);
        self.source = Some(PastRows::new(self.client.clone(), Selector::history(key)));
        Ok(())
    }

    async fn read_on(&mut self) -> Result<(), ClientError> {
        let (top, source) = (self.top, self.source.as_mut().expect("the history must have begun"));
        let low = top.saturating_sub(self.run - 1).max(self.from);
        match source.read(low..=top).await {
            Ok(rows) => {
                self.run = if rows.is_empty() { (self.run * 2).min(LONGEST_RUN) } else { FIRST_RUN };
                (self.walk.rows, self.top) = (rows, low - 1);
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

/// Turns a key's rows into its writes, newest first.
#[derive(Debug, Default)]
struct Walk {
    /// The rows to come. The next is the last.
    rows: Vec<Row>,
    /// The last block in which the value of the next rows can have expired: that of the write which replaced it. `None`
    /// once the walk has seen the value's last lifetime, since earlier ones do not count.
    lasts_until: Option<u64>,
}

impl Walk {
    /// If the next row is a lifetime that counts: when it ends, and the blocks in which it may have.
    fn open_lifetime(&self) -> Option<(LedgerTime, std::ops::RangeInclusive<u64>)> {
        let Row { height, event: Event::Lifetime(expires), .. } = self.rows.last()? else { return None };
        Some((*expires, height + 1..=self.lasts_until?))
    }

    /// Takes the next row. `expiry` is the block in which its [`Walk::open_lifetime`] has ended, if it has.
    fn step(&mut self, expiry: Option<(u64, LedgerTime)>) -> Option<PastWrite> {
        let Row { height, time, by, event, .. } = self.rows.pop()?;
        let By { index, id, sender } = by?;
        let (kind, created) = match event {
            Event::Set { setter: Setter::PutIfAbsent, created, .. } => (WriteKind::PutIfAbsent, created),
            Event::Set { setter: Setter::Cas, created, .. } => (WriteKind::CompareAndSet, created),
            Event::Set { created, .. } => (WriteKind::Put, created),
            Event::Deleted { created } => (WriteKind::Delete, created),
            _ => (WriteKind::Expiry, false),
        };
        let index = Some(index).filter(|_| kind != WriteKind::Expiry);
        self.lasts_until = index.map(|_| height);
        let (height, time) = if index.is_some() { (height, time) } else { expiry? };
        Some(PastWrite {
            kind,
            value: event.into_value(),
            height,
            index,
            time,
            sender,
            id,
            entry: None,
            created,
        })
    }
}

#[cfg(test)]
mod tests;
