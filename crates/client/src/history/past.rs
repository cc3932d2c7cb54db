//! Reads the rows of past blocks, and finds a block by its time.

use crate::client::Client;
use crate::error::ClientError;
use crate::read::{BlockReader, Level, Pages, read_header};
use futures_util::future::try_join_all;
use quorate_proof::changes::{Changes, Row, Selector};
use quorate_proof::page::Question;
use quorate_types::LedgerTime;
use std::ops::RangeInclusive;

/// A scan of blocks reads this many through each of several concurrent streams.
const BLOCKS_IN_STREAM: u64 = 256;

/// Reads rows from the members. If too few of them can sign, as when only one keeps the old blocks, whole blocks prove
/// the same rows to a client that may read them.
#[derive(Debug)]
pub(super) struct PastRows {
    client: Client,
    selector: Selector,
    /// This ends once the members have failed, since each failure takes time.
    asks_members: bool,
}

impl PastRows {
    pub(super) fn new(client: Client, selector: Selector) -> Self {
        Self { client, selector, asks_members: true }
    }

    /// The rows of `blocks`, oldest first.
    pub(super) async fn read(&mut self, blocks: RangeInclusive<u64>) -> Result<Vec<Row>, ClientError> {
        if self.selector.needs_journaled_writes() {
            return self.signed(blocks, true).await;
        }
        if self.asks_members
            && let Ok(rows) = self.signed(blocks.clone(), false).await
        {
            return Ok(rows);
        }
        let scanned = self.scanned(blocks.clone()).await;
        self.asks_members = matches!(scanned, Err(ClientError::MayNotRead(_)));
        if self.asks_members { self.signed(blocks, true).await } else { scanned }
    }

    async fn signed(&self, blocks: RangeInclusive<u64>, retries: bool) -> Result<Vec<Row>, ClientError> {
        let ((from, to), selectors) = (blocks.into_inner(), vec![self.selector.clone()]);
        let question = Question::Changes(Changes { selectors, from, skip: 0, to });
        let (mut pages, mut rows) =
            (Pages::new(self.client.clone(), vec![question], Level::Since(to)), Vec::new());
        pages.retries = retries;
        loop {
            let (found, next) = pages.rows().await?;
            rows.extend(found);
            if next.is_empty() {
                return Ok(rows);
            }
        }
    }

    async fn scanned(&self, blocks: RangeInclusive<u64>) -> Result<Vec<Row>, ClientError> {
        let last = *blocks.end();
        let scan = async |first: u64| {
            let (mut reader, mut rows) = (BlockReader::new(self.client.pool.clone(), first), Vec::new());
            for _ in first..=last.min(first + BLOCKS_IN_STREAM - 1) {
                rows.extend(reader.next().await?.rows(&self.selector));
            }
            Ok::<_, ClientError>(rows)
        };
        let firsts =
            blocks.clone().filter(|height| (height - blocks.start()).is_multiple_of(BLOCKS_IN_STREAM));
        Ok(try_join_all(Vec::from_iter(firsts.map(scan))).await?.concat())
    }
}

impl Client {
    /// The first of `blocks` that is at least as late as `time`, with its time. A pruned block counts as earlier if
    /// `skips_pruned` is set.
    pub(crate) async fn first_block_at(
        &self,
        time: LedgerTime,
        blocks: RangeInclusive<u64>,
        skips_pruned: bool,
    ) -> Result<Option<(u64, LedgerTime)>, ClientError> {
        let ((mut low, mut high), mut found) = (blocks.into_inner(), None);
        while low <= high {
            let tried = if found.is_none() { high } else { low.midpoint(high) };
            match self.in_time(read_header(&self.pool, tried)).await {
                Ok(header) if header.time >= time => (found, high) = (Some((tried, header.time)), tried - 1),
                Err(error) if !(skips_pruned && error.is_pruned()) => return Err(error),
                _ => low = tried + 1,
            }
        }
        Ok(found)
    }
}
