//! What the machine and the state store exchange.

use crate::tree::Tree;
use quorate_types::{BlockCertificate, Digest, Header, Seq};

/// The state after a block. All nodes of its tree are in the log of pages.
#[derive(Clone, Debug)]
pub struct StoredState {
    /// The height of the last block applied to the state.
    pub height: Seq,
    /// The hash of the header of block `height`.
    pub header_hash: Digest,
    /// The keys and values.
    pub tree: Tree,
}

/// The proof of a state: the header and the certificate of the last block applied to the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateProof {
    /// The header, which has the state root.
    pub header: Header,
    /// The certificate of the block.
    pub certificate: BlockCertificate,
}
