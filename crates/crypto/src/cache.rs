//! The cache of verified signatures (M3). It remembers only valid signatures. The key of each entry
//! is a hash of the verification [`Rule`], the public key, the signature and the signed bytes.

use crate::claim::{Claim, Rule, Verifier};
use crate::digest::sha256_of;
use quorate_types::Digest;
use std::collections::HashSet;
use std::sync::{Mutex, PoisonError};

/// Remembers valid signatures in two sets of limited size, the young and the old generation. When
/// the young generation is full, it replaces the old generation, and an empty young generation
/// begins.
#[derive(Debug)]
pub struct Cache {
    per_generation: usize,
    generations: Mutex<Generations>,
}

#[derive(Debug, Default)]
struct Generations {
    young: HashSet<Digest>,
    old: HashSet<Digest>,
}

impl Cache {
    /// Makes a cache that remembers at least the last `per_generation` valid signatures, and at
    /// most twice as many. If `per_generation` is zero, the cache remembers nothing.
    pub fn new(per_generation: usize) -> Self {
        Self { per_generation, generations: Mutex::default() }
    }

    /// Returns, for each claim in order, whether its signature is valid. Passes only the uncached
    /// claims to `verifier`, and caches those that turn out valid.
    pub fn verify(&self, verifier: &dyn Verifier, claims: Vec<Claim>) -> Vec<bool> {
        if self.per_generation == 0 {
            return verifier.verify(&claims);
        }
        let keys: Vec<Digest> = claims.iter().map(Self::key).collect();
        let mut verdicts = {
            let generations = self.generations.lock().unwrap_or_else(PoisonError::into_inner);
            keys.iter().map(|key| generations.holds(key)).collect::<Vec<_>>()
        };
        let unknown: Vec<usize> = (0..claims.len()).filter(|at| !verdicts[*at]).collect();
        if unknown.is_empty() {
            return verdicts;
        }
        let known = verdicts.iter().copied();
        let to_check: Vec<Claim> =
            claims.into_iter().zip(known).filter_map(|(claim, known)| (!known).then_some(claim)).collect();
        let fresh = verifier.verify(&to_check);
        assert_eq!(fresh.len(), to_check.len(), "there must be one verdict for each claim");
        let mut generations = self.generations.lock().unwrap_or_else(PoisonError::into_inner);
        for (at, valid) in unknown.into_iter().zip(fresh) {
            verdicts[at] = valid;
            if valid {
                generations.insert(keys[at], self.per_generation);
            }
        }
        verdicts
    }

    fn key(claim: &Claim) -> Digest {
        let rule = match claim.rule {
            Rule::Zip215 => 0,
            Rule::Strict => 1,
        };
        // A message can be long, so derive the cache key from the message's hash if that hash is
        // already known.
        let (kind, message) = match &claim.digest {
            Some(digest) => (2, &digest.0[..]),
            None => (0, &claim.message[..]),
        };
        sha256_of(&[&[kind | rule], &claim.key.0, &claim.signature.0, message])
    }
}

impl Generations {
    fn holds(&self, key: &Digest) -> bool {
        self.young.contains(key) || self.old.contains(key)
    }

    fn insert(&mut self, key: Digest, most: usize) {
        if self.young.len() >= most {
            // Reuse the old generation's hash set for the new young generation. Allocating and
            // growing a fresh set each time would fragment the heap.
            std::mem::swap(&mut self.old, &mut self.young);
            self.young.clear();
        }
        self.young.insert(key);
    }
}
