//! Reads the entries of a topic. The state does not store the entries: it stores only how many
//! there are, and a running hash over them. So this module reads the entries from the blocks that
//! this replica still has, and on a reopened ledger the older ones from `reopened.redb` (O7).

use crate::api::blocks::unless_given_up;
use crate::api::errors;
use crate::api::service::{Service, with_blocks};
use quorate_api::v1::{TopicEntry, read_local_request::TopicRead};
use quorate_crypto::transaction_id;
use quorate_types::{Batch, Operation, Operations, PublicKey, Seq, TransactionId};
use std::cell::Cell;
use std::sync::Arc;
use tonic::Status;

/// A page ends once the node has read this many bytes of batches for it. An entry of one byte can lie
/// in a full batch.
const MAX_READ_BYTES: usize = 8 << 20;

/// Where an entry is stored: the block height, the transaction's index in the block, and the
/// operation's index in the transaction.
type Place = (Seq, u32, u32);

/// Caches the most recently read batch and transaction. Neighbouring entries usually belong to the
/// same transaction, so the cache avoids repeated reads.
#[derive(Default)]
struct LastRead {
    batch: Option<(Seq, Option<Arc<Batch>>)>,
    transaction: Option<ReadTransaction>,
}

struct ReadTransaction {
    place: (Seq, u32),
    id: TransactionId,
    sender: PublicKey,
    operations: Vec<Operation>,
}

impl Service {
    /// Returns up to `limit` entries of a topic, and ends once it has `most_bytes`. `length` is the
    /// number of entries that the topic has after the block at `height`.
    ///
    /// # Errors
    /// If this replica lacks the first requested entry, `read.from`.
    pub(crate) fn topic_entries(
        &self,
        read: &TopicRead,
        most: (usize, usize),
        topic: (u64, Seq),
    ) -> Result<Vec<TopicEntry>, Status> {
        Ok(self.placed_entries(read, most, topic)?.into_iter().map(|(entry, _)| entry).collect())
    }

    /// Like [`Service::topic_entries`], with the position of each entry's transaction in its block. An entry from before
    /// a reopening has none.
    pub(crate) fn placed_entries(
        &self,
        read: &TopicRead,
        (limit, most_bytes): (usize, usize),
        (length, height): (u64, Seq),
    ) -> Result<Vec<(TopicEntry, Option<u32>)>, Status> {
        // A gap may close during the read, so ask before it too.
        let (before, first) = (self.why_unindexed()?, self.first_block()?);
        let place = |index| -> Result<Option<Place>, Status> {
            let place = self.look_up(|found| found.topic_entry(&read.topic, index))?;
            Ok(place.filter(|(height, ..)| *height >= first))
        };
        let read_bytes = Cell::new(0);
        let batch = |height| {
            let batch = with_blocks(&self.shared, |blocks| blocks.batch(height));
            let batch = unless_given_up(&self.shared, height, batch)?;
            Ok::<_, Status>(batch.inspect(|batch| read_bytes.set(read_bytes.get() + batch.size())))
        };
        let (mut entries, mut bytes, mut last) = (Vec::new(), 0, LastRead::default());
        let file = self.shared.inherited.look();
        let inherited = |index| self.shared.inherited.entry(&file, &read.topic, index);
        for index in (read.from..length).take(limit) {
            let found = place(index)?;
            let entry = match found {
                Some(place) => last
                    .entry(&read.topic, place, batch)?
                    .zip(last.transaction.as_ref())
                    .map(|((id, entry), transaction)| (place.0, id, transaction.sender, entry)),
                // Damage in that file raises its alarm.
                None => inherited(index)
                    .unwrap_or_default()
                    .map(|old| (old.height, old.transaction, old.sender, old.entry)),
            };
            let Some((height, id, sender, entry)) = entry else { break };
            bytes += entry.len();
            let (txid, sender) = (id.0.to_vec(), sender.0.to_vec());
            entries.push((
                TopicEntry { index, entry, txid, height: height.get(), sender },
                found.map(|place| place.1),
            ));
            if bytes >= most_bytes || read_bytes.get() >= MAX_READ_BYTES {
                break;
            }
        }
        // The state counts a new entry in the topic's length shortly before the index lists the
        // entry. During that interval the entry only seems to be missing, so return an empty answer
        // instead of an error.
        let is_indexed = self.shared.status().executed >= height;
        if entries.is_empty() && read.from < length && is_indexed {
            if let Some(alarm) = self.shared.inherited.alarm() {
                return Err(errors::on_its_way(format_args!("old topic entries, since {}", alarm.text)));
            }
            let absence = self.why_unindexed()?.max(before).ok_or_else(errors::wrong_index)?;
            if !absence.is_final() {
                return Err(errors::on_its_way(format_args!(
                    "the block with entry {} of the topic",
                    read.from
                )));
            }
            // Damaged blocks that were given up may lie among good ones.
            let first = first.max(self.shared.last_given_up().next());
            let is_inherited = |index| inherited(index).is_ok_and(|old| old.is_some());
            let is_stored =
                |index| Ok::<_, Status>(place(index)?.is_some_and(|(height, ..)| height >= first));
            let held = first_held(read.from, length, |index| {
                Ok::<_, Status>(is_stored(index)? || is_inherited(index))
            })?;
            return Err(errors::entry_pruned(read.from, held, first));
        }
        Ok(entries)
    }
}

impl LastRead {
    /// Returns the entry at the given `Place`, with the id of its transaction. The callback `batch`
    /// loads the batch for a height. Returns `None` if the block has been removed since the index
    /// lookup, or if the index is wrong and the place has no entry of the topic `wanted`.
    fn entry<E>(
        &mut self,
        wanted: &[u8],
        (height, index, operation): Place,
        batch: impl FnOnce(Seq) -> Result<Option<Arc<Batch>>, E>,
    ) -> Result<Option<(TransactionId, Vec<u8>)>, E> {
        if self.transaction.as_ref().is_none_or(|read| read.place != (height, index)) {
            if self.batch.as_ref().is_none_or(|(read, _)| *read != height) {
                self.batch = Some((height, batch(height)?));
            }
            let batch = self.batch.as_ref().and_then(|(_, batch)| batch.as_ref());
            self.transaction = batch.and_then(|batch| {
                let transaction = &batch.transactions.get(index as usize)?.transaction;
                let Operations(operations) = transaction.operations()?;
                let (place, id) = ((height, index), transaction_id(transaction));
                Some(ReadTransaction { place, id, sender: transaction.sender, operations })
            });
        }
        Ok(self.transaction.as_ref().and_then(|read| match read.operations.get(operation as usize)? {
            Operation::Append { topic, entry } if topic == wanted => Some((read.id, entry.clone())),
            _ => None,
        }))
    }
}

/// Returns the index of the first available entry after the missing entry `from`. Entries can be
/// missing at both ends of a topic: the replica may lack the blocks with the oldest entries, and
/// may not have indexed the newest entries yet.
fn first_held<E>(
    from: u64,
    length: u64,
    mut is_held: impl FnMut(u64) -> Result<bool, E>,
) -> Result<Option<u64>, E> {
    // First find any available entry, as the upper bound for the binary search below. The newest
    // entries may not be indexed yet, so step backwards from the end, doubling the step each time.
    let mut step = 1_u64;
    let mut held = loop {
        let Some(index) = length.checked_sub(step).filter(|index| *index > from) else { return Ok(None) };
        if is_held(index)? {
            break index;
        }
        step = step.saturating_mul(2);
    };
    let mut lacked = from;
    while held - lacked > 1 {
        let middle = lacked + (held - lacked) / 2;
        *(if is_held(middle)? { &mut held } else { &mut lacked }) = middle;
    }
    Ok(Some(held))
}

#[cfg(test)]
mod tests;
