//! Reads the ledger's own leaves with proofs, from the newest state that the gateways can prove.

use super::Access;
use super::survey::{ask_one, is_lie, survey, unreadable};
use crate::checks::MAX_KEYS;
use crate::error::ClientError;
use crate::gateways::{Api, Gateway};
use crate::read::Freshness;
use quorate_api::{proven_state_from, v1};
use quorate_proof::{KeyRights, ProvenState};
use quorate_types::{
    Epoch, Genesis, LedgerTime, MemberSet, NamedKey, PublicKey, RegistryMode, StateKey, rules,
};
use std::time::Duration;

/// How long the client waits for a quorum of members to report their heights.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the client tries a read, and the pause between two tries. All nodes close their
/// connections at the end of an epoch, so a read can fail on a healthy ledger.
const TRIES: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(400);
/// The leaf that the client reads if it needs only the block.
const PROBE: StateKey<'static> = StateKey::Approvals;

/// The newest block that the gateways can prove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Newest {
    /// The block's height. 0 if the genesis has format 1 or 2, and the ledger has no block yet.
    pub height: u64,
    /// The block's time.
    pub time: LedgerTime,
    /// Whether a quorum of members has confirmed that the state after this block includes every
    /// acknowledged change (X1). Otherwise, all gateways that answered may be behind, or pretend to
    /// be.
    pub is_current: bool,
}

/// The state key of the ledger's own namespace that is `encoded`, such as a `RoleKey`.
pub(super) fn own_key(encoded: &[u8]) -> StateKey<'_> {
    StateKey::Of("", &encoded[1..])
}

/// Leaves of the state after one block, in the order of the request.
pub(super) struct Leaves {
    pub(super) height: u64,
    pub(super) time: LedgerTime,
    /// The epoch of the block.
    pub(super) epoch: Epoch,
    pub(super) values: Vec<Option<Vec<u8>>>,
}

impl Leaves {
    /// Decodes the leaf at index `at`, if the state has it.
    pub(super) fn decoded<T>(
        &self,
        at: usize,
        decode: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, ClientError> {
        self.values[at].as_deref().map(|leaf| decode(leaf).ok_or_else(unreadable)).transpose()
    }

    /// Decodes a [`StateKey::RulesVersion`].
    pub(super) fn version(&self, at: usize) -> Result<u32, ClientError> {
        Ok(self.decoded(at, |leaf| leaf.try_into().ok())?.map_or(rules::FIRST, u32::from_be_bytes))
    }

    /// Decodes [`StateKey::Registry`].
    pub(super) fn registry(&self, at: usize, genesis: &Genesis) -> Result<RegistryMode, ClientError> {
        Ok(self.decoded(at, |leaf| RegistryMode::from_byte(*leaf.first()?))?.unwrap_or(genesis.registry))
    }

    /// Decodes [`StateKey::Approvals`].
    pub(super) fn approvals(&self, at: usize, genesis: &Genesis) -> Result<u16, ClientError> {
        Ok(self
            .decoded(at, |leaf| leaf.try_into().ok())?
            .map_or(genesis.approvals.max(1), u16::from_be_bytes))
    }

    /// The state before block 1. Nobody signs it, but it follows from a genesis of format 1 or 2.
    fn of_genesis(genesis: &Genesis, keys: &[StateKey<'_>]) -> Self {
        let name = |all: &[NamedKey], key: &[u8]| {
            all.iter().find(|named| named.key.0 == *key).map(|named| named.name.clone().into_bytes())
        };
        let leaf = |key: &StateKey<'_>| match key.to_bytes().split_first_chunk()? {
            (&StateKey::CLIENTS, key) => name(&genesis.clients, key),
            (&StateKey::OPERATORS, key) => name(&genesis.operators, key),
            _ if *key == StateKey::MemberSet(Epoch::ZERO) => Some(MemberSet::of_genesis(genesis).to_bytes()),
            _ => None,
        };
        Self { height: 0, time: genesis.created, epoch: Epoch::ZERO, values: keys.iter().map(leaf).collect() }
    }
}

impl Access<'_> {
    /// Returns a handle that reads settings, lists and members from the state after the block at
    /// `height`, or a later one. Its lists need only f + 1 members, and no quorum. Take
    /// the height from [`Access::newest`], or from a receipt.
    #[must_use]
    pub fn since(self, height: u64) -> Self {
        Self { since: Some(height), ..self }
    }

    /// Finds the newest certified block. Unlike [`crate::Client::read_current`], this also works if
    /// the client reaches no quorum: it then takes the highest block that any gateway proves. Waits for
    /// block 1 of a new ledger.
    ///
    /// # Errors
    /// If the ledger has blocks but no gateway proves one, or the client may not read the ledger.
    pub async fn newest(&self) -> Result<Newest, ClientError> {
        let client = self.client;
        let of = |state: &ProvenState, is_current| Newest {
            height: state.header.height.get(),
            time: state.header.time,
            is_current,
        };
        let find = async {
            loop {
                if let Ok(Ok(read)) =
                    tokio::time::timeout(QUORUM_TIMEOUT, client.read_current(&[PROBE])).await
                {
                    return Ok(of(&read.state, true));
                }
                let gateways = client.pool.gateways();
                let asked = gateways.iter().map(|gateway| self.last_state_of(gateway));
                match survey(client, asked.collect(), client.pool.quorum()).await {
                    Ok(states) => {
                        let newest = states.iter().max_by_key(|state| state.header.height);
                        return Ok(of(newest.expect("a survey has an answer"), false));
                    }
                    Err(ClientError::TooOld(_)) if client.trust().members().epoch() == Epoch::ZERO => {}
                    Err(error) => return Err(error),
                }
                if self.may_answer_from_genesis() {
                    return Ok(Newest {
                        height: 0,
                        time: client.trust().genesis().created,
                        is_current: false,
                    });
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        client.in_time(find).await
    }

    async fn last_state_of(&self, gateway: &Gateway) -> Result<ProvenState, ClientError> {
        let (pool, keys) = (&self.client.pool, vec![PROBE.to_bytes()]);
        let request = |mut api: Api| {
            let request = v1::ProveStateRequest { keys: keys.clone(), ..Default::default() };
            async move { api.prove_state(request).await }
        };
        let bad = |why: String| {
            gateway.record_invalid_answer();
            ClientError::bad_answer(&gateway.url, why)
        };
        let state =
            proven_state_from(ask_one(gateway, request).await?).map_err(|error| bad(error.to_string()))?;
        pool.trust.learn(&mut gateway.api(), state.header.epoch.get()).await;
        state.verify(&pool.root(), &keys).map_err(|error| bad(error.to_string()))?;
        Ok(state)
    }

    /// The lowest height from which this handle accepts an answer.
    pub(super) async fn floor(&self) -> Result<u64, ClientError> {
        // The height of a local list may have no certificate.
        match self.since.filter(|_| !self.is_local) {
            Some(height) if height > 0 || self.may_answer_from_genesis() => Ok(height),
            _ => Ok(self.newest().await?.height),
        }
    }

    /// M9: only the members know what the changes of a genesis make, and block 1 proves it.
    fn may_answer_from_genesis(&self) -> bool {
        !self.client.trust().genesis().makes_block_1()
    }

    /// Reads up to 64 leaves from one state, whose block is at `height` or later.
    pub(super) async fn leaves(&self, keys: &[StateKey<'_>], height: u64) -> Result<Leaves, ClientError> {
        if height == 0 && self.may_answer_from_genesis() {
            return Ok(Leaves::of_genesis(self.client.trust().genesis(), keys));
        }
        let ProvenState { header, leaves, .. } = self.state(keys, height.max(1)).await?;
        let values = leaves.into_iter().map(|leaf| leaf.value).collect();
        Ok(Leaves { height: header.height.get(), time: header.time, epoch: header.epoch, values })
    }

    async fn state(&self, keys: &[StateKey<'_>], height: u64) -> Result<ProvenState, ClientError> {
        let read = || self.client.read_proven(keys, Freshness { height, max_age: None });
        let tries = async {
            let mut found = read().await;
            for _ in 1..TRIES {
                let Err(earlier) = found else { break };
                tokio::time::sleep(RETRY_DELAY).await;
                found = read().await.map_err(|error| if is_lie(&earlier) { earlier } else { error });
            }
            Ok(found?.state)
        };
        self.client.in_time(tries).await
    }

    /// Returns the rights of each of `keys`, verified by proofs. Unlike [`Access::rights`], this
    /// needs no quorum of gateways: it reads a state that is at least as new as [`Access::newest`].
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::newest`], and if the ledger has no block yet.
    pub async fn rights_of(&self, keys: &[PublicKey]) -> Result<Vec<KeyRights>, ClientError> {
        let Some(first) = keys.first() else { return Ok(Vec::new()) };
        let (trust, height) = (self.client.trust(), self.floor().await?);
        let (width, mut found) = (KeyRights::leaves_of(*first).len(), Vec::new());
        for some in keys.chunks(MAX_KEYS / width) {
            let leaves: Vec<_> = some.iter().flat_map(|key| KeyRights::leaves_of(*key)).collect();
            let mut state = self.state(&leaves, height).await?;
            for (key, leaves) in some.iter().zip(std::mem::take(&mut state.leaves).chunks(width)) {
                state.leaves = leaves.to_vec();
                found
                    .push(KeyRights::read(*key, &state, trust.genesis().registry).map_err(|_| unreadable())?);
            }
        }
        Ok(found)
    }
}
