//! The JSON file format for a proof that a transaction expired without being executed.

use crate::expiry::Expiry;
use crate::portable::{
    BlockProof, BlockProofFile, PathEndFile, from_text, hex_bytes, malformed, path_from_file, path_to_file,
    read_transaction, to_text,
};
use crate::receipt::ReceiptError;
use crate::state::{ProvenLeaf, ProvenState};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct File {
    schema: String,
    transaction: String,
    signature: String,
    /// The state entry for the session of the transaction's sender; null if the session does not
    /// exist.
    session: Option<String>,
    session_path: Vec<String>,
    /// The leaf at which the Merkle path `session_path` ends; null if the path ends in an empty
    /// subtree.
    path_end: Option<PathEndFile>,
    #[serde(flatten)]
    proof: BlockProofFile,
}

impl Expiry {
    /// The value of the file's `schema` field.
    pub const SCHEMA: &'static str = "quorate.expiry.v1";

    /// Encodes the proof as JSON, in the file format that `quorate receipt verify` reads.
    ///
    /// # Panics
    /// If the state does not have exactly one leaf. A verified proof always has exactly one.
    pub fn to_json(&self) -> String {
        self.to_json_from(0)
    }

    /// Writes a short file, as [`Receipt::to_json_from`](crate::Receipt::to_json_from) does.
    ///
    /// # Panics
    /// As [`Self::to_json`].
    pub fn to_json_from(&self, from_epoch: u64) -> String {
        let [leaf] = &self.state.leaves[..] else {
            panic!("the proof must have exactly one leaf, that of the session")
        };
        let (session_path, path_end) = path_to_file(&leaf.path);
        let ProvenState { header, links, certificate, .. } = &self.state;
        to_text(&File {
            schema: Self::SCHEMA.to_owned(),
            transaction: hex::encode(self.transaction.transaction.signed_bytes()),
            signature: self.transaction.signature.to_string(),
            session: leaf.value.as_ref().map(hex::encode),
            session_path,
            path_end,
            proof: BlockProofFile::new(header, links, &self.handovers, certificate, from_epoch),
        })
    }

    /// Reads a proof file. This does not verify the proof; [`Expiry::verify`] does.
    ///
    /// # Errors
    /// If the text differs from what [`Expiry::to_json`] writes for this proof. Only white space
    /// and the order of fields may differ.
    pub fn from_json(text: &str) -> Result<Self, ReceiptError> {
        from_text(text, Self::from_file, Self::to_json)
    }

    fn from_file(file: &File) -> Result<Self, ReceiptError> {
        if file.schema != Self::SCHEMA {
            return Err(malformed("schema"));
        }
        let transaction = read_transaction(&file.transaction, &file.signature)?;
        let path = path_from_file(&file.session_path, "session_path", file.path_end.as_ref())?;
        let value = file.session.as_ref().map(|leaf| hex_bytes(leaf, "session")).transpose()?;
        let BlockProof { header, links, handovers, certificate } = file.proof.read()?;
        let leaves = vec![ProvenLeaf { value, path }];
        Ok(Self { transaction, state: ProvenState { header, links, certificate, leaves }, handovers })
    }
}
