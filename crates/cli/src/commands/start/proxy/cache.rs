//! Finds the folder in which the proxy keeps its mirror. Without one, the proxy runs all the same.

use super::Protocols;
use crate::context::{Context, state_dir};
use quorate_client::Client;
use quorate_proxy::{Address, Cache};

pub(super) async fn claim(context: &Context, client: &Client, protocols: &Protocols) -> Option<Cache> {
    let Some(parent) = state_dir().map(|dir| dir.join("proxy")) else {
        warn(context, "neither XDG_STATE_HOME nor HOME is set");
        return None;
    };
    let addresses: Vec<Address> = protocols.chosen().map(|(_, address)| address.clone()).collect();
    let (ledger, folder) = (client.trust().ledger(), parent.clone());
    let claimed = tokio::task::spawn_blocking(move || Cache::claim(&folder, ledger, &addresses)).await;
    let claimed = claimed.expect("claiming a folder must not panic");
    claimed.inspect_err(|error| warn(context, &format!("{}: {error}", parent.display()))).ok()
}

/// Lets the next proxy at one of these addresses find the cache.
pub(super) fn serves(context: &Context, cache: Option<Cache>, addresses: &[(&str, Address)]) {
    if let Some(cache) = cache
        && let Err(error) = cache.serves(addresses.iter().map(|(_, address)| address))
    {
        warn(context, &format!("{}: {error}", cache.path().display()));
    }
}

fn warn(context: &Context, why: &str) {
    context.output.note(format!(
        "warning: the proxy cannot keep its history on disk, so a restart can end watches: {why}; set \
         XDG_STATE_HOME to a folder that it can write, or pass --no-cache"
    ));
}
