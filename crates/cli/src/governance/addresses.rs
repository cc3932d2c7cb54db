//! Tries the addresses in a proposal, so that a slip shows before the operators decide.

use crate::context::Context;
use crate::names::word;
use futures_util::future::{OptionFuture, join, join_all};
use quorate_client::Client;
use quorate_client::roles::LedgerChange;
use quorate_node::SLOW_LOOKUP;
use quorate_types::{AccessChange, Change};

/// Another operator has chosen the addresses of a proposal, and must not make this machine scan a network.
const MAX_TRIALS: usize = 4;

/// Warns if the name in `peer` has no address, or if no node of the ledger answers at `api`. Neither is an
/// error: the node may move later, and this machine may see other names than the members do.
pub(crate) async fn warn(context: &Context, peer: Option<&str>, api: Option<&str>) {
    let peer = OptionFuture::from(peer.map(of_peer));
    let api = OptionFuture::from(api.map(|api| of_api(context, api)));
    let (peer, api) = join(peer, api).await;
    for doubt in [peer, api].into_iter().flatten().flatten() {
        context.output.note(format!("warning: {doubt}"));
    }
}

/// Like [`warn`], for all addresses that `changes` set.
pub(crate) async fn warn_of_moves(context: &Context, changes: &[LedgerChange]) {
    let moves = changes.iter().filter_map(|change| match change {
        LedgerChange::Access(AccessChange::SetMemberAddress { peer, api, .. }) => {
            Some(warn(context, peer.as_deref(), api.as_deref()))
        }
        _ => None,
    });
    join_all(moves.take(MAX_TRIALS)).await;
}

/// The peer address of the member that `change` seats. An empty one stands for that in the genesis.
pub(crate) fn joiners_peer(change: &Change) -> Option<&str> {
    change.add.as_ref().map(|joiner| joiner.peer.as_str()).filter(|peer| !peer.is_empty())
}

async fn of_peer(peer: &str) -> Option<String> {
    let why = match tokio::time::timeout(SLOW_LOOKUP, tokio::net::lookup_host(peer)).await {
        Ok(found) => found.err()?.to_string(),
        Err(_) => "the name server gives no answer".to_owned(),
    };
    Some(format!(
        "this machine finds no address for {} ({why}); if the members find none, they cannot dial the node",
        word(peer)
    ))
}

async fn of_api(context: &Context, api: &str) -> Option<String> {
    let why = match context.with_tls(Client::builder().timeout(SLOW_LOOKUP)).ok()?.status_of(api).await {
        Ok(status) if status.ledger_id == context.ledger().ok()?.0 => return None,
        Ok(_) => "it serves another ledger".to_owned(),
        Err(why) => why.message,
    };
    Some(format!(
        "no node of this ledger answers at {} ({why}); check the address, unless the node has yet to move there",
        word(api)
    ))
}
