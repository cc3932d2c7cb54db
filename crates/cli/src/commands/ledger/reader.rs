//! `quorate reader`: makes and publishes the keys that open sealed values.

use crate::checks::has_keys;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::outcome::with_progress;
use crate::runtime::online;
use crate::safe_files::{self, PUBLIC, SECRET};
use crate::schema::Document;
use clap::Subcommand;
use quorate_client::roles::{DEFAULT, Grant, KeyRange, Rights};
use quorate_client::sealed::{Publication, ReaderKey};
use quorate_client::{Client, ClientError, KeyError, Operation, public_key_to_text};
use quorate_types::operation;
use serde_json::json;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a reader key in FILE, and its public half in FILE.pub
    ///
    /// Back the key up: without it, nobody can open what was sealed for it. It has no passphrase.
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
}

pub(super) fn run(context: &Context, command: &Command) -> Result {
    match command {
        Command::New { out } => new(context, out),
        Command::Publish { file } => online(publish(context, &ReaderKey::read_file(file)?)),
    }
}

fn new(context: &Context, out: &Path) -> Result {
    let mut public = out.as_os_str().to_owned();
    public.push(".pub");
    let (key, public) = (ReaderKey::generate(), PathBuf::from(public));
    if let Some(taken) = [out, &public].into_iter().find(|path| path.symlink_metadata().is_ok()) {
        return Err(KeyError::Exists(taken.display().to_string()).into());
    }
    for (path, text, mode) in [(out, &*key.to_pem(), SECRET), (&public, &key.public().to_pem(), PUBLIC)] {
        safe_files::create(path, text.as_bytes(), mode).map_err(|error| Failure::io(path, &error))?;
    }
    if context.global.passphrase_file.is_some() {
        context.output.note("warning: the passphrase does not protect a reader key");
    }
    let (fingerprint, out, public) =
        (key.public().fingerprint().to_string(), out.display(), public.display());
    let document = json!({
        "schema": "quorate.reader.new.v1", "file": out.to_string(), "public_file": public.to_string(),
        "fingerprint": fingerprint,
    });
    context.output.data(&document, || format!("wrote {out} and {public}  fingerprint {fingerprint}"));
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
    let done = with_progress(context, client.publish_reader(&key.public())).await.map_err(|failure| {
        let failure = failure.with_default_fix().fix("run this command again, which is safe");
        if failure.code == quorate_types::ErrorCode::ApplicationFailed {
            failure.only_fix(&grants)
        } else {
            failure
        }
    })?;
    let (fingerprint, height) = (key.public().fingerprint().to_string(), done.verified.height.get());
    let document = json!({
        "schema": "quorate.reader.publish.v1", "client": public_key_to_text(&place.first),
        "fingerprint": fingerprint, "height": height,
    });
    context.output.data(&document, || format!("published  block {height}  fingerprint {fingerprint}"));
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

/// A rotation voids the signature on a reader key. `context` has the new key. It signs only a `key` of the
/// user's, because a thief of the old signing key may have published the one in the ledger.
pub(crate) async fn after_rotation(context: &Context, key: Option<ReaderKey>) -> Result {
    const AGAIN: &str = "with the new key, run: quorate reader publish FILE";
    if let Some(key) = key {
        let published = async { Ok(context.client(None).await?.publish_reader(&key.public()).await?) };
        published.await.map_err(|failure: Failure| {
            let why = failure.sentence();
            failure.what("the key is replaced, but the reader key is not signed").why(why).only_fix(AGAIN)
        })?;
        context.output.note("the new key has signed the reader key");
        return Ok(());
    }
    let published = async {
        let client = context.client(None).await.ok()?;
        let [name, _] = client.publication(client.public_key()?).await.ok()?.keys();
        client.kv().value(name).await.ok()?
    };
    if tokio::time::timeout(std::time::Duration::from_secs(2), published).await.is_ok_and(|key| key.is_some())
    {
        context.output.loud().note(format!("warning: nobody can seal for this client now; {AGAIN}"));
    }
    Ok(())
}

pub(super) const DOCUMENTS: &[Document] = &[
    ("reader.new", &[("file", "string"), ("public_file", "string"), ("fingerprint", "hash")], &[]),
    ("reader.publish", &[("client", "string"), ("fingerprint", "hash"), ("height", "integer")], &[]),
];
