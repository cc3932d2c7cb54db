//! Proven reads: values from the state after a certified block, with their proof (X5).

use crate::receipt::{ReceiptError, check_header};
use crate::trust::TrustRoot;
use quorate_crypto::SparsePath;
use quorate_types::{BlockCertificate, Header};

/// A key's value or absence, with a Merkle proof against the state root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProvenLeaf {
    /// The value in the application's encoding; `None` if the key is absent.
    pub value: Option<Vec<u8>>,
    /// The path from the state root to the leaf.
    pub path: SparsePath,
}

/// The values of some keys in the state after one block, with their proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProvenState {
    /// The header of the block.
    pub header: Header,
    /// The headers of the blocks after `header`, up to the header that the certificate proves.
    /// Empty if the certificate is for `header` itself (M8).
    pub links: Vec<Header>,
    /// A quorum's ATTEST or CHECKPOINT signatures. They cover the last header in `links`, or
    /// `header` if `links` is empty.
    pub certificate: BlockCertificate,
    /// One leaf for each requested key, in the order of the request.
    pub leaves: Vec<ProvenLeaf>,
}

/// Why an answer does not prove the state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StateError {
    /// The header or its certificate is invalid.
    #[error("{0}")]
    Header(#[from] ReceiptError),
    /// The answer and the request have different numbers of keys.
    #[error("it has {found} keys, but the request had {asked}")]
    OtherKeys {
        /// The number of requested keys.
        asked: usize,
        /// The number of keys in the answer.
        found: usize,
    },
    /// A key's value does not match the state root. The field is the key's zero-based position in
    /// the request.
    #[error("the value given for key {0} of the request does not match the state root")]
    OtherValue(usize),
}

impl ProvenState {
    /// Verifies that `keys` have the values in `self.leaves`, but does not verify the certificate's
    /// signatures. The caller must do that with [`TrustRoot::check_certificate`]. If several
    /// answers share a certificate, the caller needs to check it only once.
    ///
    /// # Errors
    /// Returns the error from the first check that fails.
    pub fn verify_without_certificate(&self, trust: &TrustRoot, keys: &[Vec<u8>]) -> Result<(), StateError> {
        check_header(trust, &self.header, &self.links, &self.certificate)?;
        if self.leaves.len() != keys.len() {
            return Err(StateError::OtherKeys { asked: keys.len(), found: self.leaves.len() });
        }
        let holds = |(leaf, key): (&ProvenLeaf, &Vec<u8>)| {
            leaf.path.verify(&self.header.state_root, key, leaf.value.as_deref())
        };
        match self.leaves.iter().zip(keys).position(|pair| !holds(pair)) {
            Some(at) => Err(StateError::OtherValue(at)),
            None => Ok(()),
        }
    }

    /// Verifies that `keys` have the values in `self.leaves`, and also verifies the certificate's
    /// signatures.
    ///
    /// # Errors
    /// Returns the error from the first check that fails.
    pub fn verify(&self, trust: &TrustRoot, keys: &[Vec<u8>]) -> Result<(), StateError> {
        self.verify_without_certificate(trust, keys)?;
        trust.check_certificate(&self.certificate).map_err(ReceiptError::Certificate)?;
        Ok(())
    }
}

#[cfg(test)]
pub(crate) mod tests;
