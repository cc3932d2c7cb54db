//! A state that stays readable while the ledger moves on, for lists and queries (X8).

use crate::config::LedgerConfig;
use crate::contracts::{Modules, Query};
use crate::leaves::Leaves;
use crate::roles::{RoleIndex, first_key};
use crate::snapshot::Snapshot;
use crate::versions::ActiveRules;
use quorate_types::contracts::{ContractRecord, check_name};
use quorate_types::roles::RoleKey;
use quorate_types::{Digest, PublicKey, StateKey, rules};
use std::io;
use std::sync::Arc;

/// The state after one block, with all that a query needs. It holds no lock. See [`crate::State::keep`].
#[derive(Clone, Debug)]
pub struct KeptState {
    /// The keys and values.
    pub snapshot: Snapshot,
    /// The hash of the block's header.
    pub header_hash: Digest,
    pub(crate) config: Arc<LedgerConfig>,
    pub(crate) modules: Arc<Modules>,
    pub(crate) roles: Arc<RoleIndex>,
    /// The version of the ledger's rules.
    pub(crate) version: u32,
    pub(crate) is_private: bool,
}

impl KeptState {
    /// Prepares a query of the contract `name` by `sender`. `None` if the ledger has no such contract,
    /// or follows rules that this program does not know. Does not check that the sender is registered.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn query(&self, name: &str, sender: PublicKey) -> io::Result<Option<Query>> {
        let tree = &self.snapshot.tree;
        let Some(ledger) = rules::rules(self.version).filter(|_| check_name(name).is_ok()) else {
            return Ok(None);
        };
        let record = tree.get(&RoleKey::Application(name).to_bytes())?;
        if record.is_none_or(|leaf| ContractRecord::from_bytes(&leaf).is_err()) {
            return Ok(None);
        }
        let read = |key: Vec<u8>| tree.get(&key).map(|leaf| leaf.map(|leaf| (key, leaf)));
        let mut of_sender = Leaves::from_iter(read(StateKey::KeyRecord(sender).to_bytes())?);
        of_sender.extend(read(RoleKey::Roles(first_key(&of_sender, sender)).to_bytes())?);
        Ok(Some(Query {
            name: name.to_owned(),
            rules: ActiveRules { ledger, application: rules::FIRST },
            snapshot: self.snapshot.clone(),
            config: self.config.clone(),
            modules: self.modules.clone(),
            is_private: self.is_private,
            sender,
            roles: self.roles.held(&of_sender, &sender),
        }))
    }
}
