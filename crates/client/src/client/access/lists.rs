//! The settings, and the lists of clients, operators, proposals, applications and holders of roles.
//!
//! A proof shows that an entry is true, but not that a list is complete. So the client collects a
//! list from f + 1 gateways that have reached the newest block, of which one is honest, and keeps
//! the entries that a proof confirms. A client with fewer gateways may miss an entry. It gets no false
//! one, except where [`ClientKey::unproven`] says so.

use super::Access;
use super::claims::{self, Entry, Kind};
use super::proven::own_key;
use super::survey::{agreed, faults, is_lie, survey, unreadable};
use crate::checks::{MAX_KEYS, check_role_name};
use crate::error::ClientError;
use crate::read::ListHeights;
use futures_util::future::BoxFuture;
use quorate_api::v1;
use quorate_types::roles::{Budget, DEFAULT, PendingChanges, RoleKey, RoleNames, RoleRecord};
use quorate_types::{
    KeyRecord, OperatorRecord, PublicKey, RegistryMode, StateKey, TransactionId, ViewTimeouts, raise,
};
use std::collections::{BTreeMap, BTreeSet};

/// How many entries the client proves before it checks which gateways are still worth believing.
const STEP: usize = 256;
/// Up to this length, every entry of a list of clients is proven. In a longer one, f + 1 gateways may vouch for it.
const SHORT: usize = 1_024;
/// The client ignores the rest of a gateway's list once proofs have refuted more entries than this.
/// An honest list can have false entries too, because one proposal can change 1,024 keys between the
/// list and the proof.
pub(super) const MAX_REFUTED: usize = 2_048;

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
#[derive(Clone, Debug, Eq)]
#[non_exhaustive]
pub struct ClientKey {
    /// The key.
    pub key: PublicKey,
    /// The client's name.
    pub name: String,
    /// The record of changes to the key since its registration, or `None` if there were none.
    pub record: Option<KeyRecord>,
    is_hearsay: bool,
}

impl ClientKey {
    /// The fields that are only a gateway's word. That is `*`, for all, if fewer than f + 1 gateways have sent
    /// a list of all clients that is too long to prove, or while the ledger can prove no state.
    pub fn unproven(&self) -> &'static [&'static str] {
        if self.is_hearsay { &["*"] } else { &[] }
    }
}

impl PartialEq for ClientKey {
    fn eq(&self, other: &Self) -> bool {
        (self.key, &self.name, &self.record) == (other.key, &other.name, &other.record)
    }
}

/// The entries of a list, by id.
struct Found {
    entries: BTreeMap<[u8; 32], Entry>,
    heights: ListHeights,
    /// See [`ClientKey::unproven`].
    is_hearsay: bool,
}

impl Found {
    fn clients(self) -> Result<Vec<ClientKey>, ClientError> {
        self.entries.into_values().map(|entry| client_key(entry, self.is_hearsay)).collect()
    }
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
    /// The settings of the ledger.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn settings(&self) -> Result<AccessSettings, ClientError> {
        let height = match self.floor().await {
            Ok(height) => height,
            Err(error) => {
                return match self.agreed_settings().await {
                    Err(other) if !is_lie(&error) => Err(other),
                    agreed => agreed.ok().flatten().ok_or(error),
                };
            }
        };
        let default = RoleKey::Role(DEFAULT).to_bytes();
        let keys = [
            StateKey::RulesVersion(raise::LEDGER),
            StateKey::Registry,
            StateKey::Approvals,
            StateKey::ViewTimeouts,
            own_key(&default),
        ];
        let read = self.leaves(&keys, height).await?;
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
        let asked = gateways.iter().map(|gateway| async {
            let found = read_settings(&claims::ask(gateway, None).await?)?;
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
    /// The list includes every change that was acknowledged before this call, if a quorum of
    /// members answers within 2 seconds. The client proves a list of up to 1,024 clients. In a longer
    /// one, it accepts what f + 1 gateways report: see [`ClientKey::unproven`].
    /// The lists of one name, of operators and of proposals are proven entry by
    /// entry. While the ledger can prove no state, the report of f + 1 gateways stands in for a
    /// proof.
    ///
    /// # Errors
    /// If no gateway sends the list, nothing confirms it, or the client may not read the ledger.
    pub async fn clients(&self) -> Result<Vec<ClientKey>, ClientError> {
        self.listing(Kind::Clients, "").await?.clients()
    }

    /// The keys of the clients called `name`. Several clients can have the same name. An empty `name`
    /// matches none.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn clients_named(&self, name: &str) -> Result<Vec<ClientKey>, ClientError> {
        if name.is_empty() {
            return Ok(Vec::new());
        }
        self.listing(Kind::Clients, name).await?.clients()
    }

    /// Returns the former keys of the clients called `name`. A former key is one that was replaced,
    /// or whose client was removed. An empty `name` matches all clients.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn former_clients(&self, name: &str) -> Result<Vec<ClientKey>, ClientError> {
        self.listing(Kind::FormerClients, name).await?.clients()
    }

    /// Returns [`Access::clients`], or all [`Access::former_clients`] if `former` is set, with the
    /// blocks that the gateways name for the list. It counts as a snapshot if they all send the same
    /// entries, each from one state. If they differ, the client asks a second time.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn client_listing(&self, former: bool) -> Result<(Vec<ClientKey>, ListHeights), ClientError> {
        let kind = if former { Kind::FormerClients } else { Kind::Clients };
        let first = Some(self.listing(kind, "").await?).filter(|found| found.heights.is_snapshot());
        let found = match first {
            Some(first) => first,
            None => self.listing(kind, "").await?,
        };
        let heights = found.heights;
        Ok((found.clients()?, heights))
    }

    /// All keys of operators.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn operators(&self) -> Result<Vec<OperatorKey>, ClientError> {
        Ok(self.operator_listing().await?.0)
    }

    /// Like [`Access::operators`], with the blocks that the list shows.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::operators`].
    pub async fn operator_listing(&self) -> Result<(Vec<OperatorKey>, ListHeights), ClientError> {
        let operator = |Entry { id, name, data }| {
            let person = PublicKey(data.try_into().map_err(|_| unreadable())?);
            Ok(OperatorKey { key: PublicKey(id), name, person })
        };
        let Found { entries, heights, .. } = self.listing(Kind::Operators, "").await?;
        Ok((entries.into_values().map(operator).collect::<Result<_, ClientError>>()?, heights))
    }

    /// Returns the pending proposals. For changes of members, see [`Access::membership`].
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn proposals(&self) -> Result<Vec<ChangeProposal>, ClientError> {
        Ok(self.proposal_listing().await?.0)
    }

    /// Like [`Access::proposals`], with the blocks that the list shows.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::proposals`].
    pub async fn proposal_listing(&self) -> Result<(Vec<ChangeProposal>, ListHeights), ClientError> {
        let proposal = |Entry { id, data, .. }| {
            Some(ChangeProposal { id: TransactionId(id), pending: PendingChanges::from_bytes(&data).ok()? })
        };
        let Found { entries, heights, .. } = self.listing(Kind::Proposals, "").await?;
        Ok((entries.into_values().filter_map(proposal).collect(), heights))
    }

    /// Returns the names of the ledger's applications: that of the genesis, and then those that
    /// operators have added, each verified by a proof.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`].
    pub async fn applications(&self) -> Result<Vec<String>, ClientError> {
        let first = self.client.trust().genesis().app.clone();
        let added = self.listing(Kind::Applications, "").await?.entries.into_values().map(|entry| entry.name);
        Ok(std::iter::once(first.clone()).chain(added.filter(|name| *name != first)).collect())
    }

    /// Returns the first keys of the clients and operators that have `role`, sorted. The client
    /// proves them as in [`Access::clients`]. The list of `default` is empty,
    /// because every key has that role without being given it.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::clients`], and if no role can have this name.
    pub async fn holders(&self, role: &str) -> Result<Vec<ClientKey>, ClientError> {
        check_role_name(role)?;
        self.listing(Kind::Holders, role).await?.clients()
    }

    fn listing<'s>(&'s self, kind: Kind, name: &'s str) -> BoxFuture<'s, Result<Found, ClientError>> {
        Box::pin(async move {
            let (client, floor) = (self.client, self.floor().await);
            let weak = faults(&client.pool) + 1;
            let (height, enough) = floor.as_ref().map_or((0, client.pool.quorum()), |height| (*height, weak));
            let claims = claims::collect(client, (kind, name), height, enough).await?;
            let is_long = name.is_empty() && matches!(kind, Kind::Clients | Kind::FormerClients);
            let is_hearsay = is_long
                && claims.gateways < weak
                && floor.as_ref().map_or_else(|error| !is_lie(error), |_| claims.entries.len() > SHORT);
            let witnesses = match floor {
                _ if is_hearsay => claims.gateways,
                Ok(_) if (is_long || kind == Kind::Holders) && claims.entries.len() > SHORT => weak,
                Ok(_) => usize::MAX,
                Err(error) if claims.gateways < weak => return Err(error),
                Err(_) => weak,
            };
            let is_one_list = claims.entries.values().all(|by| by.len() == claims.gateways)
                && claims.heights.iter().all(ListHeights::is_snapshot);
            let all = claims.heights.iter().fold(None, |all, one| Some(one.with(all))).unwrap_or_default();
            let mut heights = if is_one_list { ListHeights::at(all.first) } else { all };
            let (mut found, mut doubted) = (BTreeMap::new(), Vec::new());
            for (entry, by) in claims.entries {
                if by.len() >= witnesses {
                    found.insert(entry.id, entry);
                } else {
                    doubted.push((entry, by));
                }
            }
            let is_as_sent =
                floor.is_err() || self.confirm((kind, name), height, doubted, &mut found).await?;
            if is_long && is_one_list && !is_as_sent {
                // The proofs may come from a later state than the list.
                heights = ListHeights::at(self.newest().await?.height).with(Some(heights));
            }
            Ok(Found { entries: found, heights, is_hearsay })
        })
    }

    /// Looks up each id in `doubted` with a proof, and puts the truth about it into `found`. Returns whether
    /// all entries were true.
    async fn confirm(
        &self,
        (kind, name): (Kind, &str),
        height: u64,
        doubted: Vec<(Entry, Vec<usize>)>,
        found: &mut BTreeMap<[u8; 32], Entry>,
    ) -> Result<bool, ClientError> {
        let mut refuted = BTreeMap::<usize, usize>::new();
        let mut doubted = doubted.into_iter();
        loop {
            let credible = |(_, by): &(Entry, Vec<usize>)| {
                by.iter().any(|at| refuted.get(at).is_none_or(|count| *count <= MAX_REFUTED))
            };
            let some: Vec<_> = doubted.by_ref().filter(credible).take(STEP).collect();
            if some.is_empty() {
                return Ok(refuted.is_empty());
            }
            let ids: BTreeSet<_> = some.iter().map(|(entry, _)| entry.id).collect();
            for id in &ids {
                found.remove(id);
            }
            let proven = self.entries((kind, name), ids.into_iter().collect(), height).await?;
            let is_named = |entry: &Entry| name.is_empty() || kind == Kind::Holders || entry.name == name;
            let wanted = proven.into_iter().filter(is_named);
            found.extend(wanted.map(|entry| (entry.id, entry)));
            for (_, by) in some.iter().filter(|(entry, _)| found.get(&entry.id) != Some(entry)) {
                by.iter().for_each(|at| *refuted.entry(*at).or_default() += 1);
            }
        }
    }

    /// Reads the entries that the list `kind` really has for `ids`.
    async fn entries(
        &self,
        (kind, role): (Kind, &str),
        ids: Vec<[u8; 32]>,
        height: u64,
    ) -> Result<Vec<Entry>, ClientError> {
        let text = |leaf: &[u8]| String::from_utf8_lossy(leaf).into_owned();
        let application = |id: &[u8; 32]| text(id).trim_end_matches('\0').to_owned();
        let encoded = |keys: &[StateKey<'_>]| keys.iter().map(StateKey::to_bytes).collect::<Vec<_>>();
        let leaves_of = |id: &[u8; 32]| match (kind, PublicKey(*id)) {
            (Kind::Clients | Kind::FormerClients, key) => {
                encoded(&[StateKey::Client(key), StateKey::KeyRecord(key)])
            }
            (Kind::Operators, key) => encoded(&[StateKey::Operator(key), StateKey::OperatorRecord(key)]),
            (Kind::Proposals, _) => encoded(&[StateKey::AccessProposal(TransactionId(*id))]),
            (Kind::Applications, _) => vec![RoleKey::Application(&application(id)).to_bytes()],
            (Kind::Holders, key) => encoded(&[
                own_key(&RoleKey::Roles(key).to_bytes()),
                StateKey::Client(key),
                StateKey::Operator(key),
                StateKey::KeyRecord(key),
            ]),
            (Kind::Roles, _) => unreachable!("roles have no ids"),
        };
        let width = leaves_of(&[0; 32]).len();
        // The entries of proposals are large, so fewer of them fit into an answer.
        let at_once = if kind == Kind::Proposals { 8 } else { MAX_KEYS / width };
        let mut found = Vec::new();
        for some in ids.chunks(at_once) {
            let keys: Vec<_> = some.iter().flat_map(leaves_of).collect();
            let read = self.leaves(&Vec::from_iter(keys.iter().map(|key| own_key(key))), height).await?;
            for (&id, leaves) in some.iter().zip(read.values.chunks(width)) {
                let (name, data) = match (kind, leaves) {
                    (Kind::Clients, [Some(name), record]) => (text(name), record.clone().unwrap_or_default()),
                    (Kind::FormerClients, [None, Some(record)]) => {
                        (KeyRecord::from_bytes(record).map_err(|_| unreadable())?.name, record.clone())
                    }
                    (Kind::Operators, [Some(name), None]) => (text(name), id.to_vec()),
                    (Kind::Operators, [Some(name), Some(record)]) => {
                        let record = OperatorRecord::from_bytes(record).map_err(|_| unreadable())?;
                        (text(name), record.person.0.to_vec())
                    }
                    (Kind::Proposals, [Some(pending)])
                        if read.time
                            <= PendingChanges::without_changes(pending).map_err(|_| unreadable())?.until =>
                    {
                        (String::new(), pending.clone())
                    }
                    (Kind::Applications, [Some(_)]) => (application(&id), Vec::new()),
                    (Kind::Holders, [Some(roles), client, operator, record])
                        if RoleNames::in_leaf(roles).any(|held| held == role) =>
                    {
                        let record = record.clone().unwrap_or_default();
                        let name = client.as_deref().or(operator.as_deref()).map(text);
                        let name = name.or_else(|| Some(KeyRecord::from_bytes(&record).ok()?.name));
                        (name.unwrap_or_default(), record)
                    }
                    _ => continue,
                };
                found.push(Entry { id, name, data });
            }
        }
        Ok(found)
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
        default_budget: found.default_budget.map_or(Budget::UNLIMITED, Budget),
    })
}

fn client_key(Entry { id, name, data }: Entry, is_hearsay: bool) -> Result<ClientKey, ClientError> {
    let record = (!data.is_empty()).then(|| KeyRecord::from_bytes(&data)).transpose();
    Ok(ClientKey { key: PublicKey(id), name, record: record.map_err(|_| unreadable())?, is_hearsay })
}

#[cfg(test)]
mod tests;
