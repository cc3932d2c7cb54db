//! SHA-256 digests of the byte layouts that `quorate-types` defines.

use quorate_types::{
    Batch, CheckpointProof, Digest, Genesis, Header, LedgerId, Members, PreparedCertificate, Seq, Signature,
    Transaction, TransactionId, ViewChange, layout::Writer,
};
use sha2::block_api::compress256;
use sha2::{Digest as _, Sha256};

/// Whether this is an x86 processor without SHA instructions, on which hashing takes several times as long.
#[inline]
pub fn lacks_sha_instructions() -> bool {
    #[cfg(target_arch = "x86_64")]
    return !std::is_x86_feature_detected!("sha");
    #[cfg(not(target_arch = "x86_64"))]
    false
}

/// The SHA-256 of `bytes`.
pub fn sha256(bytes: &[u8]) -> Digest {
    sha256_of(&[bytes])
}

/// The SHA-256 of the concatenation of `parts`, computed without copying them.
pub fn sha256_of(parts: &[&[u8]]) -> Digest {
    #[cfg(target_arch = "x86_64")]
    if lacks_sha_instructions() {
        return by_ring(parts);
    }
    by_sha2(parts)
}

/// Without SHA instructions, `sha2` falls back to portable code, and the vector code of `ring` is at
/// least half as fast again.
#[cfg(target_arch = "x86_64")]
fn by_ring(parts: &[&[u8]]) -> Digest {
    let mut hasher = ring::digest::Context::new(&ring::digest::SHA256);
    parts.iter().for_each(|part| hasher.update(part));
    Digest(hasher.finish().as_ref().try_into().expect("a SHA-256 has 32 bytes"))
}

#[inline]
fn by_sha2(parts: &[&[u8]]) -> Digest {
    let mut hasher = Sha256::new();
    parts.iter().for_each(|part| hasher.update(part));
    Digest(hasher.finalize().into())
}

/// The SHA-512 of the concatenation of `parts`. `ring` has vector code for Intel's processors.
#[cfg(target_arch = "x86_64")]
pub(crate) fn sha512_of(parts: &[&[u8]]) -> [u8; 64] {
    let mut hasher = ring::digest::Context::new(&ring::digest::SHA512);
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finish().as_ref().try_into().expect("a SHA-512 has 64 bytes")
}

#[cfg(not(target_arch = "x86_64"))]
pub(crate) fn sha512_of(parts: &[&[u8]]) -> [u8; 64] {
    parts.iter().fold(sha2::Sha512::new(), |hasher, part| hasher.chain_update(part)).finalize().into()
}

/// The longest input of [`sha256_short`].
pub(crate) const MAX_SHORT_BYTES: usize = 119;

/// The initial state of SHA-256 (FIPS 180-4, 5.3.3).
const INITIAL: [u32; 8] =
    [0x6a09_e667, 0xbb67_ae85, 0x3c6e_f372, 0xa54f_f53a, 0x510e_527f, 0x9b05_688c, 0x1f83_d9ab, 0x5be0_cd19];

/// Computes the SHA-256 of the concatenation of `parts`. Their total length must not exceed 119
/// bytes. A longer input and its padding would not fit into two 64-byte SHA-256 blocks.
///
/// This function exists to speed up the hashing of tree nodes, which are the most common inputs. On
/// inputs as short as a node, a general-purpose hasher spends as much time on buffering as on
/// hashing.
///
/// # Panics
/// If the parts have 120 bytes or more.
#[inline(always)]
pub(crate) fn sha256_short(parts: &[&[u8]]) -> Digest {
    assert!(
        parts.iter().map(|part| part.len()).sum::<usize>() <= MAX_SHORT_BYTES,
        "the parts must have fewer than 120 bytes together"
    );
    #[cfg(target_arch = "x86_64")]
    if lacks_sha_instructions() {
        return by_ring(parts);
    }
    short_by_sha2(parts)
}

#[inline(always)]
fn short_by_sha2(parts: &[&[u8]]) -> Digest {
    let mut blocks = [[0; 64]; 2];
    let bytes = blocks.as_flattened_mut();
    let mut length = 0;
    for part in parts {
        bytes[length..length + part.len()].copy_from_slice(part);
        length += part.len();
    }
    bytes[length] = 0x80;
    let count = if length < 56 { 1 } else { 2 };
    let bits = 8 * length as u64;
    bytes[64 * count - 8..64 * count].copy_from_slice(&bits.to_be_bytes());
    let mut state = INITIAL;
    compress256(&mut state, &blocks[..count]);
    let mut digest = [0; 32];
    for (to, word) in digest.chunks_exact_mut(4).zip(state) {
        to.copy_from_slice(&word.to_be_bytes());
    }
    Digest(digest)
}

/// The id of a transaction: the hash of its signed bytes (M6).
pub fn transaction_id(transaction: &Transaction) -> TransactionId {
    TransactionId(sha256(&transaction.signed_bytes()).0)
}

/// A leaf of the transaction tree: id ‖ signature (M6).
pub fn transaction_leaf(id: &TransactionId, signature: &Signature) -> [u8; 96] {
    let mut leaf = [0; 96];
    leaf[..32].copy_from_slice(&id.0);
    leaf[32..].copy_from_slice(&signature.0);
    leaf
}

/// The hash of a header (M7).
pub fn header_hash(header: &Header) -> Digest {
    sha256(&header.hashed_bytes())
}

/// The hash of `members`. A header uses this hash to identify who votes on the next block (M7).
pub fn members_hash(members: &Members) -> Digest {
    sha256(&members.hashed_bytes())
}

/// Follows the chain of headers that begins with `header` and continues with `links`. Returns the
/// height and hash of the last header in the chain (M8). Returns `None` if the chain is broken,
/// that is, if some header is not the successor of the one before it.
pub fn last_linked(header: &Header, links: &[Header]) -> Option<(Seq, Digest)> {
    links.iter().try_fold((header.height, header_hash(header)), |(height, hash), link| {
        let follows = link.ledger == header.ledger && link.height == height.next() && link.parent == hash;
        follows.then(|| (link.height, header_hash(link)))
    })
}

/// The id of the ledger that `genesis` defines (M1).
pub fn genesis_ledger_id(genesis: &Genesis) -> LedgerId {
    LedgerId(sha256(&genesis.canonical_bytes()).0)
}

/// The digest of the null batch (M5).
pub fn null_batch_digest() -> Digest {
    sha256(&Writer::tagged(Batch::NULL_TAG).finish())
}

/// Hashes the proof of a stable checkpoint. A VIEW-CHANGE contains this digest, which clause V2
/// calls H(C).
pub fn checkpoint_proof_digest(proof: &CheckpointProof) -> Digest {
    sha256(&proof.hashed_bytes())
}

/// The digest of a list of prepared certificates. A VIEW-CHANGE contains this digest, which clause
/// V2 calls H(P).
pub fn prepared_set_digest(prepared: &[PreparedCertificate]) -> Digest {
    sha256(&ViewChange::prepared_bytes(prepared))
}

/// The digest that identifies `view_change` in a NEW-VIEW (V7).
pub fn view_change_digest(view_change: &ViewChange, ledger: &LedgerId) -> Digest {
    sha256(&view_change.digest_bytes(ledger))
}

#[cfg(test)]
mod tests;
