//! Conversions between gRPC messages and `quorate-types`. No conversion verifies a signature or a
//! proof.

use crate::v1;
use quorate_crypto::sparse::Terminal;
use quorate_crypto::{MerklePath, SparsePath};
use quorate_proof::{ProvenLeaf, ProvenState, ReadMark, Receipt};
use quorate_types::{
    BlockCertificate, CertificateKind, Digest, Epoch, Handover, Header, LedgerId, LedgerTime, MemberSet,
    Number, PublicKey, ReplicaId, Seq, SessionId, Signature, SignedTransaction, Transaction, TransactionId,
    TransactionResult, limits,
};

/// A field of a message is missing or malformed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed {0}")]
pub struct Malformed(pub &'static str);

fn array<const N: usize>(bytes: &[u8], what: &'static str) -> Result<[u8; N], Malformed> {
    bytes.try_into().map_err(|_| Malformed(what))
}

fn digest(bytes: &[u8], what: &'static str) -> Result<Digest, Malformed> {
    array(bytes, what).map(Digest)
}

/// Converts a transaction to its gRPC message.
pub fn transaction_to(signed: &SignedTransaction) -> v1::Transaction {
    let transaction = &signed.transaction;
    v1::Transaction {
        ledger_id: transaction.ledger.0.to_vec(),
        sender: transaction.sender.0.to_vec(),
        session: transaction.session.get(),
        number: transaction.number.get(),
        valid_until_ms: transaction.valid_until.0,
        app: transaction.app.clone(),
        payload: transaction.payload.clone(),
        signature: signed.signature.0.to_vec(),
    }
}

/// Converts a gRPC message to a transaction.
///
/// # Errors
/// If a field has the wrong length.
pub fn transaction_from(wire: v1::Transaction) -> Result<SignedTransaction, Malformed> {
    if wire.app.len() > limits::MAX_APP_BYTES {
        return Err(Malformed("app"));
    }
    let transaction = Transaction {
        ledger: LedgerId(array(&wire.ledger_id, "ledger_id")?),
        sender: PublicKey(array(&wire.sender, "sender")?),
        session: SessionId::new(wire.session),
        number: Number::new(wire.number),
        valid_until: LedgerTime(wire.valid_until_ms),
        app: wire.app,
        payload: wire.payload,
    };
    Ok(SignedTransaction { transaction, signature: Signature(array(&wire.signature, "signature")?) })
}

/// Converts a header to its gRPC message.
pub fn header_to(header: &Header) -> v1::Header {
    v1::Header {
        ledger_id: header.ledger.0.to_vec(),
        height: header.height.get(),
        parent: header.parent.0.to_vec(),
        tx_root: header.transactions_root.0.to_vec(),
        result_root: header.results_root.0.to_vec(),
        state_root: header.state_root.0.to_vec(),
        members_hash: header.members_hash.0.to_vec(),
        time_ms: header.time.0,
        tx_count: header.transaction_count,
        batch_digest: header.batch_digest.0.to_vec(),
        epoch: header.epoch.get(),
    }
}

/// Converts a gRPC message to a header.
///
/// # Errors
/// If a field has the wrong length.
pub fn header_from(wire: &v1::Header) -> Result<Header, Malformed> {
    Ok(Header {
        ledger: LedgerId(array(&wire.ledger_id, "ledger_id")?),
        epoch: Epoch::new(wire.epoch),
        height: Seq::new(wire.height),
        parent: digest(&wire.parent, "parent")?,
        time: LedgerTime(wire.time_ms),
        batch_digest: digest(&wire.batch_digest, "batch_digest")?,
        transactions_root: digest(&wire.tx_root, "tx_root")?,
        results_root: digest(&wire.result_root, "result_root")?,
        state_root: digest(&wire.state_root, "state_root")?,
        members_hash: digest(&wire.members_hash, "members_hash")?,
        transaction_count: wire.tx_count,
    })
}

/// Converts a certificate to its gRPC message.
pub fn certificate_to(certificate: &BlockCertificate) -> v1::Certificate {
    v1::Certificate {
        height: certificate.height.get(),
        header_hash: certificate.header.0.to_vec(),
        epoch: certificate.epoch.get(),
        kind: match certificate.kind {
            CertificateKind::Attest => v1::certificate::Kind::Attest.into(),
            CertificateKind::Checkpoint => v1::certificate::Kind::Checkpoint.into(),
        },
        votes: certificate
            .signatures
            .iter()
            .map(|(member, signature)| v1::Vote {
                member: u32::from(member.get()),
                signature: signature.0.to_vec(),
            })
            .collect(),
    }
}

/// Converts a gRPC message to a certificate, without verifying it.
///
/// # Errors
/// If a field has the wrong length or an unknown value.
pub fn certificate_from(wire: &v1::Certificate) -> Result<BlockCertificate, Malformed> {
    if wire.votes.len() > usize::from(limits::MAX_MEMBERS) {
        return Err(Malformed("votes"));
    }
    let vote = |vote: &v1::Vote| {
        let member = u16::try_from(vote.member).map_err(|_| Malformed("member"))?;
        Ok((ReplicaId::new(member), Signature(array(&vote.signature, "vote")?)))
    };
    Ok(BlockCertificate {
        epoch: Epoch::new(wire.epoch),
        height: Seq::new(wire.height),
        header: digest(&wire.header_hash, "header_hash")?,
        kind: match v1::certificate::Kind::try_from(wire.kind) {
            Ok(v1::certificate::Kind::Attest) => CertificateKind::Attest,
            Ok(v1::certificate::Kind::Checkpoint) => CertificateKind::Checkpoint,
            _ => return Err(Malformed("certificate kind")),
        },
        signatures: wire.votes.iter().map(vote).collect::<Result<_, Malformed>>()?,
    })
}

/// Converts a handover to its gRPC message.
pub fn handover_to(handover: &Handover) -> v1::Handover {
    v1::Handover {
        header: Some(header_to(&handover.header)),
        certificate: Some(certificate_to(&handover.certificate)),
        next_members: handover.next.to_bytes(),
    }
}

/// Converts a gRPC message to a handover, without verifying it.
///
/// # Errors
/// If a field is missing or malformed.
pub fn handover_from(wire: &v1::Handover) -> Result<Handover, Malformed> {
    Ok(Handover {
        header: header_from(wire.header.as_ref().ok_or(Malformed("header"))?)?,
        certificate: certificate_from(wire.certificate.as_ref().ok_or(Malformed("certificate"))?)?,
        next: MemberSet::from_bytes(&wire.next_members).map_err(|_| Malformed("next_members"))?,
    })
}

/// Reads a READ-MARK (X1).
///
/// # Errors
/// If a field is malformed.
pub fn mark_from(wire: &v1::Mark) -> Result<ReadMark, Malformed> {
    Ok(ReadMark {
        epoch: Epoch::new(wire.epoch),
        member: ReplicaId::new(u16::try_from(wire.member).map_err(|_| Malformed("member"))?),
        executed: Seq::new(wire.executed),
        signature: Signature(array(&wire.signature, "signature")?),
    })
}

/// Writes a READ-MARK (X1).
pub fn mark_to(mark: &ReadMark) -> v1::Mark {
    v1::Mark {
        member: mark.member.get().into(),
        epoch: mark.epoch.get(),
        executed: mark.executed.get(),
        signature: mark.signature.0.to_vec(),
    }
}

fn path_to(path: &MerklePath) -> v1::Path {
    v1::Path {
        index: path.index,
        count: path.count,
        siblings: path.siblings.iter().map(|sibling| sibling.0.to_vec()).collect(),
    }
}

fn path_from(wire: Option<&v1::Path>) -> Result<MerklePath, Malformed> {
    let wire = wire.ok_or(Malformed("path"))?;
    if wire.siblings.len() > 32 {
        return Err(Malformed("path"));
    }
    Ok(MerklePath {
        index: wire.index,
        count: wire.count,
        siblings: wire.siblings.iter().map(|sibling| digest(sibling, "path")).collect::<Result<_, _>>()?,
    })
}

fn leaf_to(leaf: &ProvenLeaf) -> v1::ProvenLeaf {
    v1::ProvenLeaf {
        value: leaf.value.clone(),
        siblings: leaf.path.siblings.iter().map(|sibling| sibling.0.to_vec()).collect(),
        terminal: match &leaf.path.terminal {
            Terminal::Empty => Vec::new(),
            Terminal::Leaf { key_hash, value_hash } => [key_hash.0, value_hash.0].concat(),
        },
    }
}

fn leaf_from(wire: v1::ProvenLeaf) -> Result<ProvenLeaf, Malformed> {
    if wire.siblings.len() > 256 {
        return Err(Malformed("siblings"));
    }
    let siblings =
        wire.siblings.iter().map(|sibling| digest(sibling, "siblings")).collect::<Result<_, _>>()?;
    let terminal = match wire.terminal.split_at_checked(32) {
        Some((key, value)) => {
            Terminal::Leaf { key_hash: digest(key, "terminal")?, value_hash: digest(value, "terminal")? }
        }
        None if wire.terminal.is_empty() => Terminal::Empty,
        None => return Err(Malformed("terminal")),
    };
    Ok(ProvenLeaf { value: wire.value, path: SparsePath { siblings, terminal } })
}

/// Converts `state` to its gRPC message. The message's fields `silent_ms` and `asked_ms` are not
/// part of the proof. This function sets both to zero, and the node fills them in later.
pub fn proven_state_to(state: &ProvenState) -> v1::ProvenState {
    v1::ProvenState {
        header: Some(header_to(&state.header)),
        certificate: Some(certificate_to(&state.certificate)),
        links: state.links.iter().map(header_to).collect(),
        leaves: state.leaves.iter().map(leaf_to).collect(),
        silent_ms: 0,
        asked_ms: 0,
    }
}

/// Converts a gRPC message to a `ProvenState`, without verifying the proof.
///
/// # Errors
/// If a field is missing or has the wrong length.
pub fn proven_state_from(wire: v1::ProvenState) -> Result<ProvenState, Malformed> {
    Ok(ProvenState {
        header: header_from(&wire.header.ok_or(Malformed("header"))?)?,
        links: wire.links.iter().map(header_from).collect::<Result<_, _>>()?,
        certificate: certificate_from(&wire.certificate.ok_or(Malformed("certificate"))?)?,
        leaves: wire.leaves.into_iter().map(leaf_from).collect::<Result<_, _>>()?,
    })
}

/// Converts a receipt to its gRPC message.
pub fn receipt_to(receipt: &Receipt) -> v1::Receipt {
    receipt_with_id_to(receipt, &quorate_crypto::transaction_id(&receipt.transaction.transaction))
}

/// Like [`receipt_to`], for a caller that knows the `id` of the receipt's transaction. This saves
/// hashing the payload.
pub fn receipt_with_id_to(receipt: &Receipt, id: &TransactionId) -> v1::Receipt {
    v1::Receipt {
        tx: Some(transaction_to(&receipt.transaction)),
        tx_path: Some(path_to(&receipt.transaction_path)),
        result: receipt.result.leaf_bytes(id),
        result_path: Some(path_to(&receipt.result_path)),
        header: Some(header_to(&receipt.header)),
        certificate: Some(certificate_to(&receipt.certificate)),
        links: receipt.links.iter().map(header_to).collect(),
    }
}

/// Converts a gRPC message to a receipt, without verifying it.
///
/// # Errors
/// If a part is missing or malformed.
pub fn receipt_from(wire: v1::Receipt) -> Result<Receipt, Malformed> {
    let transaction_path = path_from(wire.tx_path.as_ref())?;
    let result_path = path_from(wire.result_path.as_ref())?;
    if wire.links.len() as u64 > limits::MAX_LINKS {
        return Err(Malformed("links"));
    }
    let (_, result) = TransactionResult::from_leaf_bytes(&wire.result).map_err(|_| Malformed("result"))?;
    Ok(Receipt {
        transaction: transaction_from(wire.tx.ok_or(Malformed("tx"))?)?,
        transaction_path,
        result,
        result_path,
        header: header_from(wire.header.as_ref().ok_or(Malformed("header"))?)?,
        links: wire.links.iter().map(header_from).collect::<Result<_, _>>()?,
        // Nodes send receipts without handovers. The client fetches the handovers once, and adds
        // them to each receipt that it stores.
        handovers: Vec::new(),
        certificate: certificate_from(wire.certificate.as_ref().ok_or(Malformed("certificate"))?)?,
    })
}
