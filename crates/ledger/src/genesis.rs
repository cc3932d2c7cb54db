//! Block 0: the state and the header that follow from the genesis.

use crate::config::LedgerConfig;
use crate::error::LedgerError;
use quorate_state::tree::{Changes, Tree};
use quorate_types::{Epoch, Genesis, Header, MemberSet, NamedKey, StateKey};
use std::sync::Arc;

/// The header of block 0 (M7). Block 0 takes its time and state from the genesis, and has no
/// transactions.
///
/// # Errors
/// If the genesis cannot be used.
pub fn genesis_header(genesis: &Genesis) -> Result<Header, LedgerError> {
    let config = LedgerConfig::new(genesis)?;
    let tree = Tree::default().changed(&genesis_leaves(genesis))?;
    Ok(config.genesis_header(genesis.created, tree.root()))
}

/// The leaves of the state after block 0: clients, operators and members.
pub(crate) fn genesis_leaves(genesis: &Genesis) -> Changes {
    let leaf = |key: StateKey<'_>, named: &NamedKey| (key.to_bytes(), Some(Arc::from(named.name.as_bytes())));
    let clients = genesis.clients.iter().map(|named| leaf(StateKey::Client(named.key), named));
    let operators = genesis.operators.iter().map(|named| leaf(StateKey::Operator(named.key), named));
    clients.chain(operators).chain([genesis_leaf(genesis)]).collect()
}

/// The leaf with the members of epoch 0.
pub(crate) fn genesis_leaf(genesis: &Genesis) -> (Vec<u8>, Option<Arc<[u8]>>) {
    let set = MemberSet::of_genesis(genesis);
    (StateKey::MemberSet(Epoch::ZERO).to_bytes(), Some(Arc::from(set.to_bytes())))
}
