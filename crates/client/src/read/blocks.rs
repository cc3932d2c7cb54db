//! Streams all blocks of the ledger in order. The client verifies each block, so it can take the
//! blocks from any gateway.
//!
//! A gateway that is slow on purpose looks just like a slow link with a large block. So the client
//! does not interrupt a stream that is behind. It lets a second gateway race against the first, and
//! keeps the one that delivers sooner.

use super::block::VerifiedBlock;
use super::feed::{Feed, Position, Received, forgery, is_forgery};
use super::sources::forged;
use crate::error::{ClientError, first_kept};
use crate::gateways::{Api, Gateway, Pool};
use crate::link::reason;
use futures_util::future::join_all;
use quorate_api::{Cause, Reason, v1};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tonic::{Code, Status};

/// Each time the caller has waited this long for blocks in total, the client asks the other gateways
/// how far they are. A block that arrives does not reset this time.
const PERIOD: Duration = Duration::from_secs(2);
/// A race costs bandwidth. So while a stream stays behind, the number of periods between two races
/// doubles, up to this limit.
const MAX_RACE_INTERVAL: u32 = 4;
/// Follows a refusal for a missing right.
const GRANT_BLOCKS: &str =
    "; a watch reads whole blocks, so an operator must run: quorate role allow ROLE read --all-apps";

/// The download behind [`crate::Blocks`]. A scan of old blocks, which no other stream needs, uses it
/// directly.
#[derive(Debug)]
pub(crate) struct BlockReader {
    pool: Arc<Pool>,
    /// The list to which the indexes of gateways refer.
    gateways: Arc<[Gateway]>,
    /// Blocks that the caller has not taken yet.
    proven: VecDeque<VerifiedBlock>,
    /// The position after the last proven block.
    next: Position,
    /// The open streams. The one that delivered the last block comes first.
    feeds: Vec<Feed>,
    /// The index of the gateway whose turn is next.
    turn: usize,
    /// How long the caller has waited in the current period.
    waited: Duration,
    /// Whether a block has arrived since the end of the last period.
    has_advanced: bool,
    /// The task that asks the gateways for their heights, between two periods.
    heights: Option<JoinHandle<Vec<u64>>>,
    /// How many periods lie between the last race and the next, and how many of them are left.
    race_interval: u32,
    next_race: u32,
    /// The gateways that have failed to send the next block, by index. They outlast a cancelled call
    /// of `next`, or a caller that often cancels would never get an error.
    failures: BTreeMap<usize, (Code, String)>,
    /// The error for a gateway in `failures` that has sent a false block.
    lie: Option<ClientError>,
    /// Whether `failures` has a gateway that the caller chose to leave.
    has_left: bool,
    /// Why the latest stream has failed.
    last_failure: String,
}

/// Adds its own lifetime to a total, even if a future is cancelled.
struct Stopwatch<'a>(&'a mut Duration, Instant);

impl Drop for Stopwatch<'_> {
    fn drop(&mut self) {
        *self.0 += self.1.elapsed();
    }
}

impl BlockReader {
    pub(crate) fn new(pool: Arc<Pool>, from: u64) -> Self {
        Self {
            turn: pool.preferred(),
            gateways: pool.gateways(),
            pool,
            proven: VecDeque::new(),
            next: Position { height: from.max(1), parent: None },
            feeds: Vec::new(),
            waited: Duration::ZERO,
            has_advanced: false,
            heights: None,
            race_interval: 1,
            next_race: 0,
            failures: BTreeMap::new(),
            lie: None,
            has_left: false,
            last_failure: String::new(),
        }
    }

    /// See [`crate::Blocks::next`].
    pub(crate) async fn next(&mut self) -> Result<VerifiedBlock, ClientError> {
        loop {
            if let Some(block) = self.proven.pop_front() {
                return Ok(block);
            }
            self.follow_members();
            if self.feeds.is_empty() {
                self.end_round()?;
                self.open_next(|_| true);
                if self.feeds.is_empty() {
                    // All have failed, but the gateways have just changed.
                    continue;
                }
            }
            let left = PERIOD.saturating_sub(self.waited);
            let stopwatch = Stopwatch(&mut self.waited, Instant::now());
            let (feeds, heights) = (&mut self.feeds, &mut self.heights);
            let period = async {
                match heights {
                    Some(heights) => Some(heights.await.unwrap_or_default()),
                    None => {
                        tokio::time::sleep(left).await;
                        None
                    }
                }
            };
            tokio::select! {
                biased;
                (at, received) = std::future::poll_fn(|context| poll_feeds(feeds, context)) => {
                    drop(stopwatch);
                    if let Err(status) = received.and_then(|blocks| self.accept(at, blocks)) {
                        self.close(at, &status)?;
                    }
                }
                heights = period => {
                    drop(stopwatch);
                    match heights {
                        Some(heights) => self.compare(&heights)?,
                        None => self.end_period(),
                    }
                }
            }
        }
    }

    /// See [`crate::Blocks::change_gateway`].
    pub(super) fn change_gateway(&mut self) {
        let count = self.gateways.len();
        let Some(gateway) = self.feeds.first().map(|feed| feed.gateway).filter(|_| count > 1) else { return };
        let why = format!("{}: it is too slow", self.gateways[gateway].url);
        self.failures.insert(gateway, (Code::Aborted, why));
        self.feeds.clear();
        (self.turn, self.has_left) = ((gateway + 1) % count, true);
    }

    /// Gives all gateways a new chance.
    fn forgive(&mut self) {
        self.failures.clear();
        self.lie = None;
    }

    /// Takes over the client's present gateways. The streams of those that stay remain open.
    fn follow_members(&mut self) {
        let new = self.pool.gateways();
        if Arc::ptr_eq(&new, &self.gateways) {
            return;
        }
        let old = std::mem::replace(&mut self.gateways, new.clone());
        let moved = |at: usize| new.iter().position(|gateway| gateway.url == old[at].url);
        self.feeds.retain_mut(|feed| moved(feed.gateway).inspect(|at| feed.gateway = *at).is_some());
        self.forgive();
        (self.heights, self.waited) = (None, Duration::ZERO);
    }

    /// Opens a stream at the next gateway in turn that `suits`, has no stream yet and has not failed, if
    /// there is one.
    fn open_next(&mut self, suits: impl Fn(usize) -> bool) {
        let count = self.gateways.len();
        let is_free = |gateway| {
            !self.failures.contains_key(&gateway) && self.feeds.iter().all(|feed| feed.gateway != gateway)
        };
        let mut in_turn = (0..count).map(|step| (self.turn + step) % count);
        if let Some(gateway) = in_turn.find(|gateway| suits(*gateway) && is_free(*gateway)) {
            self.feeds.push(Feed::open(&self.pool, &self.gateways, gateway, self.next));
            self.turn = (gateway + 1) % count;
        }
    }

    /// Takes those `blocks` from the stream `at` that no other stream has delivered yet.
    fn accept(&mut self, at: usize, mut blocks: Vec<VerifiedBlock>) -> Result<(), Status> {
        blocks.retain(|block| block.header.height.get() >= self.next.height);
        let (Some(first), Some(last)) = (blocks.first(), blocks.last()) else { return Ok(()) };
        self.next.links(first).map_err(forgery)?;
        (self.next, self.has_advanced) = (Position::after(last), true);
        self.proven.extend(blocks);
        self.feeds.swap(0, at);
        self.forgive();
        self.has_left = false;
        Ok(())
    }

    /// Closes the stream `at`, which has ended with `status`. Fails if no gateway will send the next
    /// block.
    fn close(&mut self, at: usize, status: &Status) -> Result<(), ClientError> {
        let gateway = self.feeds[at].gateway;
        if self.feeds[at].may_reopen(&self.gateways, status) {
            self.feeds[at] = Feed::open(&self.pool, &self.gateways, gateway, self.next);
            return Ok(());
        }
        self.feeds.remove(at);
        let source = &self.gateways[gateway];
        if is_forgery(status) {
            self.lie = Some(forged(source, reason(&source.url, status)));
        }
        let why = format!("{}: {}", source.url, reason(&source.url, status));
        self.failures.insert(gateway, (status.code(), why.clone()));
        // If the gateway was racing, it has shown nothing about the others.
        self.next_race = 0;
        let denials = self.failures.values().filter(|(code, _)| *code == Code::Unauthenticated).count();
        // Among f + 1 gateways, at least one is correct. So if that many gateways deny access, this
        // client really has no right to read blocks.
        if denials >= self.pool.witnesses() {
            self.forgive();
            self.has_left = false;
            let lacks_right = Cause::all_in(&why).any(|cause| cause.reason == Reason::MissingRight);
            return Err(ClientError::MayNotRead(if lacks_right { why + GRANT_BLOCKS } else { why }));
        }
        self.last_failure = why;
        self.end_round()
    }

    /// If every gateway has failed to send the next block, gives them all a new chance and returns the
    /// reason. A gateway that the caller has left was perhaps only slow, so then only pruning is an
    /// error.
    fn end_round(&mut self) -> Result<(), ClientError> {
        if self.failures.len() < self.gateways.len() || !Arc::ptr_eq(&self.gateways, &self.pool.gateways()) {
            return Ok(());
        }
        let others = self.reason();
        let is_pruned = others.is_pruned();
        let error = match self.lie.take() {
            Some(ClientError::BadAnswer { endpoint, why }) if is_pruned => {
                ClientError::BadAnswer { endpoint, why: format!("{why}; the others say that {others}") }
            }
            lie => lie.unwrap_or(others),
        };
        self.forgive();
        if std::mem::take(&mut self.has_left) && !is_pruned { Ok(()) } else { Err(error) }
    }

    /// Why no gateway sends the next block.
    fn reason(&self) -> ClientError {
        let failures = &self.failures;
        let saying = |code| failures.values().filter(move |(said, _)| *said == code).map(|(_, why)| why);
        let Some(pruned) = saying(Code::OutOfRange).min_by_key(|why| first_kept(why)) else {
            let lasting = self.gateways.iter().find_map(|gateway| gateway.tls_problem());
            return ClientError::Unreachable(lasting.unwrap_or_else(|| self.last_failure.clone()));
        };
        let silent = failures.iter().filter(|(_, (code, _))| *code != Code::OutOfRange);
        let silent: Vec<&str> = silent.map(|(at, _)| self.gateways[*at].url.as_str()).collect();
        let why = match &silent[..] {
            [] => pruned.clone(),
            _ => format!("{pruned}; no answer from {}", silent.join(", ")),
        };
        let is_believed = saying(Code::OutOfRange).count() >= self.pool.witnesses();
        if is_believed { ClientError::pruned(&why) } else { ClientError::Unreachable(why) }
    }

    /// Ends the race if it has a winner, and asks the other gateways for their heights.
    fn end_period(&mut self) {
        if std::mem::take(&mut self.has_advanced) {
            self.feeds.truncate(1);
        }
        self.next_race = self.next_race.saturating_sub(1);
        self.heights = Some(tokio::spawn(heights(self.gateways.clone(), self.feeds[0].gateway)));
    }

    /// Begins the next period. If f + 1 other gateways claim to have the next block, it exists,
    /// because at least one of them is honest. Then one of them joins the race. If the client knows
    /// fewer than f + 1 other gateways, all of them must make that claim.
    fn compare(&mut self, heights: &[u64]) -> Result<(), ClientError> {
        (self.heights, self.waited) = (None, Duration::ZERO);
        let next = self.next.height;
        let needed = self.pool.weak_quorum().min(self.gateways.len() - 1).max(1);
        if heights.iter().filter(|height| **height >= next).count() < needed {
            (self.race_interval, self.next_race) = (1, 0);
            return Ok(());
        }
        for at in (0..self.feeds.len()).rev() {
            if self.feeds[at].has_stalled(PERIOD) {
                self.close(at, &Status::aborted("other gateways have more blocks"))?;
            }
        }
        if self.next_race == 0 {
            self.open_next(|gateway| heights[gateway] >= next);
            self.race_interval = (2 * self.race_interval).min(MAX_RACE_INTERVAL);
            // Only what arrives from now on decides the race.
            (self.next_race, self.has_advanced) = (self.race_interval, false);
        }
        Ok(())
    }
}

/// Returns what the first ready stream has received, with the index of that stream.
fn poll_feeds(feeds: &mut [Feed], context: &mut Context<'_>) -> Poll<(usize, Received)> {
    let mut polled =
        feeds.iter_mut().enumerate().map(|(at, feed)| feed.poll(context).map(|found| (at, found)));
    polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
}

/// The height of each gateway's newest certified block, as the gateway claims it. The height is 0
/// for the gateway `except`, and for those that do not answer within a period.
async fn heights(gateways: Arc<[Gateway]>, except: usize) -> Vec<u64> {
    let gateways = &gateways;
    let height = |at: usize| async move {
        if at == except {
            return 0;
        }
        let ask = |mut api: Api| async move { api.get_status(v1::GetStatusRequest {}).await };
        gateways[at].ask(PERIOD, ask).await.map_or(0, |status| status.certified)
    };
    join_all((0..gateways.len()).map(height)).await
}

#[cfg(test)]
pub(crate) mod tests;
