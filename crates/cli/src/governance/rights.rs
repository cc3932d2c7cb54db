//! The JSON that describes what a key may do.

use super::words;
use crate::schema::Time;
use quorate_client::KeyRights;
use quorate_crypto::public_key_to_text;
use serde::Serialize;
use utoipa::ToSchema;

/// The access rights of a key as of a given block.
#[derive(Serialize, ToSchema)]
pub(crate) struct Rights {
    key: String,
    #[schema(required)]
    name: Option<String>,
    state: &'static str,
    may_write: bool,
    may_read: bool,
    /// The last block that changed the status of the key.
    #[schema(required)]
    changed: Option<u64>,
    #[schema(required)]
    ends: Option<Time>,
    /// The client's first key, which identifies it.
    #[schema(required)]
    first: Option<String>,
    #[schema(required)]
    newest: Option<String>,
    registry: &'static str,
    height: u64,
    block_time: Time,
}

impl Rights {
    pub(crate) fn of(rights: &KeyRights) -> Self {
        let record = rights.record.as_ref();
        Self {
            key: public_key_to_text(&rights.key),
            name: rights.name().map(str::to_owned),
            state: words::of_key(rights).state,
            may_write: rights.may_send(),
            may_read: rights.may_read(),
            changed: record.map(|record| record.changed.get()),
            ends: record.and_then(|record| record.ends).map(|ends| Time::of(ends.0)),
            first: record.map(|record| public_key_to_text(&record.first)),
            newest: record.map(|record| public_key_to_text(&record.newest)),
            registry: rights.registry.name(),
            height: rights.height.get(),
            block_time: Time::of(rights.time.0),
        }
    }
}
