//! The outcome of a transaction (C3).

use quorate_proof::{Expiry, Receipt, VerifiedReceipt};
use quorate_types::contracts::BUSY_OUTPUT;
use quorate_types::{
    ErrorCode, FailReason, LedgerTime, OperationOutput, Refusal, Transaction, TransactionId,
    TransactionResult, governance, operation,
};

/// The outcome of an executed transaction, and the receipt that proves it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProvenOutcome {
    /// The receipt, which anyone who has the genesis can check.
    pub receipt: Receipt,
    /// The contents of the receipt, checked against the genesis.
    pub verified: VerifiedReceipt,
    /// The transaction, if gateways have kept it out of the ledger because its sender lacks a right (A20). The
    /// client has then used up its number with an empty transaction. `receipt` belongs to that one, and so proves
    /// only that this one never executes. `verified` has this one's id, and the failure on which gateways agree.
    pub withheld: Option<Box<Transaction>>,
}

impl ProvenOutcome {
    /// The outcome that `receipt` shows. `verified` must be the result of checking it.
    pub fn new(receipt: Receipt, verified: VerifiedReceipt) -> Self {
        Self { receipt, verified, withheld: None }
    }

    /// The transaction that has this outcome.
    pub fn transaction(&self) -> &Transaction {
        self.withheld.as_deref().unwrap_or(&self.receipt.transaction.transaction)
    }

    /// The application's answer, in the application's own encoding.
    pub fn output(&self) -> &[u8] {
        match &self.verified.result {
            TransactionResult::Committed { output } | TransactionResult::Failed { output, .. } => output,
            TransactionResult::Void { .. } => &[],
        }
    }

    /// The outputs of the operations; `None` if the transaction was not for the application `kv`.
    pub fn outputs_of_kv(&self) -> Option<Vec<OperationOutput>> {
        let of_kv = self.transaction().app == operation::APP;
        of_kv.then(|| OperationOutput::list_from_bytes(self.output()).unwrap_or_default())
    }

    /// The outputs of the operations; empty if the transaction was not for the application `kv`.
    pub fn outputs(&self) -> Vec<OperationOutput> {
        self.outputs_of_kv().unwrap_or_default()
    }

    /// Why the ledger refused a change that operators or a client asked for. Returns `None` if the transaction
    /// requested no such change, or failed for another reason.
    ///
    /// A *committed* approval can have a [`Refusal::Contract`]: it has found that the module is bad, and
    /// ended the proposal.
    pub fn refusal(&self) -> Option<Refusal> {
        let is_change = self.transaction().app == governance::APP;
        let [code] = self.output() else { return None };
        Refusal::from_code(*code).filter(|refusal| match self.failure() {
            Some((reason, _)) => is_change && reason == FailReason::Application,
            None => is_change && matches!(refusal, Refusal::Contract(_)),
        })
    }

    /// Whether this call of a contract has failed only because a reserve of fuel was in debt.
    pub fn is_busy(&self) -> bool {
        self.failure() == Some((FailReason::LimitExceeded, 0)) && self.output() == BUSY_OUTPUT
    }

    /// Why the transaction failed, and the zero-based index of the operation that failed; `None` if
    /// the transaction committed.
    pub fn failure(&self) -> Option<(FailReason, u32)> {
        match &self.verified.result {
            TransactionResult::Failed { reason, operation, .. } => Some((*reason, *operation)),
            _ => None,
        }
    }
}

/// The outcome of a transaction (C3). All variants except `Refused` and `Unknown` are final and
/// proven.
///
/// The methods that submit a transaction return `Ok(outcome)` even if the transaction did not
/// commit. To treat every outcome except `Committed` as an error, call [`Outcome::committed`].
#[must_use = "the transaction may have failed; `.committed()?` turns a failure into an error"]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// Every operation took effect.
    Committed(Box<ProvenOutcome>),
    /// No operation took effect. The transaction has still used up its sequence number in the
    /// session. If its sender lacks a right, it is usually [withheld](ProvenOutcome::withheld), and in no block.
    Failed(Box<ProvenOutcome>),
    /// Another transaction with the same sender, session and number was executed, so the submitted
    /// one can never be executed. The receipt is that of the other transaction.
    Superseded(Box<ProvenOutcome>),
    /// The transaction was not executed before it expired, and never will be.
    Expired(Box<Expiry>),
    /// The transaction can never be executed. The client verified the reason locally, without
    /// trusting a gateway.
    Rejected {
        /// The transaction.
        id: TransactionId,
        /// The reason.
        code: ErrorCode,
    },
    /// Gateways refused to accept the transaction. The client normally reports this outcome once
    /// all its gateways have refused, or once `f + 1` gateways have given the same reason. The
    /// exception is [`crate::Client::outcome`], which can report it after a single refusal.
    ///
    /// A refusal is only a hint, not a proof: the transaction may still be executed later. If
    /// `f + 1` gateways refuse, at least one of them is correct. If `gateways` lists at most `f`
    /// gateways, they may all be faulty.
    ///
    /// The code [`ErrorCode::Busy`] means that the sender has exhausted its budget, and
    /// [`ErrorCode::LimitExceeded`] that its budget is zero. If gateways are
    /// busy for another reason, the client keeps trying. A missing right gives this outcome only if the client
    /// could not use up the transaction's number, for example because it has another key.
    Refused {
        /// The transaction.
        id: TransactionId,
        /// The reason that the gateways gave. If the reasons differ, this field holds the last one.
        code: ErrorCode,
        /// The gateways that gave `code` as the reason. An empty list means that the client never
        /// sent the transaction, because its sequence number is outside the range that the ledger
        /// accepts.
        gateways: Vec<String>,
    },
    /// The caller's deadline passed. The transaction may still commit until its `valid_until`.
    /// Submitting the same bytes again is safe.
    Unknown {
        /// The transaction.
        id: TransactionId,
        /// The last problem that the client encountered.
        why: String,
    },
}

impl Outcome {
    /// Whether the outcome is unknown, and a gateway has named `code` as a possible cause:
    /// [`ErrorCode::Pruned`] if it has removed old blocks, [`ErrorCode::NotReady`] if it has yet to fetch some,
    /// or [`ErrorCode::Busy`] if it has turned the client away.
    pub fn is_unknown_for(&self, code: ErrorCode) -> bool {
        matches!(self, Self::Unknown { why, .. } if why.contains(code.code()))
    }

    /// The outcome of an executed transaction: committed or failed, as its receipt says.
    pub(crate) fn executed(proven: ProvenOutcome) -> Self {
        let committed = matches!(proven.verified.result, TransactionResult::Committed { .. });
        if committed { Self::Committed(Box::new(proven)) } else { Self::Failed(Box::new(proven)) }
    }

    /// Returns the proof of this outcome in the file format that `quorate receipt verify` reads.
    /// Returns `None` if the outcome has neither a receipt nor a proof of expiry, or if the transaction was
    /// [withheld](ProvenOutcome::withheld).
    pub fn to_file(&self) -> Option<String> {
        self.to_file_from(0)
    }

    /// Like [`Outcome::to_file`], but returns a short file, as [`Receipt::to_json_from`] does.
    pub fn to_file_from(&self, from_epoch: u64) -> Option<String> {
        match self {
            Self::Expired(expiry) => Some(expiry.to_json_from(from_epoch)),
            Self::Failed(proven) if proven.withheld.is_some() => None,
            _ => self.done().map(|proven| proven.receipt.to_json_from(from_epoch)),
        }
    }

    /// The error code that explains this outcome; `None` for a committed transaction.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Committed(_) => None,
            Self::Failed(proven) => {
                let reason = proven.failure().map_or(FailReason::Malformed, |(reason, _)| reason);
                Some(reason.into())
            }
            Self::Superseded(_) => Some(ErrorCode::Superseded),
            Self::Expired(_) => Some(ErrorCode::Expired),
            Self::Rejected { code, .. } | Self::Refused { code, .. } => Some(*code),
            Self::Unknown { .. } => Some(ErrorCode::Unknown),
        }
    }

    /// Whether this outcome is proven and can never change.
    pub fn is_final(&self) -> bool {
        !matches!(self, Self::Refused { .. } | Self::Unknown { .. })
    }

    /// The outcome to report when the client decides not to send a transaction, because its
    /// sequence number is outside the range that the ledger accepts.
    pub(crate) fn unsent(id: TransactionId) -> Self {
        Self::Refused { id, code: ErrorCode::NumberOutsideWindow, gateways: Vec::new() }
    }

    /// Whether the client never sent the transaction, because its sequence number is outside the
    /// range that the ledger accepts. An unsent transaction can never be executed.
    pub(crate) fn is_unsent(&self) -> bool {
        matches!(self, Self::Refused { code: ErrorCode::NumberOutsideWindow, gateways, .. } if gateways.is_empty())
    }

    /// The time of the block that proves this outcome; `None` if no block does.
    pub(crate) fn ledger_time(&self) -> Option<LedgerTime> {
        match self {
            Self::Expired(expiry) => Some(expiry.state.header.time),
            _ => self.done().map(|proven| proven.verified.time),
        }
    }

    /// The verified receipt, if there is one.
    pub fn done(&self) -> Option<&ProvenOutcome> {
        match self {
            Self::Committed(proven) | Self::Failed(proven) | Self::Superseded(proven) => Some(proven),
            _ => None,
        }
    }
}
