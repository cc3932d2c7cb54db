//! What a block changed: keys, and entries of topics.

use quorate_api::json::Bytes;
use quorate_types::LedgerTime;
use quorate_types::effects::{Effect, EffectKind};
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

#[cfg(test)]
mod tests;
