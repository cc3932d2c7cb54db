//! `--open`: reads sealed values.

use crate::context::Context;
use crate::failure::Result;
use crate::governance::words::{self, Standing};
use crate::key_names::KeyNames;
use crate::schema::Hash;
use crate::values;
use clap::Args;
use quorate_api::json::Bytes;
use quorate_client::sealed::{
    Authors, MAX_VALUE_BYTES, Name, Opened, Opener, Reader, ReaderKey, SealError, Written,
};
use quorate_client::{Error, LedgerId, PublicKey, public_key_to_text};
use serde::Serialize;
use std::path::{Path, PathBuf};
use utoipa::ToSchema;

/// The wraps of 32 readers, and the padding, need less than the rest.
const MAX_BOX_BYTES: usize = MAX_VALUE_BYTES + (64 << 10);

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Open {
    /// Open sealed values with the reader key in this file, and accept no plain ones. Repeat the option for
    /// earlier keys
    #[arg(long, value_name = "FILE")]
    pub(crate) open: Vec<PathBuf>,
    /// The box of a detached value; may be repeated
    #[arg(long, value_name = "FILE", requires = "open")]
    detached: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) sealed_on: SealedOn,
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct SealedOn {
    /// Also accept values that were sealed on this ledger, from which the present one was reopened
    #[arg(long, value_name = "LEDGER_ID", value_parser = ledger_id)]
    pub(crate) sealed_on: Vec<LedgerId>,
}

fn ledger_id(text: &str) -> Result<LedgerId, &'static str> {
    text.parse().map_err(|_| "a ledger id has 64 hex digits; `quorate genesis hash FILE` prints it")
}

/// Reads the file of a reader key, and decrypts it if a passphrase file is given.
pub(crate) fn reader_key(context: &Context, path: &Path) -> Result<ReaderKey> {
    let passphrase = context.passphrase()?;
    Ok(ReaderKey::read_encrypted_file(path, passphrase.as_ref().map(|passphrase| passphrase.as_str()))?)
}

impl Open {
    /// Reads the files. `ledger` is the id of the ledger that is read.
    pub(crate) fn read(&self, context: &Context, ledger: LedgerId) -> Result<Opening> {
        if self.open.is_empty() {
            return Ok(Opening(None, Vec::new()));
        }
        let keys = self.open.iter().map(|path| reader_key(context, path)).collect::<Result<Vec<_>>>()?;
        let mut opener =
            self.sealed_on.sealed_on.iter().copied().fold(Opener::new(ledger, &keys), Opener::sealed_on);
        for path in &self.detached {
            opener = opener.with_box(values::read_at_most(path, MAX_BOX_BYTES, "a box")?);
        }
        Ok(Opening(Some(opener), keys.iter().map(|key| key.public()).collect()))
    }
}

/// Opens values, or without `--open` passes them on.
pub(crate) struct Opening(pub(crate) Option<Opener>, pub(super) Vec<Reader>);

impl Opening {
    /// Fails only if the ledger cannot be asked about the author.
    pub(crate) async fn item(
        &self,
        authors: &mut Authors,
        (name, stored): (&Name, &[u8]),
        written: Written,
    ) -> Result<Item, Error> {
        let opened = match self.0.as_ref().map(|opener| opener.open(stored, name)) {
            None => return Ok(Item::Stored(stored.to_vec())),
            Some(Err(why)) => return Ok(Item::Unopened(why)),
            Some(Ok(opened)) => opened,
        };
        match authors.check(stored, name, written).await {
            Ok(rights) => Ok(Item::Opened(opened, words::of_key(&rights))),
            Err(Error::Sealed(why)) => Ok(Item::Unopened(why)),
            Err(error) => Err(error),
        }
    }
}

/// What `--open` adds to a document.
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct Sealing {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) sealed: Option<SealedBy>,
    /// Why the value does not open.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    unopened: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct SealedBy {
    author: String,
    /// How the author's key stands after the write or later: a `state` of `client show`. An earlier key of a
    /// removed or frozen client has that state too.
    author_state: &'static str,
    commitment: Hash,
}

/// A value or an entry, as a command passes it on.
pub(crate) enum Item {
    Stored(Vec<u8>),
    Opened(Opened, Standing),
    /// Its bytes are left out, so that nobody takes a plain value for one that its author has sealed.
    Unopened(SealError),
}

impl Item {
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Stored(value) | Self::Opened(Opened { value, .. }, _) => value,
            Self::Unopened(_) => &[],
        }
    }

    pub(crate) const fn author(&self) -> Option<PublicKey> {
        if let Self::Opened(opened, _) = self { Some(opened.author) } else { None }
    }

    /// Why it does not open, unless it is only for other readers. Raw output has no place for a mark.
    pub(crate) const fn fault(&self) -> Option<SealError> {
        match self {
            Self::Unopened(SealError::NotAReader) | Self::Stored(_) | Self::Opened(..) => None,
            Self::Unopened(why) => Some(*why),
        }
    }

    /// The kind of a watch's event, if it is `usual` otherwise.
    pub(crate) const fn event(&self, usual: &'static str) -> &'static str {
        if matches!(self, Self::Unopened(_)) { "unopened" } else { usual }
    }

    /// The bytes for a document. `None` if it does not open.
    pub(crate) fn content(&self) -> Option<Bytes> {
        (!matches!(self, Self::Unopened(_))).then(|| Bytes::of(self.bytes()))
    }

    pub(crate) fn sealing(&self) -> Sealing {
        match self {
            Self::Stored(_) => Sealing::default(),
            Self::Opened(Opened { author, commitment, .. }, standing) => {
                let by = SealedBy {
                    author: public_key_to_text(author),
                    author_state: standing.state,
                    commitment: Hash::of(commitment),
                };
                Sealing { sealed: Some(by), unopened: None }
            }
            Self::Unopened(why) => Sealing { sealed: None, unopened: Some(why.to_string()) },
        }
    }

    /// Who has sealed it, or why it does not open. `None` without `--open`.
    pub(crate) fn state(&self, names: &KeyNames) -> Option<String> {
        match self {
            Self::Stored(_) => None,
            Self::Opened(opened, standing) => {
                // A name alone would pass for its present owner.
                let is_present = matches!(standing.state, "active" | "operator" | "unregistered");
                let since = if is_present { String::new() } else { format!(" ({})", standing.text) };
                Some(format!("sealed by {}{since}", names.author(&opened.author)))
            }
            Self::Unopened(why) => Some(format!("not opened: {why}")),
        }
    }

    /// [`Item::state`] as the last column of a line.
    pub(crate) fn end_of_line(&self, names: &KeyNames) -> String {
        self.state(names).map(|state| format!("\t{state}")).unwrap_or_default()
    }
}
