//! The trait for applications, which execute the payloads of transactions.

use crate::namespace::Namespace;
use quorate_types::{FailReason, LedgerTime, PublicKey, Seq, TransactionId};

/// What the ledger tells an application about the transaction to execute: its position in the
/// ledger, its sender and the maximum size of its output. The result of a transaction may depend
/// only on this context, the payload and the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionContext {
    /// The height of the transaction's block.
    pub height: Seq,
    /// The transaction's zero-based index in the block.
    pub index: u32,
    /// The block's time, which is the only clock that execution may use (N11).
    pub time: LedgerTime,
    /// The key that signed the transaction.
    pub sender: PublicKey,
    /// The transaction's id.
    pub id: TransactionId,
    /// The maximum size of the transaction's output, in bytes. A transaction with a longer output
    /// fails.
    pub output_limit: usize,
}

/// The result of executing a payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Execution {
    /// The transaction takes effect.
    Committed {
        /// The application's output.
        output: Vec<u8>,
    },
    /// The transaction fails. The ledger discards the writes of the transaction.
    Failed {
        /// Why the transaction fails.
        reason: FailReason,
        /// The zero-based index of the operation that failed.
        operation: u32,
        /// The application's output.
        output: Vec<u8>,
    },
}

impl Execution {
    /// Creates the result of a transaction that takes effect and returns `output`.
    pub fn committed(output: impl Into<Vec<u8>>) -> Self {
        Self::Committed { output: output.into() }
    }

    /// Creates the result of a transaction that the application refuses. `why` becomes the
    /// transaction's output, and appears in the client's receipt.
    pub fn failed(why: impl Into<Vec<u8>>) -> Self {
        Self::failure(FailReason::Application, why)
    }

    /// A failure that concerns no single operation.
    pub(crate) fn failure(reason: FailReason, output: impl Into<Vec<u8>>) -> Self {
        Self::Failed { reason, operation: 0, output: output.into() }
    }

    /// Enforces the output limit on this result. If the output exceeds `limit` bytes, a success
    /// becomes a failure, and a failure loses its output.
    pub(crate) fn within(self, limit: usize) -> Self {
        match self {
            Self::Committed { output } if output.len() > limit => {
                Self::Failed { reason: FailReason::LimitExceeded, operation: 0, output: Vec::new() }
            }
            Self::Failed { reason, operation, output } if output.len() > limit => {
                Self::Failed { reason, operation, output: Vec::new() }
            }
            fits => fits,
        }
    }
}

/// A deterministic state machine.
///
/// Every replica executes every payload, and the states of all replicas must be equal byte for
/// byte. So an implementation must
/// - depend only on the arguments of its methods: no clock, no random numbers, no environment
///   variables, no fields that change during execution;
/// - iterate in an order that the state defines (no hash maps with a random seed), and use no
///   floating point;
/// - handle every payload. For a malformed payload it returns [`Execution::Failed`]. The payload's
///   length must bound the running time. If the application panics, the transaction fails, with the
///   same result on every replica. An endless loop, a stack overflow or a lack of memory stops
///   every replica;
/// - change its behaviour only in a new version of its rules: see [`Application::newest_rules`].
pub trait Application: Send + Sync {
    /// The name of the application in the genesis and in transactions: 1 to
    /// [`quorate_types::limits::MAX_APP_BYTES`] bytes.
    fn name(&self) -> &str;

    /// Executes one payload. The writes to `state` take effect only if this method returns
    /// [`Execution::Committed`].
    fn execute(&self, context: &TransactionContext, payload: &[u8], state: &mut Namespace<'_>) -> Execution;

    /// The newest version of the application's rules that this program knows. Versions start at 1.
    ///
    /// Each change of the application's behaviour needs a new version. The ledger follows version 1
    /// until its operators raise the version (`quorate rules raise`). During execution,
    /// [`Namespace::rules_version`] tells which version the block follows. The behaviour under
    /// older versions must never change, since replicas execute old blocks again.
    fn newest_rules(&self) -> u32 {
        1
    }

    /// Lets the application ask for a block at a future ledger time, even if no client sends a
    /// transaction by then (K6). Returns the earliest time at which the application needs such a
    /// block. `_time` is the last block's time, and `_state` is the state after that block. The
    /// result must be later than `_time`. Returning `_time` or an earlier time makes the ledger
    /// produce empty blocks continuously.
    fn obligation(&self, _time: LedgerTime, _state: &Namespace<'_>) -> Option<LedgerTime> {
        None
    }
}
