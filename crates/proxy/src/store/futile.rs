//! Answers a large txn from the mirror if it changes nothing, as when its comparison fails or its lease has
//! ended. Clients repeat such txns in loops, and the ledger would store and charge their values each time.

use super::{Error, Store, staging};
use crate::{Snapshot, Written};
use quorate_ledger::coord::Limits;
use quorate_types::coord::{Op, Put, RULES, Request, Txn};

/// A txn that puts fewer bytes is cheap enough to send.
const LARGE_BYTES: usize = 16 << 10;

/// Returns `None` if the ledger must decide. Leaves `txn` as it is.
pub(super) async fn answer(store: &Store, txn: &mut Txn) -> Result<Option<Written>, Error> {
    let shared = &store.shared;
    let bytes: usize = values(txn).map(|value| value.len()).sum();
    if !shared.facts.has_key || !(LARGE_BYTES..=shared.max_staged_bytes()).contains(&bytes) {
        return Ok(None);
    }
    // Comparisons see only the old state, so the new values decide nothing.
    let mut hollow = txn.clone();
    values(&mut hollow).for_each(|value| *value = Vec::new());
    let request = Request::Txn(hollow);
    request.check(&RULES).map_err(Error::Refused)?;
    let outcome = |state: Snapshot| {
        let limits = Limits::up_to(shared.facts.max_units()).priced_by(shared.terms.known().rules);
        state.unchanged_by(&request, limits)
    };
    // A txn that will probably write does not wait for a barrier.
    if outcome(shared.mirror.latest()).is_none() {
        return Ok(None);
    }
    outcome(store.current().await?).transpose().map_err(Error::Refused)
}

/// The values that `txn` puts, in all branches.
fn values(txn: &mut Txn) -> impl Iterator<Item = &mut Vec<u8>> {
    let mut ops = Vec::new();
    staging::puts(txn, &mut ops);
    ops.into_iter().filter_map(|op| if let Op::Put(Put { value, .. }) = op { value.as_mut() } else { None })
}
