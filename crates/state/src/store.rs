//! The types that `Machine` and the state store pass to each other.

use crate::tree::Tree;
use quorate_types::{BlockCertificate, Digest, Header, Seq};

/// The state after a block. Every node of `tree` has been written to the page log.
#[derive(Clone, Debug)]
pub struct StoredState {
    /// The height of the last block applied to the state.
    pub height: Seq,
    /// The hash of the header of block `height`.
    pub header_hash: Digest,
    /// The keys and values.
    pub tree: Tree,
}

/// The proof that a state is correct: the header and the certificate of the block that produced the
/// state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateProof {
    /// The header, which has the state root.
    pub header: Header,
    /// The certificate of the block.
    pub certificate: BlockCertificate,
}
