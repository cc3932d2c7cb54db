//! Linearizable reads (X1).
//!
//! The client asks the members which block they executed last, until a quorum has answered. From
//! the answers, the client derives a height called the read index. Then the client reads the state
//! at that height or a later one.
//!
//! The client serves reads in rounds, so that concurrent reads share these requests. A round serves
//! all reads that are waiting when it begins. In each round, the client asks the members only once,
//! and reads the state with as few requests as possible.

use super::proven::{Freshness, Guarantee, ProvenRead, read_keys};
use crate::checks::MAX_KEYS;
use crate::error::ClientError;
use crate::gateways::{Api, Gateway, Known, Pool, straggler_wait};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use quorate_api::{mark_from, v1};
use quorate_proof::{Nonce, ReadIndex, ReadMark};
use quorate_types::{ReplicaId, Seq, StateKey};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// How long a member may take to report its last executed block.
const MARK_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before the client asks all members again, if too few have answered.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// If the gateways' own marks form no quorum within this time, the client asks them for the other members' too.
const RELAY_DELAY: Duration = Duration::from_millis(250);
/// How long a client with too few gateways waits to find more, since relayed marks cost the ledger more work.
const SEARCH_WAIT: Duration = Duration::from_secs(1);
/// If a read takes this long, the client checks whether a member has inflated the read index.
const DOUBT_DELAY: Duration = Duration::from_millis(250);

type Answer = Result<ProvenRead, ClientError>;

/// A read that is not part of a round yet.
#[derive(Debug)]
struct Waiting {
    keys: Vec<Vec<u8>>,
    reply: oneshot::Sender<Answer>,
}

/// Groups the linearizable reads of one client into rounds.
#[derive(Debug)]
pub(crate) struct ReadBatcher {
    pool: Arc<Pool>,
    waiting: Mutex<Vec<Waiting>>,
    /// The caller that holds this lock runs the round for all waiting reads.
    round: tokio::sync::Mutex<()>,
    /// Set after no gateway had executed blocks up to the read index, or a later index was lower.
    /// Both suggest that a member reported a height that is too high. Later rounds wait for more
    /// than a quorum of reports, so that the client can discard the highest ones and still have a
    /// quorum.
    wait_for_all: AtomicBool,
}

impl ReadBatcher {
    pub(crate) fn new(pool: Arc<Pool>) -> Self {
        Self {
            pool,
            waiting: Mutex::default(),
            round: tokio::sync::Mutex::default(),
            wait_for_all: AtomicBool::new(false),
        }
    }

    /// Reads `keys` linearizably. The read joins the next round, because a round that is already
    /// running might miss a write that finished just before this call.
    pub(crate) async fn read(&self, keys: &[StateKey<'_>]) -> Answer {
        let mut answer = self.enqueue(keys);
        loop {
            tokio::select! {
                biased;
                answered = &mut answer => match answered {
                    Ok(answered) => return answered,
                    // The caller that ran the round was cancelled, so this read waits for another
                    // round.
                    Err(_) => answer = self.enqueue(keys),
                },
                _round = self.round.lock() => self.make_round().await,
            }
        }
    }

    fn enqueue(&self, keys: &[StateKey<'_>]) -> oneshot::Receiver<Answer> {
        let (reply, answer) = oneshot::channel();
        let keys = keys.iter().map(StateKey::to_bytes).collect();
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).push(Waiting { keys, reply });
        answer
    }

    fn make_round(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let waiting = std::mem::take(&mut *self.waiting.lock().unwrap_or_else(PoisonError::into_inner));
            if waiting.is_empty() {
                return;
            }
            let waited_for_all = self.wait_for_all.load(Ordering::Relaxed);
            let height = match read_index(&self.pool, waited_for_all).await {
                Ok(height) => height,
                Err(error) => {
                    for read in waiting {
                        let _ = read.reply.send(Err(error.for_shared_read()));
                    }
                    return;
                }
            };
            let reads =
                group(waiting).into_iter().map(|reads| self.read_group(reads, height, waited_for_all));
            futures_util::future::join_all(reads).await;
        })
    }

    async fn read_group(&self, reads: Vec<Waiting>, height: u64, waited_for_all: bool) {
        let keys: Vec<Vec<u8>> = reads.iter().flat_map(|read| read.keys.clone()).collect();
        let read = |height| self.read_from(&keys, height);
        let mut found = read(height).await;
        let is_too_old = |found: &Answer| matches!(found, Err(ClientError::TooOld(_)));
        if self.pool.is_pair() {
            // The primary's mark is true, but the block's certificate may wait for the standby (P4).
            while height > 0 && is_too_old(&found) {
                tokio::time::sleep(RETRY_DELAY).await;
                found = read(height).await;
            }
        } else if is_too_old(&found) && !waited_for_all {
            self.wait_for_all.store(true, Ordering::Relaxed);
            found = async { read(read_index(&self.pool, true).await?).await }.await;
        }
        if height > 0 && is_too_old(&found) && self.pool.gateways().len() < self.pool.quorum() {
            // The few gateways that the user has chosen are behind the members that signed.
            found = Err(ClientError::NotCurrent(self.pool.quorum()));
        }
        if reads.len() > 1 && matches!(found, Err(ClientError::MayNotRead(_))) {
            // A14: one key outside the client's roles must not fail the reads of other callers.
            let alone = |read| Box::pin(self.read_group(vec![read], height, waited_for_all));
            return drop(futures_util::future::join_all(reads.into_iter().map(alone)).await);
        }
        let mut at = 0;
        for Waiting { keys, reply } in reads {
            let answer = match &found {
                Ok(found) => {
                    let leaves = found.state.leaves[at..at + keys.len()].to_vec();
                    at += keys.len();
                    let state = quorate_proof::ProvenState { leaves, ..found.state.clone() };
                    let (endpoint, silent) = (found.endpoint.clone(), found.silent);
                    Ok(ProvenRead { endpoint, state, guarantee: Guarantee::Current, silent })
                }
                Err(error) => Err(error.for_shared_read()),
            };
            let _ = reply.send(answer);
        }
    }

    /// Reads at `height`, or at a lower read index if one turns up first. A member that inflates
    /// the index and then stays silent would otherwise hold the read until its request times out.
    async fn read_from(&self, keys: &[Vec<u8>], mut height: u64) -> Answer {
        loop {
            let read = read_keys(&self.pool, keys.to_vec(), Freshness { height, max_age: None });
            tokio::select! {
                biased;
                found = read => return found,
                lower = self.index_below(height), if !self.pool.is_pair() => height = lower,
            }
            self.wait_for_all.store(true, Ordering::Relaxed);
        }
    }

    /// Asks all members again and again, until they give a read index below `height`.
    async fn index_below(&self, height: u64) -> u64 {
        loop {
            tokio::time::sleep(DOUBT_DELAY).await;
            if let Some(lower) = try_read_index(&self.pool, true).await.filter(|index| *index < height) {
                return lower;
            }
        }
    }
}

/// Packs the reads, in order, into requests of up to `MAX_KEYS` keys. All keys of one read go into
/// the same request.
fn group(waiting: Vec<Waiting>) -> Vec<Vec<Waiting>> {
    let mut requests: Vec<Vec<Waiting>> = Vec::new();
    let mut keys_left = 0;
    for read in waiting {
        let count = read.keys.len();
        match requests.last_mut().filter(|_| count <= keys_left) {
            Some(last) => last.push(read),
            None => {
                requests.push(vec![read]);
                keys_left = MAX_KEYS;
            }
        }
        keys_left = keys_left.saturating_sub(count);
    }
    requests
}

/// Asks the members for the read index (X1). The state at that height includes every write
/// acknowledged before this call. If `wait_for_all` is true, keeps collecting answers after a
/// quorum has answered. A faulty member could report a height that is far too high. With more
/// answers than a quorum, the client can discard the highest ones. Once all correct members have
/// answered, a faulty member can no longer inflate the read index. If the ledger is about to make block 1,
/// waits for it (M9).
///
/// # Errors
/// If the client knows only a standby, or too few gateways, of which none relays marks. Otherwise this function
/// asks until a quorum answers.
pub(crate) async fn read_index(pool: &Pool, wait_for_all: bool) -> Result<u64, ClientError> {
    let is_short =
        |known: &Known| known.signers.len() < pool.quorum() && !pool.has_relay.load(Ordering::Relaxed);
    _ = tokio::time::timeout(SEARCH_WAIT, pool.until(|known| !is_short(known) || !known.may_grow)).await;
    loop {
        let (signers, epoch) = (pool.signers(), pool.root().members().epoch());
        let found = tokio::select! {
            biased;
            found = try_read_index(pool, wait_for_all) => found,
            // Do not wait for the silence of members that have left.
            true = pool.until(|known| !Arc::ptr_eq(&known.signers, &signers)) => continue,
        };
        match found {
            Some(0) if pool.root().genesis().makes_block_1() => {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
            Some(height) => return Ok(height),
            None => {}
        }
        let known = pool.known.borrow().clone();
        if is_short(&known) && !known.may_grow && pool.root().members().epoch() == epoch {
            return Err(ClientError::NotCurrent(pool.quorum()));
        }
        if pool.knows_only_a_standby().await {
            return Err(ClientError::NotCurrent(1));
        }
        // No quorum has answered. Some members might still be starting, or entering a new epoch. So
        // pause, and then ask all members again.
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Like [`read_index`], but makes only one round. `None` if no quorum answers.
pub(super) fn try_read_index(pool: &Pool, wait_for_all: bool) -> BoxFuture<'_, Option<u64>> {
    Box::pin(async move {
        let mut nonce = Nonce::default();
        getrandom::fill(&mut nonce).expect("the operating system must have random bytes");
        let mut index = ReadIndex::new(nonce);
        let start = Instant::now();
        let signers = pool.signers();
        let ask = |gateway, of| async move { (gateway, of, ask_mark(pool, gateway, nonce, of).await) };
        let mut asked: FuturesUnordered<_> = signers.iter().map(|gateway| ask(gateway, None)).collect();
        let (mut found, mut timeout) = (None, MARK_TIMEOUT);
        let mut missing = BTreeSet::from_iter(pool.root().members().iter().map(|(member, _)| member));
        let mut relay_at = start + RELAY_DELAY;
        // The first f + 1 gateways that answer may relay, since one of them is correct.
        let (mut relays, mut places) = (Vec::new(), if pool.is_pair() { 0 } else { pool.weak_quorum() });
        while !missing.is_empty() {
            let pause = relay_at.saturating_duration_since(Instant::now());
            if asked.is_empty() || pause.is_zero() {
                for gateway in std::mem::take(&mut relays) {
                    asked.extend(missing.iter().map(|member| ask(gateway, Some(*member))));
                }
            }
            let is_pause = !relays.is_empty();
            let (gateway, of, mark) =
                match tokio::time::timeout(if is_pause { pause } else { timeout }, asked.next()).await {
                    Ok(Some((gateway, of, Some(mark)))) => (gateway, of, mark),
                    Ok(Some(_)) => continue,
                    Err(_) if is_pause => continue,
                    Ok(None) | Err(_) => break,
                };
            let trust = pool.root();
            if index.add(&trust, &mark) {
                missing.remove(&mark.member);
                pool.has_relay.fetch_or(of.is_some(), Ordering::Relaxed);
                if of.is_none() && places > 0 {
                    places -= 1;
                    relays.push(gateway);
                }
            }
            let had_quorum = found.is_some();
            found = index.height(&trust);
            if found.is_some() && trust.members().is_pair() {
                // Only the primary's mark counts (P2). Unlike the standby, it surely has the block.
                pool.prefer(&gateway.url);
                break;
            }
            if found.is_some() && !had_quorum {
                timeout = straggler_wait(start.elapsed());
                relay_at = Instant::now() + timeout;
            }
            if found.is_some() && !wait_for_all {
                break;
            }
        }
        found.map(Seq::get)
    })
}

/// Asks `gateway` for the mark of the member `of`, or for its own.
async fn ask_mark(pool: &Pool, gateway: &Gateway, nonce: Nonce, of: Option<ReplicaId>) -> Option<ReadMark> {
    let ask = |mut api: Api| async move {
        let nonce = nonce.to_vec();
        match of {
            Some(member) => api.relay_mark(v1::RelayMarkRequest { nonce, member: member.get().into() }).await,
            None => api.get_mark(v1::GetMarkRequest { nonce }).await,
        }
    };
    let mark = gateway.ask(MARK_TIMEOUT, ask).await.ok()?;
    pool.trust.learn(&mut gateway.api(), mark.epoch).await;
    mark_from(&mark).ok()
}

#[cfg(test)]
mod tests;
