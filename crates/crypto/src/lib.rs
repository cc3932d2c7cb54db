//! Keys, signatures, verification, digests and Merkle trees.
//!
//! The protocol core accepts only [`Verified`] items. Other crates get such items only from the
//! functions in [`verify`].
//!
//! Seven modules build on each other, in this order: `digest`, `claim`, `cache`, `verify`,
//! `hashed`, `checked`, `attested`. Each module uses only the ones listed before it.
//!
//! Labels such as M3 refer to clauses of `docs/internals/protocol.md`.

#![warn(missing_docs)]

pub mod attested;
pub mod cache;
pub mod checked;
pub mod claim;
pub mod digest;
pub mod discretion;
pub mod ed25519;
pub mod hashed;
pub mod keys;
pub mod merkle;
pub mod signer;
pub mod sparse;
pub mod verify;

pub use attested::add_claims_of;
pub use cache::Cache;
pub use checked::{CheckedBlock, CheckedMessage, CheckedRecord};
pub use claim::{Claim, Rule, Verifier};
pub use digest::{
    checkpoint_proof_digest, genesis_ledger_id, header_hash, lacks_sha_instructions, last_linked,
    members_hash, null_batch_digest, prepared_set_digest, sha256, sha256_of, transaction_id,
    transaction_leaf, view_change_digest,
};
pub use ed25519::{Ed25519Verifier, MemberVerifier};
pub use hashed::{HashedBatch, HashedTransaction};
pub use keys::{
    Ed25519Signer, KeyError, check_public_key, public_key_from_pem, public_key_from_text, public_key_to_pem,
    public_key_to_text, read_passphrase,
};
pub use merkle::{MerklePath, MerkleTree, merkle_root};
pub use signer::Signer;
pub use sparse::SparsePath;
pub use verify::{Attested, Malformed, Verified, verify_all, verify_both, verify_one};
