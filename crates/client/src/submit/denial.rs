//! Recognises the outcomes that roles and budgets cause (A13, A15, A16).

use super::outcome::{Outcome, ProvenOutcome};
use crate::checks::check_operation;
use quorate_api::v1;
use quorate_types::roles::{NO_CALL_OUTPUT, OVER_BUDGET_OUTPUT};
use quorate_types::{
    ErrorCode, FailReason, Operation, OperationOutput, Refusal, Transaction, TransactionId,
    TransactionResult, coord, governance, operation, rules,
};
use std::fmt;

/// Why the sender's roles or budget have stopped a transaction.
///
/// ```no_run
/// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
/// use quorate_client::Denial;
/// match client.kv().put("acme/price", "17").await?.denial() {
///     Some(Denial::MissingRight { need, .. }) => println!("ask an operator for the right to {need}"),
///     Some(other) => println!("{other}"),
///     None => {}
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Denial {
    /// The sender's roles do not allow an operation of `kv`. No operation has run.
    MissingRight {
        /// The zero-based index of the first such operation.
        operation: u32,
        /// The missing right, such as `write the key "acme/price"`. It is safe to print.
        need: String,
    },
    /// The sender's roles lack the right to call the application.
    MayNotCall {
        /// The application's name.
        app: String,
    },
    /// The sender has exhausted its budget. The sum drains by one budget per day.
    OverBudget,
    /// The sender's budget is zero, so no wait helps.
    NoBudget,
    /// Either the sender has exhausted its budget, or the first operation has exceeded a limit. The
    /// ledger records both alike, and a `get` or `expire` of a large value can exceed a limit.
    /// [`crate::Access::client_rights`] shows the budget.
    OverBudgetOrLimit,
}

impl Denial {
    /// What to do about the denial.
    pub fn fix(&self) -> &'static str {
        match self {
            Self::MissingRight { .. } | Self::MayNotCall { .. } => {
                "ask an operator for the right; to see a client's rights: quorate client show"
            }
            Self::OverBudget => {
                "wait, or ask an operator for a larger budget; to see its use: quorate client show"
            }
            Self::NoBudget => "ask an operator for a budget: quorate role budget ROLE SIZE",
            Self::OverBudgetOrLimit => {
                "to see the budget's use: quorate client show; the limits are in docs/reference/limits.md"
            }
        }
    }

    /// Interprets the failure of `transaction`, for which the ledger has recorded `reason`, the index
    /// of an operation, and `output`. `None` if neither roles nor budgets explain it.
    pub fn of(transaction: &Transaction, reason: FailReason, index: u32, output: &[u8]) -> Option<Self> {
        let app = transaction.app.as_str();
        if app != operation::APP {
            return match (reason, index, output) {
                (FailReason::Application, 0, NO_CALL_OUTPUT) if app != governance::APP => {
                    Some(Self::MayNotCall { app: app.to_owned() })
                }
                (FailReason::LimitExceeded, 0, OVER_BUDGET_OUTPUT) => Some(Self::OverBudget),
                _ => None,
            };
        }
        if output != OperationOutput::list_to_bytes(&[]) {
            return None;
        }
        let operations = transaction.operations().unwrap_or_default().0;
        match (reason, index, operations.get(usize::try_from(index).ok()?)) {
            (FailReason::Application, _, Some(denied)) => {
                Some(Self::MissingRight { operation: index, need: denied.need().to_string() })
            }
            (FailReason::LimitExceeded, 0, Some(first)) => match first {
                _ if check_operation(first, rules::newest()).is_err() => None,
                Operation::Get { .. } | Operation::Expire { .. } => Some(Self::OverBudgetOrLimit),
                _ if check_operation(first, rules::first()).is_err() => Some(Self::OverBudgetOrLimit),
                _ => Some(Self::OverBudget),
            },
            (FailReason::LimitExceeded, 0, None) => Some(Self::OverBudget),
            _ => None,
        }
    }
}

/// The failure that `refused` names for the transaction `id` to `app`, if it is one that a gateway may decide (A20).
/// No block proves it, so its output may say nothing else.
pub(super) fn forbidden_result(
    refused: &v1::Refused,
    (id, app): (TransactionId, &str),
    code: ErrorCode,
) -> Option<TransactionResult> {
    let (named, result) = TransactionResult::from_leaf_bytes(&refused.result).ok()?;
    let TransactionResult::Failed { reason, output, .. } = &result else { return None };
    let is_of_gateways = match (reason, app) {
        (FailReason::Malformed, _) if output.is_empty() => true,
        (FailReason::Malformed | FailReason::Application, operation::APP) => {
            *output == OperationOutput::list_to_bytes(&[])
        }
        (FailReason::Application, governance::APP) => *output == [Refusal::NotAnOperator.code()],
        (FailReason::Application, _) => {
            output == NO_CALL_OUTPUT || (app == coord::APP && runs_nothing(output))
        }
        _ => false,
    };
    (named == id && is_of_gateways && ErrorCode::from(*reason) == code).then_some(result)
}

fn runs_nothing(output: &[u8]) -> bool {
    let has_not_run =
        |outcome: &coord::Outcome| matches!(outcome.code, coord::Code::Denied | coord::Code::Short);
    coord::Output::from_bytes(output).is_ok_and(|output| output.outcomes.iter().all(has_not_run))
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MissingRight { operation, need } => {
                write!(f, "the sender's roles lack the right to {need}, which operation {operation} needs")
            }
            Self::MayNotCall { app } => {
                write!(f, "the sender's roles lack the right to call the application {app:?}")
            }
            Self::OverBudget => f.write_str("the sender has exhausted its budget"),
            Self::NoBudget => f.write_str("the sender may not write, because its budget is zero"),
            Self::OverBudgetOrLimit => {
                f.write_str("either the sender has exhausted its budget, or operation 0 exceeds a limit")
            }
        }
    }
}

impl ProvenOutcome {
    /// Why the sender's roles or budget have failed the transaction. `None` if it committed, or failed
    /// for another reason.
    pub fn denial(&self) -> Option<Denial> {
        let (reason, index) = self.failure()?;
        Denial::of(self.transaction(), reason, index, self.output())
    }
}

impl Outcome {
    /// Why the sender's roles or budget have stopped the transaction, if they have. A failure is
    /// final. A refusal for an exhausted budget, whose code is [`ErrorCode::Busy`], is not.
    pub fn denial(&self) -> Option<Denial> {
        match self {
            Self::Failed(proven) => proven.denial(),
            // The client reports no other `Busy` as a refusal.
            Self::Refused { code: ErrorCode::Busy, .. } => Some(Denial::OverBudget),
            Self::Refused { code: ErrorCode::LimitExceeded, .. } => Some(Denial::NoBudget),
            _ => None,
        }
    }
}
