//! The lists of clients, operators and proposals, as gateways report them.
//!
//! The client reads each list page by page from a single gateway. Nothing proves that the list is
//! complete. But a wrong list cannot lead to an invalid change of clients or operators, because the
//! ledger checks every proposed change against its own state.

use super::Access;
use crate::error::ClientError;
use crate::gateways::{Api, Gateway, READ_TIMEOUT};
use quorate_api::v1;
use quorate_api::v1::get_access_request::List;
use quorate_types::{
    Genesis, KeyRecord, NamedKey, PendingAccess, PublicKey, RegistryMode, TransactionId, ViewTimeouts, rules,
};
use std::time::{Duration, Instant};

/// How long the client waits for a quorum of members to report their heights. The client uses the
/// heights to skip gateways that are behind. If the wait times out, a list can lack the latest
/// changes.
const HEIGHT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the client waits before asking all gateways again. The client retries only if no
/// gateway sent the list and at least one was behind.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Who may send transactions and read the ledger, and how many operators must approve a change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessSettings {
    /// The height of the last block that the gateway has executed.
    pub height: u64,
    /// The version of the rules that the ledger follows. Changing clients, operators or settings
    /// requires version 3 or later.
    pub rules: u32,
    /// Who may send transactions and read the ledger.
    pub registry: RegistryMode,
    /// How many operators must approve a change.
    pub approvals: u16,
    /// How long members wait for the primary before they start a view change.
    pub view_timeouts: ViewTimeouts,
}

/// A current or former key of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientKey {
    /// The key.
    pub key: PublicKey,
    /// The client's name.
    pub name: String,
    /// The record of changes to the key since its registration, or `None` if there were none.
    pub record: Option<KeyRecord>,
}

/// A key of an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OperatorKey {
    /// The key.
    pub key: PublicKey,
    /// The operator's name.
    pub name: String,
    /// Identifies the person who owns `key`, by the first key that this person had as an operator.
    /// If one person approves a proposal with several keys, the ledger counts only one approval.
    pub person: PublicKey,
}

/// A proposal to change clients, operators or settings. The proposal is still awaiting approvals.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessProposal {
    /// The proposal's id. An operator names this id to approve the proposal.
    pub id: TransactionId,
    /// The changes, and who has approved them.
    pub pending: PendingAccess,
}

impl Access<'_> {
    /// The settings of the ledger.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn settings(&self) -> Result<AccessSettings, ClientError> {
        read_settings(&self.whole(|_| None).await?)
    }

    /// Returns all current client keys, sorted by key. The list includes the keys of frozen
    /// clients, whom an operator has barred from sending transactions.
    ///
    /// The list includes every change that was acknowledged before this call, on two conditions: a
    /// quorum of members answers within 2 seconds, and the gateway that sends the list is honest.
    ///
    /// # Errors
    /// If no gateway sends the list, or the client may not read the ledger.
    pub async fn clients(&self) -> Result<Vec<ClientKey>, ClientError> {
        self.clients_named("").await
    }

    /// The keys of the clients called `name`. Several clients can have the same name.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn clients_named(&self, name: &str) -> Result<Vec<ClientKey>, ClientError> {
        client_keys(self.whole(|after| Some(List::Clients(page(after, name)))).await?)
    }

    /// Returns the former keys of the clients called `name`. A former key is one that was replaced,
    /// or whose client was removed. An empty `name` matches all clients.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn former_clients(&self, name: &str) -> Result<Vec<ClientKey>, ClientError> {
        client_keys(self.whole(|after| Some(List::FormerClients(page(after, name)))).await?)
    }

    /// All keys of operators.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn operators(&self) -> Result<Vec<OperatorKey>, ClientError> {
        let found = self.whole(|after| Some(List::Operators(page(after, "")))).await?;
        let operator = |wire: v1::AccessOperator| {
            Ok(OperatorKey { key: key(wire.key)?, name: wire.name, person: key(wire.person)? })
        };
        found.operators.into_iter().map(operator).collect()
    }

    /// Returns the pending proposals to change clients, operators or settings. For changes of
    /// members, see [`crate::Client::members`].
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn proposals(&self) -> Result<Vec<AccessProposal>, ClientError> {
        let found = self.whole(|after| Some(List::Proposals(page(after, "")))).await?;
        let proposal = |wire: v1::Proposal| {
            let id = TransactionId(wire.id.try_into().map_err(|_| unreadable())?);
            let pending = PendingAccess::from_bytes(&wire.pending).map_err(|_| unreadable())?;
            Ok(AccessProposal { id, pending })
        };
        found.proposals.into_iter().map(proposal).collect()
    }

    /// Reads all pages of a list. The closure `list` builds the request for one page, given the
    /// last key of the previous page.
    async fn whole(&self, list: impl Fn(Vec<u8>) -> Option<List>) -> Result<v1::Access, ClientError> {
        let client = self.client;
        // Ask for the settings first. The answer shows whether the client may read, and whether the
        // gateways support `GetAccess`.
        let ask = |api| ask(api, None);
        let first = client.pool.first_valid(&client.pool.local_delay, ask, |_| None, Ok);
        let (_, settings) = client.in_time(first).await?;
        if is_unknown(&settings) {
            return Ok(of_genesis(client.trust().genesis(), list(Vec::new())));
        }
        let height = tokio::time::timeout(HEIGHT_TIMEOUT, client.read_index()).await;
        let height = height.ok().and_then(Result::ok).unwrap_or(0);
        client.in_time(self.read_one(&list, height)).await
    }

    /// Reads a list from the first gateway that can serve it. The gateway's state must be at
    /// `height` or later.
    async fn read_one(
        &self,
        list: &impl Fn(Vec<u8>) -> Option<List>,
        height: u64,
    ) -> Result<v1::Access, ClientError> {
        let begun = Instant::now();
        loop {
            let (mut is_behind, mut whys) = (false, Vec::new());
            for gateway in self.client.pool.in_order() {
                match pages(gateway, list, height).await {
                    Ok(Some(found)) => return Ok(found),
                    Ok(None) => is_behind = true,
                    Err(why) => whys.push(format!("{}: {why}", gateway.url)),
                }
            }
            if !is_behind {
                return Err(ClientError::Unreachable(whys.join("; ")));
            }
            if begun.elapsed() > READ_TIMEOUT {
                let why = format!("no gateway that answers has reached block {height}");
                return Err(ClientError::TooOld(why));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

fn page(after: Vec<u8>, name: &str) -> v1::AccessPage {
    v1::AccessPage { after, limit: 0, name: name.to_owned() }
}

/// Asks a gateway for one page. Returns an empty answer if the gateway does not implement the
/// request.
async fn ask(mut api: Api, list: Option<List>) -> Result<tonic::Response<v1::Access>, tonic::Status> {
    match api.get_access(v1::GetAccessRequest { list }).await {
        Err(status) if status.code() == tonic::Code::Unimplemented => {
            Ok(tonic::Response::new(v1::Access::default()))
        }
        answer => answer,
    }
}

fn is_unknown(answer: &v1::Access) -> bool {
    answer.registry.is_empty()
}

/// Reads all pages from `gateway`. Returns `None` if the gateway has not reached `height`.
async fn pages(
    gateway: &Gateway,
    list: &impl Fn(Vec<u8>) -> Option<List>,
    height: u64,
) -> Result<Option<v1::Access>, String> {
    let (mut whole, mut after) = (v1::Access::default(), Vec::new());
    loop {
        let request = list(after.clone());
        let mut found = gateway.ask(READ_TIMEOUT, |api| ask(api, request.clone())).await?;
        if is_unknown(&found) {
            return Err("its program is too old for this request".to_owned());
        }
        if found.height < height {
            return Ok(None);
        }
        whole.clients.append(&mut found.clients);
        whole.operators.append(&mut found.operators);
        whole.proposals.append(&mut found.proposals);
        let next = std::mem::take(&mut found.next);
        if next.is_empty() {
            let (clients, operators, proposals) = (whole.clients, whole.operators, whole.proposals);
            return Ok(Some(v1::Access { clients, operators, proposals, ..found }));
        }
        if next <= after {
            gateway.record_invalid_answer();
            return Err("it sends the same entries again".to_owned());
        }
        after = next;
    }
}

/// Builds the requested list from the genesis, for gateways that are too old to serve lists. Such
/// gateways know only versions 1 and 2 of the ledger's rules. Under those versions, clients and
/// operators never change, so the genesis is still up to date.
fn of_genesis(genesis: &Genesis, list: Option<List>) -> v1::Access {
    let timeouts = genesis.parameters.view_timeouts();
    let answer = v1::Access {
        registry: genesis.registry.name().to_owned(),
        approvals: u32::from(genesis.approvals.max(1)),
        rules: rules::FIRST,
        view_timeout_ms: timeouts.first_ms,
        view_timeout_max_ms: timeouts.longest_ms,
        ..v1::Access::default()
    };
    match list {
        Some(List::Clients(page)) => {
            let named =
                genesis.clients.iter().filter(|named| page.name.is_empty() || named.name == page.name);
            let client = |NamedKey { name, key }: &NamedKey| v1::AccessClient {
                key: key.0.to_vec(),
                name: name.clone(),
                record: Vec::new(),
            };
            v1::Access { clients: named.map(client).collect(), ..answer }
        }
        Some(List::Operators(_)) => {
            let operator = |NamedKey { name, key }: &NamedKey| v1::AccessOperator {
                key: key.0.to_vec(),
                name: name.clone(),
                person: key.0.to_vec(),
            };
            v1::Access { operators: genesis.operators.iter().map(operator).collect(), ..answer }
        }
        Some(List::FormerClients(_) | List::Proposals(_)) | None => answer,
    }
}

fn read_settings(found: &v1::Access) -> Result<AccessSettings, ClientError> {
    Ok(AccessSettings {
        height: found.height,
        rules: found.rules,
        registry: RegistryMode::from_name(&found.registry).ok_or_else(unreadable)?,
        approvals: found.approvals.try_into().map_err(|_| unreadable())?,
        view_timeouts: ViewTimeouts {
            first_ms: found.view_timeout_ms,
            longest_ms: found.view_timeout_max_ms,
        },
    })
}

fn client_keys(found: v1::Access) -> Result<Vec<ClientKey>, ClientError> {
    let client = |wire: v1::AccessClient| {
        let record = Some(&wire.record).filter(|record| !record.is_empty());
        let record = record.map(|record| KeyRecord::from_bytes(record)).transpose();
        Ok(ClientKey { key: key(wire.key)?, name: wire.name, record: record.map_err(|_| unreadable())? })
    };
    found.clients.into_iter().map(client).collect()
}

fn key(bytes: Vec<u8>) -> Result<PublicKey, ClientError> {
    Ok(PublicKey(bytes.try_into().map_err(|_| unreadable())?))
}

fn unreadable() -> ClientError {
    ClientError::Unreachable(
        "a gateway's list of clients or operators cannot be read: the gateway is faulty, or runs a newer \
         program"
            .to_owned(),
    )
}

#[cfg(test)]
mod tests;
