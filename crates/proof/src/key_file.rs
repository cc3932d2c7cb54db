//! The access rights of a public key as of a given block, and the JSON file that proves those
//! rights (`docs/internals/protocol.md`, section A).

use crate::portable::{
    BlockProof, BlockProofFile, PathEndFile, from_text, hex_bytes, malformed, path_from_file, path_to_file,
    to_text,
};
use crate::receipt::{ReceiptError, following};
use crate::state::{ProvenLeaf, ProvenState, StateError};
use crate::trust::TrustRoot;
use quorate_types::{
    Handover, KeyRecord, LedgerTime, OperatorRecord, PublicKey, RegistryMode, ReplicaId, Seq, StateKey,
};
use serde::{Deserialize, Serialize};

/// What the owner of a public key may do, as of a given block.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyRights {
    /// The key.
    pub key: PublicKey,
    /// The height of the block.
    pub height: Seq,
    /// The time of the block.
    pub time: LedgerTime,
    /// Who may send transactions and read the ledger.
    pub registry: RegistryMode,
    /// The name of the client that has the key; `None` if no client has it.
    pub client: Option<String>,
    /// The name of the operator who has the key; `None` if no operator has it.
    pub operator: Option<String>,
    /// The record of changes to a client's key since its registration; `None` if there were no
    /// changes.
    pub record: Option<KeyRecord>,
    /// The record of changes to an operator's key since the genesis; `None` if there were no
    /// changes.
    pub operator_record: Option<OperatorRecord>,
}

impl KeyRights {
    /// Lists the leaves of the state that determine what the public key `key` may do.
    pub fn leaves_of(key: PublicKey) -> [StateKey<'static>; 5] {
        [
            StateKey::Client(key),
            StateKey::Operator(key),
            StateKey::KeyRecord(key),
            StateKey::OperatorRecord(key),
            StateKey::Registry,
        ]
    }

    /// Decodes the rights of `key` from `state`, which holds the leaves listed by
    /// [`KeyRights::leaves_of`]. The argument `genesis` is the ledger's initial registry mode. The
    /// state stores a mode only once operators have changed it; until then the initial mode
    /// applies.
    ///
    /// # Errors
    /// If the number of leaves is wrong, or a leaf is malformed. Neither happens with a state that
    /// a quorum has signed.
    pub fn read(key: PublicKey, state: &ProvenState, genesis: RegistryMode) -> Result<Self, ReceiptError> {
        let values: Vec<Option<&[u8]>> = state.leaves.iter().map(|leaf| leaf.value.as_deref()).collect();
        let [client, operator, record, operator_record, registry] = values[..] else {
            return Err(malformed("leaves"));
        };
        let name = |leaf: Option<&[u8]>| leaf.map(|name| String::from_utf8_lossy(name).into_owned());
        let mode = |leaf: &[u8]| leaf.first().and_then(|byte| RegistryMode::from_byte(*byte));
        Ok(Self {
            key,
            height: state.header.height,
            time: state.header.time,
            registry: registry.map_or(Some(genesis), mode).ok_or_else(|| malformed("registry"))?,
            client: name(client),
            operator: name(operator),
            record: record.map(KeyRecord::from_bytes).transpose().map_err(|_| malformed("key record"))?,
            operator_record: operator_record
                .map(OperatorRecord::from_bytes)
                .transpose()
                .map_err(|_| malformed("operator record"))?,
        })
    }

    /// Whether the key is in the registry and may be used.
    fn is_registered(&self) -> bool {
        self.is_usable() && (self.client.is_some() || self.operator.is_some())
    }

    fn is_usable(&self) -> bool {
        self.record.as_ref().is_none_or(|record| record.may_send_at(self.time))
    }

    /// Whether transactions signed with the key take effect.
    pub fn may_send(&self) -> bool {
        self.is_registered() || (self.registry == RegistryMode::Open && self.is_usable())
    }

    /// Whether nodes let the owner of the key read the ledger.
    pub fn may_read(&self) -> bool {
        self.registry != RegistryMode::Private || self.is_registered()
    }

    /// The name of the client or operator that has the key, or that had it last.
    pub fn name(&self) -> Option<&str> {
        let had = self.record.as_ref().map(|record| &record.name).filter(|name| !name.is_empty());
        let operator = self.operator_record.as_ref().map(|record| &record.name);
        self.client.as_ref().or(self.operator.as_ref()).or(had).or(operator).map(String::as_str)
    }
}

/// A proof of what a key may do as of one block. Anyone who has the genesis can verify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyProof {
    /// The key.
    pub key: PublicKey,
    /// The proven state at the block, with the leaves of [`KeyRights::leaves_of`].
    pub state: ProvenState,
    /// The handovers from the first epoch to the block's epoch (G4).
    pub handovers: Vec<Handover>,
}

#[derive(Serialize, Deserialize)]
struct File {
    schema: String,
    key: String,
    leaves: Vec<LeafFile>,
    #[serde(flatten)]
    proof: BlockProofFile,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct LeafFile {
    /// The leaf's value; null if the state has no such leaf.
    value: Option<String>,
    path: Vec<String>,
    path_end: Option<PathEndFile>,
}

impl LeafFile {
    fn new(leaf: &ProvenLeaf) -> Self {
        let (path, path_end) = path_to_file(&leaf.path);
        Self { value: leaf.value.as_ref().map(hex::encode), path, path_end }
    }

    fn read(&self) -> Result<ProvenLeaf, ReceiptError> {
        let value = self.value.as_ref().map(|leaf| hex_bytes(leaf, "value")).transpose()?;
        Ok(ProvenLeaf { value, path: path_from_file(&self.path, "path", self.path_end.as_ref())? })
    }
}

impl KeyProof {
    /// The value of the file's `schema` field.
    pub const SCHEMA: &'static str = "quorate.rights.v1";

    /// Verifies the proof against the genesis. Returns what the key may do, and the members that
    /// signed the block.
    ///
    /// # Errors
    /// Returns the error from the first check that fails.
    pub fn verify(&self, trust: &TrustRoot) -> Result<(KeyRights, Vec<ReplicaId>), StateError> {
        let followed = following(trust, &self.handovers)?;
        let trust = followed.as_ref().unwrap_or(trust);
        let leaves = KeyRights::leaves_of(self.key).map(|leaf| leaf.to_bytes());
        self.state.verify_without_certificate(trust, &leaves)?;
        let signed = trust.check_certificate(&self.state.certificate).map_err(ReceiptError::Certificate)?;
        Ok((KeyRights::read(self.key, &self.state, trust.genesis().registry)?, signed))
    }

    /// Writes the proof as a file that `quorate receipt verify` checks.
    pub fn to_json(&self) -> String {
        self.to_json_from(0)
    }

    /// Writes a short file, as [`Receipt::to_json_from`](crate::Receipt::to_json_from) does.
    pub fn to_json_from(&self, from_epoch: u64) -> String {
        let ProvenState { header, links, certificate, leaves } = &self.state;
        to_text(&File {
            schema: Self::SCHEMA.to_owned(),
            key: hex::encode(self.key.0),
            leaves: leaves.iter().map(LeafFile::new).collect(),
            proof: BlockProofFile::new(header, links, &self.handovers, certificate, from_epoch),
        })
    }

    /// Reads a proof file. This does not verify the proof; [`KeyProof::verify`] does.
    ///
    /// # Errors
    /// If the text differs from what [`KeyProof::to_json`] writes for this proof. Only white space
    /// and the order of fields may differ.
    pub fn from_json(text: &str) -> Result<Self, ReceiptError> {
        from_text(text, Self::from_file, Self::to_json)
    }

    fn from_file(file: &File) -> Result<Self, ReceiptError> {
        if file.schema != Self::SCHEMA {
            return Err(malformed("schema"));
        }
        let key = hex_bytes(&file.key, "key")?.try_into().map_err(|_| malformed("key"))?;
        let leaves = file.leaves.iter().map(LeafFile::read).collect::<Result<_, _>>()?;
        let BlockProof { header, links, handovers, certificate } = file.proof.read()?;
        let state = ProvenState { header, links, certificate, leaves };
        Ok(Self { key: PublicKey(key), state, handovers })
    }
}

#[cfg(test)]
mod tests;
