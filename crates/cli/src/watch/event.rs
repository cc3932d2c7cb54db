//! What a watch has found, in the forms in which it passes that on.

use serde_json::Value;

/// Where an event stands among those that a watch finds in one block.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    /// The expiry of this key. Expiries come first. They are not counted, because a `proven` watch has none.
    Expiry(Vec<u8>),
    /// Any other event, counted from 0.
    Number(u64),
}

pub(crate) struct Event {
    pub(crate) place: Place,
    pub(crate) document: Value,
    /// The line to print, unless the format is JSON. Without one, `value` is printed byte for byte.
    pub(crate) line: Option<String>,
    /// What has happened, such as `put`.
    pub(crate) kind: &'static str,
    /// The key, the topic or the contract. A block has none.
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
    /// The place of the transaction in the ledger, if one has caused the event.
    pub(crate) revision: Option<String>,
    /// The index of a topic's entry.
    pub(crate) index: Option<u64>,
}
