//! Seals, opens and discloses values.

use super::{Client, Written};
use crate::error::{ClientError, Error};
use futures_util::future::try_join_all;
use quorate_proof::Receipt;
use quorate_sealed::{
    Disclosure, DisclosureError, Draft, MAX_READERS, Name, Opened, Opener, Reader, ReaderKey, SealError,
    Sealed,
};
use quorate_types::{PublicKey, StateKey};
use std::collections::BTreeSet;

/// Somebody for whom a value is sealed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Recipient {
    /// The client with this signing key. See [`Client::reader`].
    Client(PublicKey),
    /// Whoever has this reader key. Nothing revokes it.
    Reader(Reader),
}

impl From<PublicKey> for Recipient {
    fn from(client: PublicKey) -> Self {
        Self::Client(client)
    }
}

impl From<Reader> for Recipient {
    fn from(reader: Reader) -> Self {
        Self::Reader(reader)
    }
}

impl Client {
    /// Seals `value` so that only `readers` can open it, and only under `name`. Name yourself too, if you want to
    /// read it again. This writes nothing: the bytes fit any put, append or writer.
    ///
    /// ```no_run
    /// # async fn example(client: quorate_client::Client, bob: quorate_client::PublicKey) -> Result<(), quorate_client::Error> {
    /// use quorate_client::sealed::{Name, ReaderKey};
    /// let (name, own) = (Name::key("deals/17"), ReaderKey::read_file("reader.pem")?);
    /// let stored = client.seal(b"price 40", &name, &[bob.into(), own.public().into()]).await?;
    /// client.kv().put("deals/17", stored).await?.committed()?;
    ///
    /// let opened = client.open("deals/17", &[own]).await?.expect("the key is set");
    /// assert_eq!(opened.value, b"price 40");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If [`Client::reader`] fails for any of them, there are not 1 to 32, or the client cannot sign.
    pub async fn seal(&self, value: &[u8], name: &Name, readers: &[Recipient]) -> Result<Vec<u8>, Error> {
        Ok(self.sealed(value, name, readers, false).await?.stored)
    }

    /// Like [`Client::seal`], but the ledger gets only 178 bytes, and the readers need the box too. The value is
    /// erased once all copies of it and of its box are gone.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::seal`].
    pub async fn seal_detached(
        &self,
        value: &[u8],
        name: &Name,
        readers: &[Recipient],
    ) -> Result<Sealed, Error> {
        self.sealed(value, name, readers, true).await
    }

    async fn sealed(
        &self,
        value: &[u8],
        name: &Name,
        recipients: &[Recipient],
        is_detached: bool,
    ) -> Result<Sealed, Error> {
        let author = self.key.as_ref().ok_or(ClientError::NoKey)?;
        let (mut clients, mut readers) = (BTreeSet::new(), Vec::new());
        for recipient in recipients {
            match recipient {
                Recipient::Client(client) => _ = clients.insert(*client),
                Recipient::Reader(reader) => readers.push(reader.clone()),
            }
        }
        if clients.len() > MAX_READERS {
            return Err(SealError::Readers(clients.len()).into());
        }
        readers.extend(try_join_all(clients.into_iter().map(|client| self.reader(client))).await?);
        let draft = Draft::new(self.trust().ledger(), name, author.public_key(), value, &readers)?;
        Ok(author.lend(move |author| draft.sign(author, is_detached)).await.map_err(ClientError::from)?)
    }

    /// Reads the current value of `key`, and opens it with any of `keys` if its author could send at the block that
    /// wrote it. `None` if the key is absent. For topics, lists, watches and histories, see [`Client::authors`].
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::read_current`] and [`super::Authors::open`].
    pub async fn open(&self, key: impl AsRef<[u8]>, keys: &[ReaderKey]) -> Result<Option<Opened>, Error> {
        let opener = Opener::new(self.trust().ledger(), keys);
        self.open_with(key, &opener).await
    }

    /// Like [`Client::open`], for a detached value or one from before a reopening.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::open`].
    pub async fn open_with(&self, key: impl AsRef<[u8]>, opener: &Opener) -> Result<Option<Opened>, Error> {
        let key = key.as_ref();
        let Some(found) = self.read_current(&[StateKey::Kv(key)]).await?.kv(0) else { return Ok(None) };
        let written = Written::Block { height: found.height, sender: None };
        self.authors().open(opener, &found.value, &Name::key(key), written).await.map(Some)
    }

    /// Proves the sealed value that the transaction of `receipt` has written or read, to anybody who has the
    /// genesis. [`Opener::disclose`] has more options.
    ///
    /// # Errors
    /// Fails in the same cases as [`Opener::disclose`].
    pub fn disclose(&self, receipt: Receipt, keys: &[ReaderKey]) -> Result<Disclosure, Error> {
        let trust = self.trust();
        Opener::new(trust.ledger(), keys).disclose(&trust, receipt, None).map_err(|error| match error {
            DisclosureError::Sealed(error) => error.into(),
            other => other.into(),
        })
    }
}
