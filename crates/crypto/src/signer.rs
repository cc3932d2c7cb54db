//! The trait for signing. The protocol core accepts any implementation of this trait, so the
//! private key can come from a file, from test code or from a separate device.

use quorate_types::{PublicKey, Signature};

/// Signs with one private key.
pub trait Signer {
    /// The public key that verifies the signatures.
    fn public_key(&self) -> PublicKey;

    /// Signs bytes that begin with a domain tag (M1). The same bytes always get the same signature.
    fn sign(&self, bytes: &[u8]) -> Signature;
}
