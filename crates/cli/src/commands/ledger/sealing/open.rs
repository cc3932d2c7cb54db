//! `--open`: reads sealed values.

use super::authors::Standing;
use crate::failure::Result;
use crate::key_names::KeyNames;
use crate::output::Output;
use crate::schema::Hash;
use crate::values;
use clap::Args;
use quorate_api::json::Bytes;
use quorate_client::sealed::{MAX_VALUE_BYTES, Name, Opened, Opener, Reader, ReaderKey, SealError};
use quorate_client::{LedgerId, PublicKey, public_key_to_text};
use serde::Serialize;
use std::path::PathBuf;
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
    sealed_on: SealedOn,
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

impl Open {
    /// Reads the files. `ledger` is the id of the ledger that is read.
    pub(crate) fn read(&self, ledger: LedgerId) -> Result<Opening> {
        if self.open.is_empty() {
            return Ok(Opening(None, Vec::new()));
        }
        let keys = self.open.iter().map(ReaderKey::read_file).collect::<Result<Vec<_>, _>>()?;
        let mut opener =
            self.sealed_on.sealed_on.iter().copied().fold(Opener::new(ledger, &keys), Opener::sealed_on);
        for path in &self.detached {
            opener = opener.with_box(values::read_at_most(path, MAX_BOX_BYTES, "a box")?);
        }
        Ok(Opening(Some(opener), keys.iter().map(|key| key.public()).collect()))
    }
}

/// Opens values, or without `--open` passes them on.
pub(crate) struct Opening(pub(crate) Option<Opener>, Vec<Reader>);

impl Opening {
    /// The author of an opened item counts as unproven until [`super::Authors`] has seen it.
    pub(crate) fn item(&self, name: &Name, stored: Vec<u8>) -> Item {
        match &self.0 {
            Some(opener) => opener
                .open(&stored, name)
                .map_or_else(Item::Unopened, |opened| Item::Opened(opened, Standing::unproven())),
            None => Item::Stored(stored),
        }
    }

    /// Whether `--open` has named the secret half of `reader`.
    pub(super) fn has(&self, reader: &Reader) -> bool {
        self.1.contains(reader)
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
    /// How the author's key stands now: a `state` of `client show`, or `unproven`. An earlier key of a
    /// removed or frozen client has that state too.
    author_state: &'static str,
    /// Present if the key may be in other hands, such as "removed in block 39". A seal has no time.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    author_warning: Option<String>,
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

    /// Whether its author's name must not stand alone.
    pub(crate) fn is_doubtful(&self) -> bool {
        matches!(self, Self::Opened(_, standing) if standing.warning.is_some())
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
                    author_warning: standing.warning.clone(),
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
                let warning = standing.warning.as_ref().map(|text| format!(" ({text})")).unwrap_or_default();
                Some(format!("sealed by {}{warning}", names.author(&opened.author)))
            }
            Self::Unopened(why) => Some(format!("not opened: {why}")),
        }
    }

    /// [`Item::state`] as the last column of a line.
    pub(crate) fn end_of_line(&self, names: &KeyNames) -> String {
        self.state(names).map(|state| format!("\t{state}")).unwrap_or_default()
    }

    /// Raw output has no place for a mark. `what` names the item.
    pub(crate) fn warn_if_raw_hides(&self, output: Output, what: &str) {
        if let Self::Unopened(why) = self {
            output.loud().note(format!("warning: {what} is left out: {why}"));
        } else if self.is_doubtful() {
            let state = self.state(&KeyNames::default()).unwrap_or_default();
            output.loud().note(format!("warning: {what} is {state}"));
        }
    }
}
