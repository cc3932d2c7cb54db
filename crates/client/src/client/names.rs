//! The names under which the ledger registers keys.

use super::Client;
use crate::checks::MAX_KEYS;
use crate::error::ClientError;
use crate::read::{Freshness, read_keys};
use futures_util::future::try_join_all;
use quorate_types::PublicKey;
use quorate_types::names::{LEAVES, leaves_of, name_in};
use std::collections::{BTreeMap, BTreeSet};

/// How many names the client asks for at once.
const KEYS_AT_ONCE: usize = 128;

impl Client {
    /// The public key that signs this client's transactions; `None` if the client can only read.
    pub fn public_key(&self) -> Option<PublicKey> {
        self.key.as_ref().map(|key| key.public_key())
    }

    /// Looks up the name of the client, operator or member that owns each of `keys`. The result
    /// includes replaced and removed keys, but not keys that never had a name.
    ///
    /// This method first looks for each key in the genesis, which needs no network request. For the
    /// keys that it does not find there, it reads the names from a certified state, 16 keys per
    /// request. A timeout applies to each 128 keys.
    ///
    /// # Errors
    /// If no gateway returns a valid state proof.
    pub async fn names(
        &self,
        keys: impl IntoIterator<Item = PublicKey>,
    ) -> Result<BTreeMap<PublicKey, String>, ClientError> {
        let (trust, mut names, mut others) = (self.trust(), BTreeMap::new(), Vec::new());
        for key in keys.into_iter().collect::<BTreeSet<_>>() {
            match trust.name_of(&key) {
                Some(name) => _ = names.insert(key, name.to_owned()),
                None => others.push(key),
            }
        }
        let read = |some: &[PublicKey]| {
            let leaves = some.iter().flat_map(|key| leaves_of(*key)).map(|leaf| leaf.to_bytes()).collect();
            read_keys(&self.pool, leaves, Freshness::default())
        };
        let mut answers = Vec::new();
        for round in others.chunks(KEYS_AT_ONCE) {
            answers.extend(self.in_time(try_join_all(round.chunks(MAX_KEYS / LEAVES).map(read))).await?);
        }
        let leaves: Vec<_> =
            answers.into_iter().flat_map(|read| read.state.leaves).map(|leaf| leaf.value).collect();
        let found = others.into_iter().zip(leaves.chunks(LEAVES));
        names.extend(found.filter_map(|(key, leaves)| Some((key, name_in(leaves)?))));
        Ok(names)
    }
}
