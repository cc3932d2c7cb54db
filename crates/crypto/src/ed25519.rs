//! Verifies Ed25519 signatures. There are two rules for which signatures are valid. Transactions
//! and consensus votes use the ZIP-215 rule. Signatures that clients must also verify use the
//! strict rule of RFC 8032.

mod known_keys;
mod multiples;

pub use known_keys::MemberVerifier;

use crate::claim::{Claim, Rule, Verifier};
use chacha20::ChaCha12Rng;
use ed25519_dalek::VerifyingKey;
use ed25519_zebra::{VerificationKey, VerificationKeyBytes, batch};
use quorate_types::PublicKey;
use rand_core::SeedableRng;
use std::collections::BTreeMap;

/// Verifies many signatures in one batch. If the batch fails, the verifier checks each signature
/// alone to find the invalid ones. The ZIP-215 validation rule guarantees that both methods accept
/// exactly the same signatures.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ed25519Verifier;

impl Verifier for Ed25519Verifier {
    fn verify(&self, claims: &[Claim]) -> Vec<bool> {
        verify_singly(claims, &accepted_in_batch(claims, vec![false; claims.len()], verify_batch))
    }
}

fn zip215_key(key: &PublicKey) -> Option<VerificationKey> {
    VerificationKey::try_from(key.0).ok()
}

fn strict_key(key: &PublicKey) -> Option<VerifyingKey> {
    VerifyingKey::from_bytes(&key.0).ok()
}

/// Adds to `accepted` the claims whose signatures batch verification proves valid. Only the claims
/// with the ZIP-215 rule go into the batch, because the strict rule does not allow batch
/// verification. The callback `all_valid` verifies the batch. A `false` in the result means that
/// the claim must still be verified on its own.
fn accepted_in_batch(
    claims: &[Claim],
    accepted: Vec<bool>,
    all_valid: impl FnOnce(&[&Claim]) -> bool,
) -> Vec<bool> {
    let open =
        claims.iter().zip(&accepted).filter_map(|(claim, is_accepted)| (!is_accepted).then_some(claim));
    let batch: Vec<&Claim> = open.filter(|claim| claim.rule == Rule::Zip215).collect();
    let holds = batch.len() > 1 && all_valid(&batch);
    claims.iter().zip(accepted).map(|(claim, was)| was || (holds && claim.rule == Rule::Zip215)).collect()
}

/// Verifies the signatures in `claims` one by one, and returns whether each is valid. A claim whose
/// entry in `accepted` is `true` has already passed batch verification, and is not verified again.
fn verify_singly(claims: &[Claim], accepted: &[bool]) -> Vec<bool> {
    // Certificates that are verified together often share signers, so cache the decoded keys for
    // the rest of this call.
    let mut decoded = BTreeMap::new();
    let valid = |(at, claim): (usize, &Claim)| match claim.rule {
        _ if accepted[at] => true,
        Rule::Zip215 => verify_zip215(claim, zip215_key(&claim.key).as_ref()),
        Rule::Strict => {
            let key = decoded.entry(claim.key).or_insert_with(|| strict_key(&claim.key));
            verify_strict(claim, key.as_ref())
        }
    };
    claims.iter().enumerate().map(valid).collect()
}

/// Returns whether all signatures in `claims` are valid. Uses batch verification, which checks them
/// all with a single equation.
fn verify_batch(claims: &[&Claim]) -> bool {
    let mut verifier = batch::Verifier::new();
    for claim in claims {
        let key = VerificationKeyBytes::from(claim.key.0);
        verifier.queue((key, ed25519_zebra::Signature::from(claim.signature.0), &claim.message[..]));
    }
    verifier.verify(coefficients()).is_ok()
}

/// Returns a generator of random coefficients. Batch verification multiplies each signature's
/// equation by a coefficient, and checks the sum. The coefficients must be unpredictable. Otherwise
/// a signer could craft invalid signatures whose errors cancel out in the sum.
fn coefficients() -> ChaCha12Rng {
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).expect("the operating system must have random bytes");
    ChaCha12Rng::from_seed(seed)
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
