//! A fast signature scheme without any security, for tests and simulations.
//!
//! A signature is a checksum of the signer's public key and the signed bytes. Anyone who knows a
//! public key can sign for it. Each test must therefore ensure that a Byzantine replica signs only
//! with its own key.

use quorate_crypto::{Claim, Signer, Verifier, sha256};
use quorate_types::{PublicKey, Signature};
use std::cell::Cell;

/// A signer that needs only a public key. There is no private key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TestSigner(pub PublicKey);

impl TestSigner {
    /// Creates a signer whose public key is the hash of `name`.
    pub fn named(name: &str) -> Self {
        Self(PublicKey(sha256(name.as_bytes()).0))
    }
}

/// Computes two FNV-1a-style hashes over the 8-byte words of `bytes`. Each hash is seeded with 8
/// bytes of the key. A fast, weak hash is enough, because no test searches for collisions.
fn checksum(key: &PublicKey, bytes: &[u8]) -> Signature {
    let word = |chunk: &[u8]| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        u64::from_be_bytes(word)
    };
    let mut lanes = [word(&key.0[..8]), word(&key.0[8..16]) ^ bytes.len() as u64];
    for chunk in bytes.chunks(8) {
        let next = word(chunk);
        lanes[0] = (lanes[0] ^ next).wrapping_mul(0x0100_0000_01b3).rotate_left(29);
        lanes[1] = (lanes[1].rotate_left(17) ^ next).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }
    let mut signature = [0; 64];
    signature[..8].copy_from_slice(&lanes[0].to_be_bytes());
    signature[8..16].copy_from_slice(&lanes[1].to_be_bytes());
    Signature(signature)
}

impl Signer for TestSigner {
    fn public_key(&self) -> PublicKey {
        self.0
    }

    fn sign(&self, bytes: &[u8]) -> Signature {
        checksum(&self.0, bytes)
    }
}

thread_local! {
    /// How many signatures [`never_repeating`] has seen.
    static SERIAL: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Runs `work`, in which no [`MemberSigner`] of this thread repeats a signature, like a device that draws its
/// nonces. Also returns how many signatures they have made.
pub fn never_repeating<T>(work: impl FnOnce() -> T) -> (T, u64) {
    SERIAL.set(Some(0));
    (work(), SERIAL.take().unwrap_or_default())
}

/// The signer of a simulated replica. See [`never_repeating`].
#[derive(Clone, Debug)]
pub struct MemberSigner(pub TestSigner);

impl Signer for MemberSigner {
    fn public_key(&self) -> PublicKey {
        self.0.public_key()
    }

    fn sign(&self, bytes: &[u8]) -> Signature {
        SERIAL.set(SERIAL.get().map(|serial| serial + 1));
        with_serial(self.0.sign(bytes), &SERIAL.get().unwrap_or_default().to_be_bytes())
    }
}

/// The serial stands twice, so that a changed byte still makes a signature invalid.
fn with_serial(mut signature: Signature, serial: &[u8]) -> Signature {
    signature.0[16..32].chunks_mut(8).for_each(|copy| copy.copy_from_slice(serial));
    signature
}

/// Verifies signatures of [`TestSigner`] and [`MemberSigner`].
#[derive(Clone, Copy, Debug)]
pub struct TestVerifier;

impl Verifier for TestVerifier {
    fn verify(&self, claims: &[Claim]) -> Vec<bool> {
        let expected =
            |claim: &Claim| with_serial(checksum(&claim.key, &claim.message), &claim.signature.0[16..24]);
        claims.iter().map(|claim| expected(claim) == claim.signature).collect()
    }

    fn accepts_key(&self, _: &PublicKey) -> bool {
        true
    }
}
