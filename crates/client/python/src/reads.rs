//! The calls that read keys, lists and blocks, and query contracts.

use crate::call::Call;
use crate::connection::{Connection, duration};
use crate::convert::{Any, ToPy, address, marked, new};
use crate::failure::Failure;
use pyo3::prelude::*;
use quorate_client::v1::read_local_request::Query;
use quorate_client::{
    Change, ClientError, Freshness, Guarantee, Listing, Pager, ProvenRead, QueryAnswer, StateKey, StateProof,
    VerifiedBlock,
};
use quorate_types::ErrorCode;
use std::time::{Duration, Instant};

exports!(get_local, get_proven, get_current, value, prove, keys, items, topics, block, newest, contract_get,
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
pub(crate) struct Block(pub(crate) VerifiedBlock, pub(crate) Vec<Change>);

impl ToPy for Block {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let signers = self.0.certificate.as_ref().map(|(_, signers)| signers.clone()).unwrap_or_default();
        new!(py, "Block", self.0.header, self.0.transactions, signers, self.1)
    }
}

/// The entries of a list, the block whose state it shows, and what is unproven.
pub(crate) type Listed<T> = (Vec<T>, u64, Vec<&'static str>);

pub(crate) fn listed<T, U>(listing: Listing<T>, convert: impl FnMut(T) -> U) -> Listed<U> {
    let unproven = listing.unproven().to_vec();
    (listing.entries.into_iter().map(convert).collect(), listing.height, unproven)
}

async fn all<T>(pager: Pager<T>, is_local: bool) -> Result<Listing<T>, ClientError> {
    if is_local { pager.local() } else { pager }.all().await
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
fn keys(connection: &Connection, prefix: Vec<u8>, is_local: bool) -> PyResult<Call> {
    connection.call(move |client| async move {
        Ok(listed(all(client.kv().keys(prefix).without_values(), is_local).await?, |entry| entry.key))
    })
}

#[pyfunction]
fn items(connection: &Connection, prefix: Vec<u8>, is_local: bool) -> PyResult<Call> {
    connection.call(move |client| async move {
        Ok(listed(all(client.kv().keys(prefix), is_local).await?, |entry| (entry.key, entry.value)))
    })
}

#[pyfunction]
fn topics(connection: &Connection, prefix: Vec<u8>, is_local: bool) -> PyResult<Call> {
    connection.call(move |client| async move {
        Ok(listed(all(client.topics(prefix), is_local).await?, |(name, _)| name))
    })
}

#[pyfunction]
fn block(connection: &Connection, height: u64) -> PyResult<Call> {
    connection.call(move |client| async move {
        match client.block(height).await {
            Err(error @ ClientError::NotFound(_)) => {
                Err(Failure::new("TooOldError", ErrorCode::NotFound, error))
            }
            block => Ok(Block(block?, Vec::new())),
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
    is_local: bool,
) -> PyResult<Call> {
    connection.call(move |client| async move {
        let keys = at_least.into_iter().fold(client.contract(&name).keys(prefix), Pager::since);
        let found = all(keys, is_local).await?;
        // A local pager takes no minimum height.
        if let Some(least) = at_least.filter(|least| found.height < *least) {
            return Err(ClientError::TooOld(format!("the gateway lacks block {least}").into()).into());
        }
        Ok(listed(found, |entry| (entry.key, entry.value)))
    })
}

impl ToPy for QueryAnswer {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let (node, fuel) = (address(&self.endpoint), self.fuel.unwrap_or(0));
        marked(new!(py, "QueryAnswer", node, self.height, self.failure, self.output, fuel)?, self.unproven())
    }
}

#[pyfunction]
fn query(
    connection: &Connection,
    name: String,
    payload: Vec<u8>,
    at_least: Option<u64>,
    is_local: bool,
) -> PyResult<Call> {
    connection.call(move |client| async move {
        let contract = client.contract(&name);
        Ok(match at_least {
            _ if is_local => contract.query_local(at_least.unwrap_or(0), payload).await?,
            Some(height) => contract.query_since(height, payload).await?,
            None => contract.query(payload).await?,
        })
    })
}
