//! The calls that read clients, operators, roles and applications.

use crate::call::Call;
use crate::changes::NamedContract;
use crate::connection::Connection;
use crate::convert::{Any, argument};
use crate::reads::Listed;
use crate::records::Marked;
use pyo3::prelude::*;
use quorate_client::{Access, Client};
use quorate_types::PublicKey;

exports!(names, settings, clients, operators, proposals, rights, prove_rights, applications, contracts, contract,
    roles, role, rights_of;);

fn access(client: &Client, is_local: bool) -> Access<'_> {
    if is_local { client.access().local() } else { client.access() }
}

/// Like [`crate::reads::listed`], for entries that have an `unproven` of their own.
fn marked<T>(access: Access<'_>, (entries, height): (Vec<T>, u64)) -> Listed<Marked<T>> {
    let unproven = access.unproven();
    (entries.into_iter().map(|entry| Marked(entry, unproven)).collect(), height, unproven.to_vec())
}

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
fn clients(connection: &Connection, name: &Any<'_>, former: bool, is_local: bool) -> PyResult<Call> {
    let name: String = argument(name, "the client's name")?;
    connection.call(move |client| async move {
        let access = access(&client, is_local);
        let (mut found, height) = access.client_listing(former).await?;
        found.retain(|one| name.is_empty() || one.name == name);
        Ok(marked(access, (found, height)))
    })
}

#[pyfunction]
fn operators(connection: &Connection, is_local: bool) -> PyResult<Call> {
    connection.call(move |client| async move {
        let access = access(&client, is_local);
        Ok(marked(access, access.operator_listing().await?))
    })
}

#[pyfunction]
fn proposals(connection: &Connection, is_local: bool) -> PyResult<Call> {
    connection.call(move |client| async move {
        let access = access(&client, is_local);
        Ok(marked(access, access.proposal_listing().await?))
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

#[pyfunction]
fn applications(connection: &Connection, is_local: bool) -> PyResult<Call> {
    connection.call(move |client| async move {
        let access = access(&client, is_local);
        let (found, height) = access.application_listing().await?;
        Ok((Vec::from_iter(found.into_iter().map(|(name, _)| name)), height, access.unproven().to_vec()))
    })
}

#[pyfunction]
fn contracts(connection: &Connection, is_local: bool) -> PyResult<Call> {
    connection.call(move |client| async move {
        let access = access(&client, is_local);
        let (found, height) = access.application_listing().await?;
        let contracts = found.into_iter().filter_map(|(name, record)| Some(NamedContract(name, record?)));
        Ok((Vec::from_iter(contracts), height, access.unproven().to_vec()))
    })
}

#[pyfunction]
fn contract(connection: &Connection, name: String) -> PyResult<Call> {
    connection.call(|client| async move {
        Ok(client.access().contract(&name).await?.map(|record| NamedContract(name, record)))
    })
}

#[pyfunction]
fn roles(connection: &Connection, is_local: bool) -> PyResult<Call> {
    connection.call(move |client| async move {
        let access = access(&client, is_local);
        let (found, height) = access.role_listing().await?;
        Ok((found, height, access.unproven().to_vec()))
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
