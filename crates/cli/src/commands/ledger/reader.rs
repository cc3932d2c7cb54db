//! `quorate reader`: makes and publishes the keys that open sealed values.

use crate::checks::has_keys;
use crate::commands::ledger::sealing::{look_up, reader_key};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::key_names::KeyNames;
use crate::outcome::with_progress;
use crate::runtime::online;
use crate::safe_files::{self, PUBLIC, SECRET};
use crate::schema::{Document, Hash, Schema};
use clap::Subcommand;
use quorate_client::roles::{DEFAULT, Grant, KeyRange, Rights};
use quorate_client::sealed::{Publication, Reader, ReaderKey};
use quorate_client::{Client, ClientError, ErrorCode, KeyError, Operation, public_key_to_text};
use quorate_types::operation;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::Duration;
use utoipa::ToSchema;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a reader key in FILE, and its public half in FILE.pub
    ///
    /// Back the key up: without it, nobody can open what was sealed for it. With
    /// --passphrase-file, the key is encrypted.
    New {
        /// File to write the key to
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Publish a reader key, so that others can seal for the client that signs (--key)
    ///
    /// The key replaces an earlier one. Keep that one too, for the values that were sealed for it. Publish again
    /// after a reopening.
    Publish {
        /// The reader key. Only its public half leaves this machine
        file: PathBuf,
    },
    /// Print the fingerprint of the reader key for which --for would seal
    Show {
        /// A client's name or key, or @FILE.pub
        reader: String,
    },
}

pub(super) fn run(context: &Context, command: &Command) -> Result {
    match command {
        Command::New { out } => new(context, out),
        Command::Publish { file } => online(publish(context, &reader_key(context, file)?)),
        Command::Show { reader } => online(show(context, reader)),
    }
}

fn new(context: &Context, out: &Path) -> Result {
    let mut public = out.as_os_str().to_owned();
    public.push(".pub");
    let (key, public) = (ReaderKey::generate(), PathBuf::from(public));
    if let Some(taken) = [out, &public].into_iter().find(|path| path.symlink_metadata().is_ok()) {
        return Err(KeyError::Exists(taken.display().to_string()).into());
    }
    let secret = match context.passphrase()? {
        Some(words) if words.is_empty() => {
            return Err(KeyError::EmptyPassphrase(out.display().to_string()).into());
        }
        Some(words) => key.to_encrypted_pem(&words),
        None => key.to_pem(),
    };
    for (path, text, mode) in [(out, &*secret, SECRET), (&public, &key.public().to_pem(), PUBLIC)] {
        safe_files::create(path, text.as_bytes(), mode).map_err(|error| Failure::io(path, &error))?;
    }
    let (fingerprint, out, public) =
        (key.public().fingerprint().to_string(), out.display(), public.display());
    let document = READER_NEW.of(&NewReader {
        file: out.to_string(),
        public_file: public.to_string(),
        fingerprint: Hash::of(&fingerprint),
    });
    context.output.data(&document, || format!("wrote {out} and {public}  fingerprint {fingerprint}"));
    Ok(())
}

async fn show(context: &Context, text: &str) -> Result {
    let fingerprint = look_up(context, &context.client(None).await?, text).await?.fingerprint().to_string();
    let document = READER_SHOW.of(&ReaderShown { fingerprint: Hash::of(&fingerprint) });
    context.output.data(&document, || fingerprint);
    Ok(())
}

async fn publish(context: &Context, key: &ReaderKey) -> Result {
    let client = context.client(None).await?;
    has_keys(&client).await?;
    let place = client.publication(client.public_key().ok_or(ClientError::NoKey)?).await?;
    let grants = format!(
        "an operator grants write '{}*' to a role of this client alone, and read 'readers/*' to all who seal: \
         quorate role --help",
        place.prefix()
    );
    let done = with_progress(context, client.publish_reader(&key.public())).await;
    let done = done.map_err(|failure| match failure.code {
        ErrorCode::ApplicationFailed => failure.only_fix(&grants),
        ErrorCode::Unknown => failure.only_fix("run this command again, which is safe"),
        _ => failure,
    })?;
    let (fingerprint, height) = (key.public().fingerprint().to_string(), done.verified.height.get());
    let document = READER_PUBLISH.of(&Published {
        client: public_key_to_text(&place.first),
        fingerprint: Hash::of(&fingerprint),
        height,
    });
    let name = KeyNames::of(&client, [place.first]).await.author(&place.first);
    context
        .output
        .data(&document, || format!("published for {name}  block {height}  fingerprint {fingerprint}"));
    if anybody_may_write(&client, &place, height).await {
        context.output.note(format!(
            "warning: every client may overwrite this key, and so stop others from sealing for it. To prevent \
             that, the role `default` must lose that right, and {grants}"
        ));
    }
    Ok(())
}

async fn anybody_may_write(client: &Client, place: &Publication, height: u64) -> bool {
    let Ok(role) = client.access().since(height).role(DEFAULT).await else { return false };
    place.keys().into_iter().any(|key| {
        let delete = Operation::Delete { key: key.into() };
        let (need, app) = (delete.need(), Some(operation::APP.to_owned()));
        let needed = Grant { app, range: KeyRange::key(need.name).behind(need.kind), rights: Rights::Write };
        role.grants.iter().any(|grant| grant.covers(&needed))
    })
}

/// What becomes of a client's reader key when the client replaces its signing key, which voids the signature.
pub(crate) enum Rotation {
    NonePublished,
    Voids,
    SignsAnew(Reader),
}

impl Rotation {
    const PUBLISH: &str = "with the new key, run: quorate reader publish FILE";

    /// The new key signs only a reader key whose `file` the user has, because a thief of the old key may have
    /// published the one in the ledger.
    pub(crate) async fn plan(context: &Context, client: &Client, file: Option<&Path>) -> Result<Self> {
        let published = async {
            let [name, _] = client.publication(client.public_key().ok_or(ClientError::NoKey)?).await?.keys();
            client.kv().value(name).await
        };
        let Some(file) = file else {
            // A rotation needs no current read, so it must not fail or wait long for advice.
            let found = tokio::time::timeout(Duration::from_secs(2), published).await;
            return Ok(if matches!(found, Ok(Ok(Some(_)))) { Self::Voids } else { Self::NonePublished });
        };
        let reader = reader_key(context, file)?.public();
        if published.await? == Some(reader.to_bytes()) {
            return Ok(Self::SignsAnew(reader));
        }
        Err(Failure::new(ErrorCode::BadKey)
            .what(format!(
                "{} is not this client's published reader key, so nothing was changed",
                file.display()
            ))
            .why("it is another client's or an earlier one, or somebody has overwritten the published key")
            .only_fix(format!("name the right file; or leave out --open, and then, {}", Self::PUBLISH)))
    }

    /// Call this after the rotation. `context` has the new key.
    pub(crate) async fn finish(self, context: &Context) -> Result {
        match self {
            Self::NonePublished => {}
            Self::Voids => {
                context.output.loud().note(format!(
                    "next: nobody can seal for this client until it publishes again; {}",
                    Self::PUBLISH
                ));
            }
            Self::SignsAnew(reader) => {
                let published = async { Ok(context.client(None).await?.publish_reader(&reader).await?) };
                published.await.map_err(|failure: Failure| {
                    let why = failure.sentence();
                    failure
                        .what("the key is replaced, but the reader key is not signed")
                        .why(why)
                        .only_fix(Self::PUBLISH)
                })?;
                context.output.note("the new key has signed the reader key");
            }
        }
        Ok(())
    }
}

#[derive(Serialize, ToSchema)]
struct NewReader {
    file: String,
    public_file: String,
    fingerprint: Hash,
}

#[derive(Serialize, ToSchema)]
struct ReaderShown {
    fingerprint: Hash,
}

#[derive(Serialize, ToSchema)]
struct Published {
    /// The client's first key.
    client: String,
    fingerprint: Hash,
    height: u64,
}

const READER_NEW: Document<NewReader> = Document::new("reader.new");
const READER_SHOW: Document<ReaderShown> = Document::new("reader.show");
const READER_PUBLISH: Document<Published> = Document::new("reader.publish");

pub(super) const DOCUMENTS: &[Schema] = &[READER_NEW.schema(), READER_SHOW.schema(), READER_PUBLISH.schema()];
