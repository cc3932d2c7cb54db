//! Reads and verifies a proof file of any kind. Every program that takes such files asks this module, so that all of
//! them give the same verdict.

use crate::receipt::{check_ledger, following};
use crate::sealed::{Disclosure, DisclosureError, VerifiedDisclosure};
use crate::statement::{Stated, Statement, StatementError, VerifiedStatement};
use crate::{
    Expiry, ExpiryError, KeyProof, KeyRights, Receipt, ReceiptError, StateError, StateProof, TrustRoot,
    VerifiedExpiry, VerifiedReceipt,
};
use quorate_types::{
    BlockCertificate, ErrorCode, Handover, Header, LedgerId, LedgerTime, Transaction, TransactionResult,
};
use serde::Deserialize;
use serde::de::IgnoredAny;

/// The contents of a proof file, not yet verified.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProofFile {
    /// Proves the outcome of a transaction.
    Receipt(Receipt),
    /// Proves that a transaction expired without being executed.
    Expiry(Expiry),
    /// Proves a leaf of the state. [`StateProof::subject`] says what that means.
    State(StateProof),
    /// Proves the rights of a public key.
    Key(KeyProof),
    /// Proves the contents of a sealed value.
    Disclosure(Disclosure),
    /// What members have stated about a list, a query, a history or a past value.
    Statement(Statement),
}

/// A [`ProofFile`] that has verified.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VerifiedProof {
    /// What it proves.
    pub facts: Facts,
    /// The height of the block that this holds for.
    pub height: u64,
    /// The time of that block.
    pub time: LedgerTime,
    /// The names of the members that have signed.
    pub signed_by: Vec<String>,
    /// How many had to.
    pub needed: usize,
}

/// What each kind of [`ProofFile`] proves.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Facts {
    /// The transaction has committed or failed.
    Receipt(Receipt, VerifiedReceipt),
    /// The transaction never executes.
    Expiry(Expiry, VerifiedExpiry),
    /// The state has this leaf, or lacks it.
    State(StateProof),
    /// The key has these rights.
    Rights(KeyRights),
    /// The sealed value has these contents.
    Disclosure(Vec<u8>, VerifiedDisclosure),
    /// Members have stated this with their transport keys. It has no Merkle proof.
    Statement(Stated),
}

/// Why a file is no proof, or does not verify.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProofFileError {
    /// The file is an answer of a node or a proxy.
    #[error("the file holds a node's whole response; the proof is only the field `receipt`")]
    WholeAnswer,
    /// The file is another document of Quorate, with this `schema`.
    #[error("its field `schema` names no kind of proof")]
    NoProof(String),
    /// The transaction and the result of a receipt do not belong together.
    #[error("its result belongs to another transaction, so one of the two was altered")]
    OtherResult,
    /// The file is a short proof, and the verifier does not know the handovers that it leaves out.
    #[error("it lacks the handovers that lead from epoch {known} to epoch {needed}")]
    Short {
        /// The last epoch whose members the verifier knows.
        known: u64,
        /// The epoch whose members the file takes for known.
        needed: u64,
    },
    /// A receipt is invalid, or a file is malformed.
    #[error("{0}")]
    Receipt(#[from] ReceiptError),
    /// A certificate of expiry is invalid.
    #[error("{0}")]
    Expiry(#[from] ExpiryError),
    /// The proof of a leaf or of rights is invalid.
    #[error("{0}")]
    State(#[from] StateError),
    /// A disclosure is malformed or invalid.
    #[error("{0}")]
    Disclosure(#[from] DisclosureError),
    /// A statement is invalid.
    #[error("{0}")]
    Statement(#[from] StatementError),
}

impl ProofFileError {
    /// [`ErrorCode::ProofUnreadable`] or [`ErrorCode::ReceiptInvalid`].
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::WholeAnswer | Self::NoProof(_) | Self::Receipt(ReceiptError::Malformed(_)) => {
                ErrorCode::ProofUnreadable
            }
            Self::Disclosure(error) => error.code(),
            _ => ErrorCode::ReceiptInvalid,
        }
    }
}

/// The fields that tell the kinds of file apart.
#[derive(Default, Deserialize)]
struct Kind {
    #[serde(default)]
    schema: String,
    receipt: Option<IgnoredAny>,
}

impl ProofFile {
    /// Reads a proof file. [`ProofFile::verify`] checks it.
    ///
    /// # Errors
    /// If the text is no proof, or not exactly in the form of its kind.
    pub fn from_json(text: &str) -> Result<Self, ProofFileError> {
        let text = text.trim_start_matches('\u{feff}');
        let Kind { schema, receipt } = serde_json::from_str(text).unwrap_or_default();
        Ok(match schema.as_str() {
            Disclosure::SCHEMA => Self::Disclosure(Disclosure::from_json(text)?),
            _ if receipt.is_some() => return Err(ProofFileError::WholeAnswer),
            Expiry::SCHEMA => Self::Expiry(Expiry::from_json(text)?),
            StateProof::SCHEMA => Self::State(StateProof::from_json(text)?),
            KeyProof::SCHEMA => Self::Key(KeyProof::from_json(text)?),
            Statement::SCHEMA => Self::Statement(Statement::from_json(text)?),
            other if other.starts_with("quorate.") && other != Receipt::SCHEMA => {
                return Err(ProofFileError::NoProof(schema));
            }
            _ => match Receipt::from_json(text) {
                Err(_) if has_other_result(text) => return Err(ProofFileError::OtherResult),
                receipt => Self::Receipt(receipt?),
            },
        })
    }

    /// The ledger that the file names.
    pub fn ledger(&self) -> LedgerId {
        self.block().map_or_else(|statement| statement.ledger, |(header, ..)| header.ledger)
    }

    /// The certified block. A statement has none.
    fn block(&self) -> Result<(&Header, &BlockCertificate, &[Handover]), &Statement> {
        Ok(match self {
            Self::Statement(statement) => return Err(statement),
            Self::Receipt(receipt) | Self::Disclosure(Disclosure { receipt, .. }) => {
                (&receipt.header, &receipt.certificate, &receipt.handovers)
            }
            Self::Expiry(Expiry { state, handovers, .. })
            | Self::State(StateProof { state, handovers, .. })
            | Self::Key(KeyProof { state, handovers, .. }) => (&state.header, &state.certificate, handovers),
        })
    }

    /// Checks that `trust` knows the members of the epoch in which the file's handovers begin. A file of
    /// another ledger passes, since no handovers would help it.
    ///
    /// # Errors
    /// [`ProofFileError::Short`] if not.
    pub fn check_beginning(&self, trust: &TrustRoot) -> Result<(), ProofFileError> {
        let Ok((header, certificate, handovers)) = self.block() else { return Ok(()) };
        let needed = handovers.first().map_or(certificate.epoch, |first| first.header.epoch).get();
        let known = trust.members().epoch().get();
        if header.ledger == trust.ledger() && needed > known {
            return Err(ProofFileError::Short { known, needed });
        }
        Ok(())
    }

    /// Returns `trust` with the epochs that the file's handovers prove, so that short proofs verify against it.
    /// The rest of the file stays unverified.
    ///
    /// # Errors
    /// If the file is of another ledger, or a handover is missing or invalid.
    pub fn extend(&self, trust: &TrustRoot) -> Result<TrustRoot, ProofFileError> {
        check_ledger(trust, &self.ledger())?;
        self.check_beginning(trust)?;
        let handovers =
            self.block().map_or_else(|statement| &statement.handovers[..], |(.., handovers)| handovers);
        Ok(following(trust, handovers)?.unwrap_or_else(|| trust.clone()))
    }

    /// Verifies the proof against the genesis. `sealed_on` is as for [`Disclosure::verify`].
    ///
    /// # Errors
    /// Returns the error from the first check that fails.
    pub fn verify(self, trust: &TrustRoot, sealed_on: &[LedgerId]) -> Result<VerifiedProof, ProofFileError> {
        self.check_beginning(trust)?;
        let (header, certificate, handovers) = match self.block() {
            Ok(block) => block,
            Err(statement) => {
                let VerifiedStatement { stated, signed_by, needed } = statement.verify(trust)?;
                let (height, time) = (stated.height, stated.time);
                return Ok(VerifiedProof {
                    facts: Facts::Statement(stated),
                    height,
                    time,
                    signed_by,
                    needed,
                });
            }
        };
        let (height, time, epoch) = (header.height.get(), header.time, certificate.epoch);
        // Each kind skips the handovers that are followed here, and reports an invalid one in its own error.
        let followed = following(trust, handovers).ok().flatten();
        let trust = followed.as_ref().unwrap_or(trust);
        let (signers, facts) = match self {
            Self::Receipt(receipt) => {
                let verified = receipt.verify(trust)?;
                (verified.signers.clone(), Facts::Receipt(receipt, verified))
            }
            Self::Expiry(expiry) => {
                let verified = expiry.verify(trust)?;
                (verified.signers.clone(), Facts::Expiry(expiry, verified))
            }
            Self::State(proof) => (proof.verify(trust)?, Facts::State(proof)),
            Self::Key(proof) => {
                proof.verify(trust).map(|(rights, signers)| (signers, Facts::Rights(rights)))?
            }
            Self::Disclosure(disclosure) => {
                let verified = disclosure.verify(trust, sealed_on)?;
                (verified.receipt.signers.clone(), Facts::Disclosure(disclosure.value, verified))
            }
            Self::Statement(_) => unreachable!("a statement has no certified block"),
        };
        let members = trust.members_of(epoch).unwrap_or_else(|| trust.members());
        let signed_by =
            signers.iter().filter_map(|signer| Some(members.get(*signer)?.name.clone())).collect();
        Ok(VerifiedProof { facts, height, time, signed_by, needed: members.quorums().strong() })
    }
}

fn has_other_result(text: &str) -> bool {
    #[derive(Deserialize)]
    struct Parts {
        transaction: String,
        result: String,
    }
    let ids = || {
        let parts: Parts = serde_json::from_str(text).ok()?;
        let transaction = Transaction::from_signed_bytes(&hex::decode(parts.transaction).ok()?).ok()?;
        let (id, _) = TransactionResult::from_leaf_bytes(&hex::decode(parts.result).ok()?).ok()?;
        Some((id, quorate_crypto::transaction_id(&transaction)))
    };
    ids().is_some_and(|(of_result, of_transaction)| of_result != of_transaction)
}
