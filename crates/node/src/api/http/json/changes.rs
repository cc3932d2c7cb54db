//! What a block changed: keys, entries of topics, and keys that expired.

use quorate_api::json::Bytes;
use quorate_api::v1;
use quorate_types::effects::{Effect, EffectKind, Expiries, effects};
use quorate_types::{LedgerTime, TransactionResult};
use serde::Serialize;
use std::collections::BTreeMap;
use utoipa::ToSchema;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(super) struct Change {
    key: Bytes,
    /// The new value; null if the key was deleted.
    value: Option<Bytes>,
    /// The ledger time at which the key expires; null if it does not.
    expires_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(super) struct Appended {
    topic: Bytes,
    index: u64,
    entry: Bytes,
}

/// The keys and topics that `effects` have changed, in a block with `time`.
pub(super) fn changes(effects: Vec<Effect>, time: LedgerTime) -> (Vec<Change>, Vec<Appended>) {
    let (mut written, mut expiries, mut appended) = (Vec::new(), BTreeMap::new(), Vec::new());
    for effect in effects.into_iter().filter(|effect| effect.stands) {
        match effect.kind {
            EffectKind::GivenExpiry(lasts_ms) => {
                _ = expiries.insert(effect.name, time.0.saturating_add(lasts_ms))
            }
            EffectKind::Appended { index, entry } => {
                appended.push(Appended { topic: effect.name.into(), index, entry: entry.into() });
            }
            _ => written.extend(effect.into_change()),
        }
    }
    let changes = written.into_iter().map(|(key, value)| Change {
        expires_ms: expiries.remove(&key),
        key: key.into(),
        value: value.map(Into::into),
    });
    (changes.collect(), appended)
}

/// Applies `block`, the next one of a stream, to `expiries`. Returns the keys that have expired since the last.
pub(super) fn follow(expiries: &mut Expiries, block: &v1::Block) -> Vec<Vec<u8>> {
    let time = LedgerTime(block.header.as_ref().map_or(0, |header| header.time_ms));
    let expired = expiries.take_expired(time);
    let transactions = block.txs.iter().filter_map(|included| {
        let ((_, result), transaction) =
            (TransactionResult::from_leaf_bytes(&included.result).ok()?, included.tx.as_ref()?);
        Some(effects(&transaction.app, &transaction.payload, &result))
    });
    transactions.flatten().for_each(|effect| expiries.apply(time, &effect));
    expired
}

#[cfg(test)]
mod tests;
