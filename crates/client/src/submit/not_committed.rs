//! Human-readable descriptions of outcomes, and the error type for transactions that have not
//! committed.

use super::denial::Denial;
use super::outcome::{Outcome, ProvenOutcome};
use quorate_types::{ErrorCode, FailReason, Operation, TransactionId};
use std::fmt;

/// How many characters of a key, name or answer appear in a message.
const SHOWN_CHARS: usize = 80;

/// The error returned by [`Outcome::committed`] when a transaction did not commit or its outcome is
/// not known yet.
///
/// The text of the error says what happened, why, and what to do. `Debug` prints the same text as
/// `Display`, because Rust uses `Debug` to print an error returned from `main`.
///
/// ```no_run
/// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
/// use quorate_client::ErrorCode;
/// match client.kv().put_if_absent("owner", "alice").await?.committed() {
///     Ok(proven) => println!("alice is the owner, {proven}"),
///     Err(error) if error.code() == ErrorCode::KeyExists => println!("there is an owner already"),
///     Err(error) => return Err(error.into()),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct NotCommitted(Box<Outcome>);

impl NotCommitted {
    pub(crate) fn new(outcome: Outcome) -> Self {
        Self(Box::new(outcome))
    }

    /// Returns the outcome, which is never [`Outcome::Committed`].
    pub fn outcome(&self) -> &Outcome {
        &self.0
    }

    /// Consumes the error, and returns the outcome.
    pub fn into_outcome(self) -> Outcome {
        *self.0
    }

    /// The error code that explains the outcome.
    pub fn code(&self) -> ErrorCode {
        self.0.code().unwrap_or(ErrorCode::NotApplied)
    }

    /// Why the sender's roles or budget have stopped the transaction. See [`Outcome::denial`].
    pub fn denial(&self) -> Option<Denial> {
        self.0.denial()
    }

    /// Whether the transaction can still commit. If so, repeating the change in a new transaction
    /// could apply it twice.
    pub fn may_still_commit(&self) -> bool {
        !self.0.is_final()
    }
}

impl fmt::Display for NotCommitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the transaction {}; ", self.0)?;
        match &*self.0 {
            Outcome::Unknown { id, .. } => {
                write!(f, "it may still commit: ask for its outcome before you repeat it (id {id})")
            }
            Outcome::Expired(_) => f.write_str("it is safe to submit the same operations again"),
            _ if self.code() == ErrorCode::Unregistered => {
                f.write_str("sign with the key of a registered client")
            }
            _ => f.write_str(self.denial().map_or(self.code().text().fix, |denial| denial.fix())),
        }
    }
}

impl fmt::Debug for NotCommitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for NotCommitted {}

impl Outcome {
    /// Returns the proof if the transaction committed, and converts any other outcome into an
    /// error.
    ///
    /// # Errors
    /// If the transaction did not commit, or its outcome is not known yet.
    pub fn committed(self) -> Result<ProvenOutcome, NotCommitted> {
        match self {
            Self::Committed(proven) => Ok(*proven),
            other => Err(NotCommitted::new(other)),
        }
    }

    /// Returns the transaction's id. For [`Outcome::Superseded`], returns the id of the transaction
    /// that was executed instead.
    pub fn id(&self) -> TransactionId {
        match self {
            Self::Committed(proven) | Self::Failed(proven) | Self::Superseded(proven) => proven.verified.id,
            Self::Expired(expiry) => quorate_crypto::transaction_id(&expiry.transaction.transaction),
            Self::Rejected { id, .. } | Self::Refused { id, .. } | Self::Unknown { id, .. } => *id,
        }
    }
}

/// Formats the outcome as a short phrase that completes the sentence "the transaction ...".
impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Committed(proven) | Self::Failed(proven) => fmt::Display::fmt(proven, f),
            Self::Superseded(proven) => write!(
                f,
                "can never be executed: transaction {} in block {} has used its session number ({})",
                proven.verified.id,
                proven.verified.height,
                ErrorCode::Superseded
            ),
            Self::Expired(expiry) => write!(f, "{expiry} ({})", ErrorCode::Expired),
            Self::Rejected { code, .. } => write!(f, "can never be executed: {} ({code})", code.text().what),
            Self::Refused { code, gateways, .. } => {
                match self.denial() {
                    Some(denial) => write!(f, "was refused: {denial} ({code})")?,
                    None => write!(f, "was refused: {} ({code})", code.text().what)?,
                }
                if gateways.is_empty() { Ok(()) } else { write!(f, ", according to {}", gateways.join(", ")) }
            }
            Self::Unknown { why, .. } => {
                write!(f, "has no known outcome yet: {why} ({})", ErrorCode::Unknown)
            }
        }
    }
}

impl ProvenOutcome {
    /// Returns `self` if the transaction committed. If the transaction failed, wraps `self` in an
    /// error.
    ///
    /// # Errors
    /// If the transaction failed.
    pub fn committed(self) -> Result<Self, NotCommitted> {
        Outcome::executed(self).committed()
    }

    /// Returns a readable explanation of why the transaction failed.
    fn reason(&self, reason: FailReason, index: u32, code: ErrorCode) -> String {
        if let Some(refusal) = self.refusal() {
            return refusal.to_string();
        }
        if let Some(denial) = self.denial() {
            return denial.to_string();
        }
        let operations = self.transaction().operations().unwrap_or_default().0;
        let operation = usize::try_from(index).ok().and_then(|index| operations.get(index));
        match (reason, operation) {
            (FailReason::CasMismatch, Some(Operation::Cas { key, .. })) => {
                format!("the key {} has another value than expected", quoted(key))
            }
            (FailReason::KeyExists, Some(Operation::PutIfAbsent { key, .. })) => {
                format!("the key {} already exists", quoted(key))
            }
            (FailReason::LeaseHeld, Some(Operation::Acquire { name, .. })) => {
                format!("another client has the lease {}", quoted(name))
            }
            (FailReason::LeaseLost, Some(Operation::Guard { name, .. })) => {
                format!("the lease {} has ended", quoted(name))
            }
            (FailReason::Application, _) if !self.output().is_empty() => {
                format!("{}: {}", code.text().what, quoted(self.output()))
            }
            _ => code.text().what.to_owned(),
        }
    }
}

/// The outcome in a few words: "committed in block 7".
impl fmt::Display for ProvenOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let height = self.verified.height;
        let Some((reason, index)) = self.failure() else { return write!(f, "committed in block {height}") };
        let code = ErrorCode::from(reason);
        let why = self.reason(reason, index, code);
        match self.withheld {
            Some(_) => write!(f, "failed at the gateways: {why} ({code})"),
            None => write!(f, "failed in block {height}: {why} ({code})"),
        }
    }
}

/// Formats `bytes` as quoted text on one line, truncating long text.
fn quoted(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let mut shown: String = text.chars().take(SHOWN_CHARS).collect();
    if shown.len() < text.len() {
        shown.push('…');
    }
    format!("{shown:?}")
}

#[cfg(test)]
mod tests;
