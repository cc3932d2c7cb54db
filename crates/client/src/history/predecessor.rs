//! Where a history ends on a reopened ledger (O7). The older blocks and their receipts belong to
//! another ledger, so nothing in this one proves who wrote what before the opening.

use crate::gateways::{Api, Gateway, Pool};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_api::v1::{GetStatusRequest, Predecessor};
use std::time::Duration;

/// How long a gateway may take to name the predecessor.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The predecessor that f + 1 gateways name, or all that the client has.
pub(super) async fn agreed(pool: &Pool) -> Option<Predecessor> {
    async fn named_by(gateway: &Gateway) -> Option<Predecessor> {
        let ask = |mut api: Api| async move { api.get_status(GetStatusRequest {}).await };
        gateway.ask(STATUS_TIMEOUT, ask).await.ok()?.predecessor
    }
    let gateways = pool.gateways();
    let mut asked: FuturesUnordered<_> = gateways.iter().map(named_by).collect();
    let mut named = Vec::new();
    while named.len() + asked.len() >= pool.witnesses() {
        let Some(one) = asked.next().await? else { continue };
        if named.iter().filter(|other| **other == one).count() + 1 >= pool.witnesses() {
            return Some(one);
        }
        named.push(one);
    }
    None
}
