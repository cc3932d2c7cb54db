//! Code shared by all proof files. This module defines the fields that end every proof file. It
//! also ensures that each proof has exactly one valid representation.
//!
//! After reading a file, [`from_text`] serializes the proof again, and refuses the file if the two
//! texts differ. So nobody can add or change a field without making the file invalid. The
//! comparison ignores white space and the order of fields, since editors and JSON tools change
//! them.

use crate::receipt::ReceiptError;
use quorate_crypto::SparsePath;
use quorate_crypto::sparse::Terminal;
use quorate_types::{
    BlockCertificate, CertificateKind, Digest, Epoch, Handover, Header, LedgerTime, MemberSet, ReplicaId,
    Seq, Signature, SignedTransaction, Transaction,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The maximum length of a path in the state tree. A path has at most one step for each bit of the
/// key's hash.
const MAX_STATE_PATH: usize = 256;

/// The fields that end every proof file. They link the block's header to the signatures of a
/// quorum.
///
/// This struct cannot use `deny_unknown_fields`, because the file types embed it with
/// `serde(flatten)`. Instead, [`from_text`] detects unknown fields: it serializes the parsed proof
/// again and compares the result with the input.
#[derive(Serialize, Deserialize)]
pub(crate) struct BlockProofFile {
    header: HeaderFile,
    /// The chain of headers that links `header` to the certificate. It starts with the block after
    /// `header` and ends with the certified block. Omitted if the certificate is for `header`
    /// itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    links: Vec<HeaderFile>,
    /// The chain of handovers to the block's epoch, from the first epoch unless the proof is short.
    /// Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    handovers: Vec<HandoverFile>,
    certificate: CertificateFile,
}

/// A header, and the proof that a quorum signed this header or a later one. Only the genesis is
/// needed to verify the proof.
pub(crate) struct BlockProof {
    pub(crate) header: Header,
    pub(crate) links: Vec<Header>,
    pub(crate) handovers: Vec<Handover>,
    pub(crate) certificate: BlockCertificate,
}

impl BlockProofFile {
    /// Leaves out the handovers that end an epoch before `from_epoch`.
    pub(crate) fn new(
        header: &Header,
        links: &[Header],
        handovers: &[Handover],
        certificate: &BlockCertificate,
        from_epoch: u64,
    ) -> Self {
        let handovers = handovers.iter().filter(|handover| handover.header.epoch.get() >= from_epoch);
        Self {
            header: HeaderFile::new(header),
            links: links.iter().map(HeaderFile::new).collect(),
            handovers: handovers.map(HandoverFile::new).collect(),
            certificate: CertificateFile::new(certificate),
        }
    }

    pub(crate) fn read(&self) -> Result<BlockProof, ReceiptError> {
        let header = self.header.read()?;
        let links = self.links.iter().map(HeaderFile::read).collect::<Result<Vec<_>, _>>()?;
        let certificate = self.certificate.read(links.last().unwrap_or(&header))?;
        let handovers = self.handovers.iter().map(HandoverFile::read).collect::<Result<_, _>>()?;
        Ok(BlockProof { header, links, handovers, certificate })
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HandoverFile {
    header: HeaderFile,
    certificate: CertificateFile,
    /// The members of the next epoch: an encoded [`MemberSet`] in hex.
    next_members: String,
}

impl HandoverFile {
    pub(crate) fn new(handover: &Handover) -> Self {
        Self {
            header: HeaderFile::new(&handover.header),
            certificate: CertificateFile::new(&handover.certificate),
            next_members: hex::encode(handover.next.to_bytes()),
        }
    }

    pub(crate) fn read(&self) -> Result<Handover, ReceiptError> {
        let header = self.header.read()?;
        let certificate = self.certificate.read(&header)?;
        let next = hex::decode(&self.next_members).ok().and_then(|bytes| MemberSet::from_bytes(&bytes).ok());
        Ok(Handover { header, certificate, next: next.ok_or_else(|| malformed("next_members"))? })
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct HeaderFile {
    ledger: String,
    epoch: u64,
    height: u64,
    parent: String,
    time_ms: u64,
    batch_digest: String,
    transactions_root: String,
    results_root: String,
    state_root: String,
    members_hash: String,
    transaction_count: u32,
}

impl HeaderFile {
    fn new(header: &Header) -> Self {
        Self {
            ledger: header.ledger.to_string(),
            epoch: header.epoch.get(),
            height: header.height.get(),
            parent: header.parent.to_string(),
            time_ms: header.time.0,
            batch_digest: header.batch_digest.to_string(),
            transactions_root: header.transactions_root.to_string(),
            results_root: header.results_root.to_string(),
            state_root: header.state_root.to_string(),
            members_hash: header.members_hash.to_string(),
            transaction_count: header.transaction_count,
        }
    }

    fn read(&self) -> Result<Header, ReceiptError> {
        Ok(Header {
            ledger: parse(&self.ledger, "ledger")?,
            epoch: Epoch::new(self.epoch),
            height: Seq::new(self.height),
            parent: parse(&self.parent, "parent")?,
            time: LedgerTime(self.time_ms),
            batch_digest: parse(&self.batch_digest, "batch_digest")?,
            transactions_root: parse(&self.transactions_root, "transactions_root")?,
            results_root: parse(&self.results_root, "results_root")?,
            state_root: parse(&self.state_root, "state_root")?,
            members_hash: parse(&self.members_hash, "members_hash")?,
            transaction_count: self.transaction_count,
        })
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CertificateFile {
    kind: String,
    signatures: Vec<SignatureFile>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SignatureFile {
    member: u16,
    signature: String,
}

impl SignatureFile {
    pub(crate) fn new((member, signature): &(ReplicaId, Signature)) -> Self {
        Self { member: member.get(), signature: signature.to_string() }
    }

    pub(crate) fn read(&self) -> Result<(ReplicaId, Signature), ReceiptError> {
        Ok((ReplicaId::new(self.member), parse(&self.signature, "certificate signature")?))
    }
}

impl CertificateFile {
    fn new(certificate: &BlockCertificate) -> Self {
        Self {
            kind: match certificate.kind {
                CertificateKind::Attest => "attest".to_owned(),
                CertificateKind::Checkpoint => "checkpoint".to_owned(),
            },
            signatures: certificate.signatures.iter().map(SignatureFile::new).collect(),
        }
    }

    /// Reads the certificate for `header`. The file does not store the certificate's epoch, height
    /// or header hash, so this method derives them from `header`.
    fn read(&self, header: &Header) -> Result<BlockCertificate, ReceiptError> {
        let kind = match self.kind.as_str() {
            "attest" => CertificateKind::Attest,
            "checkpoint" => CertificateKind::Checkpoint,
            _ => return Err(malformed("certificate kind")),
        };
        Ok(BlockCertificate {
            epoch: header.epoch,
            height: header.height,
            header: quorate_crypto::header_hash(header),
            kind,
            signatures: self
                .signatures
                .iter()
                .map(SignatureFile::read)
                .collect::<Result<_, ReceiptError>>()?,
        })
    }
}

/// The leaf at which a path in the state tree ends.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PathEndFile {
    key_hash: String,
    value_hash: String,
}

/// Converts `path` to its file form. Returns the sibling hashes from the root down, and the
/// terminal leaf, if any.
pub(crate) fn path_to_file(path: &SparsePath) -> (Vec<String>, Option<PathEndFile>) {
    let end = match &path.terminal {
        Terminal::Empty => None,
        Terminal::Leaf { key_hash, value_hash } => {
            Some(PathEndFile { key_hash: key_hash.to_string(), value_hash: value_hash.to_string() })
        }
    };
    (path.siblings.iter().map(Digest::to_string).collect(), end)
}

/// Converts a Merkle path of the state tree from its form in a proof file. `field` names the JSON
/// field that `siblings` came from.
pub(crate) fn path_from_file(
    siblings: &[String],
    field: &str,
    end: Option<&PathEndFile>,
) -> Result<SparsePath, ReceiptError> {
    let terminal = match end {
        None => Terminal::Empty,
        Some(end) => Terminal::Leaf {
            key_hash: parse(&end.key_hash, "path_end")?,
            value_hash: parse(&end.value_hash, "path_end")?,
        },
    };
    Ok(SparsePath { siblings: digests(siblings, MAX_STATE_PATH, field)?, terminal })
}

pub(crate) fn malformed(what: &str) -> ReceiptError {
    ReceiptError::Malformed(what.to_owned())
}

pub(crate) fn parse<T: std::str::FromStr>(text: &str, what: &str) -> Result<T, ReceiptError> {
    text.parse().map_err(|_| malformed(what))
}

/// Serializes a proof file as canonical JSON text.
pub(crate) fn to_text(file: &impl Serialize) -> String {
    let mut json = serde_json::to_string_pretty(file).expect("a proof must have a JSON form");
    json.push('\n');
    json
}

/// Parses `text` as a proof file. Then serializes the proof again with the `write` callback, and
/// fails if the result differs from `text`. The comparison ignores white space and field order.
pub(crate) fn from_text<File: DeserializeOwned, T>(
    text: &str,
    read: impl Fn(&File) -> Result<T, ReceiptError>,
    write: impl Fn(&T) -> String,
) -> Result<T, ReceiptError> {
    let text = text.trim_start_matches('\u{feff}').trim_matches([' ', '\t', '\r', '\n']);
    if text.starts_with('"') {
        return Err(malformed(
            "the proof is inside a JSON string; save only the text of the string, for example with jq -r",
        ));
    }
    // Parse into the typed `File` first, which rejects duplicate fields. Parsing into a
    // `serde_json::Value` would silently keep the last duplicate.
    let file = serde_json::from_str(text).map_err(|error| malformed(&error.to_string()))?;
    let found = read(&file)?;
    let written = write(&found);
    let content = |text: &str| serde_json::from_str::<Value>(text).ok();
    if written.trim_end() == text || content(&written) == content(text) {
        Ok(found)
    } else {
        Err(malformed("it has unknown fields, or values in another spelling"))
    }
}

pub(crate) fn hex_bytes(text: &str, what: &str) -> Result<Vec<u8>, ReceiptError> {
    hex::decode(text).map_err(|_| malformed(what))
}

pub(crate) fn read_transaction(
    transaction: &str,
    signature: &str,
) -> Result<SignedTransaction, ReceiptError> {
    let transaction = Transaction::from_signed_bytes(&hex_bytes(transaction, "transaction")?)
        .map_err(|error| malformed(&error.to_string()))?;
    Ok(SignedTransaction { transaction, signature: parse(signature, "signature")? })
}

pub(crate) fn digests(texts: &[String], most: usize, what: &str) -> Result<Vec<Digest>, ReceiptError> {
    if texts.len() > most {
        return Err(malformed(what));
    }
    texts.iter().map(|text| parse(text, what)).collect()
}
