//! Ed25519 keys: signing, key files, and the text form of public keys.
//!
//! Key files are PKCS#8 version 1 PEM, which OpenSSL and other tools can read. If there is a
//! passphrase, the file is encrypted with PBES2. A key file must be readable only by its owner. The
//! only exceptions are files that an orchestrator such as Kubernetes mounts.

use crate::signer::Signer;
use bech32::{Bech32m, Hrp};
use ed25519_dalek::pkcs8::{KeypairBytes, PublicKeyBytes};
use ed25519_dalek::{Signer as _, SigningKey, VerifyingKey};
use pkcs8::pkcs5::pbes2::Parameters;
use pkcs8::pkcs5::scrypt::Params;
use pkcs8::{EncodePrivateKey, EncodePublicKey, LineEnding, PrivateKeyInfoRef};
use quorate_types::text_file::{self, TextFileError};
use quorate_types::{PublicKey, Signature};
use std::io::Write;
use std::path::Path;
use zeroize::Zeroizing;

mod pem;

pub use pem::{der_in, private_der_in};

/// The prefix of public keys in text form.
const HRP: Hrp = Hrp::parse_unchecked("qpk");

/// The cost parameters of scrypt. With these parameters, scrypt needs 16 MiB of memory and runs for
/// tens of milliseconds. The memory must not exceed 32 MiB, or OpenSSL would refuse to read the key
/// file.
const SCRYPT_LOG_N: u8 = 14;
const SCRYPT_R: u32 = 8;
const SCRYPT_P: u32 = 1;
/// The label of an encrypted PEM file.
const ENCRYPTED_LABEL: &str = "ENCRYPTED PRIVATE KEY";

/// Why a key or key file cannot be used. Each error message names the file or key.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The operating system refused to read or write the file.
    #[error("{0}: {1}")]
    Io(String, std::io::Error),
    /// Users other than the owner may read the file. The second field is the file's mode.
    #[error("{0} can be read by users other than its owner (mode {1:o})")]
    Permissions(String, u32),
    /// The file to be created already exists.
    #[error("{0} exists already")]
    Exists(String),
    /// The file is too large or is not UTF-8 or UTF-16 text.
    #[error("{0}: {1}")]
    NotText(String, TextFileError),
    /// The file has no private key in PEM form.
    #[error("{0} is not a PKCS#8 PEM file with an Ed25519 private key")]
    NotAKeyFile(String),
    /// The file has a private key in a format other than PKCS#8. The second field is the key's PEM
    /// label.
    #[error("{0} has the format {1:?}, not PKCS#8")]
    OtherFormat(String, String),
    /// The file has a private key for another algorithm.
    #[error("the key in {0} is not an Ed25519 key")]
    OtherAlgorithm(String),
    /// A part of the key is missing or changed.
    #[error("the key file {0} is damaged")]
    Damaged(String),
    /// The file was encrypted in a way that this program does not support.
    #[error("{0} is encrypted in a way that is not supported")]
    OtherEncryption(String),
    /// The file is encrypted, and there is no passphrase.
    #[error("{0} is encrypted")]
    Encrypted(String),
    /// The passphrase does not decrypt the file.
    #[error("the passphrase does not open {0}")]
    WrongPassphrase(String),
    /// The passphrase is empty, and does not decrypt the file.
    #[error("the passphrase for {0} is empty")]
    EmptyPassphrase(String),
    /// The text is not a public key.
    #[error("{0:?} is not a public key of the form qpk1…")]
    NotAPublicKey(String),
    /// The public key is unsafe. Either its signatures would prove nothing, or libraries could
    /// disagree on how to decode it.
    #[error("the public key is malformed, not canonical, or of small order")]
    WeakPublicKey,
}

/// An Ed25519 private key in memory. Dropping it erases the key.
#[derive(Clone)]
pub struct Ed25519Signer {
    key: SigningKey,
}

impl std::fmt::Debug for Ed25519Signer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Ed25519Signer({})", public_key_to_text(&self.public_key()))
    }
}

impl Ed25519Signer {
    /// Makes the private key from its seed (RFC 8032).
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        Self { key: SigningKey::from_bytes(seed) }
    }

    /// Makes a random key.
    ///
    /// # Panics
    /// If the operating system has no random bytes.
    pub fn generate() -> Self {
        let mut seed = Zeroizing::new([0; 32]);
        getrandom::fill(seed.as_mut()).expect("the operating system must have random bytes");
        Self::from_seed(&seed)
    }

    /// The key as PKCS#8 version 1 DER, for TLS libraries.
    pub fn to_pkcs8_der(&self) -> Zeroizing<Vec<u8>> {
        let document = self.keypair().to_pkcs8_der().expect("a key of 32 bytes must have an encoding");
        Zeroizing::new(document.as_bytes().to_vec())
    }

    fn keypair(&self) -> KeypairBytes {
        KeypairBytes { secret_key: self.key.to_bytes(), public_key: None }
    }

    /// The key as PKCS#8 version 1 PEM.
    pub fn to_pem(&self) -> Zeroizing<String> {
        self.keypair().to_pkcs8_pem(LineEnding::LF).expect("a key of 32 bytes must have an encoding")
    }

    /// The key as PKCS#8 PEM, encrypted by PBES2 with scrypt and AES-256-CBC.
    ///
    /// # Panics
    /// If the operating system has no random bytes.
    pub fn to_encrypted_pem(&self, passphrase: &str) -> Zeroizing<String> {
        encrypted_pem(&self.to_pkcs8_der(), passphrase)
    }

    /// Reads a private key in PKCS#8 PEM, whether encrypted or not. Tolerates the whitespace
    /// changes that editors and mail programs make. `name` is the file name to show in error
    /// messages.
    ///
    /// # Errors
    /// If the text has another format, or the passphrase is missing or wrong.
    pub fn from_pem(pem: &str, name: &str, passphrase: Option<&str>) -> Result<Self, KeyError> {
        Ok(Self::from_seed(&pem::read(pem, name, passphrase)?.secret_key))
    }

    /// Writes a new key file that only its owner may read. With a passphrase the file is encrypted.
    ///
    /// # Errors
    /// If the file exists or cannot be written.
    pub fn write_file(&self, path: &Path, passphrase: Option<&str>) -> Result<(), KeyError> {
        let name = path.display().to_string();
        let opened = owner_only().create_new(true).open(path);
        let mut file = opened.map_err(|error| match error.kind() {
            std::io::ErrorKind::AlreadyExists => KeyError::Exists(name.clone()),
            _ => KeyError::Io(name.clone(), error),
        })?;
        let pem = passphrase.map_or_else(|| self.to_pem(), |passphrase| self.to_encrypted_pem(passphrase));
        let written = file.write_all(pem.as_bytes()).and_then(|()| file.sync_all());
        written.map_err(|error| KeyError::Io(name, error))
    }

    /// Reads a key file. The file must be readable only by its owner, unless an orchestrator such
    /// as Kubernetes has mounted it as a secret.
    ///
    /// # Errors
    /// If the file cannot be read, is accessible to other users, or contains no key. Also if the
    /// passphrase is missing or wrong.
    pub fn read_file(path: &Path, passphrase: Option<&str>) -> Result<Self, KeyError> {
        Self::from_pem(&read_secret(path)?, &path.display().to_string(), passphrase)
    }
}

/// Encrypts a private key of any algorithm by PBES2 with scrypt and AES-256-CBC, and returns it as PEM.
///
/// # Panics
/// If `der` is not PKCS#8, or the operating system has no random bytes.
pub fn encrypted_pem(der: &[u8], passphrase: &str) -> Zeroizing<String> {
    let (mut salt, mut iv) = ([0; 16], [0; 16]);
    getrandom::fill(&mut salt).expect("the operating system must have random bytes");
    getrandom::fill(&mut iv).expect("the operating system must have random bytes");
    let cost = Params::new(SCRYPT_LOG_N, SCRYPT_R, SCRYPT_P).expect("scrypt must accept these parameters");
    let parameters =
        Parameters::generate_scrypt_aes256cbc(cost, &salt, iv).expect("a salt of 16 bytes must be accepted");
    let plain = PrivateKeyInfoRef::try_from(der).expect("the key must be in PKCS#8");
    let encrypted =
        plain.encrypt_with_params(parameters, passphrase).expect("every passphrase must be accepted");
    encrypted.to_pem(ENCRYPTED_LABEL, LineEnding::LF).expect("an encrypted key must have a PEM form")
}

/// Options that write a file, and let only its owner read a new one. Windows has no modes: there a file gets the
/// rights of its folder.
pub fn owner_only() -> std::fs::OpenOptions {
    let mut options = std::fs::OpenOptions::new();
    options.write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Reads the text of a file with a private key of any algorithm.
///
/// # Errors
/// If the file cannot be read, or is accessible to other users.
pub fn read_secret(path: &Path) -> Result<Zeroizing<String>, KeyError> {
    read_private(path).map_err(|error| match error {
        // A file without a private key, such as member.toml, may legitimately be
        // world-readable. Report that it is not a key file instead of complaining about its
        // permissions.
        KeyError::Permissions(name, _) if !has_private_key(path) => KeyError::NotAKeyFile(name),
        error => error,
    })
}

/// Whether the file at `path` contains a private key in PEM form. Also returns `true` if the file
/// cannot be read.
fn has_private_key(path: &Path) -> bool {
    match text_file::read(path, text_file::MAX_BYTES).map(Zeroizing::new) {
        Ok(text) => text.contains("PRIVATE KEY"),
        Err(error) => matches!(error, TextFileError::Io(_)),
    }
}

/// Whether a file with `mode` and `owner` is private enough for a secret. Normally only the owner
/// may have access. But Kubernetes and systemd mount secrets as root-owned files, which the process
/// reads through group permissions. So a root-owned file may also be group-readable, provided that
/// its mode grants no write or execute permission.
#[cfg(unix)]
fn is_private(mode: u32, owner: u32) -> bool {
    const ROOT: u32 = 0;
    mode & 0o077 == 0 || (owner == ROOT && mode & 0o337 == 0)
}

/// Reads a file, on Unix only if its mode and owner are private.
fn read_private(path: &Path) -> Result<Zeroizing<String>, KeyError> {
    let name = crate::discretion::file_name(path);
    #[cfg(unix)]
    {
        use std::os::unix::fs::MetadataExt;
        let metadata = std::fs::metadata(path).map_err(|error| KeyError::Io(name.clone(), error))?;
        let mode = metadata.mode() & 0o777;
        if !is_private(mode, metadata.uid()) {
            return Err(KeyError::Permissions(name, mode));
        }
    }
    text_file::read(path, text_file::MAX_BYTES).map(Zeroizing::new).map_err(|error| match error {
        TextFileError::Io(error) => KeyError::Io(name, error),
        error => KeyError::NotText(name, error),
    })
}

/// Reads a passphrase from a file that only its owner may read. The passphrase is the first line.
///
/// # Errors
/// If the file cannot be read, or other users have access to it.
pub fn read_passphrase(path: &Path) -> Result<Zeroizing<String>, KeyError> {
    let text = read_private(path)?;
    Ok(Zeroizing::new(text.lines().next().unwrap_or_default().to_owned()))
}

impl Signer for Ed25519Signer {
    fn public_key(&self) -> PublicKey {
        PublicKey(self.key.verifying_key().to_bytes())
    }

    fn sign(&self, bytes: &[u8]) -> Signature {
        Signature(self.key.sign(bytes).to_bytes())
    }
}

/// The text form of a public key, `qpk1…`: bech32m of its 32 bytes.
pub fn public_key_to_text(key: &PublicKey) -> String {
    bech32::encode::<Bech32m>(HRP, &key.0).expect("a text in bech32m must have room for 32 bytes")
}

/// Reads a public key in text form, `qpk1…`.
///
/// # Errors
/// If the text is not a public key.
pub fn public_key_from_text(text: &str) -> Result<PublicKey, KeyError> {
    let refused = || KeyError::NotAPublicKey(crate::discretion::quotable(text));
    let checked =
        bech32::primitives::decode::CheckedHrpstring::new::<Bech32m>(text).map_err(|_| refused())?;
    let bytes: Vec<u8> = checked.byte_iter().collect();
    let key = <[u8; 32]>::try_from(bytes).map(PublicKey).map_err(|_| refused())?;
    // Each key must have exactly one text form. This comparison refuses texts with another prefix,
    // and texts whose padding bits are not zero.
    if public_key_to_text(&key) == text.to_ascii_lowercase() { Ok(key) } else { Err(refused()) }
}

/// A public key in PEM, as OpenSSL writes it.
///
/// # Panics
/// Never: any 32 bytes have this form.
pub fn public_key_to_pem(key: &PublicKey) -> String {
    PublicKeyBytes(key.0).to_public_key_pem(LineEnding::LF).expect("a key of 32 bytes must have an encoding")
}

/// Reads the first public key in PEM. `None` if there is none, or it is not one of Ed25519.
pub fn public_key_from_pem(text: &str) -> Option<PublicKey> {
    pem::read_public(text).map(|key| PublicKey(key.0))
}

/// Checks that `key` is not weak, since a signature under a weak key proves nothing. Also checks
/// that the encoding is canonical, so that all libraries decode `key` to the same point (G5).
///
/// # Errors
/// If the key is malformed, not canonical, or of small order.
pub fn check_public_key(key: &PublicKey) -> Result<(), KeyError> {
    let parsed = VerifyingKey::from_bytes(&key.0).map_err(|_| KeyError::WeakPublicKey)?;
    // A key encodes a point's y-coordinate and the sign of its x-coordinate. In a canonical key, y
    // is below 2^255 - 19. The sign bit needs no check. A non-canonical sign bit is possible only
    // for the two points with x = 0, and `is_weak` already refuses those points.
    let [first, middle @ .., last] = &key.0;
    let canonical = *first < 0xed || last & 0x7f != 0x7f || middle.iter().any(|byte| *byte != 0xff);
    if parsed.is_weak() || !canonical { Err(KeyError::WeakPublicKey) } else { Ok(()) }
}

#[cfg(test)]
mod tests;
