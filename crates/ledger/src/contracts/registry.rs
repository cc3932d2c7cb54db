//! What a call learns about contracts, keys and roles. It sees the state before its block.

use crate::config::LedgerConfig;
use crate::leaves::Leaves;
use crate::registry::{is_registered, read_record};
use crate::roles::first_key;
use quorate_sandbox::Standing;
use quorate_types::contracts::{ContractRecord, check_name};
use quorate_types::roles::{DEFAULT, RoleKey, RoleNames};
use quorate_types::{KeyRecord, LedgerTime, PublicKey, StateKey};
use std::sync::Arc;

/// Reads one of the ledger's own leaves: from memory in a block, and from a snapshot in a query. It may unwind.
pub(crate) type ReadLeaf<'r> = &'r dyn Fn(&[u8]) -> Option<Arc<[u8]>>;

pub(crate) struct Registry<'r> {
    pub(crate) leaf: ReadLeaf<'r>,
    pub(crate) config: &'r LedgerConfig,
    /// The time of the call's block.
    pub(crate) time: LedgerTime,
}

impl Registry<'_> {
    pub(super) fn contract(&self, name: &str) -> Option<ContractRecord> {
        check_name(name).ok()?;
        ContractRecord::from_bytes(&(self.leaf)(&RoleKey::Application(name).to_bytes())?).ok()
    }

    pub(super) fn first_key(&self, key: PublicKey) -> PublicKey {
        first_key(&self.leaves([StateKey::KeyRecord(key)]), key)
    }

    /// Shows `look` the roles of the client with the first key `client`.
    pub(super) fn with_roles<T>(
        &self,
        client: PublicKey,
        look: impl FnOnce(&mut dyn Iterator<Item = &str>) -> T,
    ) -> T {
        let leaf = (self.leaf)(&RoleKey::Roles(client).to_bytes());
        look(&mut std::iter::once(DEFAULT).chain(RoleNames::in_leaf(leaf.as_deref().unwrap_or_default())))
    }

    /// The first key of the client that has `key`, and how `key` stands.
    pub(super) fn client_of(&self, key: PublicKey) -> (PublicKey, Standing) {
        let own = self.record(key);
        // A freeze or a removal does not mark the keys that have ended.
        let newest = if own.ends.is_some() { &self.record(self.record(own.first).newest) } else { &own };
        let about =
            [StateKey::KeyRecord(key), StateKey::Registry, StateKey::Client(key), StateKey::Operator(key)];
        let standing = if newest.removed {
            Standing::Removed
        } else if newest.frozen {
            Standing::Frozen
        } else if is_registered(&self.leaves(about), self.config, &key, self.time) {
            Standing::Valid
        } else if own.ends.is_some() {
            Standing::Replaced
        } else if (self.leaf)(&StateKey::OperatorRecord(key).to_bytes()).is_some() {
            // The key of a present operator is registered, and that of a former one is never taken again.
            Standing::Removed
        } else {
            Standing::Unknown
        };
        (own.first, standing)
    }

    fn record(&self, key: PublicKey) -> KeyRecord {
        let leaf = (self.leaf)(&StateKey::KeyRecord(key).to_bytes());
        leaf.map_or_else(|| KeyRecord::of_first(key), |leaf| read_record(&leaf))
    }

    fn leaves<const N: usize>(&self, keys: [StateKey<'_>; N]) -> Leaves {
        keys.iter()
            .map(StateKey::to_bytes)
            .filter_map(|key| (self.leaf)(&key).map(|leaf| (key, leaf)))
            .collect()
    }
}
