//! Streams all blocks of the ledger in order. The client verifies each block, so it can take the
//! blocks from any gateway.
//!
//! A gateway that is slow on purpose looks just like a slow link with a large block. So the client
//! does not interrupt a stream that is behind. It lets a second gateway race against the first, and
//! keeps the one that delivers sooner.

use super::block::VerifiedBlock;
use super::feed::{Feed, Position, Received, forgery, is_forgery, stray_ledger};
use super::sources::forged;
use crate::error::ClientError;
use crate::failures::{Failures, GatewayError};
use crate::gateways::{Api, Gateway, Lacking, Pool, Wait};
use futures_util::future::join_all;
use quorate_api::{Reason, v1};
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
/// The pause before the client asks gateways again that serve another ledger.
const STRAY_PAUSE: Duration = Duration::from_secs(1);
/// Follows a refusal for a missing right.
const GRANT_BLOCKS: &str =
    "; whole blocks show everything, so an operator must run: quorate role allow ROLE read --all-apps";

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
    /// The height of the next block when the current period began.
    due: u64,
    /// The task that asks the gateways for their heights, between two periods.
    heights: Option<JoinHandle<Vec<Option<Claim>>>>,
    /// How many periods lie between the last race and the next, and how many of them are left.
    race_interval: u32,
    next_race: u32,
    /// The gateways that have failed to send the next block, by index. They outlast a cancelled call
    /// of `next`, or a caller that often cancels would never get an error.
    failures: BTreeMap<usize, (Code, Failures)>,
    /// The error for a gateway in `failures` that has sent a false block.
    lie: Option<ClientError>,
    /// The errors for the gateways in `failures` that serve another ledger.
    strays: Vec<ClientError>,
    /// The gateways in `failures` that lack the block.
    lacking: Lacking,
    /// The wait for the next block, if it is on its way, and when the next round may begin.
    wait: Wait,
    next_round: Option<tokio::time::Instant>,
    /// Whether `failures` has a gateway that the caller chose to leave.
    has_left: bool,
    /// Why the latest stream has failed.
    last_failure: Failures,
}

/// What a gateway says about itself.
#[derive(Debug)]
struct Claim {
    ledger: Vec<u8>,
    /// The height of its newest certified block.
    height: u64,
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
            wait: Wait::up_to(pool.patience),
            next_round: None,
            pool,
            proven: VecDeque::new(),
            next: Position { height: from.max(1), parent: None },
            feeds: Vec::new(),
            waited: Duration::ZERO,
            has_advanced: false,
            due: from.max(1),
            heights: None,
            race_interval: 1,
            next_race: 0,
            failures: BTreeMap::new(),
            lie: None,
            strays: Vec::new(),
            lacking: Lacking::default(),
            has_left: false,
            last_failure: Failures::default(),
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
                if let Some(begin) = self.next_round {
                    tokio::time::sleep_until(begin).await;
                    self.next_round = None;
                }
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
                        Some(claims) => self.compare(&claims)?,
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
        let why = Failures::of(&self.gateways[gateway].url, "it is too slow");
        self.failures.insert(gateway, (Code::Aborted, why));
        self.feeds.clear();
        (self.turn, self.has_left) = ((gateway + 1) % count, true);
    }

    /// Gives all gateways a new chance.
    fn forgive(&mut self) {
        self.failures.clear();
        self.strays.clear();
        (self.lie, self.lacking) = (None, Lacking::default());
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
        (self.has_left, self.wait) = (false, Wait::up_to(self.pool.patience));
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
        let error = GatewayError::of_status(&source.url, status);
        if is_forgery(status) {
            self.lie = Some(forged(source, error.clone()));
        }
        let ledger = self.pool.root().ledger();
        self.strays
            .extend(stray_ledger(status).map(|found| ClientError::other_ledger(&source.url, found, ledger)));
        self.lacking.count(&ClientError::of_status(&source.url, status));
        let why = Failures::of(&source.url, error);
        self.failures.insert(gateway, (status.code(), why.clone()));
        // If the gateway was racing, it has shown nothing about the others.
        self.next_race = 0;
        let denials = self.failures.values().filter(|(code, _)| *code == Code::Unauthenticated).count();
        // Among f + 1 gateways, at least one is correct. So if that many gateways deny access, this
        // client really has no right to read blocks.
        if denials >= self.pool.witnesses() {
            self.forgive();
            self.has_left = false;
            let advice = if why.has_reason(Reason::MissingRight) { GRANT_BLOCKS } else { "" };
            return Err(ClientError::MayNotRead(why.worded(|why| why + advice)));
        }
        self.last_failure = why;
        self.end_round()
    }

    /// If every gateway has failed to send the next block, gives them all a new chance. Returns the reason,
    /// unless the block is on its way and there is time left to wait for it.
    fn end_round(&mut self) -> Result<(), ClientError> {
        if self.failures.len() < self.gateways.len() || !Arc::ptr_eq(&self.gateways, &self.pool.gateways()) {
            return Ok(());
        }
        let (lacking, has_left) = (std::mem::take(&mut self.lacking), std::mem::take(&mut self.has_left));
        let is_replaced = self.pool.is_replaced(self.strays.len(), lacking.gateways());
        let (ended, pause) = if let Some(stray) = self.strays.pop().filter(|_| is_replaced) {
            (Err(stray), Some(STRAY_PAUSE))
        } else if let Some(error) = lacking.on_its_way(&self.pool) {
            self.wait.next_pause().map_or((Err(error), None), |pause| (Ok(()), Some(pause)))
        } else {
            (self.failure(has_left), None)
        };
        self.next_round = pause.map(|pause| tokio::time::Instant::now() + pause);
        if ended.is_err() {
            self.wait = Wait::up_to(self.pool.patience);
        }
        self.forgive();
        ended
    }

    /// The error for a round of failures. If the caller `has_left` a gateway, that one was perhaps only slow,
    /// so then only pruning is an error.
    fn failure(&mut self, has_left: bool) -> Result<(), ClientError> {
        let others = self.reason();
        let is_pruned = others.is_pruned();
        let error = match self.lie.take() {
            Some(ClientError::BadAnswer { endpoint, why, .. }) if is_pruned => {
                let why = format!("{why}; the others say that {others}");
                ClientError::BadAnswer { endpoint, why, others: others.into() }
            }
            lie => lie.unwrap_or(others),
        };
        if has_left && !is_pruned { Ok(()) } else { Err(error) }
    }

    /// Why no gateway sends the next block.
    fn reason(&self) -> ClientError {
        let failures = &self.failures;
        let saying = |code| failures.values().filter(move |(said, _)| *said == code).map(|(_, why)| why);
        let Some(pruned) = saying(Code::OutOfRange).min_by_key(|why| why.first_kept()) else {
            let lasting = self.gateways.iter().find_map(|gateway| gateway.tls_problem());
            return ClientError::Unreachable(lasting.unwrap_or_else(|| self.last_failure.clone()));
        };
        let silent = failures.iter().filter(|(_, (code, _))| *code != Code::OutOfRange);
        let silent: Vec<&str> = silent.map(|(at, _)| self.gateways[*at].url.as_str()).collect();
        let why = match &silent[..] {
            [] => pruned.clone(),
            _ => pruned.clone().worded(|why| format!("{why}; no answer from {}", silent.join(", "))),
        };
        let is_believed = saying(Code::OutOfRange).count() >= self.pool.witnesses();
        if is_believed { ClientError::Pruned(why) } else { ClientError::Unreachable(why) }
    }

    /// Ends the race if it has a winner, and asks the other gateways for their heights.
    fn end_period(&mut self) {
        if std::mem::take(&mut self.has_advanced) {
            self.feeds.truncate(1);
        }
        self.next_race = self.next_race.saturating_sub(1);
        self.heights = Some(tokio::spawn(claims(self.gateways.clone(), self.feeds[0].gateway)));
    }

    /// Begins the next period. If f + 1 other gateways claim to have the next block, it exists,
    /// because at least one of them is honest. Then one of them joins the race. If the client knows
    /// fewer than f + 1 other gateways, all of them must make that claim.
    ///
    /// Fails if the period has brought no block, and the others have moved on to another ledger.
    fn compare(&mut self, claims: &[Option<Claim>]) -> Result<(), ClientError> {
        (self.heights, self.waited) = (None, Duration::ZERO);
        let (next, ledger) = (self.next.height, self.pool.root().ledger());
        let answers =
            self.gateways.iter().zip(claims).filter_map(|(gateway, claim)| Some((gateway, claim.as_ref()?)));
        let (own, strays): (Vec<_>, Vec<_>) = answers.partition(|(_, claim)| claim.ledger == ledger.0);
        // The gateway that was not asked has an open stream, so it serves this ledger.
        let is_replaced = self.pool.is_replaced(strays.len(), own.len() + 1);
        let is_silent = std::mem::replace(&mut self.due, next) == next;
        if let Some((gateway, claim)) = strays.first().filter(|_| is_silent && is_replaced) {
            return Err(ClientError::other_ledger(&gateway.url, &claim.ledger, ledger));
        }
        let has_next = |claim: &Option<Claim>| {
            claim.as_ref().is_some_and(|claim| claim.ledger == ledger.0 && claim.height >= next)
        };
        let needed = self.pool.weak_quorum().min(self.gateways.len() - 1).max(1);
        if claims.iter().filter(|claim| has_next(claim)).count() < needed {
            (self.race_interval, self.next_race) = (1, 0);
            return Ok(());
        }
        for at in (0..self.feeds.len()).rev() {
            if self.feeds[at].has_stalled(PERIOD) {
                self.close(at, &Status::aborted("other gateways have more blocks"))?;
            }
        }
        if self.next_race == 0 {
            self.open_next(|gateway| has_next(&claims[gateway]));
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

/// What each gateway says about itself. `None` for the gateway `except`, and for those that do not answer
/// within a period.
async fn claims(gateways: Arc<[Gateway]>, except: usize) -> Vec<Option<Claim>> {
    let gateways = &gateways;
    let claim = |at: usize| async move {
        if at == except {
            return None;
        }
        let ask = |mut api: Api| async move { api.get_status(v1::GetStatusRequest {}).await };
        let status = gateways[at].ask(PERIOD, ask).await.ok()?;
        Some(Claim { ledger: status.ledger_id, height: status.certified })
    };
    join_all((0..gateways.len()).map(claim)).await
}

#[cfg(test)]
pub(crate) mod tests;
