//! Makes the pages of watches and histories, and lets a watch wait for its next block (X9).

use crate::api::access_log;
use crate::api::auth::{Need, Reader};
use crate::api::blocks::{lacks, unless_given_up};
use crate::api::errors::{self, Reason, refuse};
use crate::api::service::{Service, with_blocks};
use crate::pipeline::changes::{Sizes, has_writes, rows_of};
use crate::pipeline::channel::lock;
use quorate_api::Cause;
use quorate_crypto::header_hash;
use quorate_proof::changes::{Changes, Row, Selector};
use quorate_proof::page::{Anchor, Page};
use quorate_types::layout::Writer;
use quorate_types::{Digest, LedgerTime, Seq};
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Code, Status};

/// Members must cut pages alike, so these limits belong to the format: see `docs/reference/formats.md`. A page ends
/// before a block once it has reached one of the first three, and within a block at the last.
const PAGE_BYTES: usize = 512 << 10;
const EXAMINED_BLOCKS: u64 = 1_024;
const EXAMINED_BYTES: usize = 8 << 20;
const MAX_PAGE_BYTES: usize = 1 << 20;

const MAX_WAIT: Duration = Duration::from_secs(2);
/// A busy watch gets a page at most this often.
const PAGE_INTERVAL: Duration = Duration::from_millis(10);
/// All watches of a gateway together get a page at most this often, after a burst. So under load, their pages cover
/// more blocks, and signatures leave the writers their share of the processor.
const SHARED_INTERVAL: Duration = Duration::from_millis(4);
const BURST: Duration = Duration::from_secs(1);
/// How many selectors a gateway compares with each block, and what a waiting watch counts for apart from them.
const WAITING_SELECTORS: usize = 16_384;
const WATCH_SELECTORS: u32 = 3;
/// How long a node rests after it has failed to work out old expiries.
const FILL_PAUSE: Duration = Duration::from_secs(60);

/// What the waiting watches of a node share.
pub(crate) struct Watchers {
    selectors: Semaphore,
    /// When the pages so far would have left at the steady rate.
    paced_until: Mutex<Instant>,
}

impl Default for Watchers {
    fn default() -> Self {
        Self { selectors: Semaphore::new(WAITING_SELECTORS), paced_until: Mutex::new(Instant::now()) }
    }
}

impl Watchers {
    /// How long the next page must wait.
    fn pace(&self) -> Duration {
        let (mut until, now) = (lock(&self.paced_until), Instant::now());
        *until = (now.max(*until) + SHARED_INTERVAL).min(now + BURST + MAX_WAIT);
        until.saturating_duration_since(now + BURST)
    }
}

/// Which records of the journal a question needs.
#[derive(Clone, Copy)]
struct Wanted {
    expiries: bool,
    writes: bool,
}

impl Wanted {
    fn by(asked: &Changes) -> Self {
        Self {
            expiries: asked.selectors.iter().any(|selector| selector.kinds & Selector::EXPIRIES != 0),
            writes: asked.selectors.iter().any(Selector::needs_journaled_writes),
        }
    }

    fn bytes(self, Sizes { block, expiries, writes }: Sizes) -> usize {
        block + usize::from(self.expiries) * expiries + usize::from(self.writes) * writes
    }
}

/// Adds the `rows` of a block to a page with `bytes`, without the first `skip`. Returns how many rows of the block are
/// done if the page ends before the last.
fn write<'r>(
    rows: impl Iterator<Item = &'r Row>,
    skip: u32,
    (page, bytes): (&mut Writer, &mut usize),
) -> Option<u32> {
    for (number, row) in (0..).zip(rows).skip(skip as usize) {
        if *bytes >= MAX_PAGE_BYTES {
            return Some(number);
        }
        *bytes += row.write(page);
    }
    None
}

impl Service {
    pub(super) fn admit_changes(&self, reader: &Reader, asked: &Changes) -> Result<(), Status> {
        access_log::reads(|| access_log::prefixes(asked.selectors.iter().map(|selector| &selector.key[..])));
        reader.needs(asked.selectors.iter().map(Need::of_selector))?;
        if !asked.selectors.iter().all(Selector::is_answerable) {
            let why = "members keep the changes of keys, topics and contracts, but not those of leases, of coord or of \
                       the ledger's own records";
            return Err(refuse(Reason::BadRequest, why));
        }
        Ok(())
    }

    pub(super) fn newest_certified(&self) -> Seq {
        let proven = *self.shared.proven().borrow();
        proven.min(self.shared.state.read().height())
    }

    /// Waits up to `wait_ms` for a certified block with a selected row.
    pub(super) async fn wait_for_changes(&self, asked: &Changes, wait_ms: u32) {
        if wait_ms == 0 {
            return;
        }
        let (watchers, changes) = (&self.reading.watchers, &self.shared.changes);
        let wait = async {
            let selectors = u32::try_from(asked.selectors.len()).unwrap_or(0);
            let _place = watchers.selectors.acquire_many(WATCH_SELECTORS + selectors).await;
            let (mut next, mut bytes, mut proven) = (asked.from.max(1), 0, self.shared.proven());
            let mut earliest = Instant::now() + PAGE_INTERVAL;
            'found: loop {
                proven.wait_for(|proven| proven.get() >= next).await.map(drop).unwrap_or_default();
                sleep_until(earliest).await;
                earliest = Instant::now() + PAGE_INTERVAL;
                let newest = proven.borrow().get();
                while next <= newest {
                    let Some(block) = changes.recent(next) else { break 'found };
                    (next, bytes) = (next + 1, bytes + Wanted::by(asked).bytes(block.sizes));
                    // A page that was cut would leave the watch behind.
                    let is_long = 2 * bytes > EXAMINED_BYTES || 2 * (next - asked.from) > EXAMINED_BLOCKS;
                    if is_long || block.has_any(&asked.selectors) {
                        break 'found;
                    }
                }
            }
            let pause = watchers.pace();
            if !pause.is_zero() {
                sleep(pause).await;
            }
        };
        changes.watched();
        self.within(MAX_WAIT.min(Duration::from_millis(wait_ms.into())), wait).await;
    }

    /// The certified block at `height`. The ledger's id stands for the genesis.
    pub(super) fn anchor_at(&self, height: Seq) -> Result<Anchor, Status> {
        let (shared, trust) = (&self.shared, &self.shared.trust);
        if let Some(block) = shared.changes.recent(height.get()) {
            return Ok(block.anchor);
        } else if height == Seq::ZERO {
            return Ok(Anchor {
                height,
                time: trust.genesis().created,
                header_hash: Digest(trust.ledger().0),
            });
        }
        let header = unless_given_up(shared, height, self.header_at(height))?;
        let header = header.ok_or_else(|| lacks(shared, (Code::NotFound, height)))?;
        Ok(Anchor { height, time: header.time, header_hash: header_hash(&header) })
    }

    pub(super) fn changes_at(&self, anchor: Seq, asked: &Changes) -> Result<(Anchor, Page), Status> {
        if asked.to == u64::MAX {
            self.shared.changes.watched();
        }
        let (anchor, wanted, first) = (self.anchor_at(anchor)?, Wanted::by(asked), asked.from.max(1));
        let (mut rows, mut bytes, mut examined, mut next) = (Writer::untagged(), 0, 0, Vec::new());
        // Set once the state has shown that no further key has expired.
        let mut is_quiet = false;
        for height in first..=asked.to.min(anchor.height.get()) {
            let is_full =
                bytes >= PAGE_BYTES || examined >= EXAMINED_BYTES || height - first == EXAMINED_BLOCKS;
            if is_full || (height > first && asked.skip > 0) {
                next = Changes::next_at(height, 0);
                break;
            }
            let (skip, page) = (asked.skip, (&mut rows, &mut bytes));
            let (sizes, cut) = if let Some(block) = self.shared.changes.recent(height) {
                (block.sizes, write(block.selected(&asked.selectors), skip, page))
            } else {
                let (stored, sizes) = self.stored_rows(height, asked, &mut is_quiet)?;
                (sizes, write(stored.iter(), skip, page))
            };
            if let Some(done) = cut {
                next = Changes::next_at(height, done);
                break;
            }
            examined += wanted.bytes(sizes);
        }
        Ok((anchor, Page { rows: rows.finish(), next }))
    }

    fn stored_rows(
        &self,
        height: u64,
        asked: &Changes,
        is_quiet: &mut bool,
    ) -> Result<(Vec<Row>, Sizes), Status> {
        let (shared, seq, wanted) = (&self.shared, Seq::new(height), Wanted::by(asked));
        let stored = unless_given_up(shared, seq, with_blocks(shared, |blocks| blocks.block(seq)))?;
        let (header, batch, results) = match stored {
            Some(stored) => (Some(stored.block.header), stored.block.batch, stored.results),
            // An opening has no transactions, so its header is all of it (O5).
            None if shared.opening() == Some(seq) => (self.header_at(seq)?, None, Vec::new()),
            None => (None, None, Vec::new()),
        };
        let header = header.ok_or_else(|| lacks(shared, (Code::NotFound, seq)))?;
        let transactions = || batch.iter().flat_map(|batch| &batch.transactions).zip(&results);
        let writes = match wanted.writes && has_writes(transactions()) {
            true => shared.changes.journal.writes(height).ok_or_else(|| self.no_journal(height, false))?,
            false => Vec::new(),
        };
        let expired = if wanted.expiries && !*is_quiet { self.known_expiries(height)? } else { None };
        *is_quiet = expired.is_none();
        let transactions = transactions().map(|(signed, result)| (None, signed, result));
        Ok(rows_of(&header, transactions, (expired.unwrap_or_default(), writes), |kind, key| {
            asked.selects(kind, key)
        }))
    }

    /// The keys that have expired in the block at `height`. This is a slow read.
    pub(crate) fn expired_in(&self, height: u64) -> Result<Vec<Vec<u8>>, Status> {
        self.known_expiries(height).map(Option::unwrap_or_default)
    }

    /// Like [`Service::expired_in`]. `None` if the journal lacks the block, but the state shows that no key has expired
    /// in it or in a later one.
    fn known_expiries(&self, height: u64) -> Result<Option<Vec<Vec<u8>>>, Status> {
        let journal = &self.shared.changes.journal;
        let is_loading = journal.is_loading();
        if let Some(keys) = journal.expired(height) {
            return Ok(Some(keys));
        }
        let before = self.anchor_at(Seq::new(height - 1)).map_or(LedgerTime(0), |anchor| anchor.time);
        if !self.or_stop(self.shared.state.snapshot().has_expiry_after(before))? {
            return Ok(None);
        }
        Err(match is_loading || self.fill_expiries(height)? {
            true => errors::on_its_way(format_args!("the keys that expired in block {height}")),
            false => self.no_journal(height, true),
        })
    }

    /// Works out the expiries around `height` from all blocks, in the background. Returns whether that is under way.
    fn fill_expiries(&self, height: u64) -> Result<bool, Status> {
        let (has_all_blocks, newest) = (self.first_block()?.get() == 1, self.newest_certified().get());
        let mut filler = lock(&self.shared.changes.filler);
        if !has_all_blocks
            || self.shared.has_ended()
            || filler.thread.as_ref().is_some_and(|thread| !thread.is_finished())
        {
            return Ok(has_all_blocks);
        }
        if filler.thread.take().is_some_and(|thread| !thread.join().unwrap_or(false)) {
            filler.failed = Some(std::time::Instant::now());
        }
        if filler.failed.is_some_and(|failed| failed.elapsed() < FILL_PAUSE) {
            return Ok(false);
        }
        let shared = self.shared.clone();
        let fill = move || {
            let block =
                |at| with_blocks(&shared, |blocks| blocks.block(at)).ok()?.filter(|_| !shared.has_ended());
            shared.changes.journal.fill(height, newest.max(height), block)
        };
        filler.thread = std::thread::Builder::new().name("journal".to_owned()).spawn(fill).ok();
        Ok(true)
    }

    fn no_journal(&self, height: u64, of_expiries: bool) -> Status {
        let resumes = self.shared.changes.journal.resumes_after(height, of_expiries);
        let first = resumes.unwrap_or(self.shared.state.read().height().next().get());
        let what = if of_expiries { "which keys expired" } else { "what contracts wrote" };
        let why = format!(
            "this node has no record of {what} in block {height}; its journal goes on at block {first}"
        );
        refuse(
            Cause::from(Reason::NoChanges).with("height", Some(height)).with("first_kept", Some(first)),
            why,
        )
    }
}
