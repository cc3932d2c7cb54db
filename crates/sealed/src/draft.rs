//! Seals a value.

use crate::boxes;
use crate::keys::Reader;
use quorate_crypto::{Signer, sha256};
use quorate_proof::sealed::{Context, Name, SealError, Stored};
use quorate_types::{Digest, LedgerId, PublicKey};

/// An encrypted value that its author has yet to sign. Signing is a step of its own, since a signer may wait.
#[derive(Debug)]
pub struct Draft {
    context: Context,
    author: PublicKey,
    commitment: Digest,
    boxed: Vec<u8>,
}

/// A sealed value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sealed {
    /// What to write to the ledger. Sealing twice gives other bytes, so use these for a retry.
    pub stored: Vec<u8>,
    /// The box of a detached value, which the readers need too. Store it safely before you write.
    pub boxed: Option<Vec<u8>>,
}

impl Draft {
    /// Encrypts `value` for `readers`, with a fresh key.
    ///
    /// # Errors
    /// If there are no readers or too many, or the value or its name is too long.
    ///
    /// # Panics
    /// If the operating system has no random bytes.
    pub fn new(
        ledger: LedgerId,
        name: &Name,
        author: PublicKey,
        value: &[u8],
        readers: &[Reader],
    ) -> Result<Self, SealError> {
        let context = Context::new(ledger, name, &author)?;
        let (commitment, boxed) = boxes::close(&context, value, readers)?;
        Ok(Self { context, author, commitment, boxed })
    }

    /// Signs with the key of the `author`.
    pub fn sign(self, author: &impl Signer, is_detached: bool) -> Sealed {
        let (commitment, box_hash) = (self.commitment, sha256(&self.boxed));
        let signature = author.sign(&self.context.signed_bytes(&commitment, &box_hash, is_detached));
        let boxed = if is_detached { &[] } else { &self.boxed[..] };
        let stored = Stored { author: self.author, commitment, box_hash, signature, boxed }.to_bytes();
        Sealed { stored, boxed: is_detached.then_some(self.boxed) }
    }
}
