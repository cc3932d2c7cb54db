//! Asks the gateways which keys have an expiry time, for a watch that begins after some block.
//!
//! Nothing proves that such a list is complete, so the client joins the lists of f + 1 gateways. It
//! believes an entry that all of them have, and checks every other with a proof.

use super::proven::{Freshness, read_keys};
use super::scan::{LIMIT, ask_page};
use crate::checks::MAX_KEYS;
use crate::gateways::{Api, Gateway, Limit, Pool, READ_TIMEOUT, wall_ms};
use crate::link::NO_ANSWER;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_api::v1::read_list_request::{ExpiringSince, List};
use quorate_api::v1::read_local_request::KvExpiring;
use quorate_types::operation::StoredValue;
use quorate_types::{LedgerTime, StateKey};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How long the client collects and proves the lists. The limit keeps a gateway from holding up the
/// watch.
const TIME_LIMIT: Duration = Duration::from_secs(10);
/// How many bytes of its list the client takes from one gateway, and what an entry counts apart from
/// its key.
const MAX_BYTES: usize = 128 << 20;
const ENTRY_BYTES: usize = 64;
/// The pause before the client asks a gateway again that was behind.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// A key, after its expiry time. The soonest sorts first.
type Claim = (LedgerTime, Vec<u8>);

/// The keys that were set up to a block, and expire after it.
#[derive(Debug, Default)]
pub(super) struct Expiring {
    pub(super) keys: Vec<Claim>,
    /// A key that has expired in a block up to this one may be missing.
    pub(super) lacks_through: Option<u64>,
    /// Why any key may be missing.
    pub(super) failure: Option<String>,
}

/// Finds the keys with `prefix` that expire after the block `since`, given as its height and time.
pub(super) async fn read_expiring(pool: &Pool, prefix: &[u8], since: (u64, LedgerTime)) -> Expiring {
    let mut found = Expiring::default();
    let done = tokio::time::timeout(TIME_LIMIT, found.collect(pool, prefix, since)).await;
    found.failure = done.unwrap_or_else(|_| Err(format!("{NO_ANSWER} within {TIME_LIMIT:?}"))).err();
    found
}

impl Expiring {
    async fn collect(&mut self, pool: &Pool, prefix: &[u8], since: (u64, LedgerTime)) -> Result<(), String> {
        let gateways = pool.gateways();
        let list = |gateway| async move { (gateway, list_of(gateway, prefix, since).await) };
        let mut asked: FuturesUnordered<_> = gateways.iter().map(list).collect();
        let (mut claims, mut missing, mut why) = (BTreeMap::<Claim, usize>::new(), pool.witnesses(), None);
        while missing > 0
            && let Some((gateway, answer)) = asked.next().await
        {
            match answer {
                Ok((keys, lacks_through)) => {
                    keys.into_iter().for_each(|claim| *claims.entry(claim).or_default() += 1);
                    self.lacks_through = self.lacks_through.max(lacks_through);
                    missing -= 1;
                }
                Err(error) => why = Some(format!("{}: {error}", gateway.url)),
            }
        }
        drop(asked);
        let mut doubted = Vec::new();
        for (claim, by) in claims {
            if by >= pool.weak_quorum() { self.keys.push(claim) } else { doubted.push(claim) }
        }
        for some in doubted.chunks(MAX_KEYS) {
            self.prove(pool, some, since).await?;
        }
        why.filter(|_| missing > 0).map_or(Ok(()), Err)
    }

    async fn prove(&mut self, pool: &Pool, claims: &[Claim], since: (u64, LedgerTime)) -> Result<(), String> {
        let keys = claims.iter().map(|(_, key)| StateKey::Kv(key).to_bytes()).collect();
        let read = read_keys(pool, keys, Freshness { height: since.0, max_age: None }).await;
        let read = read.map_err(|error| error.to_string())?;
        let header = &read.state.header;
        for (at, (claimed, key)) in claims.iter().enumerate() {
            // The leaf of an expired key stays in the state for a while.
            let stored = read.leaf(at).and_then(|leaf| StoredValue::from_bytes(leaf).ok());
            match stored.filter(|stored| stored.height <= since.0) {
                Some(stored) => self.keys.extend(stored.expires.map(|expires| (expires, key.clone()))),
                None if *claimed <= header.time => {
                    self.lacks_through = self.lacks_through.max(Some(header.height.get()));
                }
                // A transaction has changed the key before it could expire.
                None => {}
            }
        }
        Ok(())
    }
}

/// The claims of one gateway, and its value for [`Expiring::lacks_through`].
async fn list_of(
    gateway: &Gateway,
    prefix: &[u8],
    (height, time): (u64, LedgerTime),
) -> Result<(BTreeSet<Claim>, Option<u64>), String> {
    let mut keys = KvExpiring { prefix: prefix.to_vec(), after: Vec::new(), limit: LIMIT };
    let (mut claims, mut lacks_through, mut bytes, start) = (BTreeSet::new(), None, 0, Instant::now());
    loop {
        let list = List::Expiring(ExpiringSince { keys: Some(keys.clone()), height, block_time_ms: time.0 });
        let ask = |api: Api| ask_page(api, list.clone(), wall_ms());
        let (page, may_lack) = gateway.ask(Limit::Stall(READ_TIMEOUT), ask).await?;
        if page.height < height {
            if start.elapsed() > READ_TIMEOUT {
                return Err(format!("it has not reached block {height}"));
            }
            tokio::time::sleep(RETRY_DELAY).await;
            continue;
        }
        lacks_through = lacks_through.max(may_lack.then_some(page.height));
        for entry in page.entries {
            bytes += ENTRY_BYTES + entry.key.len();
            let expires = entry.expires_ms.map(LedgerTime).filter(|expires| *expires > time);
            // The watch will see the transactions of later blocks itself.
            if entry.height <= height && entry.key.starts_with(prefix) {
                claims.extend(expires.map(|expires| (expires, entry.key)));
            }
        }
        if page.next.is_empty() {
            return Ok((claims, lacks_through));
        }
        if bytes > MAX_BYTES || page.next <= keys.after {
            return Err("its list is too long".to_owned());
        }
        keys.after = page.next;
    }
}
