//! One type for all keys that sign, wherever their secret is.

use crate::agent;
use crate::error::{SignError, SignFault};
use crate::reference::Reference;
use quorate_crypto::{
    Claim, Ed25519Signer, Ed25519Verifier, KeyError, Rule, Signer, Verifier, public_key_to_text,
};
use quorate_types::{PublicKey, Signature, text_file};
use std::cell::OnceCell;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_FILE_BYTES: u64 = 64 << 10;

/// Signs with an Ed25519 key that is elsewhere, such as in a key service.
pub trait ExternalSigner: Send + Sync + 'static {
    /// The public key. It must not change.
    fn public_key(&self) -> PublicKey;

    /// Signs the whole `message` by plain Ed25519. This may block: async callers use a thread for it.
    ///
    /// # Errors
    /// If the device or the service fails.
    fn sign(&self, message: &[u8]) -> io::Result<Signature>;

    /// The longest message that [`ExternalSigner::sign`] takes, if there is a limit.
    fn max_bytes(&self) -> Option<usize> {
        None
    }

    /// What errors call this signer.
    fn name(&self) -> String {
        "the signer".to_owned()
    }
}

#[derive(Clone)]
enum Kind {
    Secret(Arc<Ed25519Signer>),
    Agent(Arc<Reference>),
    External(Arc<dyn ExternalSigner>),
}

/// A key that signs. Clones are cheap.
#[derive(Clone)]
pub struct SigningKey {
    kind: Kind,
    timeout: Duration,
}

impl SigningKey {
    /// A message with which to try a signer. No verifier knows its tag.
    pub const TRIAL: &[u8] = b"quorate/signer-trial/v1\0";

    /// The key of `signer`.
    pub fn external(signer: impl ExternalSigner) -> Self {
        Self { kind: Kind::External(Arc::new(signer)), timeout: DEFAULT_TIMEOUT }
    }

    /// Reads a key file, which has a secret or a [`Reference`]. Does not ask the agent.
    ///
    /// # Errors
    /// Like [`Ed25519Signer::read_file`]. A malformed reference is a [`KeyError::Io`] with a
    /// [`crate::ReferenceError`] inside.
    pub fn read_file(path: &Path, passphrase: Option<&str>) -> Result<Self, KeyError> {
        let refusal = match Ed25519Signer::read_file(path, passphrase) {
            Err(refusal @ KeyError::NotAKeyFile(_)) if path.is_file() => refusal,
            other => return other.map(Self::from),
        };
        let Ok(text) = text_file::read(path, MAX_FILE_BYTES) else { return Err(refusal) };
        let malformed = |error| {
            KeyError::Io(path.display().to_string(), io::Error::new(io::ErrorKind::InvalidData, error))
        };
        let mut reference = Reference::parse(&text).map_err(malformed)?.ok_or(refusal)?;
        reference.agent = path.parent().unwrap_or(path).join(reference.agent);
        Ok(reference.into())
    }

    /// Sets how long a signature may take. The default is 10 seconds.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// How long a signature may take.
    pub const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The public key.
    pub fn public_key(&self) -> PublicKey {
        match &self.kind {
            Kind::Secret(secret) => secret.public_key(),
            Kind::Agent(reference) => reference.key,
            Kind::External(signer) => signer.public_key(),
        }
    }

    /// The longest message that this key signs, if there is a limit.
    pub fn max_bytes(&self) -> Option<usize> {
        match &self.kind {
            Kind::Secret(_) => None,
            Kind::Agent(reference) => Some(reference.max_bytes),
            Kind::External(signer) => signer.max_bytes(),
        }
    }

    /// Whether the secret is in this process, so that signing neither fails nor waits.
    pub const fn is_in_memory(&self) -> bool {
        matches!(self.kind, Kind::Secret(_))
    }

    /// The secret, if it is in this process.
    pub fn secret(&self) -> Option<&Ed25519Signer> {
        if let Kind::Secret(secret) = &self.kind { Some(secret) } else { None }
    }

    /// What errors call this signer.
    pub fn name(&self) -> String {
        match &self.kind {
            Kind::Secret(_) => "the key".to_owned(),
            Kind::Agent(reference) => agent::name(&reference.agent),
            Kind::External(signer) => signer.name(),
        }
    }

    /// An error that names this signer.
    pub fn error(&self, fault: SignFault) -> SignError {
        SignError::new(self.name(), fault)
    }

    /// Checks that this key signs a message of `size` bytes.
    ///
    /// # Errors
    /// If that is above its limit.
    pub fn check_size(&self, size: usize) -> Result<(), SignError> {
        let exceeded = self.max_bytes().filter(|most| size > *most);
        exceeded.map_or(Ok(()), |most| Err(self.error(SignFault::TooLong { size, most })))
    }

    /// Signs `message`. Blocks while a signer outside the process works.
    ///
    /// # Errors
    /// If the message is too long, or the signer gives no signature that is valid by the strict rule.
    pub fn sign(&self, message: &[u8]) -> Result<Signature, SignError> {
        self.check_size(message.len())?;
        let signed = match &self.kind {
            Kind::Secret(secret) => return Ok(secret.sign(message)),
            Kind::Agent(reference) => agent::sign(&reference.agent, &reference.key, message, self.timeout),
            Kind::External(signer) => signer.sign(message).map_err(SignFault::from),
        };
        let signature = signed.map_err(|fault| self.error(fault))?;
        let claim = Claim::new(self.public_key(), message.to_vec(), signature, Rule::Strict);
        let is_valid = Ed25519Verifier.verify(&[claim]) == [true];
        is_valid.then_some(signature).ok_or_else(|| self.error(SignFault::WrongSignature))
    }

    /// Lends the key to `work`, which needs a [`Signer`] that cannot fail.
    ///
    /// # Errors
    /// If any signature has failed. `work` has then got zeros for it, so it must not store or send anything.
    pub fn signing<T>(&self, work: impl FnOnce(&Signing<'_>) -> T) -> Result<T, SignError> {
        let signing = Signing { key: self, failure: OnceCell::new() };
        let made = work(&signing);
        signing.failure.into_inner().map_or(Ok(made), Err)
    }
}

/// See [`SigningKey::signing`].
#[derive(Debug)]
pub struct Signing<'k> {
    key: &'k SigningKey,
    failure: OnceCell<SignError>,
}

impl Signer for Signing<'_> {
    fn public_key(&self) -> PublicKey {
        self.key.public_key()
    }

    fn sign(&self, bytes: &[u8]) -> Signature {
        let signed = self
            .failure
            .get()
            .is_none()
            .then(|| self.key.sign(bytes).map_err(|error| self.failure.set(error)));
        signed.and_then(Result::ok).unwrap_or(Signature([0; Signature::LEN]))
    }
}

impl From<Ed25519Signer> for SigningKey {
    fn from(secret: Ed25519Signer) -> Self {
        Self { kind: Kind::Secret(Arc::new(secret)), timeout: DEFAULT_TIMEOUT }
    }
}

impl From<&Ed25519Signer> for SigningKey {
    fn from(secret: &Ed25519Signer) -> Self {
        secret.clone().into()
    }
}

impl From<&Self> for SigningKey {
    fn from(key: &Self) -> Self {
        key.clone()
    }
}

impl From<Reference> for SigningKey {
    fn from(reference: Reference) -> Self {
        Self { kind: Kind::Agent(Arc::new(reference)), timeout: DEFAULT_TIMEOUT }
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SigningKey({})", public_key_to_text(&self.public_key()))
    }
}
