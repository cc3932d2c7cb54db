//! How the genesis of a reopened ledger says so (O4).

use quorate_types::{Genesis, NamedKey, PublicKey};

/// The last client in the genesis of a reopened ledger has this key, since released programs would
/// refuse a new field. The text is a point of the curve, so nobody knows its private key.
pub(crate) const MARK: PublicKey = PublicKey(*b"quorate/genesis/has-opening/0003");

/// O4: whether `genesis` says that its ledger begins with an opening, and never has the state of block 0.
/// Earlier releases have reopened ledgers without saying so.
pub fn has_opening(genesis: &Genesis) -> bool {
    genesis.clients.last().is_some_and(|named| named.key == MARK)
}

/// The clients of `genesis`, without the entry for [`has_opening`].
pub fn listed_clients(genesis: &Genesis) -> &[NamedKey] {
    &genesis.clients[..genesis.clients.len() - usize::from(has_opening(genesis))]
}
