//! The calls that read keys, lists and blocks, and query contracts.

use crate::call::Call;
use crate::connection::{Connection, duration};
use crate::convert::{Any, Boxed, ToPy, address, marked, new};
use crate::failure::Failure;
use pyo3::prelude::*;
use quorate_client::v1::question::What;
use quorate_client::v1::read_list_request::AppScan;
use quorate_client::v1::read_local_request::{KvScan, Query, TopicPage};
use quorate_client::{
    AgreedAnswer, Change, Client, ClientError, Freshness, Guarantee, ListHeights, ProvenRead, QueryAnswer,
    StateKey, StateProof, VerifiedBlock,
};
use quorate_types::ErrorCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

exports!(get_local, get_proven, get_current, value, prove, items, topics, agreed_items, block, newest, contract_get,
    contract_keys, query;);

/// The pause before a read asks again for a block that no gateway has yet.
const RETRY_DELAY: Duration = Duration::from_millis(50);

struct LocalValue(quorate_client::LocalRead);

impl ToPy for LocalValue {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let answer = &self.0.answer;
        let value = answer.entries.first().map(|entry| entry.value.to_py(py)).transpose()?;
        new!(py, "LocalValue", address(&self.0.endpoint), answer.height, value, answer.silent_ms)
    }
}

impl ToPy for ProvenRead {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let (header, (value, written)) =
            (&self.state.header, self.kv(0).map(|kv| (kv.value, kv.height)).unzip());
        // The client has dropped all signatures that it has not verified.
        let signers = Vec::from_iter(self.state.certificate.signatures.iter().map(|(member, _)| *member));
        let silent = u64::try_from(self.silent.as_millis()).unwrap_or(u64::MAX);
        let guarantee = if self.guarantee == Guarantee::Current { "current" } else { "proven" };
        new!(py, "ProvenValue", header.height, header.time, signers, value, written, silent, guarantee)
    }
}

/// A block, and the keys that expired before it.
pub(crate) struct Block<C>(pub(crate) Arc<VerifiedBlock>, pub(crate) Vec<C>);

impl<C: ToPy> ToPy for Block<C> {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let signers = self.0.certificate.as_ref().map(|(_, signers)| signers.clone()).unwrap_or_default();
        new!(py, "Block", self.0.header, self.0.transactions, signers, self.1)
    }
}

/// The entries of a list, and the lowest and highest block that it shows.
pub(crate) fn listed<T>(entries: impl IntoIterator<Item = T>, heights: ListHeights) -> (Vec<T>, u64, u64) {
    (entries.into_iter().collect(), heights.first, heights.last)
}

#[pyfunction]
fn get_local(connection: &Connection, key: Vec<u8>) -> PyResult<Call> {
    connection.call(|client| async move { Ok(LocalValue(client.read_local(Query::KvGet(key)).await?)) })
}

#[pyfunction]
fn get_proven(
    connection: &Connection,
    key: Vec<u8>,
    height: u64,
    age: Option<f64>,
    wait: f64,
) -> PyResult<Call> {
    let (freshness, end) =
        (Freshness { height, max_age: age.map(duration) }, Instant::now() + duration(wait));
    connection.call(move |client| async move {
        loop {
            match client.read_proven(&[StateKey::Kv(&key)], freshness).await {
                Err(ClientError::TooOld(_)) if Instant::now() < end => tokio::time::sleep(RETRY_DELAY).await,
                read => return Ok(read?),
            }
        }
    })
}

#[pyfunction]
fn get_current(connection: &Connection, key: Vec<u8>) -> PyResult<Call> {
    connection.call(|client| async move { Ok(client.read_current(&[StateKey::Kv(&key)]).await?) })
}

#[pyfunction]
fn value(connection: &Connection, key: Vec<u8>) -> PyResult<Call> {
    connection.call(|client| async move { Ok(client.kv().value(key).await?) })
}

/// Proves the current value of a contract's key, or else of a lease or a key of `kv`.
#[pyfunction]
fn prove(connection: &Connection, contract: Option<String>, name: Vec<u8>, is_lease: bool) -> PyResult<Call> {
    connection.call(move |client| async move {
        let key = match &contract {
            Some(contract) => StateKey::Of(contract, &name),
            None if is_lease => StateKey::Lease(&name),
            None => StateKey::Kv(&name),
        };
        let state = client.read_current(std::slice::from_ref(&key)).await?.state;
        let handovers = client.trust().handovers_to(state.certificate.epoch);
        Ok(StateProof { key: key.to_bytes(), state, handovers })
    })
}

#[pyfunction]
fn items(connection: &Connection, prefix: Vec<u8>, with_values: bool) -> PyResult<Call> {
    connection.call(move |client| async move {
        let kv = client.kv();
        let found =
            if with_values { kv.listing(prefix).await } else { kv.listing_without_values(prefix).await }?;
        Ok(listed(found.entries.into_iter().map(|entry| (entry.key, entry.value)), found.heights))
    })
}

#[pyfunction]
fn topics(connection: &Connection, prefix: Vec<u8>) -> PyResult<Call> {
    connection.call(|client| async move {
        let (mut pager, mut names, mut after) = (client.pager().await, Vec::<Vec<u8>>::new(), Vec::new());
        // The pager goes on without a quorum.
        let least = if pager.is_current() { 0 } else { client.current_height().await? };
        loop {
            let asked = TopicPage { prefix: prefix.clone(), after: after.clone(), limit: 0 };
            let read = pager.page(Query::TopicPage(asked)).await?;
            let (page, known) = (read.answer, names.len().saturating_sub(1));
            names.extend(page.topics.into_iter().map(|topic| topic.topic));
            let (new, has_more) = (&names[known..], page.more == Some(true));
            let is_asked =
                new.is_sorted_by(|one, next| one < next) && new.iter().all(|one| one.starts_with(&prefix));
            if !is_asked || (has_more && page.next <= after) {
                return Err(ClientError::bad_answer(
                    read.endpoint,
                    "it sends unrequested or unsorted topics",
                )
                .into());
            } else if page.height < least {
                return Err(
                    ClientError::TooOld(format!("{} lacks block {least}", read.endpoint).into()).into()
                );
            } else if !has_more {
                return Ok(listed(names, pager.heights()));
            }
            after = page.next;
        }
    })
}

/// Reads the agreed list of `keys`, `items` or `topics`, or the items of a contract. Also returns its height,
/// and whether it is a snapshot.
#[pyfunction]
fn agreed_items(
    connection: &Connection,
    kind: String,
    contract: Option<String>,
    prefix: Vec<u8>,
    at_least: u64,
) -> PyResult<Call> {
    let question = move |after: Option<Vec<u8>>| {
        let prefix = prefix.clone();
        match (contract.clone(), kind.as_str()) {
            (Some(app), _) => What::App(AppScan { app, prefix, after, limit: 0 }),
            (None, "topics") => {
                What::Topics(TopicPage { prefix, after: after.unwrap_or_default(), limit: 0 })
            }
            (None, kind) => What::Keys(KvScan { prefix, after, limit: 0, without_values: kind == "keys" }),
        }
    };
    connection.call(move |client| async move {
        reach(&client, at_least).await?;
        let (mut pager, mut entries, mut after) = (client.agreed_pager().await?, Vec::new(), None);
        loop {
            let page = pager.page(question(after)).await?;
            entries.extend(page.entries.into_iter().map(|entry| (entry.key, entry.value)));
            entries.extend(page.topics.into_iter().map(|topic| (topic.topic, Vec::new())));
            if !page.more {
                return Ok((entries, pager.height(), pager.is_snapshot()));
            }
            after = Some(page.next);
        }
    })
}

/// Fails unless block `height` is certified. A current read then shows it.
async fn reach(client: &Client, height: u64) -> Result<(), ClientError> {
    if height > 0 {
        client.read_proven(&[StateKey::Registry], Freshness { height, max_age: None }).await?;
    }
    Ok(())
}

#[pyfunction]
fn block(connection: &Connection, height: u64) -> PyResult<Call> {
    connection.call(move |client| async move {
        match client.block(height).await {
            Err(error @ ClientError::NotFound(_)) => {
                Err(Failure::new("TooOldError", ErrorCode::NotFound, error))
            }
            block => Ok(Block::<Change>(Arc::new(block?), Vec::new())),
        }
    })
}

#[pyfunction]
fn newest(connection: &Connection) -> PyResult<Call> {
    connection.call(|client| async move { Ok(client.access().newest().await?.height) })
}

#[pyfunction]
fn contract_get(
    connection: &Connection,
    name: String,
    key: Vec<u8>,
    at_least: Option<u64>,
) -> PyResult<Call> {
    connection.call(move |client| async move {
        let Some(height) = at_least else { return Ok(client.contract(&name).get(key).await?) };
        let read =
            client.read_proven(&[StateKey::Of(&name, &key)], Freshness { height, max_age: None }).await?;
        Ok(read.leaf(0).map(<[u8]>::to_vec))
    })
}

#[pyfunction]
fn contract_keys(
    connection: &Connection,
    name: String,
    prefix: Vec<u8>,
    at_least: Option<u64>,
) -> PyResult<Call> {
    connection.call(move |client| async move {
        let keys =
            at_least.into_iter().fold(client.contract(&name).keys(prefix), |keys, height| keys.since(height));
        let found = keys.all().await?;
        Ok(listed(found.entries.into_iter().map(|entry| (entry.key, entry.value)), found.heights))
    })
}

impl ToPy for QueryAnswer {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        new!(py, "QueryAnswer", address(&self.endpoint), self.height, self.failure, self.output, self.fuel)
    }
}

impl ToPy for AgreedAnswer {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        marked(new!(py, "QueryAnswer", "", self.height, self.failure, self.output, 0u64)?, &[])
    }
}

#[pyfunction]
fn query(
    connection: &Connection,
    name: String,
    payload: Vec<u8>,
    at_least: Option<u64>,
    is_agreed: bool,
) -> PyResult<Call> {
    connection.call(move |client| async move {
        let contract = client.contract(&name);
        if is_agreed {
            reach(&client, at_least.unwrap_or(0)).await?;
            return Ok(Box::new(contract.agreed_query(payload).await?) as Boxed);
        }
        let answer = match at_least {
            Some(height) => contract.query_since(height, payload).await?,
            None => contract.query(payload).await?,
        };
        Ok(Box::new(answer))
    })
}
