//! Behaviour 35: a member abuses RECOVER, the transaction that replaces a member's lost store (L2).
//! The member has lost nothing, but sends RECOVER again and again, naming a new store each time.
//! RECOVER needs only the member's own key, and every accepted RECOVER ends an epoch.

use crate::governance::{CallResult, GovernanceCaller};
use crate::report::Report;
use quorate_simulator::Random;
use quorate_types::{Governance, StoreId};
use std::sync::Arc;
use std::time::Duration;

/// The pause between two attempts to send RECOVER. The ledger accepts one RECOVER per epoch.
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
