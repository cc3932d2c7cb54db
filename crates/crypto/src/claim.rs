//! Signature verification. A [`Claim`] says that a key has signed a message, and a [`Verifier`]
//! checks such claims.

use crate::keys::check_public_key;
use quorate_types::{Digest, PublicKey, Signature};

/// The rule by which a verifier decides whether a signature is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Rule {
    /// ZIP-215, used for transactions and consensus votes. Under this rule, a verifier accepts the
    /// same signatures whether it verifies them one by one or in a batch. So correct replicas never
    /// disagree about a signature.
    Zip215,
    /// Strict RFC 8032, for signatures that clients verify. If a signature is valid under this
    /// rule, every Ed25519 library accepts it (M8).
    Strict,
}

/// The claim that a key signed a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The public key.
    pub key: PublicKey,
    /// The signed bytes.
    pub message: Vec<u8>,
    /// The signature to verify.
    pub signature: Signature,
    /// The rule that the signature must satisfy.
    pub rule: Rule,
    /// The SHA-256 of the message, if it is already computed.
    pub(crate) digest: Option<Digest>,
}

impl Claim {
    /// The claim that `key` signed `message`.
    pub fn new(key: PublicKey, message: Vec<u8>, signature: Signature, rule: Rule) -> Self {
        Self { key, message, signature, rule, digest: None }
    }
}

/// Verifies signatures, many at a time.
pub trait Verifier {
    /// Returns for each claim, in order, whether its signature is valid.
    fn verify(&self, claims: &[Claim]) -> Vec<bool>;

    /// Whether `key` is safe to use. Returns `false` for a weak key, whose signatures anyone can
    /// forge. This method must give the same answer on every replica, because the answer decides
    /// whether the ledger accepts the key.
    fn accepts_key(&self, key: &PublicKey) -> bool {
        check_public_key(key).is_ok()
    }
}
