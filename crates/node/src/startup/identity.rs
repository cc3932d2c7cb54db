//! The keys of this node, and the member that they belong to.

use crate::config::FileConfig;
use crate::error::NodeError;
use crate::pipeline::signer::ATTEMPT_LIMIT;
use quorate_crypto::{Ed25519Signer, KeyError, Signer, read_passphrase};
use quorate_custody::SigningKey;
use quorate_proof::TrustRoot;
use quorate_proof::genesis_file;
use quorate_storage::Identity;
use quorate_types::text_file::{self, TextFileError};
use quorate_types::{LedgerId, PublicKey, ReplicaId};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The file names of the current vote key and, during a key rotation, of the new one. Once the
/// member set contains the new key, `vote.next.pem` replaces `vote.pem` (G4).
pub const VOTE_FILES: [&str; 2] = ["vote.pem", "vote.next.pem"];
const TRANSPORT: [&str; 2] = ["transport.pem", "transport.next.pem"];
/// The file with the member's name and public keys, and its successor during a key rotation.
pub const MEMBER_FILES: [&str; 2] = ["member.toml", "member.next.toml"];

/// A member of an epoch, with its private keys.
pub struct LocalMember {
    pub trust: TrustRoot,
    pub genesis_text: Arc<str>,
    pub me: ReplicaId,
    pub(crate) vote: SigningKey,
    pub(crate) transport: Ed25519Signer,
}

impl LocalMember {
    pub(crate) fn identity(&self) -> Identity {
        identity(self.trust.ledger(), &self.vote, &self.transport)
    }

    pub(crate) fn name(&self) -> String {
        self.trust.members().get(self.me).map(|member| member.name.clone()).unwrap_or_default()
    }
}

fn identity(ledger: LedgerId, vote: &SigningKey, transport: &Ed25519Signer) -> Identity {
    Identity { ledger, vote: vote.public_key(), transport: transport.public_key() }
}

/// The genesis, and all keys of a node.
pub struct Keys {
    trust: TrustRoot,
    genesis_text: Arc<str>,
    directory: PathBuf,
    /// The current vote key, followed by its replacement during a key rotation.
    vote: Vec<SigningKey>,
    transport: Vec<Ed25519Signer>,
}

impl Keys {
    /// Reads the genesis file and the node's key files.
    ///
    /// # Errors
    /// If a file cannot be read or is malformed.
    pub fn load(config: &FileConfig) -> Result<Self, NodeError> {
        Self::load_again(config, None)
    }

    /// Like [`Keys::load`], but for reloading the files when a new epoch begins. If the genesis
    /// file has not changed since `previous` was loaded, this method skips its validation, which is
    /// slow for a genesis with many clients.
    ///
    /// # Errors
    /// Fails in the same cases as [`Keys::load`].
    pub(crate) fn load_again(config: &FileConfig, previous: Option<&Self>) -> Result<Self, NodeError> {
        let path = &config.node.genesis;
        let text = text_file::read(path, text_file::MAX_BYTES).map_err(|error| {
            let error = match error {
                TextFileError::Io(error) => error,
                error => std::io::Error::new(std::io::ErrorKind::InvalidData, error),
            };
            NodeError::Read(path.clone(), error)
        })?;
        let (trust, genesis_text) = match previous.filter(|previous| *previous.genesis_text == *text) {
            Some(previous) => (previous.trust.clone(), previous.genesis_text.clone()),
            None => (checked(path, &text)?, text.into()),
        };
        let directory = config.node.keys.clone();
        let words = config.node.key_passphrase_file.as_deref().map(read_passphrase).transpose()?;
        let words = words.as_ref().map(|words| words.as_str());
        let vote = read(&directory, VOTE_FILES, |path| read_vote_key(path, words))?;
        let transport = read(&directory, TRANSPORT, |path| Ed25519Signer::read_file(path, words))?;
        Ok(Self { trust, genesis_text, directory, vote, transport })
    }

    /// The trust root, which knows only the genesis and no later epoch.
    pub fn trust(&self) -> &TrustRoot {
        &self.trust
    }

    /// Every combination of this node's vote keys and transport keys. A data directory is bound to
    /// one vote key and one transport key. During a key rotation, the node has two keys of each
    /// kind, and the directory may be bound to any combination.
    pub fn identities(&self) -> Vec<Identity> {
        let ledger = self.trust.ledger();
        let of = |vote| self.transport.iter().map(move |transport| identity(ledger, vote, transport));
        self.vote.iter().flat_map(of).collect()
    }

    /// The current vote key and the current transport key.
    pub fn in_use(&self) -> (&SigningKey, &Ed25519Signer) {
        (&self.vote[0], &self.transport[0])
    }

    /// The name that `quorate key new` wrote into member.toml, beside the keys.
    pub fn name_in_file(&self) -> Option<String> {
        let text = text_file::read(&self.directory.join(MEMBER_FILES[0]), text_file::MAX_BYTES).ok()?;
        Some(text.parse::<toml::Table>().ok()?.get("name")?.as_str()?.to_owned())
    }

    /// The node's name in the genesis. If the genesis does not list its keys, the name in member.toml,
    /// or else that of the directory that holds the keys.
    pub(crate) fn name(&self) -> String {
        let in_genesis = self.seat(self.trust.clone()).ok().map(|member| member.name());
        in_genesis.or_else(|| self.name_in_file()).unwrap_or_else(|| self.directory_name())
    }

    fn directory_name(&self) -> String {
        let path = std::path::absolute(&self.directory).unwrap_or_else(|_| self.directory.clone());
        path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default()
    }

    /// The vote keys, the current one first.
    pub fn vote_keys(&self) -> Vec<SigningKey> {
        self.vote.clone()
    }

    /// Finds the member that owns these keys. Looks in the latest epoch that `trust` knows.
    ///
    /// # Errors
    /// If the keys belong to no member.
    pub fn seat(&self, trust: TrustRoot) -> Result<LocalMember, NodeError> {
        let refused = |which| NodeError::NotAMember { which, directory: self.directory.clone() };
        let members = trust.members();
        let seated = |key: &PublicKey| members.by_vote_key(key);
        let vote = self.vote.iter().rev().find(|vote| seated(&vote.public_key()).is_some());
        let vote = vote.ok_or_else(|| refused("vote"))?.clone();
        let me = seated(&vote.public_key()).expect("the member was just found by this key");
        let own = |transport: &&Ed25519Signer| members.by_transport_key(&transport.public_key()) == Some(me);
        let transport = self.transport.iter().find(own).ok_or_else(|| refused("transport"))?.clone();
        let genesis_text = self.genesis_text.clone();
        Ok(LocalMember { trust, genesis_text, me, vote, transport })
    }

    /// G4: completes a key rotation. Once the member set contains this node's new keys, their files
    /// replace the files of the old keys.
    ///
    /// # Errors
    /// If a file cannot be replaced.
    pub(crate) fn promote(&self, member: &LocalMember) -> Result<(), NodeError> {
        if self.vote[0].public_key() != member.vote.public_key() {
            // The node runs without this file, and an older program has not written it.
            let [current, next] = MEMBER_FILES.map(|name| self.directory.join(name));
            let _ = std::fs::rename(next, current);
        }
        let vote = (VOTE_FILES, self.vote[0].public_key(), member.vote.public_key());
        let transport = (TRANSPORT, self.transport[0].public_key(), member.transport.public_key());
        for ([current, next], in_file, used) in [vote, transport] {
            if in_file != used {
                let (from, to) = (self.directory.join(next), self.directory.join(current));
                std::fs::rename(&from, &to).map_err(|error| NodeError::Read(from, error))?;
            }
        }
        Ok(())
    }
}

/// Parses and validates the genesis in `text`, and returns its trust root.
fn checked(path: &Path, text: &str) -> Result<TrustRoot, NodeError> {
    let genesis =
        genesis_file::parse(text).map_err(|error| NodeError::GenesisFile(path.to_owned(), error))?;
    TrustRoot::from_genesis(genesis).map_err(|error| NodeError::Genesis(path.to_owned(), error.to_string()))
}

/// The current vote key, and the next one if there is one.
///
/// # Errors
/// If a key file cannot be read.
pub(crate) fn vote_keys(config: &FileConfig) -> Result<Vec<SigningKey>, NodeError> {
    let words = config.node.key_passphrase_file.as_deref().map(read_passphrase).transpose()?;
    read(&config.node.keys, VOTE_FILES, |path| {
        read_vote_key(path, words.as_ref().map(|words| words.as_str()))
    })
}

fn read_vote_key(path: &Path, words: Option<&str>) -> Result<SigningKey, KeyError> {
    Ok(SigningKey::read_file(path, words)?.with_timeout(ATTEMPT_LIMIT))
}

fn read<K>(
    directory: &Path,
    [current, next]: [&str; 2],
    key_in: impl Fn(&Path) -> Result<K, KeyError>,
) -> Result<Vec<K>, NodeError> {
    let mut keys = vec![key_in(&directory.join(current))?];
    let next = directory.join(next);
    if next.exists() {
        keys.push(key_in(&next)?);
    }
    Ok(keys)
}

pub(crate) fn has_next_vote_key(config: &FileConfig) -> bool {
    config.node.keys.join(VOTE_FILES[1]).exists()
}

/// Prepares a key rotation: creates a new vote key and a new transport key in the node's key
/// directory. If an earlier call has already created one of these keys, returns that key instead.
///
/// # Errors
/// If a key file cannot be read or written.
pub fn make_next_keys(config: &FileConfig) -> Result<(SigningKey, Ed25519Signer), NodeError> {
    let words = config.node.key_passphrase_file.as_deref().map(read_passphrase).transpose()?;
    let words = words.as_ref().map(|words| words.as_str());
    let make = |name: &str| -> Result<PathBuf, NodeError> {
        let path = config.node.keys.join(name);
        // An operator who retries the rotation must propose the same key again.
        if !path.exists() {
            Ed25519Signer::generate().write_file(&path, words)?;
        }
        Ok(path)
    };
    Ok((read_vote_key(&make(VOTE_FILES[1])?, words)?, Ed25519Signer::read_file(&make(TRANSPORT[1])?, words)?))
}

/// Reads the genesis and this node's keys, and finds out which of the members listed in the genesis
/// has these keys.
///
/// # Errors
/// If a file is unusable, or the keys belong to no member.
pub fn load_member(config: &FileConfig) -> Result<LocalMember, NodeError> {
    let keys = Keys::load(config)?;
    keys.seat(keys.trust.clone())
}
