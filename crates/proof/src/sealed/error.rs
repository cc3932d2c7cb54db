//! Why a value cannot be sealed or opened. No error holds a byte of the value.

use super::{MAX_READERS, MAX_VALUE_BYTES};
use quorate_types::ErrorCode;

/// Why a value cannot be sealed or opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SealError {
    /// It is a plain value.
    #[error("the value is not sealed")]
    NotSealed,
    /// It does not have the layout of a sealed value.
    #[error("the sealed value is malformed")]
    Malformed,
    /// The author's signature is invalid.
    #[error("the value was sealed for another name or ledger, or it was altered")]
    Signature,
    /// The value is detached, and no box was given.
    #[error("the value is detached, and its box is missing")]
    NoBox,
    /// The box is not the one that the author has signed.
    #[error("the box does not belong to this value")]
    OtherBox,
    /// No wrap opens with the given keys.
    #[error("the value is not sealed for any of these reader keys")]
    NotAReader,
    /// The contents differ from what the author has committed to.
    #[error("the contents do not match the author's commitment")]
    Contents,
    /// The author's key was removed, frozen, expired or not registered when the value was written.
    #[error("its author's key could not send when the value was written")]
    Revoked,
    /// The author's key has been unable to send, and what would date the write is missing or out of reach.
    #[error(
        "its author's key has been unable to send, and nothing proves that it could when the value was written"
    )]
    Undated,
    /// There are this many readers, which is too few or too many.
    #[error("a value needs 1 to {MAX_READERS} readers, but this one has {0}")]
    Readers(usize),
    /// The value is too long.
    #[error("a sealed value has at most {MAX_VALUE_BYTES} bytes")]
    LongValue,
    /// No key or topic has such a long name.
    #[error("the name is too long")]
    LongName,
    /// A public reader key is malformed, or would not keep a value secret.
    #[error("the reader key is malformed or weak")]
    WeakReader,
}

impl SealError {
    /// The error code that explains this error.
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::NotAReader | Self::WeakReader => ErrorCode::BadKey,
            _ => ErrorCode::BadInput,
        }
    }
}
