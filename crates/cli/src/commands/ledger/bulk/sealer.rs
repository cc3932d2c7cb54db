//! Seals the records of an input, all for the same readers.

use super::record::Record;
use crate::checks::has_keys;
use crate::commands::ledger::sealing::Seal;
use crate::context::Context;
use crate::failure::Result;
use quorate_client::Client;
use quorate_client::sealed::{Name, Recipient, padded_size};
use std::time::Duration;

#[derive(Clone)]
pub(super) struct Sealer {
    pub(super) client: Client,
    readers: Vec<Recipient>,
    /// What sealing adds to any padded value.
    overhead: usize,
}

impl Sealer {
    /// Looks up the readers, once for the whole input. Returns `None` if the user has named none.
    pub(super) async fn of(context: &Context, seal: &Seal, valid_for: Duration) -> Result<Option<Self>> {
        if !seal.seals_many()? {
            return Ok(None);
        }
        let client = context.client(Some(valid_for)).await?;
        has_keys(&client).await?;
        let found = seal.readers(context, &client).await?;
        let readers = Vec::from_iter(found.into_iter().map(Recipient::Reader));
        // The trial also shows, before any input is read, that the key signs and the readers are usable.
        let overhead = client.seal(&[], &Name::key(""), &readers).await?.len() - padded_size(0);
        Ok(Some(Self { client, readers, overhead }))
    }

    /// The size of a value of `size` bytes once it is sealed.
    pub(super) const fn size(&self, size: usize) -> usize {
        self.overhead + padded_size(size)
    }

    /// Replaces the value of `record` with the sealed one.
    pub(super) async fn seal(&self, record: &mut Record, is_topic: bool) -> Result {
        let name = if is_topic { Name::topic(&record.key[..]) } else { Name::key(&record.key[..]) };
        let stored = self.client.seal(&record.value, &name, &self.readers).await?;
        debug_assert_eq!(stored.len(), self.size(record.value.len()));
        record.value = stored;
        Ok(())
    }
}
