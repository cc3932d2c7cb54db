//! The results of the transactions in a block. Each result is a leaf of the result tree (C1, M7).

use crate::bytes::TransactionId;
use crate::error_code::ErrorCode;
use crate::layout::{LayoutError, Reader, Writer};
use bincode::{Decode, Encode};

/// Why a transaction failed. The failure is final: the transaction's number in its session is now
/// used, so the ledger never executes the transaction again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub enum FailReason {
    /// The payload cannot be decoded, or the transaction names an application that the ledger does
    /// not run.
    Malformed,
    /// A compare-and-set found a value other than the expected one.
    CasMismatch,
    /// A put-if-absent found that the key already has a value.
    KeyExists,
    /// A key, name or output is too long, or a duration is too short or too long.
    LimitExceeded,
    /// The application refused the transaction. The application gives its reason in the
    /// transaction's output.
    Application,
    /// Someone else holds the requested lease.
    LeaseHeld,
    /// The lease that the transaction needs has ended or has another holder.
    LeaseLost,
}

/// Why a transaction is void in the block that includes it (C1). A void transaction changes
/// nothing, and a later block may include it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub enum VoidReason {
    /// The sender is not registered.
    Unregistered,
    /// The block's time is after `valid_until`.
    Expired,
    /// The transaction expires too far in the future: its `valid_until` exceeds the block's time by
    /// more than the parameter `max-validity` (V in the protocol).
    ValidTooLong,
    /// The transaction's number has already been used: it is below the session's window. That
    /// window is the range of numbers that the ledger accepts, starting at the lowest unused one.
    NumberBelowWindow,
    /// The transaction's number is too far above the lowest unused number of its session.
    NumberAboveWindow,
    /// The transaction's number is in the range that its session accepts, but has already been
    /// used.
    NumberUsed,
    /// The transaction would open a new session, but its sender already has the maximum number of
    /// sessions.
    TooManySessions,
}

/// The result that one block records for a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub enum TransactionResult {
    /// The transaction took effect.
    Committed {
        /// The application's output. The output of `kv` is a list of
        /// [`crate::operation::OperationOutput`]s.
        output: Vec<u8>,
    },
    /// The transaction failed. Its only effect is that its number in the session is now used.
    Failed {
        /// Why it failed.
        reason: FailReason,
        /// The zero-based index of the operation that failed.
        operation: u32,
        /// The application's output.
        output: Vec<u8>,
    },
    /// The block includes the transaction but does not execute it.
    Void {
        /// Why the transaction is void in the block.
        reason: VoidReason,
    },
}

macro_rules! byte_code {
    ($name:ident { $($variant:ident = $code:literal),* $(,)? }) => {
        impl $name {
            /// The byte that encodes this reason.
            pub const fn code(self) -> u8 {
                match self { $(Self::$variant => $code),* }
            }

            /// The reason that `code` encodes, if any.
            pub const fn from_code(code: u8) -> Option<Self> {
                match code { $($code => Some(Self::$variant),)* _ => None }
            }
        }
    };
}
byte_code!(FailReason { Malformed = 1, CasMismatch = 2, KeyExists = 3, LimitExceeded = 4, Application = 5, LeaseHeld = 6, LeaseLost = 7 });
byte_code!(VoidReason {
    Unregistered = 1,
    Expired = 2,
    ValidTooLong = 3,
    NumberBelowWindow = 4,
    NumberAboveWindow = 5,
    NumberUsed = 6,
    TooManySessions = 7,
});

/// The error code that users see for a failed transaction.
impl From<FailReason> for ErrorCode {
    fn from(reason: FailReason) -> Self {
        match reason {
            FailReason::Malformed => Self::MalformedOperations,
            FailReason::CasMismatch => Self::CasMismatch,
            FailReason::KeyExists => Self::KeyExists,
            FailReason::LimitExceeded => Self::LimitExceeded,
            FailReason::Application => Self::ApplicationFailed,
            FailReason::LeaseHeld => Self::LeaseHeld,
            FailReason::LeaseLost => Self::LeaseLost,
        }
    }
}

/// The error code that users see for a void transaction.
impl From<VoidReason> for ErrorCode {
    fn from(reason: VoidReason) -> Self {
        match reason {
            VoidReason::Unregistered => Self::Unregistered,
            VoidReason::Expired => Self::Expired,
            VoidReason::ValidTooLong => Self::ValidTooLong,
            VoidReason::NumberBelowWindow | VoidReason::NumberUsed => Self::NumberUsed,
            VoidReason::NumberAboveWindow => Self::NumberOutsideWindow,
            VoidReason::TooManySessions => Self::TooManySessions,
        }
    }
}

impl TransactionResult {
    /// Encodes this result as a leaf of the result tree: the transaction's id, one byte for the
    /// variant, and then the variant's fields (docs/reference/formats.md).
    pub fn leaf_bytes(&self, id: &TransactionId) -> Vec<u8> {
        let mut writer = Writer::untagged();
        writer.fixed(&id.0);
        match self {
            Self::Committed { output } => writer.u8(0).long(output),
            Self::Failed { reason, operation, output } => {
                writer.u8(1).u8(reason.code()).u32(*operation).long(output)
            }
            Self::Void { reason } => writer.u8(2).u8(reason.code()),
        };
        writer.finish()
    }

    /// Decodes a leaf of the result tree.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_leaf_bytes(bytes: &[u8]) -> Result<(TransactionId, Self), LayoutError> {
        let mut reader = Reader::new(bytes);
        let id = TransactionId(reader.array()?);
        let result = match reader.u8()? {
            0 => Self::Committed { output: reader.long()?.to_vec() },
            1 => Self::Failed {
                reason: FailReason::from_code(reader.u8()?).ok_or(LayoutError::Invalid("failure reason"))?,
                operation: reader.u32()?,
                output: reader.long()?.to_vec(),
            },
            2 => Self::Void {
                reason: VoidReason::from_code(reader.u8()?).ok_or(LayoutError::Invalid("void reason"))?,
            },
            _ => return Err(LayoutError::Invalid("result kind")),
        };
        reader.end()?;
        Ok((id, result))
    }

    /// Whether this is the transaction's final outcome: committed or failed, but not void (C1).
    pub fn is_outcome(&self) -> bool {
        !matches!(self, Self::Void { .. })
    }
}
