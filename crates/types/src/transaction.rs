//! Transactions and batches (M5, M6).

use crate::bytes::{LedgerId, PublicKey, Signature};
use crate::ids::{Number, SessionId};
use crate::layout::{LayoutError, Reader, Writer};
use crate::limits;
use crate::operation::{self, Operations};
use crate::time::LedgerTime;
use bincode::{Decode, Encode};

/// A client's request to an application of the ledger (M6).
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct Transaction {
    /// The ledger that may execute the transaction.
    pub ledger: LedgerId,
    /// The client's key, which signs the transaction.
    pub sender: PublicKey,
    /// The client's session.
    pub session: SessionId,
    /// The transaction's number within the session.
    pub number: Number,
    /// The last ledger time at which the transaction may be executed, inclusive (C1).
    pub valid_until: LedgerTime,
    /// The application that interprets the payload, such as the built-in `kv`.
    pub app: String,
    /// The application's input.
    pub payload: Vec<u8>,
}

/// The nonce of a transaction: its sender, session and number. The ledger executes at most one
/// transaction for each nonce (C1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct TransactionNonce {
    /// The key that signs the transaction.
    pub sender: PublicKey,
    /// The sender's session.
    pub session: SessionId,
    /// The transaction's number within the session.
    pub number: Number,
}

/// A transaction with its sender's signature.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct SignedTransaction {
    /// The transaction.
    pub transaction: Transaction,
    /// The sender's signature on [`Transaction::signed_bytes`].
    pub signature: Signature,
}

impl Transaction {
    /// The domain tag of a transaction's signed bytes.
    pub const TAG: &'static str = "quorate/tx/v1";
    /// The length of the signed bytes, excluding `app` and `payload`. It counts the tag, the zero
    /// byte after the tag, the fixed-size fields and two length prefixes.
    pub const FIXED_BYTES: usize = 14 + 32 + 32 + 8 + 8 + 8 + 2 + 4;

    /// Decodes the payload as `kv` operations. `None` if the payload is malformed, or if the
    /// transaction is for another application.
    pub fn operations(&self) -> Option<Operations> {
        if self.app != operation::APP {
            return None;
        }
        Operations::from_payload(&self.payload).ok()
    }

    /// The bytes that the client signs (M6). Their hash is the transaction's id. The id therefore
    /// does not depend on the signature, and the client knows it before signing.
    ///
    /// # Panics
    /// If `app` is longer than 65,535 bytes. [`Transaction::within_limits`] rejects such names
    /// beforehand.
    pub fn signed_bytes(&self) -> Vec<u8> {
        Writer::tagged_with_capacity(Self::TAG, self.signed_len())
            .fixed(&self.ledger.0)
            .fixed(&self.sender.0)
            .u64(self.session.get())
            .u64(self.number.get())
            .u64(self.valid_until.0)
            .short(self.app.as_bytes())
            .long(&self.payload)
            .finish()
    }

    /// Decodes a transaction from its signed bytes.
    ///
    /// # Errors
    /// If `bytes` is truncated, has trailing bytes, has the wrong domain tag, or contains an
    /// application name that is not UTF-8.
    pub fn from_signed_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        if reader.fixed(Self::TAG.len() + 1)? != [Self::TAG.as_bytes(), &[0]].concat() {
            return Err(LayoutError::Invalid("domain tag"));
        }
        let transaction = Self {
            ledger: LedgerId(reader.array()?),
            sender: PublicKey(reader.array()?),
            session: SessionId::new(reader.u64()?),
            number: Number::new(reader.u64()?),
            valid_until: LedgerTime(reader.u64()?),
            app: std::str::from_utf8(reader.short()?)
                .map_err(|_| LayoutError::Invalid("application name"))?
                .to_owned(),
            payload: reader.long()?.to_vec(),
        };
        reader.end()?;
        Ok(transaction)
    }

    /// The nonce that this transaction uses.
    pub fn nonce(&self) -> TransactionNonce {
        TransactionNonce { sender: self.sender, session: self.session, number: self.number }
    }

    /// The length of the signed bytes.
    pub fn signed_len(&self) -> usize {
        Self::FIXED_BYTES + self.app.len() + self.payload.len()
    }

    /// Whether the application name and the whole transaction are within their size limits (N2).
    /// The signature counts towards `max_transaction_bytes`.
    pub fn within_limits(&self, max_transaction_bytes: u32) -> bool {
        self.app.len() <= limits::MAX_APP_BYTES
            && self.signed_len() + Signature::LEN <= max_transaction_bytes as usize
    }
}

impl SignedTransaction {
    /// The length of the signed bytes plus the signature. This size counts against the byte limits
    /// of batches and of the request pool.
    pub fn size(&self) -> usize {
        self.transaction.signed_len() + Signature::LEN
    }
}

/// An ordered list of transactions with a proposed time (M5). The list may be empty. The *null
/// batch* is not a value of this type: it exists only as a digest.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct Batch {
    /// The time on the primary's wall clock when the batch was proposed.
    pub time: LedgerTime,
    /// The transactions, in the order of their execution.
    pub transactions: Vec<SignedTransaction>,
}

impl Batch {
    /// The domain tag of a batch's digest.
    pub const TAG: &'static str = "quorate/batch/v1";
    /// The domain tag of the null batch's digest. This digest is the hash of the tag alone (M5).
    pub const NULL_TAG: &'static str = "quorate/null-batch/v1";

    /// The canonical bytes whose hash is the batch's digest (M5): tag ‖ time ‖ count ‖ (id ‖
    /// signature)*.
    ///
    /// The transactions themselves are left out. The digest still covers them, because each id is
    /// the hash of a transaction's signed bytes. The caller computes the ids, since this crate
    /// computes no hashes.
    ///
    /// # Panics
    /// If there is not exactly one id for each transaction.
    pub fn digest_bytes(&self, ids: &[crate::TransactionId]) -> Vec<u8> {
        assert_eq!(ids.len(), self.transactions.len(), "there must be one id for each transaction");
        let mut writer = Writer::tagged(Self::TAG);
        writer.u64(self.time.0).count(self.transactions.len());
        for (id, signed) in ids.iter().zip(&self.transactions) {
            writer.fixed(&id.0).fixed(&signed.signature.0);
        }
        writer.finish()
    }

    /// The total size of the transactions. It must not exceed
    /// [`crate::Parameters::block_max_bytes`].
    pub fn size(&self) -> usize {
        self.transactions.iter().map(SignedTransaction::size).sum()
    }
}

#[cfg(test)]
mod tests;
