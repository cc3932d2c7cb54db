//! Reader keys, and their files.

use curve25519_dalek::MontgomeryPoint;
use curve25519_dalek::traits::IsIdentity;
use hpke::{Deserializable, Kem as _, Serializable};
use pkcs8::LineEnding;
use pkcs8::der::pem;
use quorate_crypto::discretion::file_name;
use quorate_crypto::keys::{der_in, encrypted_pem, private_der_in, read_secret};
use quorate_crypto::{KeyError, sha256};
use quorate_proof::sealed::SealError;
use quorate_types::{Digest, text_file};
use std::fmt;
use std::path::Path;
use zeroize::Zeroizing;

/// Plain `XWing` would open a wrap whose X25519 half has small order, which other libraries refuse.
pub(crate) type Kem = hpke::kem::XWingRejectNonContrib;

const SECRET: &str = "PRIVATE KEY";
const PUBLIC: &str = "PUBLIC KEY";
/// The DER before the key's bytes.
const SECRET_BEGINS: &[u8] =
    b"\x30\x34\x02\x01\0\x30\x0d\x06\x0b\x2b\x06\x01\x04\x01\x83\xe6\x2d\x81\xc8\x7a\x04\x20";
const PUBLIC_BEGINS: &[u8] =
    b"\x30\x82\x04\xd4\x30\x0d\x06\x0b\x2b\x06\x01\x04\x01\x83\xe6\x2d\x81\xc8\x7a\x03\x82\x04\xc1\0";
const MAX_FILE_BYTES: u64 = 64 << 10;

/// The secret that opens values. It cannot sign, and a signing key cannot open. Dropping it erases it.
#[derive(Clone)]
pub struct ReaderKey(pub(crate) <Kem as hpke::Kem>::PrivateKey);

/// The public half of a [`ReaderKey`], for which anybody can seal.
#[derive(Clone, PartialEq, Eq)]
pub struct Reader(pub(crate) <Kem as hpke::Kem>::PublicKey);

/// Why a file has no usable reader key.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReaderFileError {
    /// The file cannot be read or decrypted, or others can read a secret.
    #[error("{0}")]
    File(#[from] KeyError),
    /// The file with this name has something else than a secret reader key.
    #[error(
        "{0} has no secret reader key; its public half cannot open values, and neither can a signing key"
    )]
    NoSecret(String),
    /// The file with this name has something else than a public reader key.
    #[error("{0} has no public reader key, but a secret, a signing key or something else")]
    NoPublic(String),
    /// The key in the file with this name is unsafe.
    #[error("the reader key in {0} is malformed or weak")]
    Weak(String),
}

pub(crate) fn random() -> Zeroizing<[u8; 32]> {
    let mut bytes = Zeroizing::new([0; 32]);
    getrandom::fill(bytes.as_mut()).expect("the operating system must have random bytes");
    bytes
}

fn to_pem(label: &str, begins: &[u8], key: &[u8]) -> String {
    let der = Zeroizing::new([begins, key].concat());
    pem::encode_string(label, LineEnding::LF, &der).expect("a key must have a PEM form")
}

impl ReaderKey {
    /// Makes a random key.
    ///
    /// # Panics
    /// If the operating system has no random bytes.
    pub fn generate() -> Self {
        Self::from_secret(&random())
    }

    /// The key with these bytes.
    ///
    /// # Panics
    /// Never: any 32 bytes are a key.
    pub fn from_secret(secret: &[u8; 32]) -> Self {
        Self(Deserializable::from_bytes(secret).expect("any 32 bytes are a key"))
    }

    /// The public half.
    pub fn public(&self) -> Reader {
        Reader(Kem::sk_to_pk(&self.0))
    }

    /// The text of the key's file, which only its owner should be able to read.
    pub fn to_pem(&self) -> Zeroizing<String> {
        Zeroizing::new(to_pem(SECRET, SECRET_BEGINS, &self.secret()[..]))
    }

    /// Like [`ReaderKey::to_pem`], but encrypted in the same way as a signing key.
    pub fn to_encrypted_pem(&self, passphrase: &str) -> Zeroizing<String> {
        encrypted_pem(&Zeroizing::new([SECRET_BEGINS, &self.secret()[..]].concat()), passphrase)
    }

    fn secret(&self) -> Zeroizing<[u8; 32]> {
        let mut secret = Zeroizing::new([0; 32]);
        self.0.write_exact(secret.as_mut());
        secret
    }

    /// Reads the text of a file. Errors call it `name`.
    ///
    /// # Errors
    /// If it has no secret reader key, or an encrypted one.
    pub fn from_pem(text: &str, name: &str) -> Result<Self, ReaderFileError> {
        Self::from_encrypted_pem(text, name, None)
    }

    /// Like [`ReaderKey::from_pem`], for a key that may be encrypted.
    ///
    /// # Errors
    /// If the text has no secret reader key, or the passphrase is missing or wrong.
    pub fn from_encrypted_pem(
        text: &str,
        name: &str,
        passphrase: Option<&str>,
    ) -> Result<Self, ReaderFileError> {
        let der = match private_der_in(text, name, passphrase) {
            Err(KeyError::NotAKeyFile(_) | KeyError::OtherFormat(..)) => Zeroizing::default(),
            der => der?,
        };
        let secret = der.strip_prefix(SECRET_BEGINS).and_then(|secret| secret.try_into().ok());
        secret.map(Self::from_secret).ok_or_else(|| ReaderFileError::NoSecret(name.to_owned()))
    }

    /// Reads a file.
    ///
    /// # Errors
    /// If it has no secret reader key or an encrypted one, or users other than its owner can read it.
    pub fn read_file(path: impl AsRef<Path>) -> Result<Self, ReaderFileError> {
        Self::read_encrypted_file(path, None)
    }

    /// Like [`ReaderKey::read_file`], for a key that may be encrypted.
    ///
    /// # Errors
    /// If the file has no secret reader key, others can read it, or the passphrase is missing or wrong.
    pub fn read_encrypted_file(
        path: impl AsRef<Path>,
        passphrase: Option<&str>,
    ) -> Result<Self, ReaderFileError> {
        match read_secret(path.as_ref()) {
            Err(KeyError::NotAKeyFile(name)) => Err(ReaderFileError::NoSecret(name)),
            text => Self::from_encrypted_pem(&text?, &path.as_ref().display().to_string(), passphrase),
        }
    }
}

impl Reader {
    /// Reads the 1,216 bytes of a public key.
    ///
    /// # Errors
    /// If they are malformed, or their X25519 half has small order.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, SealError> {
        // Clamping makes a multiple of the cofactor that is below both large orders.
        let is_weak = |half: &[u8; 32]| MontgomeryPoint(*half).mul_clamped([1; 32]).is_identity();
        let key = Deserializable::from_bytes(bytes).ok().filter(|_| !bytes.last_chunk().is_some_and(is_weak));
        key.map(Self).ok_or(SealError::WeakReader)
    }

    /// The inverse of [`Reader::from_bytes`].
    pub fn to_bytes(&self) -> Vec<u8> {
        self.0.to_bytes().to_vec()
    }

    /// The SHA-256 of the key's bytes, by which people can compare keys.
    pub fn fingerprint(&self) -> Digest {
        sha256(&self.to_bytes())
    }

    /// The text of the key's file.
    pub fn to_pem(&self) -> String {
        to_pem(PUBLIC, PUBLIC_BEGINS, &self.to_bytes())
    }

    /// Reads the text of a file. Errors call it `name`.
    ///
    /// # Errors
    /// If it has no public reader key, or a weak one.
    pub fn from_pem(text: &str, name: &str) -> Result<Self, ReaderFileError> {
        let der = der_in(text, PUBLIC).unwrap_or_default();
        let bytes =
            der.strip_prefix(PUBLIC_BEGINS).ok_or_else(|| ReaderFileError::NoPublic(name.to_owned()))?;
        Self::from_bytes(bytes).map_err(|_| ReaderFileError::Weak(name.to_owned()))
    }

    /// Reads a file.
    ///
    /// # Errors
    /// If it has no public reader key, or a weak one.
    pub fn read_file(path: impl AsRef<Path>) -> Result<Self, ReaderFileError> {
        let name = file_name(path.as_ref());
        let text = text_file::read(path.as_ref(), MAX_FILE_BYTES).map_err(|error| match error {
            text_file::TextFileError::Io(error) => KeyError::Io(name.clone(), error),
            error => KeyError::NotText(name.clone(), error),
        })?;
        Self::from_pem(&Zeroizing::new(text), &name)
    }
}

impl fmt::Debug for ReaderKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReaderKey({})", self.public().fingerprint())
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Reader({})", self.fingerprint())
    }
}
