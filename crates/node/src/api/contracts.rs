//! Answers queries of contracts (W7).

use crate::api::access_log;
use crate::api::auth::{Reader, is_private};
use crate::api::errors::{Reason, refuse};
use crate::api::service::Service;
use crate::pipeline::channel::lock;
use quorate_api::v1;
use quorate_ledger::Execution;
use quorate_ledger::contracts::{Answer, is_engine_failure};
use quorate_types::contracts::check_name;
use quorate_types::{LedgerTime, PublicKey};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::{Mutex as Turn, OwnedMutexGuard};
use tonic::Status;

/// How long a query waits for the block that it must see.
pub(super) const BLOCK_WAIT: Duration = Duration::from_secs(2);
/// How many queries may wait or run, and how many of one key. Each holds a payload.
const MAX_QUERIES: usize = 256;
const MAX_QUERIES_EACH: usize = 64;
/// How many of those places are only for keys that have none yet.
const KEPT_FREE: usize = 64;
/// Stands for all callers without a token.
const NOBODY: PublicKey = PublicKey([0; 32]);

#[derive(Default)]
pub(crate) struct Queries {
    entitled: Line,
    /// The queries of callers whose roles do not name their contract. On a private ledger they run no code, unless
    /// the block that they wait for brings the right.
    others: Line,
}

impl Queries {
    const fn line(&self, may_call: bool) -> &Line {
        if may_call { &self.entitled } else { &self.others }
    }
}

/// One query runs at a time, so that queries take at most one core. Keys take turns.
#[derive(Default)]
struct Line {
    running: Arc<Turn<()>>,
    /// Each query holds its key's queue, so the references count the queries.
    queues: Mutex<BTreeMap<PublicKey, Weak<Turn<()>>>>,
}

impl Line {
    /// A place in the queue of `sender`.
    fn place(&self, sender: PublicKey) -> Result<Arc<Turn<()>>, Status> {
        let mut queues = lock(&self.queues);
        queues.retain(|_, queue| queue.strong_count() > 0);
        let all: usize = queues.values().map(Weak::strong_count).sum();
        let own = queues.entry(sender).or_default();
        let most = if own.strong_count() == 0 { MAX_QUERIES } else { MAX_QUERIES - KEPT_FREE };
        if all >= most || own.strong_count() >= MAX_QUERIES_EACH {
            return Err(refuse(
                Reason::Busy,
                "too many queries wait at this node: ask another one, or try again later",
            ));
        }
        let queue = own.upgrade().unwrap_or_default();
        *own = Arc::downgrade(&queue);
        Ok(queue)
    }

    async fn turn(&self, place: Arc<Turn<()>>) -> [OwnedMutexGuard<()>; 2] {
        [place.lock_owned().await, self.running.clone().lock_owned().await]
    }
}

/// A query's place in its line.
pub(super) struct Place<'a> {
    sender: PublicKey,
    line: &'a Line,
    queue: Arc<Turn<()>>,
}

impl Place<'_> {
    pub(super) async fn turn(&self) -> [OwnedMutexGuard<()>; 2] {
        self.line.turn(self.queue.clone()).await
    }
}

impl Service {
    pub(crate) async fn query_contract(
        &self,
        reader: &Reader,
        asked: v1::QueryContractRequest,
    ) -> Result<v1::ContractAnswer, Status> {
        self.query_in_place(reader, asked).await.map(|(answer, _)| answer)
    }

    /// Also returns the query's place. A caller that waits with the answer keeps it, so that few can.
    pub(super) async fn query_in_place(
        &self,
        reader: &Reader,
        asked: v1::QueryContractRequest,
    ) -> Result<(v1::ContractAnswer, Arc<Turn<()>>), Status> {
        let place = self.query_place(reader, None, &asked.name, &asked.payload)?;
        self.reach((asked.at_least, 0), BLOCK_WAIT).await?;
        let sender = place.sender;
        let answer = self.on_thread(place.turn().await, move |service| service.run_query(sender, &asked));
        Ok((answer.await?, place.queue))
    }

    /// The key of the caller's token. Everybody may read all data of a ledger that is not private, so there a caller
    /// needs no token, and may ask in the name of any `claimed` sender.
    pub(super) fn querying_key(
        &self,
        reader: &Reader,
        claimed: Option<PublicKey>,
    ) -> Result<Option<PublicKey>, Status> {
        let is_private = is_private(&self.shared.state.read());
        // A bad token must not silently give the answer for another sender.
        let needs_key = is_private || (claimed.is_none() && reader.has_token());
        let key = if needs_key { Some(reader.key()?) } else { reader.key().ok() };
        if is_private && claimed.is_some() && claimed != key {
            return Err(refuse(Reason::BadRequest, "the call's sender must be the key of the access token"));
        }
        Ok(key)
    }

    /// Admits a query. Its sender is `claimed`, or else the key of the caller's token.
    pub(super) fn query_place(
        &self,
        reader: &Reader,
        claimed: Option<PublicKey>,
        contract: &str,
        payload: &[u8],
    ) -> Result<Place<'_>, Status> {
        let key = self.querying_key(reader, claimed)?;
        let sender = claimed.or(key).unwrap_or(NOBODY);
        check_name(contract)
            .map_err(|why| refuse(Reason::NoContract, format!("there is no such contract: {why}")))?;
        access_log::reads(|| json!({ "contract": contract }));
        let most = self.shared.trust.genesis().parameters.max_transaction_bytes as usize;
        if payload.len() > most {
            return Err(refuse(Reason::BadRequest, format!("a payload may have at most {most} bytes")));
        }
        let line = self
            .reading
            .queries
            .line(key.is_some_and(|key| self.shared.state.read().may_query(&key, contract)));
        Ok(Place { sender, line, queue: line.place(key.unwrap_or(NOBODY))? })
    }

    fn run_query(
        &self,
        sender: PublicKey,
        asked: &v1::QueryContractRequest,
    ) -> Result<v1::ContractAnswer, Status> {
        self.check_readable()?;
        let state = self.shared.state.read().keep();
        let query = self.or_stop(state.query(&asked.name, sender))?.ok_or_else(|| {
            refuse(Reason::NoContract, format!("the ledger has no contract {}", asked.name))
        })?;
        let Answer { height, time, execution, fuel, .. } =
            match query.run(&asked.payload, LedgerTime(self.shared.clock.now_ms())) {
                Err(error) if is_engine_failure(&error) => {
                    return Err(refuse(Reason::EngineFailed, error.to_string()));
                }
                answer => self.or_stop(answer)?,
            };
        let (reason, output) = match execution {
            Execution::Committed { output } => (0, output),
            Execution::Failed { reason, output, .. } => (reason.code().into(), output),
        };
        Ok(v1::ContractAnswer { height: height.get(), block_time_ms: time.0, reason, output, fuel })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::pin::pin;

    #[test]
    fn one_key_can_neither_fill_the_queue_nor_keep_the_turn() {
        let queries = Line::default();
        let places = |key| Vec::from_iter(std::iter::from_fn(|| queries.place(PublicKey([key; 32])).ok()));
        let [mut flood, mut other, third, fourth, fifth] = [1, 2, 3, 4, 5].map(places);
        assert_eq!([&flood, &other, &third, &fourth, &fifth].map(Vec::len), [64, 64, 64, 1, 1]);

        let running = queries.turn(flood.remove(0)).now_or_never().unwrap();
        let (mut again, mut later) =
            (pin!(queries.turn(flood.remove(0))), pin!(queries.turn(other.remove(0))));
        assert!(again.as_mut().now_or_never().is_none() && later.as_mut().now_or_never().is_none());
        drop(running);
        assert!(again.now_or_never().is_none() && later.now_or_never().is_some());
        // Without the two kept places, only those of the two ended queries are free.
        drop((fourth, fifth));
        assert_eq!(places(5).len(), 2);
    }

    #[test]
    fn keys_that_may_call_nothing_take_no_place_of_the_others() {
        let queries = Queries::default();
        let fill = |may_call| {
            let keys = (0..=u8::MAX).flat_map(|key| [PublicKey([key; 32]); 2]);
            Vec::from_iter(keys.filter_map(|key| queries.line(may_call).place(key).ok()))
        };
        let flood = fill(false);
        assert_eq!([flood.len(), fill(false).len(), fill(true).len()], [256, 0, 256]);
    }
}
