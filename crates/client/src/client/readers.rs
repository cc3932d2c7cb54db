//! Publishes and looks up the reader keys of clients.

use super::Client;
use crate::error::{ClientError, Error};
use crate::read::ProvenRead;
use crate::submit::ProvenOutcome;
use quorate_crypto::{Signer, public_key_to_text};
use quorate_proof::{KeyRights, ProvenState};
use quorate_sealed::{Publication, Reader};
use quorate_types::{KeyRecord, PublicKey, StateKey};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

/// How long a reader stays in use after the read that has proven it began.
const KEPT_FOR: Duration = Duration::from_secs(60);
const MAX_KEPT: usize = 1024;
/// One read finds the first key, one the newest, and one the reader. One more allows for a rotation meanwhile.
const MAX_READS: usize = 4;

/// Why nothing can be sealed for a client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the client {} {fault}", public_key_to_text(client))]
#[non_exhaustive]
pub struct NoReader {
    /// The key that was asked for.
    pub client: PublicKey,
    /// What is wrong.
    pub fault: ReaderFault,
}

/// See [`NoReader`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReaderFault {
    /// It is unknown, frozen or removed.
    #[error("is not registered, or is frozen or removed")]
    MayNotSend,
    /// It has published none, or has withdrawn it.
    #[error("has not published a reader key")]
    Unpublished,
    /// Somebody else has written the key, or the client has rotated, or the ledger was reopened.
    #[error("has not signed the published reader key with its newest key")]
    Unsigned,
    /// The published key is unsafe.
    #[error("has published a malformed or weak reader key")]
    Weak,
    /// Only the newest key of a client can publish.
    #[error("has replaced this key")]
    Replaced,
}

/// The readers that were looked up lately. Unlike `Instant`, their clock goes on while the machine sleeps.
#[derive(Debug, Default)]
pub(super) struct KnownReaders(Mutex<Arc<Known>>);

impl KnownReaders {
    fn current(&self) -> Arc<Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// A look-up that is under way may have read an old key. It keeps the old list, which nobody asks again.
    fn forget(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Arc::default();
    }
}

#[derive(Debug, Default)]
struct Known(Mutex<BTreeMap<PublicKey, (SystemTime, Reader)>>);

impl Known {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<PublicKey, (SystemTime, Reader)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, client: &PublicKey) -> Option<Reader> {
        let known = self.lock();
        let (asked, reader) = known.get(client)?;
        asked.elapsed().is_ok_and(|age| age < KEPT_FOR).then(|| reader.clone())
    }

    fn insert(&self, client: PublicKey, asked: SystemTime, reader: Reader) {
        let mut known = self.lock();
        if known.len() >= MAX_KEPT {
            known.clear();
        }
        known.insert(client, (asked, reader));
    }
}

impl Client {
    /// Where the client that has or had `key` publishes its reader key.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::read_current`].
    pub async fn publication(&self, key: PublicKey) -> Result<Publication, ClientError> {
        let first = self.key_record(key).await?.first;
        Ok(Publication { ledger: self.trust().ledger(), first })
    }

    /// Publishes `reader` as this client's, in place of an earlier one. Others can then seal for this client's
    /// signing key. Publish again after a rotation of that key, and after a reopening.
    ///
    /// This takes two transactions, and returns the second. Between them, nobody can seal for this client.
    ///
    /// # Errors
    /// If either does not commit, or the client has a newer key. It is safe to call this again.
    pub async fn publish_reader(&self, reader: &Reader) -> Result<ProvenOutcome, Error> {
        let own = self.key.as_ref().ok_or(ClientError::NoKey)?;
        let KeyRecord { first, newest, .. } = self.key_record(own.public_key()).await?;
        if newest != own.public_key() {
            return Err(NoReader { client: own.public_key(), fault: ReaderFault::Replaced }.into());
        }
        let (place, bytes) = (Publication { ledger: self.trust().ledger(), first }, reader.to_bytes());
        let [of_key, of_signature] = place.keys();
        let written = self.kv().put(of_key, bytes.clone()).await?.committed()?;
        self.known_readers.forget();
        let signed = place.signed_bytes(written.verified.height.get(), &bytes);
        let signature = own.lend(move |own| own.sign(&signed)).await.map_err(ClientError::from)?;
        Ok(self.kv().put(of_signature, signature.0).await?.committed()?)
    }

    /// The reader key that the client with this signing key has published. `client` may be an earlier key.
    /// The answer is proven, and was current at most a minute ago.
    ///
    /// # Errors
    /// [`Error::NoReader`] if the client has no valid one. Also fails like [`Client::read_current`]: with a
    /// weaker read, a gateway could bring back a stolen key.
    pub async fn reader(&self, client: PublicKey) -> Result<Reader, Error> {
        let known = self.known_readers.current();
        if let Some(reader) = known.get(&client) {
            return Ok(reader);
        }
        let (asked, refused) = (SystemTime::now(), |fault| NoReader { client, fault });
        let (mut first, mut newest) = (client, client);
        for _ in 0..MAX_READS {
            let place = Publication { ledger: self.trust().ledger(), first };
            let names = place.keys();
            let [key, signature] = names.each_ref().map(|name| StateKey::Kv(name.as_bytes()));
            let leaves = [&[key, signature, StateKey::KeyRecord(first)][..], &KeyRights::leaves_of(newest)];
            let Some(read) = self.read_unless_empty(&leaves.concat()).await? else {
                return Err(refused(ReaderFault::Unpublished).into());
            };
            // Only the first key's record names the newest key reliably.
            let record = record_in(&read, 2, first)?;
            if (record.first, record.newest) != (first, newest) {
                (first, newest) = (record.first, record.newest);
                continue;
            }
            let state = ProvenState { leaves: read.state.leaves[3..].to_vec(), ..read.state.clone() };
            let rights =
                KeyRights::read(newest, &state, self.trust().genesis().registry).map_err(unreadable)?;
            let found = match (read.kv(0), read.kv(1)) {
                _ if !rights.may_send() => Err(ReaderFault::MayNotSend),
                (None, _) => Err(ReaderFault::Unpublished),
                (Some(key), Some(signature))
                    if place.is_signed(key.height, &key.value, newest, &signature.value) =>
                {
                    Reader::from_bytes(&key.value).map_err(|_| ReaderFault::Weak)
                }
                _ => Err(ReaderFault::Unsigned),
            };
            let reader = found.map_err(refused)?;
            known.insert(client, asked, reader.clone());
            return Ok(reader);
        }
        Err(refused(ReaderFault::Unsigned).into())
    }

    async fn key_record(&self, key: PublicKey) -> Result<KeyRecord, ClientError> {
        let read = self.read_unless_empty(&[StateKey::KeyRecord(key)]).await?;
        read.map_or_else(|| Ok(KeyRecord::of_first(key)), |read| record_in(&read, 0, key))
    }

    /// A current read. `None` if a quorum has signed that the ledger has no block yet.
    async fn read_unless_empty(&self, keys: &[StateKey<'_>]) -> Result<Option<ProvenRead>, ClientError> {
        match self.read_current(keys).await {
            Err(ClientError::TooOld(_)) if self.current_height().await? == 0 => Ok(None),
            read => read.map(Some),
        }
    }
}

fn record_in(read: &ProvenRead, at: usize, key: PublicKey) -> Result<KeyRecord, ClientError> {
    read.leaf(at).map_or(Ok(KeyRecord::of_first(key)), KeyRecord::from_bytes).map_err(unreadable)
}

pub(super) fn unreadable(error: impl std::fmt::Display) -> ClientError {
    ClientError::Unreachable(format!("the state cannot be read: {error}").into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_sealed::ReaderKey;

    #[test]
    fn a_reader_is_kept_for_less_than_a_minute_whatever_the_clock_does() {
        let (known, client, now) = (Known::default(), PublicKey([1; 32]), SystemTime::now());
        for (asked, is_kept) in [(now, true), (now - KEPT_FOR, false), (now + 60 * KEPT_FOR, false)] {
            known.insert(client, asked, ReaderKey::generate().public());
            assert_eq!(known.get(&client).is_some(), is_kept);
        }
    }

    #[test]
    fn a_look_up_that_began_before_a_publication_brings_no_old_key_back() {
        let (known, client) = (KnownReaders::default(), PublicKey([1; 32]));
        let look_up = known.current();
        known.forget();
        look_up.insert(client, SystemTime::now(), ReaderKey::generate().public());
        assert!(known.current().get(&client).is_none());
    }
}
