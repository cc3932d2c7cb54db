//! Looks up the names of clients, operators and members, so that commands can show names next to
//! keys.

use crate::failure::Result;
use crate::names::word;
use crate::output::Output;
use crate::schema::Sender;
use quorate_client::{Access, Client, PublicKey, TrustRoot};
use quorate_crypto::public_key_to_text;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The timeout for looking up the names of keys. If no gateway answers in time, the command shows
/// the keys without names.
const LIMIT: Duration = Duration::from_secs(2);
/// If a key has no name, a long-running command such as a watch looks it up again after this time,
/// because the key may have been given a name since.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// A cache that maps keys to their registered names.
#[derive(Debug, Default)]
pub(crate) struct KeyNames {
    names: BTreeMap<PublicKey, String>,
    /// The keys that have no name, each with its last lookup.
    unnamed: BTreeMap<PublicKey, Lookup>,
}

#[derive(Clone, Copy, Debug)]
struct Lookup {
    at: Instant,
    /// No gateway has sent a valid proof, so the key may have a name after all.
    has_failed: bool,
}

impl FromIterator<(PublicKey, String)> for KeyNames {
    fn from_iter<I: IntoIterator<Item = (PublicKey, String)>>(names: I) -> Self {
        Self { names: names.into_iter().collect(), unnamed: BTreeMap::new() }
    }
}

impl KeyNames {
    /// Asks the gateways for the names of `keys`.
    pub(crate) async fn of(client: &Client, keys: impl IntoIterator<Item = PublicKey>) -> Self {
        let mut names = Self::default();
        names.add(client, keys).await;
        names
    }

    /// Looks up the names of `keys` in a text that people approve. Unlike [`KeyNames::of`], accepts
    /// only states that `access` accepts, and fails rather than leave a name out.
    pub(crate) async fn proven(
        trust: &TrustRoot,
        access: Access<'_>,
        keys: impl IntoIterator<Item = PublicKey>,
    ) -> Result<Self> {
        let keys: BTreeSet<PublicKey> = keys.into_iter().collect();
        let mut found = Self::in_genesis(trust, keys.iter().copied());
        let others: Vec<PublicKey> = keys.into_iter().filter(|key| found.get(key).is_none()).collect();
        let rights = access.rights_of(&others).await?;
        found.names.extend(rights.iter().filter_map(|rights| Some((rights.key, rights.name()?.to_owned()))));
        Ok(found)
    }

    /// [`KeyNames::of`] if `access` is local, and otherwise [`KeyNames::proven`].
    pub(crate) async fn through(
        client: &Client,
        access: Access<'_>,
        keys: impl IntoIterator<Item = PublicKey>,
    ) -> Result<Self> {
        match access.unproven() {
            [] => Self::proven(&client.trust(), access, keys).await,
            _ => Ok(Self::of(client, keys).await),
        }
    }

    /// Looks up the names of `keys` in the genesis, for commands that contact no gateway.
    pub(crate) fn in_genesis(trust: &TrustRoot, keys: impl IntoIterator<Item = PublicKey>) -> Self {
        let names = keys.into_iter().filter_map(|key| Some((key, trust.name_of(&key)?.to_owned())));
        Self { names: names.collect(), unnamed: BTreeMap::new() }
    }

    /// Looks up the names of `keys` in batches, and adds them to `self`. If no gateway answers, the
    /// keys stay unnamed.
    pub(crate) async fn add(&mut self, client: &Client, keys: impl IntoIterator<Item = PublicKey>) {
        let was_asked =
            |key: &PublicKey| self.unnamed.get(key).is_some_and(|asked| asked.at.elapsed() < RETRY_INTERVAL);
        let keys = keys.into_iter().filter(|key| !self.names.contains_key(key) && !was_asked(key));
        let keys: Vec<PublicKey> = keys.collect();
        if keys.is_empty() {
            return;
        }
        let found = client.with_timeout(LIMIT).names(keys.iter().copied()).await;
        let lookup = Lookup { at: Instant::now(), has_failed: found.is_err() };
        self.names.extend(found.unwrap_or_default());
        self.unnamed
            .extend(keys.into_iter().filter(|key| !self.names.contains_key(key)).map(|key| (key, lookup)));
    }

    pub(crate) fn get(&self, key: &PublicKey) -> Option<&str> {
        self.names.get(key).map(String::as_str)
    }

    /// Formats `key` together with its name, if it has one.
    pub(crate) fn beside(&self, key: &PublicKey) -> String {
        match self.get(key) {
            Some(name) => format!("{}  {}", public_key_to_text(key), word(name)),
            None => public_key_to_text(key),
        }
    }

    /// Returns the name of `key`, or the key itself if it has no name.
    pub(crate) fn author(&self, key: &PublicKey) -> String {
        self.get(key).map_or_else(|| public_key_to_text(key), word)
    }

    /// Returns "by NAME", to end a line of output with the name of `sender`. Returns an empty
    /// string if the output may go to a script, which expects fixed columns (see
    /// [`Output::shows_names`]).
    pub(crate) fn end_of_line(&self, output: Output, sender: Option<&PublicKey>) -> String {
        let sender = sender.filter(|_| output.shows_names());
        sender.map_or_else(String::new, |sender| format!("\tby {}", self.author(sender)))
    }

    /// The fields that name `sender` in a document.
    pub(crate) fn sender(&self, sender: &PublicKey) -> Sender {
        let name = self.get(sender);
        let has_failed = name.is_none() && self.unnamed.get(sender).is_some_and(|lookup| lookup.has_failed);
        Sender {
            sender: public_key_to_text(sender),
            sender_name: name.map(str::to_owned),
            unproven: has_failed.then_some(&["sender_name"]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::KeyNames;
    use quorate_client::PublicKey;
    use std::collections::BTreeMap;

    #[test]
    fn a_name_stands_beside_its_key() {
        let (shop, other) = (PublicKey([1; 32]), PublicKey([2; 32]));
        let names = KeyNames { names: [(shop, "The shop".to_owned())].into(), unnamed: BTreeMap::new() };
        assert!(names.beside(&shop).ends_with(r#"  "The shop""#), "{}", names.beside(&shop));
        assert!(!names.beside(&other).contains(' '));
        assert_eq!(
            [shop, other].map(|key| names.sender(&key).sender_name),
            [Some("The shop".to_owned()), None]
        );
    }
}
