//! The frames with which replicas ask each other for READ-MARKs. They share the stream of votes
//! with the protocol's messages, and begin with a tag that no message has.

use quorate_proof::Nonce;
use quorate_types::{Seq, Signature};

const ASK_TAG: &[u8; 4] = b"MRK?";
const MARK_TAG: &[u8; 4] = b"MRK!";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Frame {
    Ask(Nonce),
    /// The sender's last executed block, and its signature. The link names the member, and the
    /// signature holds only in the sender's epoch.
    Mark(Nonce, Seq, Signature),
}

impl Frame {
    pub(super) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Ask(nonce) => [&ASK_TAG[..], nonce].concat(),
            Self::Mark(nonce, executed, signature) => {
                [&MARK_TAG[..], nonce, &executed.get().to_be_bytes(), &signature.0].concat()
            }
        }
    }

    /// `None` if `bytes` are not such a frame.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (tag, rest) = bytes.split_first_chunk()?;
        let (nonce, rest) = rest.split_first_chunk()?;
        match tag {
            ASK_TAG if rest.is_empty() => Some(Self::Ask(*nonce)),
            MARK_TAG => {
                let (executed, signature) = rest.split_first_chunk()?;
                let executed = Seq::new(u64::from_be_bytes(*executed));
                Some(Self::Mark(*nonce, executed, Signature(signature.try_into().ok()?)))
            }
            _ => None,
        }
    }
}

/// A frame has one encoding.
#[cfg(feature = "fuzzing")]
pub(crate) fn fuzz(bytes: &[u8]) {
    assert!(Frame::decode(bytes).is_none_or(|frame| frame.encode() == bytes));
}
