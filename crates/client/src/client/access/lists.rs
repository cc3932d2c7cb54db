//! The settings, and the lists of clients, operators, proposals and applications.

use super::Access;
use super::proven::own_key;
use super::rows::Rows;
use super::survey::{agreed, ask_one, caught_up, faults, is_lie, survey, unreadable};
use crate::checks::MAX_KEYS;
use crate::error::ClientError;
use crate::gateways::Api;
use quorate_api::v1;
use quorate_types::contracts::ContractRecord;
use quorate_types::roles::{Budget, DEFAULT, PendingChanges, RoleKey, RoleRecord};
use quorate_types::{
    KeyRecord, OperatorRecord, PublicKey, RegistryMode, StateKey, TransactionId, ViewTimeouts, raise, rules,
};
use std::collections::BTreeSet;

/// Who may send transactions and read the ledger, and how many operators must approve a change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessSettings {
    /// The height of the block after which the ledger had these settings.
    pub height: u64,
    /// The version of the rules that the ledger follows.
    pub rules: u32,
    /// Who may send transactions and read the ledger.
    pub registry: RegistryMode,
    /// How many operators must approve a change.
    pub approvals: u16,
    /// How long members wait for the primary before they start a view change.
    pub view_timeouts: ViewTimeouts,
    /// The budget of the role `default`, which every client has at least.
    pub default_budget: Budget,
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

/// A proposal of any kind of change that is still awaiting approvals.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangeProposal {
    /// The proposal's id. An operator names this id to approve the proposal.
    pub id: TransactionId,
    /// The changes, and who has approved them.
    pub pending: PendingChanges,
}

impl Access<'_> {
    /// The settings of the ledger, verified by a proof. While the ledger can prove no state, the report of f + 1
    /// gateways stands in for it.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::newest`].
    pub async fn settings(&self) -> Result<AccessSettings, ClientError> {
        let default = RoleKey::Role(DEFAULT).to_bytes();
        let keys = [
            StateKey::RulesVersion(raise::LEDGER),
            StateKey::Registry,
            StateKey::Approvals,
            StateKey::ViewTimeouts,
            own_key(&default),
        ];
        let read = if self.is_local {
            self.listed_leaves(&keys).await?
        } else {
            match self.floor().await {
                Ok(height) => self.leaves(&keys, height).await?,
                Err(error) => {
                    return match self.agreed_settings().await {
                        Err(other) if !is_lie(&error) => Err(other),
                        agreed => agreed.ok().flatten().ok_or(error),
                    };
                }
            }
        };
        let trust = self.client.trust();
        let genesis = trust.genesis();
        Ok(AccessSettings {
            height: read.height,
            rules: read.version(0)?,
            registry: read.registry(1, genesis)?,
            approvals: read.approvals(2, genesis)?,
            view_timeouts: read
                .decoded(3, |leaf| ViewTimeouts::from_bytes(leaf).ok())?
                .unwrap_or(genesis.parameters.view_timeouts()),
            default_budget: read
                .decoded(4, |leaf| RoleRecord::from_bytes(leaf).ok())?
                .map_or(Budget::UNLIMITED, |record| record.budget),
        })
    }

    /// Returns the settings if f + 1 gateways report the same ones.
    async fn agreed_settings(&self) -> Result<Option<AccessSettings>, ClientError> {
        let pool = &self.client.pool;
        let gateways = pool.gateways();
        let request = |mut api: Api| async move {
            api.get_access(v1::GetAccessRequest { list: None, rules: rules::NEWEST }).await
        };
        let asked = gateways.iter().map(|gateway| async move {
            let found = read_settings(&ask_one(gateway, request).await?)?;
            Ok((found.height, AccessSettings { height: 0, ..found }))
        });
        let answers = survey(self.client, asked.collect(), pool.quorum()).await?;
        Ok(agreed(answers, faults(pool) + 1).map(|(height, found)| AccessSettings { height, ..found }))
    }

    /// Returns the version of the rules that `application` follows, verified by a proof. The empty
    /// name stands for the ledger's own rules.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::newest`].
    pub async fn rules_version(&self, application: &str) -> Result<u32, ClientError> {
        self.leaves(&[StateKey::RulesVersion(application)], self.floor().await?).await?.version(0)
    }

    /// Returns all current client keys, sorted by key. The list includes the keys of frozen
    /// clients, whom an operator has barred from sending transactions.
    ///
    /// # Errors
    /// [`ClientError::NotAgreed`] if too few members answer within the client's timeout. Also if the client may not
    /// read the ledger.
    pub async fn clients(&self) -> Result<Vec<ClientKey>, ClientError> {
        Ok(self.client_listing(false).await?.0)
    }

    /// The keys of the clients called `name`. Several clients can have the same name. An empty `name`
    /// matches none. This reads the list of all clients.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn clients_named(&self, name: &str) -> Result<Vec<ClientKey>, ClientError> {
        if name.is_empty() {
            return Ok(Vec::new());
        }
        Ok(self.clients().await?.into_iter().filter(|client| client.name == name).collect())
    }

    /// Returns the former keys of the clients called `name`. A former key is one that was replaced,
    /// or whose client was removed. An empty `name` matches all clients.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn former_clients(&self, name: &str) -> Result<Vec<ClientKey>, ClientError> {
        let all = self.client_listing(true).await?.0;
        Ok(all.into_iter().filter(|client| name.is_empty() || client.name == name).collect())
    }

    /// Returns [`Access::clients`], or all [`Access::former_clients`] if `former` is set, with the
    /// height of the list's block.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn client_listing(&self, former: bool) -> Result<(Vec<ClientKey>, u64), ClientError> {
        let rows = self.rows(&[&StateKey::CLIENTS, &StateKey::KEY_RECORDS]).await?;
        let keys = rows.by_key(if former { &StateKey::KEY_RECORDS } else { &StateKey::CLIENTS });
        let keys = keys.filter(|(key, _)| !former || rows.get(StateKey::Client(*key)).is_none());
        let clients: Result<_, _> = keys.map(|(key, _)| client_key(&rows, key)).collect();
        Ok((clients?, rows.height))
    }

    /// All keys of operators.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn operators(&self) -> Result<Vec<OperatorKey>, ClientError> {
        Ok(self.operator_listing().await?.0)
    }

    /// Like [`Access::operators`], with the height of the list's block.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::operators`].
    pub async fn operator_listing(&self) -> Result<(Vec<OperatorKey>, u64), ClientError> {
        let rows = self.rows(&[&StateKey::OPERATORS, &StateKey::OPERATOR_RECORDS]).await?;
        let operator = |(key, name)| operator_key(key, name, rows.get(StateKey::OperatorRecord(key)));
        let operators: Result<_, _> = rows.by_key(&StateKey::OPERATORS).map(operator).collect();
        Ok((operators?, rows.height))
    }

    /// Like [`Access::operators`], but also works if too few members can sign the list, as in an outage or beside
    /// nodes of release 0.4. Gateways then name the operators, and proofs confirm them. The second value says whether
    /// the list is sure to be complete.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::newest`].
    pub async fn known_operators(&self) -> Result<(Vec<OperatorKey>, bool), ClientError> {
        if self.is_local {
            return Ok((self.operators().await?, false));
        }
        if let Ok(signed) = self.without_retries().operators().await {
            return Ok((signed, true));
        }
        let (pool, height) = (&self.client.pool, self.floor().await?);
        let request = |mut api: Api| async move {
            let list = Some(v1::get_access_request::List::Operators(v1::AccessPage::default()));
            api.get_access(v1::GetAccessRequest { list, rules: rules::NEWEST }).await
        };
        let gateways = pool.gateways();
        let asked = gateways.iter().map(|gateway| {
            caught_up(gateway, height, move || async move {
                Ok(Some(ask_one(gateway, request).await?).filter(|found| found.height >= height))
            })
        });
        let reports = self.client.in_time(survey(self.client, asked.collect(), faults(pool) + 1)).await?;
        let most = rules::newest().access.map_or(0, |rules| rules.max_operators);
        let named = reports.iter().flat_map(|report| report.operators.iter().take(most));
        let named: BTreeSet<_> = named.filter_map(|one| one.key[..].try_into().ok().map(PublicKey)).collect();
        let mut operators = Vec::new();
        for some in Vec::from_iter(named).chunks(MAX_KEYS / 2) {
            let keys = some.iter().flat_map(|key| [StateKey::Operator(*key), StateKey::OperatorRecord(*key)]);
            let keys = Vec::from_iter(keys);
            let read = self.leaves(&keys, height).await?;
            for (key, leaves) in some.iter().zip(read.values.chunks(2)) {
                if let [Some(name), record] = leaves {
                    operators.push(operator_key(*key, name, record.as_deref())?);
                }
            }
        }
        Ok((operators, false))
    }

    /// Returns the pending proposals whose changes this library knows. For changes of members, see
    /// [`Access::membership`].
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn proposals(&self) -> Result<Vec<ChangeProposal>, ClientError> {
        Ok(self.proposal_listing().await?.0)
    }

    /// Like [`Access::proposals`], with the height of the list's block.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::proposals`].
    pub async fn proposal_listing(&self) -> Result<(Vec<ChangeProposal>, u64), ClientError> {
        let rows = self.rows(&[&StateKey::ACCESS_PROPOSALS]).await?;
        let proposal = |(id, leaf): (&[u8], &[u8])| {
            let pending =
                PendingChanges::from_bytes(leaf).ok().filter(|pending| rows.time <= pending.until)?;
            Some(ChangeProposal { id: TransactionId(id.try_into().ok()?), pending })
        };
        Ok((rows.under(&StateKey::ACCESS_PROPOSALS).filter_map(proposal).collect(), rows.height))
    }

    /// Returns the names of the ledger's applications: that of the genesis, and then those that
    /// operators have added.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn applications(&self) -> Result<Vec<String>, ClientError> {
        Ok(self.application_listing().await?.0.into_iter().map(|(name, _)| name).collect())
    }

    /// Like [`Access::applications`], with the record of each contract, and the height of the list's block.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn application_listing(&self) -> Result<(Vec<Application>, u64), ClientError> {
        let rows = self.rows(&[&RoleKey::APPLICATIONS]).await?;
        let first = self.client.trust().genesis().app.clone();
        let added = rows.under(&RoleKey::APPLICATIONS).filter(|(name, _)| *name != first.as_bytes());
        let added = added.map(|(name, leaf)| (text(name), ContractRecord::from_bytes(leaf).ok()));
        Ok((std::iter::once((first.clone(), None)).chain(added).collect(), rows.height))
    }
}

/// The name of an application, with its record if it is a contract.
type Application = (String, Option<ContractRecord>);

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
        default_budget: found.default_budget.map_or(Budget::UNLIMITED, Budget),
    })
}

pub(super) fn client_key(rows: &Rows, key: PublicKey) -> Result<ClientKey, ClientError> {
    let record = rows.get(StateKey::KeyRecord(key)).map(KeyRecord::from_bytes).transpose();
    let record = record.map_err(|_| unreadable())?;
    let name = rows.get(StateKey::Client(key)).or_else(|| rows.get(StateKey::Operator(key))).map(text);
    let name = name.or_else(|| Some(record.as_ref()?.name.clone())).unwrap_or_default();
    Ok(ClientKey { key, name, record })
}

fn operator_key(key: PublicKey, name: &[u8], record: Option<&[u8]>) -> Result<OperatorKey, ClientError> {
    let record = record.map(OperatorRecord::from_bytes).transpose().map_err(|_| unreadable())?;
    Ok(OperatorKey { key, name: text(name), person: record.map_or(key, |record| record.person) })
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[cfg(test)]
mod tests;
