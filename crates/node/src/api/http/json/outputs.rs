//! What a transaction returned, in the form in which `quorate -o json` prints it.

use super::leases::Lease;
use quorate_api::json::{Bytes, fail_text, revision};
use quorate_types::{
    ErrorCode, FailReason, OperationOutput, Operations, Refusal, TransactionResult, governance, operation,
};
use serde::Serialize;
use utoipa::ToSchema;

/// What one operation returned. `get` returns `value` and `revision`, or only a null `value` if the
/// key is not set. `append` returns `appended`. `acquire` and `holds` return `lease`, which is null
/// if nobody holds it. The others return `done`, where `existed` says whether the key was set
/// before, or whether the holder had the lease.
// Not an enum: generated clients cannot tell the objects of a `oneOf` apart.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct Output {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    done: Option<Done>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Bytes>)]
    value: Option<Option<Bytes>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    revision: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    appended: Option<Index>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Lease>)]
    lease: Option<Option<Lease>>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Done {
    existed: bool,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Index {
    index: u64,
}

impl From<OperationOutput> for Output {
    fn from(output: OperationOutput) -> Self {
        match output {
            OperationOutput::Done { existed } => Self { done: Some(Done { existed }), ..Self::default() },
            OperationOutput::Value(found) => Self {
                revision: found.as_ref().map(|found| revision(found.height, found.index)),
                value: Some(found.map(|found| found.value.into())),
                ..Self::default()
            },
            OperationOutput::Appended { index } => {
                Self { appended: Some(Index { index }), ..Self::default() }
            }
            OperationOutput::Lease(lease) => Self { lease: Some(lease.map(Lease::from)), ..Self::default() },
        }
    }
}

/// The decoded result of a transaction.
#[derive(Default)]
pub(super) struct Decoded {
    /// One of: committed, failed, void.
    pub(super) word: &'static str,
    pub(super) code: Option<ErrorCode>,
    pub(super) why: Option<String>,
    pub(super) outputs: Vec<Output>,
    pub(super) output: Option<Bytes>,
    pub(super) reason: Option<&'static str>,
    pub(super) operation: Option<u32>,
}

impl Decoded {
    /// Decodes the `result` of a transaction that has sent `payload` to the application `app`.
    pub(super) fn of(app: &str, payload: &[u8], result: &TransactionResult) -> Self {
        let (decoded, output) = match result {
            TransactionResult::Void { reason } => return Self::because("void", (*reason).into(), None),
            TransactionResult::Committed { output } => {
                (Self { word: "committed", ..Self::default() }, output)
            }
            TransactionResult::Failed { reason, operation, output } => {
                let told = match reason {
                    FailReason::Application => {
                        lacked_right(app, payload, *operation, output).or_else(|| refusal(app, output))
                    }
                    FailReason::LimitExceeded => exceeded_limit(app, output),
                    _ => None,
                };
                let failed = Self::because("failed", (*reason).into(), told);
                (Self { reason: Some(fail_text(*reason)), operation: Some(*operation), ..failed }, output)
            }
        };
        // The bytes of another application are no list of outputs, even if they decode as one.
        if app != operation::APP {
            return Self { output: Some(output.clone().into()), ..decoded };
        }
        let outputs = OperationOutput::list_from_bytes(output).unwrap_or_default();
        Self { outputs: outputs.into_iter().map(Output::from).collect(), ..decoded }
    }

    /// A result without outputs. `told` takes the place of the code's standard explanation.
    pub(super) fn because(word: &'static str, code: ErrorCode, told: Option<String>) -> Self {
        let text = code.text();
        let why = format!("{}: {}", text.what, told.as_deref().unwrap_or(text.why));
        Self { word, code: Some(code), why: Some(why), ..Self::default() }
    }
}

/// Why the application `app` has refused a transaction, if its `output` says so.
fn refusal(app: &str, output: &[u8]) -> Option<String> {
    let code = *output.first()?;
    let known = Refusal::from_code(code).map(|known| known.to_string());
    Some(
        known
            .filter(|_| app == governance::APP)
            .unwrap_or_else(|| String::from_utf8_lossy(output).into_owned()),
    )
}

/// A13: `kv` refuses an operation only for a missing right, and then returns the empty list.
fn lacked_right(app: &str, payload: &[u8], index: u32, output: &[u8]) -> Option<String> {
    if app != operation::APP || output != OperationOutput::list_to_bytes(&[]) {
        return None;
    }
    let Operations(operations) = Operations::from_payload(payload).ok()?;
    Some(format!("the sender's roles lack the right to {}", operations.get(index as usize)?.need()))
}

/// A15: in `kv`, an exhausted budget has the same result as a first operation that exceeds a limit.
/// The standard explanation names both causes. For other applications, the output names the limit.
fn exceeded_limit(app: &str, output: &[u8]) -> Option<String> {
    (app != operation::APP && !output.is_empty()).then(|| String::from_utf8_lossy(output).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::roles::OVER_BUDGET_OUTPUT;

    #[test]
    fn another_application_returns_its_bytes() {
        let list = OperationOutput::list_to_bytes(&[OperationOutput::Appended { index: 255 }]);
        let result = TransactionResult::Committed { output: list.clone() };
        let decoded = Decoded::of("tokens", &[], &result);
        assert!(decoded.outputs.is_empty());
        assert_eq!(decoded.output, Some(Bytes::Hex { hex: hex::encode(list) }));
        let decoded = Decoded::of(operation::APP, &[], &result);
        assert_eq!((decoded.outputs.len(), decoded.output), (1, None));
    }

    #[test]
    fn a_refusal_is_explained_in_words() {
        let refused = |app, output: &[u8]| {
            let (reason, output) = (FailReason::Application, output.to_vec());
            Decoded::of(app, &[], &TransactionResult::Failed { reason, operation: 0, output })
        };
        let tokens = refused("tokens", b"too few tokens");
        assert!(tokens.why.unwrap().ends_with(": too few tokens"));
        assert_eq!(tokens.output, Some(Bytes::Text("too few tokens".to_owned())));
        let why = refused(governance::APP, &[Refusal::NotAnOperator.code()]).why.unwrap();
        assert!(why.ends_with(": the sender is not an operator"), "{why}");
        let why =
            refused(governance::APP, &[quorate_types::roles::RoleRefusal::RoleNotHeld.code()]).why.unwrap();
        assert!(why.ends_with(": the client does not have this role"), "{why}");
    }

    #[test]
    fn an_exhausted_budget_is_named() {
        let why = |app, output: &[u8]| {
            let (reason, output) = (FailReason::LimitExceeded, output.to_vec());
            Decoded::of(app, &[], &TransactionResult::Failed { reason, operation: 0, output }).why.unwrap()
        };
        assert!(why("tokens", OVER_BUDGET_OUTPUT).ends_with(": the sender has exhausted its budget"));
        assert!(why(operation::APP, &[0; 4]).ends_with(", or the sender has exhausted its budget"));
    }
}
