//! The rows of blocks, for watches and histories (X9). They come from the block and from the journal.
//!
//! While somebody watches, execution derives the rows of each new block once, and the node keeps the latest.

use crate::pipeline::channel::lock;
use quorate_crypto::transaction_id;
use quorate_ledger::ExecutedBlock;
use quorate_proof::changes::{By, Event, Row, Selector, events_of};
use quorate_proof::page::Anchor;
use quorate_storage::Journal;
use quorate_storage::journal::KeyWrite;
use quorate_types::state::keeps_writes;
use quorate_types::{Header, SignedTransaction, StateKey, TransactionId, TransactionResult};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const RECENT_BYTES: usize = 16 << 20;
/// About the memory that a row takes apart from its bytes.
const ROW_BYTES: usize = 256;
/// How long after a question the node goes on deriving rows.
const WATCHED_FOR: Duration = Duration::from_secs(10);

pub(crate) struct Changes {
    pub(crate) journal: Journal,
    recent: Mutex<Recent>,
    pub(crate) filler: Mutex<Filler>,
}

/// Works out old expiries.
#[derive(Default)]
pub(crate) struct Filler {
    /// Returns whether it has succeeded.
    pub(crate) thread: Option<JoinHandle<bool>>,
    pub(crate) failed: Option<Instant>,
}

#[derive(Default)]
struct Recent {
    /// Consecutive blocks.
    blocks: VecDeque<Arc<BlockRows>>,
    bytes: usize,
    asked: Option<Instant>,
}

/// How many bytes a member must read for a block's rows. Pages end by these figures, so all members count alike.
#[derive(Clone, Copy, Default)]
pub(crate) struct Sizes {
    pub(crate) block: usize,
    pub(crate) expiries: usize,
    pub(crate) writes: usize,
}

/// Whether a block has a record among the journal's writes.
pub(crate) fn has_writes<'b>(
    mut transactions: impl Iterator<Item = (&'b SignedTransaction, &'b TransactionResult)>,
) -> bool {
    transactions.any(|(signed, result)| {
        keeps_writes(&signed.transaction.app) && matches!(result, TransactionResult::Committed { .. })
    })
}

/// The rows of a block that `selects` takes, in order. A transaction comes with its id if that is at hand.
pub(crate) fn rows_of<'b>(
    header: &Header,
    transactions: impl Iterator<Item = (Option<TransactionId>, &'b SignedTransaction, &'b TransactionResult)>,
    (expired, writes): (Vec<Vec<u8>>, Vec<KeyWrite>),
    selects: impl Fn(u8, &[u8]) -> bool,
) -> (Vec<Row>, Sizes) {
    let write_bytes = |(_, key, value): &KeyWrite| key.len() + value.as_ref().map_or(0, Vec::len);
    let mut sizes = Sizes {
        block: 0,
        expiries: expired.iter().map(Vec::len).sum(),
        writes: writes.iter().map(write_bytes).sum(),
    };
    let row = |key, by, event| Row { key, height: header.height.get(), time: header.time, by, event };
    let expired =
        expired.iter().map(|key| StateKey::Kv(key).to_bytes()).filter(|key| selects(Selector::EXPIRIES, key));
    let (mut rows, mut writes) =
        (Vec::from_iter(expired.map(|key| row(key, None, Event::Expired))), writes.into_iter().peekable());
    for (index, (mut id, signed, result)) in (0..).zip(transactions) {
        sizes.block += signed.size();
        if let TransactionResult::Committed { output } | TransactionResult::Failed { output, .. } = result {
            sizes.block += output.len();
        }
        let own = std::iter::from_fn(|| writes.next_if(|(of, ..)| *of == index));
        let own = own.map(|(_, key, value)| (key, Event::of_contract(value)));
        let events = events_of(&signed.transaction, result, header.time).into_iter().chain(own);
        for (key, event) in events.filter(|(key, event)| selects(event.kind(), key)) {
            let id = *id.get_or_insert_with(|| transaction_id(&signed.transaction));
            rows.push(row(key, Some(By { index, id, sender: signed.transaction.sender }), event));
        }
    }
    (rows, sizes)
}

/// All rows of a recent block.
pub(crate) struct BlockRows {
    pub(crate) anchor: Anchor,
    pub(crate) sizes: Sizes,
    rows: Vec<Row>,
    /// The indexes of the rows, in the order of their kinds, and then of their keys.
    by_key: Vec<usize>,
}

impl BlockRows {
    fn new(anchor: Anchor, sizes: Sizes, rows: Vec<Row>) -> Self {
        let mut by_key = Vec::from_iter(0..rows.len());
        by_key.sort_unstable_by_key(|at| (rows[*at].event.kind(), &rows[*at].key));
        Self { anchor, sizes, rows, by_key }
    }

    fn bytes(&self) -> usize {
        self.sizes.block + self.sizes.expiries + self.sizes.writes + ROW_BYTES * (1 + self.rows.len())
    }

    /// The parts of `by_key` that `selectors` select. Binary searches find them, whatever a client asks.
    fn ranges(&self, selectors: &[Selector]) -> impl Iterator<Item = Range<usize>> {
        let range = move |selector: &Selector, kind: u8| {
            let place = |at: &usize| (self.rows[*at].event.kind(), &self.rows[*at].key);
            let from = self.by_key.partition_point(|at| place(at) < (kind, &selector.key));
            let is_selected = |at: &usize| place(at).0 == kind && selector.selects(kind, place(at).1);
            from..from + self.by_key[from..].partition_point(is_selected)
        };
        let ranges = selectors.iter().flat_map(move |selector| {
            let kinds = (0..u8::BITS).map(|bit| 1 << bit).filter(|kind| selector.kinds & kind != 0);
            kinds.map(move |kind| range(selector, kind))
        });
        ranges.filter(|range| !range.is_empty())
    }

    pub(crate) fn has_any(&self, selectors: &[Selector]) -> bool {
        self.ranges(selectors).next().is_some()
    }

    /// Visits each row once, however many selectors select it.
    pub(crate) fn selected(&self, selectors: &[Selector]) -> impl Iterator<Item = &Row> {
        let (mut ranges, mut indexes, mut end) =
            (Vec::from_iter(self.ranges(selectors)), Vec::<usize>::new(), 0);
        ranges.sort_unstable_by_key(|range| range.start);
        for range in ranges {
            indexes.extend(&self.by_key[range.start.max(end)..range.end.max(end)]);
            end = range.end.max(end);
        }
        indexes.sort_unstable();
        indexes.into_iter().map(|at| &self.rows[at])
    }
}

impl Changes {
    pub(crate) fn new(journal: Journal) -> Self {
        Self { journal, recent: Mutex::default(), filler: Mutex::default() }
    }

    /// Call this after each block, before the block is stored.
    pub(crate) fn executed(&self, block: &ExecutedBlock) {
        self.journal.add(block);
        let is_watched = lock(&self.recent).asked.is_some_and(|asked| asked.elapsed() < WATCHED_FOR);
        let rows = is_watched.then(|| self.derive(block)).flatten();
        let recent = &mut *lock(&self.recent);
        let follows =
            recent.blocks.back().is_none_or(|last| last.anchor.height.next() == block.header.height);
        if rows.is_none() || !follows {
            (recent.blocks, recent.bytes) = Default::default();
        }
        while recent.bytes > RECENT_BYTES
            && let Some(oldest) = recent.blocks.pop_front()
        {
            recent.bytes -= oldest.bytes();
        }
        recent.bytes += rows.as_ref().map_or(0, BlockRows::bytes);
        recent.blocks.extend(rows.map(Arc::new));
    }

    fn derive(&self, block: &ExecutedBlock) -> Option<BlockRows> {
        let (Header { height, time, .. }, journal) = (block.header.clone(), &self.journal);
        let writes = if block.writes.is_empty() { Vec::new() } else { journal.writes(height.get())? };
        let expired = if journal.is_loading() { None } else { journal.expired(height.get()) }?;
        let transactions = block.transactions().map(|(id, signed, result)| (Some(id), signed, result));
        let (rows, sizes) = rows_of(&block.header, transactions, (expired, writes), |_, _| true);
        Some(BlockRows::new(Anchor { height, time, header_hash: block.header_hash }, sizes, rows))
    }

    /// Says that somebody follows the newest blocks.
    pub(crate) fn watched(&self) {
        lock(&self.recent).asked = Some(Instant::now());
    }

    pub(crate) fn recent(&self, height: u64) -> Option<Arc<BlockRows>> {
        let blocks = &lock(&self.recent).blocks;
        blocks.get(height.checked_sub(blocks.front()?.anchor.height.get())?.try_into().ok()?).cloned()
    }

    /// Completes the journal at the end of a run, and returns it.
    pub(crate) fn close(&self) -> Journal {
        let filler = lock(&self.filler).thread.take();
        _ = filler.map(JoinHandle::join);
        self.journal.wait_for_table();
        self.journal.sync();
        self.journal.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::{Anchor, BlockRows, Event, Row, Selector, Sizes};
    use quorate_types::{Digest, LedgerTime, Seq};

    #[test]
    fn x9_selectors_that_overlap_select_each_row_once_and_in_order() {
        let (keys, time) = (["b", "ab", "a", "abc", "ac"], LedgerTime(1));
        let events = [Event::Expired, Event::Deleted { created: false }, Event::Lifetime(time)];
        let rows = events.iter().flat_map(|event| {
            keys.map(|key| Row { key: key.into(), height: 1, time, by: None, event: event.clone() })
        });
        let anchor = Anchor { height: Seq::new(1), time, header_hash: Digest([0; 32]) };
        let block = BlockRows::new(anchor, Sizes::default(), rows.collect());
        let selectors = Vec::from_iter(["", "a", "ab", "aa", "b"].into_iter().flat_map(|key| {
            (0..16).map(move |bits| Selector { kinds: bits / 2, is_exact: bits % 2 == 0, key: key.into() })
        }));
        for pair in
            selectors.iter().flat_map(|one| selectors.iter().map(|other| [one.clone(), other.clone()]))
        {
            let selects = |row: &&Row| pair.iter().any(|one| one.selects(row.event.kind(), &row.key));
            let expected = Vec::from_iter(block.rows.iter().filter(selects));
            assert_eq!(block.has_any(&pair), !expected.is_empty(), "{pair:?}");
            assert_eq!(Vec::from_iter(block.selected(&pair)), expected, "{pair:?}");
        }
    }
}
