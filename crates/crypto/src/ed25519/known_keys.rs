//! A faster verifier for keys that sign again and again: those of members, and of recent clients.
//!
//! A signature (R, s) by the key A is valid if `[s]B = R + [k]A`, where B is the base point and k
//! is the hash of R, A and the message. The fast checks in this file can accept a signature, but
//! never reject one. If they do not accept it, `ed25519-zebra` or `ed25519-dalek` makes the final
//! decision.

use super::multiples::Multiples;
use super::{accepted_in_batch, coefficients, verify_singly};
use crate::claim::{Claim, Verifier};
use crate::digest::sha512_of;
use curve25519_dalek::constants::ED25519_BASEPOINT_POINT;
use curve25519_dalek::edwards::CompressedEdwardsY;
use curve25519_dalek::traits::{IsIdentity, VartimeMultiscalarMul};
use curve25519_dalek::{EdwardsPoint, Scalar};
use quorate_types::{Members, PublicKey};
use rand_core::Rng;
use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex, PoisonError};

/// How many decoded keys of clients a verifier keeps. When it has this many, it forgets them all.
const MAX_CLIENT_KEYS: usize = 4_096;

static OF_BASE: LazyLock<Multiples> = LazyLock::new(|| Multiples::of(ED25519_BASEPOINT_POINT));

/// Gives the same verdicts as [`Ed25519Verifier`](super::Ed25519Verifier), but faster. It keeps
/// multiples of the members' vote keys, and the keys of recent clients in decoded form.
/// Decoding a key costs about half as much as verifying one signature in a batch.
#[derive(Debug)]
pub struct MemberVerifier {
    /// The members' vote keys, except for keys that are malformed or of small order.
    members: BTreeMap<PublicKey, Multiples>,
    clients: Mutex<BTreeMap<PublicKey, EdwardsPoint>>,
}

/// The values R, s and k in the verification equation `[s]B = R + [k]A`.
struct Terms {
    r: CompressedEdwardsY,
    s: Scalar,
    k: Scalar,
}

impl Terms {
    /// Returns `None` if the signature's scalar s is at least the order of the group. Both ZIP-215
    /// and strict RFC 8032 reject such a signature.
    fn of(claim: &Claim) -> Option<Self> {
        let (r, s) = (*claim.signature.0.first_chunk()?, *claim.signature.0.last_chunk()?);
        let s = Scalar::from_canonical_bytes(s).into_option()?;
        let k = Scalar::from_bytes_mod_order_wide(&sha512_of(&[&r, &claim.key.0, &claim.message]));
        Some(Self { r: CompressedEdwardsY(r), s, k })
    }
}

impl MemberVerifier {
    /// Creates a verifier for the vote keys of `members`.
    pub fn new(members: &Members) -> Self {
        let decoded = |key: PublicKey| {
            let point = CompressedEdwardsY(key.0).decompress().filter(|point| !point.is_small_order())?;
            Some((key, Multiples::of(point)))
        };
        let members = members.iter().filter_map(|(_, member)| decoded(member.vote)).collect();
        Self { members, clients: Mutex::default() }
    }

    /// Returns the indices of the `claims` that a member signed and that are valid under strict RFC
    /// 8032, and therefore under ZIP-215 too. To avoid decoding each signature's R, this function
    /// computes `[s]B - [k]A`, encodes the result, and compares those bytes with R. It encodes all
    /// results together, which takes only one field inversion.
    fn accepted_of_members<'a>(&self, claims: impl Iterator<Item = (usize, &'a Claim)>) -> Vec<usize> {
        let solve = |(at, claim): (usize, &Claim)| {
            let (key, Terms { r, s, k }) = (self.members.get(&claim.key)?, Terms::of(claim)?);
            let point = OF_BASE.times(&s) - key.times(&k);
            (!point.is_small_order()).then_some(((at, r), point))
        };
        let (claimed, points): (Vec<_>, Vec<_>) = claims.filter_map(solve).unzip();
        if points.is_empty() {
            return Vec::new();
        }
        let computed = EdwardsPoint::compress_batch_alloc(&points);
        claimed
            .into_iter()
            .zip(computed)
            .filter_map(|((at, r), computed)| (r == computed).then_some(at))
            .collect()
    }

    /// Whether all `claims` are valid under ZIP-215. This is batch verification: it multiplies each
    /// signature's verification equation by a random number, and checks the sum of the equations.
    /// `None` if a key or a signature is malformed.
    fn sum_holds(&self, claims: &[&Claim]) -> Option<bool> {
        let mut random = coefficients();
        let (mut of_base, mut of_keys) = (Scalar::ZERO, BTreeMap::<PublicKey, Scalar>::new());
        let (mut factors, mut points) = (Vec::with_capacity(claims.len()), Vec::with_capacity(claims.len()));
        for claim in claims {
            let Terms { r, s, k } = Terms::of(claim)?;
            let factor = Scalar::from(u128::from(random.next_u64()) << 64 | u128::from(random.next_u64()));
            of_base -= factor * s;
            *of_keys.entry(claim.key).or_default() += factor * k;
            factors.push(factor);
            points.push(r.decompress()?);
        }
        for (key, factor) in of_keys {
            factors.push(factor);
            points.push(self.decoded(&key)?);
        }
        factors.push(of_base);
        points.push(ED25519_BASEPOINT_POINT);
        Some(EdwardsPoint::vartime_multiscalar_mul(&factors, &points).mul_by_cofactor().is_identity())
    }

    fn decoded(&self, key: &PublicKey) -> Option<EdwardsPoint> {
        let clients = || self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(point) = clients().get(key).copied() {
            return Some(point);
        }
        let point = CompressedEdwardsY(key.0).decompress()?;
        let mut clients = clients();
        if clients.len() >= MAX_CLIENT_KEYS {
            clients.clear();
        }
        clients.insert(*key, point);
        Some(point)
    }
}

impl Verifier for MemberVerifier {
    fn verify(&self, claims: &[Claim]) -> Vec<bool> {
        let mut accepted = vec![false; claims.len()];
        for at in self.accepted_of_members(claims.iter().enumerate()) {
            accepted[at] = true;
        }
        let accepted = accepted_in_batch(claims, accepted, |batch| self.sum_holds(batch) == Some(true));
        verify_singly(claims, &accepted)
    }
}

#[cfg(test)]
mod tests;
