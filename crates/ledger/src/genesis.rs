//! Block 0: the state and the header that follow from the genesis.

use crate::config::LedgerConfig;
use crate::error::{LedgerError, UnknownRules};
use crate::governance::founding;
use quorate_state::tree::{Changes, Tree};
use quorate_types::{Epoch, Genesis, GenesisFormat, Header, MemberSet, NamedKey, StateKey, raise, rules};
use std::sync::Arc;

/// The header of block 0 (M7). Block 0 takes its time and state from the genesis, and has no
/// transactions.
///
/// # Errors
/// If the genesis is invalid, names rules that this program does not know, or has a change that is
/// refused.
pub fn genesis_header(genesis: &Genesis) -> Result<Header, LedgerError> {
    let config = LedgerConfig::new(genesis)?;
    let tree = Tree::default().changed(&genesis_leaves(genesis, &config)?)?;
    Ok(config.genesis_header(genesis.created, tree.root()))
}

/// The leaves of the state after block 0: clients, operators and members, and from format 3 on the
/// version of the rules and what the changes of the genesis make.
pub(crate) fn genesis_leaves(genesis: &Genesis, config: &LedgerConfig) -> Result<Changes, LedgerError> {
    let leaf = |key: StateKey<'_>, named: &NamedKey| (key.to_bytes(), Some(Arc::from(named.name.as_bytes())));
    let clients = genesis.clients.iter().map(|named| leaf(StateKey::Client(named.key), named));
    let operators = genesis.operators.iter().map(|named| leaf(StateKey::Operator(named.key), named));
    let mut leaves: Changes = clients.chain(operators).chain([genesis_leaf(genesis)]).collect();
    if genesis.format == GenesisFormat::V1 {
        return Ok(leaves);
    }
    let active = rules::rules(genesis.rules).ok_or_else(|| UnknownRules {
        application: raise::LEDGER.to_owned(),
        version: genesis.rules,
        known: rules::NEWEST,
    })?;
    let version = Arc::from(genesis.rules.to_be_bytes());
    leaves.insert(StateKey::RulesVersion(raise::LEDGER).to_bytes(), Some(version));
    leaves.extend(founding::make_changes(genesis, (config, active), &leaves)?);
    leaves.retain(|_, value| value.is_some());
    Ok(leaves)
}

/// The leaf with the members of epoch 0.
pub(crate) fn genesis_leaf(genesis: &Genesis) -> (Vec<u8>, Option<Arc<[u8]>>) {
    let set = MemberSet::of_genesis(genesis);
    (StateKey::MemberSet(Epoch::ZERO).to_bytes(), Some(Arc::from(set.to_bytes())))
}

#[cfg(test)]
mod tests;
