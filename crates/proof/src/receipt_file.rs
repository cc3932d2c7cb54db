//! A receipt as a JSON file.

use crate::portable::{
    BlockProof, BlockProofFile, digests, from_text, hex_bytes, malformed, read_transaction, to_text,
};
use crate::receipt::{Receipt, ReceiptError};
use quorate_crypto::MerklePath;
use quorate_types::{Digest, TransactionResult};
use serde::{Deserialize, Serialize};

/// The maximum length of a Merkle path in a block. A block has fewer than 2^32 transactions, so 32
/// levels are enough.
const MAX_MERKLE_PATH: usize = 32;

#[derive(Serialize, Deserialize)]
pub(crate) struct File {
    schema: String,
    transaction: String,
    signature: String,
    result: String,
    index: u32,
    transaction_path: Vec<String>,
    result_path: Vec<String>,
    #[serde(flatten)]
    proof: BlockProofFile,
}

impl Receipt {
    /// The value of the file's `schema` field.
    pub const SCHEMA: &'static str = "quorate.receipt.v1";

    /// Writes the receipt as a file that `quorate receipt verify` checks.
    ///
    /// # Panics
    /// Never: every field can be written as text.
    pub fn to_json(&self) -> String {
        self.to_json_from(0)
    }

    /// Writes a short file, without the handovers that lead to `from_epoch`. It verifies only with a
    /// [`TrustRoot`](crate::TrustRoot) that has followed them, or with `quorate receipt verify --handovers`.
    pub fn to_json_from(&self, from_epoch: u64) -> String {
        to_text(&self.to_file(from_epoch))
    }

    pub(crate) fn to_file(&self, from_epoch: u64) -> File {
        let text = |digests: &[Digest]| digests.iter().map(Digest::to_string).collect();
        let leaf = self.result.leaf_bytes(&quorate_crypto::transaction_id(&self.transaction.transaction));
        File {
            schema: Self::SCHEMA.to_owned(),
            transaction: hex::encode(self.transaction.transaction.signed_bytes()),
            signature: self.transaction.signature.to_string(),
            result: hex::encode(leaf),
            index: self.transaction_path.index,
            transaction_path: text(&self.transaction_path.siblings),
            result_path: text(&self.result_path.siblings),
            proof: BlockProofFile::new(
                &self.header,
                &self.links,
                &self.handovers,
                &self.certificate,
                from_epoch,
            ),
        }
    }

    /// Reads a receipt file. This does not verify the receipt; [`Receipt::verify`] does.
    ///
    /// # Errors
    /// If the text is not a receipt in exactly the form that [`Receipt::to_json`] writes. Only
    /// white space and the order of fields may differ.
    pub fn from_json(text: &str) -> Result<Self, ReceiptError> {
        from_text(text, Self::from_file, Self::to_json)
    }

    pub(crate) fn from_file(file: &File) -> Result<Self, ReceiptError> {
        if file.schema != Self::SCHEMA {
            return Err(malformed("schema"));
        }
        let transaction = read_transaction(&file.transaction, &file.signature)?;
        let (_, result) = TransactionResult::from_leaf_bytes(&hex_bytes(&file.result, "result")?)
            .map_err(|error| malformed(&error.to_string()))?;
        let BlockProof { header, links, handovers, certificate } = file.proof.read()?;
        let path = |siblings: &[String], what| {
            let siblings = digests(siblings, MAX_MERKLE_PATH, what)?;
            Ok(MerklePath { index: file.index, count: header.transaction_count, siblings })
        };
        Ok(Self {
            transaction,
            transaction_path: path(&file.transaction_path, "transaction_path")?,
            result,
            result_path: path(&file.result_path, "result_path")?,
            header,
            links,
            handovers,
            certificate,
        })
    }
}
