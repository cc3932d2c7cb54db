//! A disclosure proves the contents of one sealed value to anybody who has the genesis.

use super::{MAX_VALUE_BYTES, Name, SealError, Stored};
use crate::portable::{from_text, hex_bytes, malformed, to_text};
use crate::receipt::{Receipt, ReceiptError, VerifiedReceipt};
use crate::receipt_file;
use crate::trust::TrustRoot;
use quorate_types::effects::{Effect, EffectKind};
use quorate_types::{Digest, ErrorCode, LedgerId, PublicKey, TransactionResult, operation};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A receipt, and the contents of a sealed value that its transaction has written or read. `Debug` shows
/// neither the value nor the salt.
#[derive(Clone, PartialEq, Eq)]
pub struct Disclosure {
    /// The receipt. It shows the whole transaction.
    pub receipt: Receipt,
    /// The index of the operation.
    pub operation: u32,
    /// The salt of the commitment.
    pub salt: [u8; 32],
    /// The value.
    pub value: Vec<u8>,
}

/// What a valid [`Disclosure`] proves about its value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VerifiedDisclosure {
    /// The key or topic.
    pub name: Name,
    /// Who has sealed the value.
    pub author: PublicKey,
    /// Who has sent the transaction. Whoever may write a name can write again what another has sealed for it.
    pub sender: PublicKey,
    /// Whether the transaction has only read the value. The key then held it at that time.
    pub is_read: bool,
    /// For a read: the block of the write that it has found, and that write's index. This proves no writer.
    pub written_at: Option<(u64, u32)>,
    /// The ledger that the value was sealed on.
    pub sealed_on: LedgerId,
    /// The value's commitment, which is the same in all its copies.
    pub commitment: Digest,
    /// The transaction, and its block.
    pub receipt: VerifiedReceipt,
}

impl VerifiedDisclosure {
    /// Whether the author has written the value by this transaction. Otherwise the author may have withdrawn
    /// the value by then, or its key may have been revoked.
    pub fn is_sent_by_author(&self) -> bool {
        !self.is_read && self.sender == self.author
    }
}

/// Why a disclosure cannot be made, or does not verify.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DisclosureError {
    /// The receipt is malformed or invalid.
    #[error("{0}")]
    Receipt(#[from] ReceiptError),
    /// The transaction has failed, or belongs to another application.
    #[error("the receipt is not that of a committed transaction of kv")]
    NotCommitted,
    /// The operation with this index has no sealed value.
    #[error("the transaction has no operation {0} that writes or returns a sealed value")]
    NoValue(u32),
    /// The ledger may never have held the value.
    #[error("another operation of the transaction sets or deletes the same key")]
    Overwritten,
    /// No operation was chosen, and this many have a sealed value.
    #[error("{0} operations of the transaction have a sealed value, but exactly one must")]
    Ambiguous(usize),
    /// The receipt would show this many other operations, which the caller has not allowed.
    #[error(
        "the receipt would also show {0} of the transaction's other operations, with their names and values"
    )]
    OtherOperations(usize),
    /// The sealed value is invalid, or has other contents.
    #[error("{0}")]
    Sealed(#[from] SealError),
}

impl DisclosureError {
    /// The error code that explains this error.
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::Receipt(ReceiptError::Malformed(_)) => ErrorCode::ProofUnreadable,
            _ => ErrorCode::ReceiptInvalid,
        }
    }
}

/// Finds the sealed value of an `operation` of `receipt`, or that of the only operation that has one. Returns
/// the operation's index, the name, the stored bytes and whether they were only read. Verifies nothing.
///
/// # Errors
/// If no disclosure of that operation could be valid.
pub fn stored_in(
    receipt: &Receipt,
    operation: Option<u32>,
) -> Result<(u32, Name, Vec<u8>, bool), DisclosureError> {
    let transaction = &receipt.transaction.transaction;
    if transaction.app != operation::APP || !matches!(receipt.result, TransactionResult::Committed { .. }) {
        return Err(DisclosureError::NotCommitted);
    }
    let effects = transaction.effects(&receipt.result);
    let values = effects.iter().filter_map(|effect| {
        let (name, stored, is_read) = match &effect.kind {
            EffectKind::Read(found) => (Name::key(&effect.name[..]), &found.as_ref()?.value, true),
            EffectKind::Set(_, value) => (Name::key(&effect.name[..]), value, false),
            EffectKind::Appended { entry, .. } => (Name::topic(&effect.name[..]), entry, false),
            _ => return None,
        };
        let is_chosen = operation.is_none_or(|chosen| chosen == effect.operation) && super::is_sealed(stored);
        is_chosen.then(|| (effect.operation, name, stored.clone(), is_read))
    });
    let [found] = <[_; 1]>::try_from(Vec::from_iter(values))
        .map_err(|all| operation.map_or(DisclosureError::Ambiguous(all.len()), DisclosureError::NoValue))?;
    let changes_it = |other: &Effect| {
        other.is_write()
            && other.operation != found.0
            && matches!(&found.1, Name::Key(key) if *key == other.name)
    };
    if effects.iter().any(changes_it) { Err(DisclosureError::Overwritten) } else { Ok(found) }
}

#[derive(Serialize, Deserialize)]
struct File {
    schema: String,
    receipt: receipt_file::File,
    operation: u32,
    salt: String,
    value: String,
}

impl Disclosure {
    /// The value of the file's `schema` field.
    pub const SCHEMA: &'static str = "quorate.disclosure.v1";

    /// Verifies the disclosure against the genesis. The value must be sealed on that ledger, or on one of
    /// `sealed_on`: name a predecessor there only if you know it to be one.
    ///
    /// # Errors
    /// Returns the error from the first check that fails.
    pub fn verify(
        &self,
        trust: &TrustRoot,
        sealed_on: &[LedgerId],
    ) -> Result<VerifiedDisclosure, DisclosureError> {
        let receipt = self.receipt.verify(trust)?;
        let (_, name, stored, is_read) = stored_in(&self.receipt, Some(self.operation))?;
        let stored = Stored::parse(&stored)?;
        let context = stored.check(&[&[trust.ledger()], sealed_on].concat(), &name)?;
        if context.commitment(&self.salt, &self.value)? != stored.commitment {
            return Err(SealError::Contents.into());
        }
        let effects = self.receipt.transaction.transaction.effects(&self.receipt.result);
        let written_at = effects.into_iter().find_map(|effect| match effect.kind {
            EffectKind::Read(Some(found)) if effect.operation == self.operation => {
                Some((found.height, found.index))
            }
            _ => None,
        });
        Ok(VerifiedDisclosure {
            name,
            author: stored.author,
            sender: self.receipt.transaction.transaction.sender,
            is_read,
            written_at,
            sealed_on: context.ledger(),
            commitment: stored.commitment,
            receipt,
        })
    }

    /// Writes the disclosure as a file that `quorate receipt verify` checks.
    pub fn to_json(&self) -> String {
        to_text(&File {
            schema: Self::SCHEMA.to_owned(),
            receipt: self.receipt.to_file(0),
            operation: self.operation,
            salt: hex::encode(self.salt),
            value: hex::encode(&self.value),
        })
    }

    /// Reads a disclosure. This does not verify it; [`Disclosure::verify`] does.
    ///
    /// # Errors
    /// If the text differs from what [`Disclosure::to_json`] writes. Only white space and the order of fields
    /// may differ.
    pub fn from_json(text: &str) -> Result<Self, DisclosureError> {
        Ok(from_text(text, Self::from_file, Self::to_json).map_err(|error| match error {
            // The parser quotes a string that stands where it expects something else.
            ReceiptError::Malformed(why) if why.contains('"') => malformed("a field has the wrong type"),
            other => other,
        })?)
    }

    fn from_file(file: &File) -> Result<Self, ReceiptError> {
        if file.schema != Self::SCHEMA {
            return Err(malformed("schema"));
        }
        if file.value.len() > 2 * MAX_VALUE_BYTES {
            return Err(malformed("value"));
        }
        Ok(Self {
            receipt: Receipt::from_file(&file.receipt)?,
            operation: file.operation,
            salt: hex_bytes(&file.salt, "salt")?.try_into().map_err(|_| malformed("salt"))?,
            value: hex_bytes(&file.value, "value")?,
        })
    }
}

impl fmt::Debug for Disclosure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Disclosure");
        fields.field("receipt", &self.receipt).field("operation", &self.operation).finish_non_exhaustive()
    }
}
