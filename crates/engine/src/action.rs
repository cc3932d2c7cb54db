//! The actions that the host asks its runtime (a real node or the simulator) to perform. Also
//! defines the answers that the host gives to clients.

use crate::recent_blocks::CertifiedOutcome;
use quorate_ledger::{StateProof, TransferRecord};
use quorate_pbft::Effect;
use quorate_types::{ErrorCode, TransactionResult};

/// Something for the node or the simulator to do.
#[derive(Clone, Debug)]
pub enum Action {
    /// Perform this effect in the same way as an effect that the protocol core has produced. The
    /// host uses this action to send its own messages.
    Core(Effect),
    /// Install the state that this replica has fetched from its peers. Wait until all earlier slots
    /// are executed, then durably replace the current state with the fetched one. Read the fetched
    /// state's leaves from the records that earlier `KeepTransfer` actions stored. When done,
    /// report [`crate::Event::Installed`]. The host issues no further `KeepTransfer` until it
    /// receives that event.
    Install(Box<StateProof>),
    /// Store this record of a state transfer before performing any later action. The replica keeps
    /// no other copy of the state that it has fetched, so the process must stop if the write fails.
    KeepTransfer(TransferRecord),
    /// Find a height that includes every write that has been acknowledged by now (X1), and report it as
    /// [`crate::Event::CaughtUp`]. The host does not ask again before that event.
    CatchUp,
    /// Send `answer` to the waiting client that `token` identifies.
    Answer { token: u64, answer: Answer },
}

/// The answer to a waiting client.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The transaction has a final outcome in a certified block.
    Outcome(CertifiedOutcome),
    /// Another transaction with the same sender, session and number has a final outcome (C3).
    Superseded(CertifiedOutcome),
    Refused(Refusal),
}

/// Why a gateway refused a transaction. The gateway may be lying, so a client should believe only
/// reasons that it can verify from the transaction itself (C3).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub code: ErrorCode,
    /// If `code` is `Busy`: how many milliseconds the client should wait before it tries again.
    pub retry_after_ms: u32,
    /// Whether the gateway is `Busy` only because the sender has exhausted its budget (A16).
    pub over_budget: bool,
    /// If the sender lacks a right: the failure that has this `code` (A20).
    pub result: Option<TransactionResult>,
}

impl Refusal {
    /// A refusal that has nothing to do with roles or budgets.
    pub fn new(code: ErrorCode, retry_after_ms: u32) -> Self {
        Self { code, retry_after_ms, over_budget: false, result: None }
    }
}
