//! `quorate key`: creates and shows key files, and signs HTTP tokens.

pub(crate) mod agent;

use crate::context::Context;
use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use crate::names::check_new;
use crate::options::duration;
use crate::safe_files;
use crate::schema::{Document, Hash, Schema, Time};
use clap::Subcommand;
use quorate_crypto::{Ed25519Signer, KeyError, Signer, public_key_to_text};
use quorate_custody::{Reference, SigningKey};
use quorate_proof::AccessToken;
use quorate_system::wall_ms;
use quorate_types::{ErrorCode, time::millis};
use serde::{Deserialize, Serialize};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use utoipa::ToSchema;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Key {
    /// Create a key, or a file that refers to the key of an SSH agent
    #[command(
        after_help = "Examples:\n  quorate key new --out client.pem\n  quorate key new --agent /run/hsm.sock \
                            --label ann --out ann.pem"
    )]
    New {
        /// File to write the key to. With --role replica, give a directory instead
        #[arg(long)]
        out: PathBuf,
        /// `client` and `operator` create one key. `replica` creates the two keys of a member, and
        /// writes their public parts to member.toml. With --agent, only its vote key is the agent's
        #[arg(long, value_parser = ["client", "operator", "replica"], default_value = "client")]
        role: String,
        /// Name of the member in member.toml; by default the name of the directory
        #[arg(long)]
        name: Option<String>,
        #[command(flatten)]
        agent: agent::Options,
    },
    /// Print the public key of a key file
    Show {
        /// The key file
        file: PathBuf,
    },
    /// Create an HTTP token for a private ledger: an `authorization` header, signed with --key
    Token {
        /// How long the token is valid, at most a day
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration)]
        valid_for: Duration,
    },
}

/// The contents of member.toml. A future member uses this file to give its public keys to the
/// author of the genesis.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MemberFile {
    pub(crate) format: u32,
    pub(crate) name: String,
    pub(crate) vote: String,
    pub(crate) transport: String,
    /// The vote key's signature on the name and both public keys. It proves that the owner of the
    /// vote key created this file (G5).
    pub(crate) vote_proof: String,
    pub(crate) transport_proof: String,
}

impl MemberFile {
    /// Signs the file with both keys, and writes it to `path`.
    pub(crate) fn write(
        path: &Path,
        name: &str,
        vote: &SigningKey,
        transport: &Ed25519Signer,
    ) -> Result<Self> {
        let mut member = Self {
            format: 1,
            name: name.to_owned(),
            vote: public_key_to_text(&vote.public_key()),
            transport: public_key_to_text(&transport.public_key()),
            vote_proof: String::new(),
            transport_proof: String::new(),
        };
        member.vote_proof = vote.sign(&member.signed_bytes())?.to_string();
        member.transport_proof = transport.sign(&member.signed_bytes()).to_string();
        let text = toml::to_string(&member).expect("a member must have a TOML form");
        safe_files::write(path, text).map_err(|error| Failure::io(path, &error))?;
        Ok(member)
    }

    /// Encodes the name and the two public keys. The vote key and the transport key each sign the
    /// result.
    pub(crate) fn signed_bytes(&self) -> Vec<u8> {
        let mut bytes = b"quorate/member-proof/v1\0".to_vec();
        for text in [&self.name, &self.vote, &self.transport] {
            bytes.extend(u16::try_from(text.len()).unwrap_or(u16::MAX).to_be_bytes());
            bytes.extend(text.as_bytes());
        }
        bytes
    }
}

/// Writes a new key file. With a `passphrase`, the key is encrypted.
fn write_key(key: &Ed25519Signer, path: &Path, passphrase: Option<&str>) -> Result<(), KeyError> {
    let pem = passphrase.map_or_else(|| key.to_pem(), |passphrase| key.to_encrypted_pem(passphrase));
    create(path, &pem, safe_files::SECRET)
}

fn create(path: &Path, text: &str, mode: u32) -> Result<(), KeyError> {
    let name = path.display().to_string();
    safe_files::create(path, text.as_bytes(), mode).map_err(|error| match error.kind() {
        std::io::ErrorKind::AlreadyExists => KeyError::Exists(name),
        _ => KeyError::Io(name, error),
    })
}

pub(super) fn new_key(context: &Context, path: &Path) -> Result<Ed25519Signer> {
    let (key, passphrase) = (Ed25519Signer::generate(), context.passphrase()?);
    if passphrase.as_ref().is_some_and(|passphrase| passphrase.is_empty()) {
        return Err(KeyError::EmptyPassphrase(path.display().to_string()).into());
    }
    write_key(&key, path, passphrase.as_ref().map(|passphrase| passphrase.as_str()))?;
    Ok(key)
}

/// Writes `reference` to a new file, or without one a new secret.
pub(super) fn new_or_referred(
    context: &Context,
    path: &Path,
    reference: Option<Reference>,
) -> Result<SigningKey> {
    let Some(reference) = reference else { return Ok(new_key(context, path)?.into()) };
    create(path, &reference.to_string(), safe_files::PUBLIC)?;
    Ok(reference.into())
}

pub(crate) fn run(context: &Context, command: &Key) -> Result {
    match command {
        Key::New { out, role, name, agent } if role == "replica" => {
            new_replica(context, out, name.as_deref(), agent.reference(context)?)
        }
        Key::New { out, role, name, agent } => {
            if name.is_some() {
                return Err(Failure::new(ErrorCode::Usage)
                    .what("--name would have no effect, so no key was made")
                    .why("only the keys of a replica have a name; a client or an operator gets its name when it is added")
                    .fix("leave --name out, or add: --role replica"));
            }
            let public =
                public_key_to_text(&new_or_referred(context, out, agent.reference(context)?)?.public_key());
            let key = NewKey { role: role.clone(), public, files: vec![out.display().to_string()] };
            context.output.data(&KEY_NEW.of(&key), || key.public);
            Ok(())
        }
        Key::Show { file } if file.is_dir() => Err(Failure::input(
            format!("{} is a directory", file.display()),
            "the keys of a replica are the files vote.pem and transport.pem in its directory",
        )
        .fix(format!("quorate key show {}", shell_word(file.join("vote.pem").as_os_str().as_bytes())))),
        Key::Show { file } => {
            let key = context.read_key(file)?.public_key();
            let shown = ShownKey { public: public_key_to_text(&key), hex: Hash::of(hex::encode(key.0)) };
            context.output.data(&KEY_SHOW.of(&shown), || shown.public);
            Ok(())
        }
        Key::Token { valid_for } => token(context, *valid_for),
    }
}

fn token(context: &Context, valid_for: Duration) -> Result {
    let ledger = context.ledger()?;
    let key = context.own_key()?;
    let lasts = millis(valid_for);
    if lasts > AccessToken::LONGEST_MS {
        return Err(Failure::input("--valid-for is too long", "a token is valid for a day at most")
            .fix("choose a shorter time, and create new tokens when needed"));
    }
    let until = wall_ms() + lasts;
    let header =
        format!("authorization: {}", key.signing(|key| AccessToken::issue(key, &ledger, until))?.to_header());
    let token = Token { header, until: Time::of(until) };
    context.output.data(&KEY_TOKEN.of(&token), || token.header);
    Ok(())
}

/// Creates the keys of the member `name` in `dir`. Returns their public parts, and the files.
pub(super) fn new_member(
    context: &Context,
    dir: &Path,
    name: &str,
    vote: Option<Reference>,
) -> Result<(MemberFile, [PathBuf; 3])> {
    check_new(name)?;
    std::fs::create_dir_all(dir).map_err(|error| Failure::io(dir, &error))?;
    let files = ["vote.pem", "transport.pem", "member.toml"].map(|file| dir.join(file));
    if let Some(taken) = files.iter().find(|path| path.exists()) {
        return Err(KeyError::Exists(taken.display().to_string()).into());
    }
    let (vote, transport) = (new_or_referred(context, &files[0], vote)?, new_key(context, &files[1])?);
    Ok((MemberFile::write(&files[2], name, &vote, &transport)?, files))
}

fn new_replica(context: &Context, dir: &Path, name: Option<&str>, vote: Option<Reference>) -> Result {
    let absolute = std::path::absolute(dir).map_err(|error| Failure::io(dir, &error))?;
    let from_dir =
        || absolute.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let name = name.map_or_else(from_dir, ToOwned::to_owned);
    let (member, files) = new_member(context, dir, &name, vote)?;
    let key = NewKey {
        role: "replica".to_owned(),
        public: member.vote,
        files: files.iter().map(|file| file.display().to_string()).collect(),
    };
    context.output.data(&KEY_NEW.of(&key), || key.public);
    context.output.note(format!(
        "next: give {} to the person who creates the genesis, or join a ledger with quorate member request; keep the .pem files secret",
        files[2].display()
    ));
    Ok(())
}

#[derive(Serialize, ToSchema)]
struct NewKey {
    role: String,
    /// The public key; of a replica, its vote key.
    public: String,
    files: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct ShownKey {
    public: String,
    hex: Hash,
}

#[derive(Serialize, ToSchema)]
struct Token {
    header: String,
    until: Time,
}

const KEY_NEW: Document<NewKey> = Document::new("key.new");
const KEY_SHOW: Document<ShownKey> = Document::new("key.show");
const KEY_TOKEN: Document<Token> = Document::new("key.token");

pub(super) const DOCUMENTS: &[Schema] = &[KEY_NEW.schema(), KEY_SHOW.schema(), KEY_TOKEN.schema()];
