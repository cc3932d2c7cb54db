//! `--for` and `--detached`: writes a value that only its readers can open.

use crate::checks::has_keys;
use crate::commands::operate::access::keys::client_or_operator;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::names::word;
use crate::outcome::{Committed, Write, write_with};
use crate::{safe_files, values};
use clap::Args;
use futures_util::future::try_join_all;
use quorate_client::sealed::{MAX_VALUE_BYTES, Name, Reader, Recipient, is_sealed};
use quorate_client::{Client, Error, ErrorCode, Operations, public_key_from_text};
use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Seal {
    /// Seal the value, so that only this reader can open it: a client's name or key, or @FILE.pub. Repeat the
    /// option for up to 32 readers
    #[arg(long = "for", value_name = "READER")]
    readers: Vec<String>,
    /// Keep the encrypted value out of the ledger, in this new file, so that it can be erased. The readers need
    /// the file
    #[arg(long, value_name = "FILE", requires = "readers")]
    detached: Option<PathBuf>,
}

impl Seal {
    /// Like [`values::given`]. A detached value may be larger than a transaction.
    pub(crate) fn value(&self, argument: Option<OsString>, file: Option<&Path>) -> Result<Vec<u8>> {
        match file.filter(|_| self.detached.is_some()) {
            Some(file) => values::read_at_most(file, MAX_VALUE_BYTES, "a detached value"),
            None => values::given(argument, file),
        }
    }

    /// Whether a command that writes many values must seal them. Refuses to detach them.
    pub(crate) fn seals_many(&self) -> Result<bool> {
        if self.detached.is_none() {
            return Ok(!self.readers.is_empty());
        }
        Err(Failure::new(ErrorCode::Usage)
            .what("--detached applies only to a single value, so nothing was sent")
            .why("each value needs a box of its own, which can be erased alone")
            .fix("write each value with kv put, or with topic append without --lines"))
    }

    /// Refuses to send the `expected` value of a compare-and-set if it may be a secret. If it is sealed,
    /// the new `value` may be one too, unless the user has called it `plain`.
    pub(crate) fn check_cas(&self, expected: Option<&[u8]>, value: &[u8], plain: bool) -> Result {
        if self.readers.is_empty() && !plain && expected.is_some_and(is_sealed) && !is_sealed(value) {
            return Err(Failure::input(
                "the new value is not sealed, so nothing was sent",
                "it would replace a sealed one, and every member could read it in the blocks",
            )
            .only_fix("name its readers: --for READER")
            .fix("or publish it: --plain"));
        }
        if self.readers.is_empty() || expected.is_none_or(is_sealed) {
            return Ok(());
        }
        Err(Failure::input(
            "the expected value is not sealed",
            "the ledger would show it to all, and compares stored bytes",
        )
        .only_fix("save the stored bytes with: quorate kv get KEY > FILE; then pass: --expect-file FILE"))
    }

    /// Seals `value` if there are readers, and commits the `operations` that write it.
    pub(crate) async fn write(
        &self,
        context: &Context,
        how: &Write,
        (name, value): (Name, Vec<u8>),
        operations: impl FnOnce(Vec<u8>) -> Result<Operations>,
    ) -> Result<Committed> {
        let client = context.client(Some(how.valid_for)).await?;
        has_keys(&client).await?;
        if self.readers.is_empty() {
            return write_with(context, &client, how, operations(value)?).await;
        }
        let readers = self.readers(context, &client).await?;
        let recipients = Vec::from_iter(readers.into_iter().map(Recipient::Reader));
        let stored = match &self.detached {
            Some(path) => {
                let sealed = client.seal_detached(&value, &name, &recipients).await?;
                save(path, &sealed.boxed.unwrap_or_default()).map(|()| sealed.stored)?
            }
            None => client.seal(&value, &name, &recipients).await?,
        };
        let written = write_with(context, &client, how, operations(stored)?).await;
        written.map_err(|failure| match &self.detached {
            // A refusal is no proof, so the command must not delete the box.
            Some(path) => failure
                .with_default_fix()
                .fix(format!("once it is certain that the write has failed, delete {}", path.display())),
            None if failure.code == ErrorCode::TooLarge => {
                failure.fix("keep the encrypted value in a file: --detached FILE")
            }
            None => failure,
        })
    }

    /// Looks up the keys of all readers.
    pub(crate) async fn readers(&self, context: &Context, client: &Client) -> Result<Vec<Reader>> {
        try_join_all(self.readers.iter().map(|text| look_up(context, client, text))).await
    }
}

/// The reader key that `text` stands for: a client's name or key, or `@FILE`.
pub(crate) async fn look_up(context: &Context, client: &Client, text: &str) -> Result<Reader> {
    if let Some(path) = text.strip_prefix('@') {
        return Ok(Reader::read_file(path)?);
    }
    let key = match public_key_from_text(text.trim()) {
        Ok(key) => key,
        Err(_) => {
            let access = client.access().since(client.current_height().await?);
            let found = client_or_operator(context, access, &access.operators().await?, text).await;
            found.map_err(|failure| match () {
                () if Path::new(text).is_file() => {
                    failure.only_fix(format!("a reader's file needs an @: --for @{}", word(text)))
                }
                () if text.contains(',') => failure.fix("for several readers, repeat --for"),
                () => failure,
            })?
        }
    };
    client.reader(key).await.map_err(|error| match error {
        Error::NoReader(_) => Failure::from(error).what(format!("nothing can be sealed for {}", word(text))),
        other => other.into(),
    })
}

/// The box is on disk before the ledger names it.
fn save(path: &Path, boxed: &[u8]) -> Result {
    safe_files::create(path, boxed, safe_files::PUBLIC).map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => Failure::input(
            format!("{} exists already, so nothing was sent", path.display()),
            "it may be the only box of another value",
        )
        .only_fix("name a new file"),
        _ => Failure::io(path, &error),
    })
}
