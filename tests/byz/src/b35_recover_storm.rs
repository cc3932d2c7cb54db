//! Behaviour 35: a member that has lost no data sends RECOVER repeatedly, naming a new store each
//! time. RECOVER needs only the member's key (L2), and every accepted RECOVER ends an epoch.

use crate::governance::{CallResult, GovernanceCaller};
use crate::report::Report;
use quorate_simulator::Random;
use quorate_types::{Governance, StoreId};
use std::sync::Arc;
use std::time::Duration;

/// The pause between two calls. The ledger accepts one RECOVER per epoch.
const PAUSE: Duration = Duration::from_millis(20);

pub(crate) async fn storm(mut caller: GovernanceCaller, mut random: Random, report: Arc<Report>) {
    let key = caller.place.key().clone();
    loop {
        let store = StoreId((u128::from(random.any()) << 64 | u128::from(random.any())).to_be_bytes());
        if let Some(ready) = caller.ready(&key, store).await
            && caller.ask(&Governance::Recover { ready }).await == CallResult::Done
        {
            report.lied(35);
        }
        tokio::time::sleep(PAUSE).await;
    }
}
