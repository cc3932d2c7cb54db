//! The JSON file that proves a key's value, or the key's absence, as of one block.

use crate::portable::{
    BlockProof, BlockProofFile, PathEndFile, from_text, hex_bytes, malformed, path_from_file, path_to_file,
    to_text,
};
use crate::receipt::{ReceiptError, following};
use crate::state::{ProvenLeaf, ProvenState, StateError};
use crate::trust::TrustRoot;
use quorate_types::operation::{self, StoredValue};
use quorate_types::state::{split_namespace, user_key};
use quorate_types::{Handover, Lease, ReplicaId, StateKey, coord};
use serde::{Deserialize, Serialize};

/// A proof of one key's value as of one block. Anyone who has the genesis can verify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateProof {
    /// The key, as [`quorate_types::StateKey::to_bytes`] encodes it.
    pub key: Vec<u8>,
    /// The proof of the block's state. It covers only `key`.
    pub state: ProvenState,
    /// The handovers from the first epoch to the block's epoch (G4).
    pub handovers: Vec<Handover>,
}

/// What the leaf of a [`StateProof`] means to users, at the time of its block.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject<'p> {
    /// A key that clients or an application set.
    Key {
        /// The application or contract.
        app: &'p str,
        /// The key.
        key: &'p [u8],
        /// `None` if the key is absent or has expired.
        value: Option<Vec<u8>>,
    },
    /// The name of a lock, and its lease unless it is free.
    Lease(&'p [u8], Option<Lease>),
    /// Any other leaf. Neither its name nor its bytes are what a client has written, so its absence says nothing
    /// about a key. That includes the leaves of `coord`, where one value can take several.
    Record,
}

#[derive(Serialize, Deserialize)]
struct File {
    schema: String,
    key: String,
    /// The key's value in hex; null if the key was absent.
    value: Option<String>,
    path: Vec<String>,
    /// The leaf at the end of the key's Merkle path. Null if the path ends in an empty subtree.
    path_end: Option<PathEndFile>,
    #[serde(flatten)]
    proof: BlockProofFile,
}

impl StateProof {
    /// The value of the file's `schema` field.
    pub const SCHEMA: &'static str = "quorate.state.v1";

    /// The value of the key, in the application's encoding; `None` if the key was absent.
    pub fn value(&self) -> Option<&[u8]> {
        self.state.leaves.first()?.value.as_deref()
    }

    /// What the proof is about. `genesis_app` is the application of the genesis, which may have any name.
    pub fn subject(&self, genesis_app: &str) -> Subject<'_> {
        let (leaf, time) = (self.value(), self.state.header.time);
        if let Some(name) = self.key.strip_prefix(&StateKey::Lease(b"").to_bytes()[..]) {
            let lease = leaf.and_then(|leaf| Lease::from_bytes(leaf).ok());
            return Subject::Lease(name, lease.filter(|lease| lease.holds_at(time)));
        }
        let own = split_namespace(&self.key).filter(|(app, _)| *app == coord::APP && *app == genesis_app);
        let Some((app, key)) = own.or(user_key(&self.key).filter(|(app, _)| *app != coord::APP)) else {
            return Subject::Record;
        };
        let value = if app == operation::APP {
            let stored = leaf.and_then(|leaf| StoredValue::from_bytes(leaf).ok());
            stored.filter(|stored| stored.holds_at(time)).map(|stored| stored.value)
        } else {
            leaf.map(<[u8]>::to_vec)
        };
        Subject::Key { app, key, value }
    }

    /// Verifies the proof against the genesis, and returns the members that signed the block.
    ///
    /// # Errors
    /// Returns the error from the first check that fails.
    pub fn verify(&self, trust: &TrustRoot) -> Result<Vec<ReplicaId>, StateError> {
        let followed = following(trust, &self.handovers)?;
        let trust = followed.as_ref().unwrap_or(trust);
        self.state.verify_without_certificate(trust, std::slice::from_ref(&self.key))?;
        Ok(trust.check_certificate(&self.state.certificate).map_err(ReceiptError::Certificate)?)
    }

    /// Writes the proof as a file that `quorate receipt verify` checks.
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
            panic!("the proof must have exactly one leaf, that of the key")
        };
        let (path, path_end) = path_to_file(&leaf.path);
        let ProvenState { header, links, certificate, .. } = &self.state;
        to_text(&File {
            schema: Self::SCHEMA.to_owned(),
            key: hex::encode(&self.key),
            value: leaf.value.as_ref().map(hex::encode),
            path,
            path_end,
            proof: BlockProofFile::new(header, links, &self.handovers, certificate, from_epoch),
        })
    }

    /// Reads a proof file. This does not verify the proof; [`StateProof::verify`] does.
    ///
    /// # Errors
    /// Fails unless the text is a proof in exactly the form that [`StateProof::to_json`] writes,
    /// apart from white space and the order of fields.
    pub fn from_json(text: &str) -> Result<Self, ReceiptError> {
        from_text(text, Self::from_file, Self::to_json)
    }

    fn from_file(file: &File) -> Result<Self, ReceiptError> {
        if file.schema != Self::SCHEMA {
            return Err(malformed("schema"));
        }
        let value = file.value.as_ref().map(|leaf| hex_bytes(leaf, "value")).transpose()?;
        let path = path_from_file(&file.path, "path", file.path_end.as_ref())?;
        let BlockProof { header, links, handovers, certificate } = file.proof.read()?;
        let leaves = vec![ProvenLeaf { value, path }];
        let key = hex_bytes(&file.key, "key")?;
        Ok(Self { key, state: ProvenState { header, links, certificate, leaves }, handovers })
    }
}

#[cfg(test)]
mod tests;
