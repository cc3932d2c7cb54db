//! The calls that read clients, operators, roles and applications.

use crate::call::Call;
use crate::changes::NamedContract;
use crate::connection::Connection;
use crate::convert::{Any, argument};
use crate::failure::Failure;
use crate::reads::listed;
use pyo3::prelude::*;
use quorate_client::{Client, ClientError, Freshness, ListHeights, StateKey};
use quorate_types::contracts::{ContractKey, Totals};
use quorate_types::roles::RoleKey;
use quorate_types::{PublicKey, rules};
use std::collections::BTreeSet;

exports!(names, settings, clients, operators, proposals, rights, prove_rights, applications, contracts, contract,
    roles, role, rights_of;);

#[pyfunction]
fn names(connection: &Connection, keys: &Any<'_>) -> PyResult<Call> {
    let keys: Vec<PublicKey> = argument(keys, "each public key")?;
    connection.call(|client| async move { Ok(Vec::from_iter(client.names(keys).await?)) })
}

#[pyfunction]
fn settings(connection: &Connection) -> PyResult<Call> {
    connection.call(|client| async move { Ok(client.access().settings().await?) })
}

#[pyfunction]
fn clients(connection: &Connection, name: &Any<'_>, former: bool) -> PyResult<Call> {
    let name: String = argument(name, "the client's name")?;
    connection.call(move |client| async move {
        if name.is_empty() {
            let (found, heights) = client.access().client_listing(former).await?;
            return Ok(listed(found, heights));
        }
        let height = client.access().newest().await?.height;
        let access = client.access().since(height);
        let found =
            if former { access.former_clients(&name).await } else { access.clients_named(&name).await }?;
        Ok(listed(found, ListHeights::at(height)))
    })
}

#[pyfunction]
fn operators(connection: &Connection) -> PyResult<Call> {
    connection.call(|client| async move {
        let (found, heights) = client.access().operator_listing().await?;
        Ok(listed(found, heights))
    })
}

#[pyfunction]
fn proposals(connection: &Connection) -> PyResult<Call> {
    connection.call(|client| async move {
        let (found, heights) = client.access().proposal_listing().await?;
        Ok(listed(found, heights))
    })
}

#[pyfunction]
fn rights(connection: &Connection, key: [u8; 32]) -> PyResult<Call> {
    connection
        .call(move |client| async move { Ok(client.access().rights_of(&[PublicKey(key)]).await?.pop()) })
}

#[pyfunction]
fn prove_rights(connection: &Connection, key: [u8; 32]) -> PyResult<Call> {
    connection.call(move |client| async move { Ok(client.access().proof(PublicKey(key)).await?) })
}

/// The built-in applications that operators have added, and the contracts, with a proof that none is missing.
async fn all_added(client: &Client) -> Result<(Vec<String>, Vec<NamedContract>, u64), Failure> {
    let built_ins = rules::newest().built_ins;
    let keys = built_ins.iter().map(|name| RoleKey::Application(name).to_bytes());
    let keys = Vec::from_iter(keys.chain([ContractKey::Totals.to_bytes()]));
    let keys = Vec::from_iter(keys.iter().map(|key| StateKey::Of("", &key[1..])));
    let height = client.access().newest().await?.height;
    if height == 0 {
        return Ok((Vec::new(), Vec::new(), 0));
    }
    let read = client.read_proven(&keys, Freshness { height, max_age: None }).await?;
    let height = read.state.header.height.get();
    // No contract is ever removed, so a later list has at least as many.
    let count =
        read.leaf(built_ins.len()).map(Totals::from_bytes).transpose()?.map_or(0, |all| all.contracts);
    let contracts = if count == 0 { Vec::new() } else { client.access().since(height).contracts().await? };
    if contracts.len() < count as usize {
        return Err(ClientError::bad_answer(client.gateways().join(", "), "a contract is left out").into());
    }
    let added = built_ins.iter().enumerate().filter(|(at, _)| read.leaf(*at).is_some());
    let contracts = contracts.into_iter().map(|(name, record)| NamedContract(name, record));
    Ok((added.map(|(_, name)| (*name).to_owned()).collect(), contracts.collect(), height))
}

#[pyfunction]
fn applications(connection: &Connection) -> PyResult<Call> {
    connection.call(|client| async move {
        let ((built_in, contracts, height), first) =
            (all_added(&client).await?, client.trust().genesis().app.clone());
        let mut added =
            BTreeSet::from_iter(built_in.into_iter().chain(contracts.into_iter().map(|one| one.0)));
        added.remove(&first);
        Ok(listed(std::iter::once(first).chain(added), ListHeights::at(height)))
    })
}

#[pyfunction]
fn contracts(connection: &Connection) -> PyResult<Call> {
    connection.call(|client| async move {
        let (_, contracts, height) = all_added(&client).await?;
        Ok(listed(contracts, ListHeights::at(height)))
    })
}

#[pyfunction]
fn contract(connection: &Connection, name: String) -> PyResult<Call> {
    connection.call(|client| async move {
        Ok(client.access().contract(&name).await?.map(|record| NamedContract(name, record)))
    })
}

#[pyfunction]
fn roles(connection: &Connection) -> PyResult<Call> {
    connection.call(|client| async move {
        let first = client.access().newest().await?.height;
        let roles = client.access().since(first).roles().await?;
        Ok((roles, first, client.access().newest().await?.height))
    })
}

#[pyfunction]
fn role(connection: &Connection, name: &Any<'_>) -> PyResult<Call> {
    let name: String = argument(name, "the role's name")?;
    connection.call(|client| async move { Ok(client.access().role(&name).await?) })
}

#[pyfunction]
fn rights_of(connection: &Connection, key: [u8; 32]) -> PyResult<Call> {
    connection.call(move |client| async move { Ok(client.access().client_rights(PublicKey(key)).await?) })
}
