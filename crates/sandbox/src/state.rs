//! What the imports read and write.

use quorate_crypto::{Claim, Ed25519Verifier, Rule, Verifier};
use quorate_types::{LedgerId, PublicKey, Signature};
use std::sync::Arc;

/// The keys of one contract, and what it may learn about the ledger. A method may unwind.
pub trait State {
    /// The value of `key`.
    fn get(&self, key: &[u8]) -> Option<Arc<[u8]>>;
    /// The first key that is `from` or greater.
    fn next(&self, from: &[u8]) -> Option<Vec<u8>>;
    /// Sets `key`.
    fn put(&mut self, key: &[u8], value: &[u8]);
    /// Removes `key`, if it is present.
    fn delete(&mut self, key: &[u8]);
    /// Whether the sender has the role `name`.
    fn has_role(&self, name: &str) -> bool;

    /// The first key of the client that has `key`, and how `key` stands. By default there are no clients.
    fn client_of(&self, key: PublicKey) -> (PublicKey, Standing) {
        (key, Standing::Unknown)
    }

    /// Whether the client that has `key` has the role `name`, and is neither frozen nor removed.
    fn key_has_role(&self, _key: PublicKey, _name: &str) -> bool {
        false
    }

    /// The id of the ledger.
    fn ledger_id(&self) -> LedgerId {
        LedgerId([0; 32])
    }

    /// Whether `key` has signed `data`, by strict RFC 8032. Only tests replace this.
    fn is_signed(&self, key: PublicKey, signature: Signature, data: &[u8]) -> bool {
        Ed25519Verifier.verify(&[Claim::new(key, data.to_vec(), signature, Rule::Strict)]) == [true]
    }
}

/// What the ledger knows about a key. The numbers are the results of the import `client_of`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Standing {
    /// No client has the key.
    Unknown = 0,
    /// The key may sign now.
    Valid = 1,
    /// Its client has replaced the key, which has ended.
    Replaced = 2,
    /// Operators have frozen its client.
    Frozen = 3,
    /// Operators have removed its client, or the operator whose key it was.
    Removed = 4,
}
