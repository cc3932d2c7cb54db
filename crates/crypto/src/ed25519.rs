//! Verification of Ed25519 signatures by two rules: ZIP-215 for agreement, and strict RFC 8032 for
//! signatures that clients verify.

use crate::claim::{Claim, Rule, Verifier};
use chacha20::ChaCha12Rng;
use ed25519_dalek::VerifyingKey;
use ed25519_zebra::{VerificationKey, VerificationKeyBytes, batch};
use quorate_types::{Members, PublicKey};
use rand_core::SeedableRng;
use std::collections::BTreeMap;

/// Verifies many signatures in one batch. If the batch fails, the verifier checks each signature
/// alone to find the invalid ones. Under ZIP-215, batch verification and single verification accept
/// the same signatures.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ed25519Verifier;

impl Verifier for Ed25519Verifier {
    fn verify(&self, claims: &[Claim]) -> Vec<bool> {
        verify(claims, &BTreeMap::new())
    }
}

/// Like [`Ed25519Verifier`], but caches the members' vote keys in decoded form, because they are
/// used repeatedly. Decoding a key takes a fifth of the time of one verification.
#[derive(Clone, Debug)]
pub struct MemberVerifier {
    known: BTreeMap<PublicKey, Decoded>,
}

impl MemberVerifier {
    /// Creates a verifier that caches the decoded vote keys of `members`.
    pub fn new(members: &Members) -> Self {
        Self { known: members.iter().map(|(_, member)| (member.vote, Decoded::new(&member.vote))).collect() }
    }
}

impl Verifier for MemberVerifier {
    fn verify(&self, claims: &[Claim]) -> Vec<bool> {
        verify(claims, &self.known)
    }
}

/// A public key, decoded once for each rule. A field is `None` if its rule refuses the key.
#[derive(Clone, Debug)]
struct Decoded {
    zip215: Option<VerificationKey>,
    strict: Option<VerifyingKey>,
}

impl Decoded {
    fn new(key: &PublicKey) -> Self {
        Self { zip215: zip215_key(key), strict: strict_key(key) }
    }
}

fn zip215_key(key: &PublicKey) -> Option<VerificationKey> {
    VerificationKey::try_from(key.0).ok()
}

fn strict_key(key: &PublicKey) -> Option<VerifyingKey> {
    VerifyingKey::from_bytes(&key.0).ok()
}

fn verify(claims: &[Claim], known: &BTreeMap<PublicKey, Decoded>) -> Vec<bool> {
    let zip215: Vec<&Claim> = claims.iter().filter(|claim| claim.rule == Rule::Zip215).collect();
    let all_valid = zip215.len() > 1 && verify_batch(&zip215);
    // Certificates that are verified together often share signers, so cache the decoded keys for
    // the rest of this call.
    let mut decoded = BTreeMap::new();
    let valid = |claim: &Claim| match (claim.rule, known.get(&claim.key)) {
        (Rule::Zip215, _) if all_valid => true,
        (Rule::Zip215, Some(known)) => verify_zip215(claim, known.zip215.as_ref()),
        (Rule::Zip215, None) => verify_zip215(claim, zip215_key(&claim.key).as_ref()),
        (Rule::Strict, Some(known)) => verify_strict(claim, known.strict.as_ref()),
        (Rule::Strict, None) => {
            let key = decoded.entry(claim.key).or_insert_with(|| strict_key(&claim.key));
            verify_strict(claim, key.as_ref())
        }
    };
    claims.iter().map(valid).collect()
}

/// Whether all `claims` are valid. Batch verification checks them with a single equation.
fn verify_batch(claims: &[&Claim]) -> bool {
    let mut verifier = batch::Verifier::new();
    for claim in claims {
        let key = VerificationKeyBytes::from(claim.key.0);
        verifier.queue((key, ed25519_zebra::Signature::from(claim.signature.0), &claim.message[..]));
    }
    // The coefficients of the equation must be random: a signer who could guess them could make
    // invalid signatures whose errors cancel each other out. One random seed is enough for all
    // coefficients.
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).expect("the operating system must have random bytes");
    verifier.verify(ChaCha12Rng::from_seed(seed)).is_ok()
}

fn verify_zip215(claim: &Claim, key: Option<&VerificationKey>) -> bool {
    let signature = ed25519_zebra::Signature::from(claim.signature.0);
    key.is_some_and(|key| key.verify(&signature, &claim.message).is_ok())
}

fn verify_strict(claim: &Claim, key: Option<&VerifyingKey>) -> bool {
    let signature = ed25519_dalek::Signature::from_bytes(&claim.signature.0);
    key.is_some_and(|key| key.verify_strict(&claim.message, &signature).is_ok())
}

#[cfg(test)]
mod tests;
