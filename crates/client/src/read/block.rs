//! Checks one block against its header and certificate, and lists the changes that its
//! transactions made.

use crate::gateways::Pool;
use quorate_api::{certificate_from, header_from, transaction_from, v1};
use quorate_crypto::{MerkleTree, header_hash, transaction_id};
use quorate_types::{
    BlockCertificate, Digest, Header, Operation, OperationOutput, ReplicaId, SignedTransaction,
    TransactionId, TransactionResult,
};
use std::collections::HashSet;

/// A block whose transactions and results match its header. A quorum has signed this header, or a later
/// one that links to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedBlock {
    /// The block's header.
    pub header: Header,
    /// The hash of the header.
    pub hash: Digest,
    /// The transactions in their order, with their results.
    pub transactions: Vec<(TransactionId, SignedTransaction, TransactionResult)>,
    /// This block's certificate, and the members that signed it. `None` if the certificate of a later
    /// block has proven it.
    pub certificate: Option<(BlockCertificate, Vec<ReplicaId>)>,
}

/// A change to a key. The key was either written or deleted by a committed transaction, or it
/// expired ([`Change::is_expiry`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key.
    pub key: Vec<u8>,
    /// The new value; `None` if the key was deleted or expired.
    pub value: Option<Vec<u8>>,
    /// The id of the transaction that made the change. All zeros for an expiry, which involves no
    /// transaction.
    pub id: TransactionId,
    /// The zero-based position of the transaction in its block. The pair of the block's height and
    /// this position is the key's *revision*, which identifies this version of the key. For an
    /// expiry, `index` is [`u32::MAX`].
    pub index: u32,
}

/// An entry that a committed transaction appended to a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The topic.
    pub topic: Vec<u8>,
    /// The zero-based position of the entry in the topic.
    pub place: u64,
    /// The entry.
    pub entry: Vec<u8>,
    /// The transaction that appended the entry.
    pub id: TransactionId,
}

impl VerifiedBlock {
    /// Decodes and checks a block that a gateway sent. `height` is the height that the client asked
    /// for. A `height` of 0 asks for the newest block, so any height is then accepted. If the block has
    /// no certificate, the caller must still prove its header.
    pub(super) fn from_wire(pool: &Pool, wire: v1::Block, height: u64) -> Result<Self, String> {
        let header = header_from(&wire.header.ok_or("no header")?).map_err(|error| error.to_string())?;
        if header.ledger != pool.root().ledger() || (height != 0 && header.height.get() != height) {
            return Err("it is not the requested block".to_owned());
        }
        let mut transactions = Vec::new();
        for included in wire.txs {
            let signed =
                transaction_from(included.tx.ok_or("no transaction")?).map_err(|error| error.to_string())?;
            let (id, result) =
                TransactionResult::from_leaf_bytes(&included.result).map_err(|error| error.to_string())?;
            if id != transaction_id(&signed.transaction) {
                return Err("its results do not match its transactions".to_owned());
            }
            transactions.push((id, signed, result));
        }
        let ids = transactions.iter().map(|(id, signed, _)| [&id.0[..], &signed.signature.0[..]].concat());
        let results = transactions.iter().map(|(id, _, result)| result.leaf_bytes(id));
        let roots = (MerkleTree::new(ids).root(), MerkleTree::new(results).root());
        if roots != (header.transactions_root, header.results_root) {
            return Err("its transactions do not match its header".to_owned());
        }
        let hash = header_hash(&header);
        let certificate = wire.certificate.map(|wire| certificate_of(pool, &header, &wire)).transpose()?;
        Ok(Self { header, hash, transactions, certificate })
    }

    /// Iterates over the committed transactions of the `kv` application. Yields each transaction's
    /// position in the block, its id, and its operations paired with their outputs. Skips
    /// transactions of other applications, even if their payloads look like operations.
    pub(crate) fn committed(
        &self,
    ) -> impl Iterator<Item = (u32, TransactionId, impl Iterator<Item = (Operation, OperationOutput)>)> {
        (0..).zip(&self.transactions).filter_map(|(index, (id, signed, result))| {
            let TransactionResult::Committed { output } = result else { return None };
            let operations = signed.transaction.operations()?.0;
            let outputs = OperationOutput::list_from_bytes(output).ok()?;
            Some((index, *id, operations.into_iter().zip(outputs)))
        })
    }

    /// Lists the writes and deletions of keys by this block's transactions, in order. If a
    /// transaction changes a key several times, only the last change is listed. Expiries are not
    /// listed: a key's expiry time was set in an earlier block, so this block alone does not show
    /// which keys expired. Use [`crate::Kv::watch`] to see expiries too.
    pub fn changes(&self) -> Vec<Change> {
        self.changes_under(&[])
    }

    /// Like [`VerifiedBlock::changes`], but only for the keys that start with `prefix`.
    pub(super) fn changes_under(&self, prefix: &[u8]) -> Vec<Change> {
        let mut changes = Vec::new();
        for (index, id, operations) in self.committed() {
            let writes = operations.filter_map(|(operation, output)| match operation {
                Operation::Put { key, value }
                | Operation::PutIfAbsent { key, value }
                | Operation::Cas { key, value, .. } => Some((key, Some(value))),
                Operation::Delete { key } if output == (OperationOutput::Done { existed: true }) => {
                    Some((key, None))
                }
                _ => None,
            });
            let writes: Vec<_> = writes.filter(|(key, _)| key.starts_with(prefix)).collect();
            // Going backwards, the first write of a key is the one that counts.
            let (first, mut seen) = (changes.len(), HashSet::new());
            let last = writes.into_iter().rev().filter(|(key, _)| seen.insert(key.clone()));
            changes.extend(last.map(|(key, value)| Change { key, value, id, index }));
            changes[first..].reverse();
        }
        changes
    }

    /// The entries that this block appended to topics, in order.
    pub fn appended(&self) -> Vec<Appended> {
        let committed =
            self.committed().flat_map(|(_, id, operations)| operations.map(move |pair| (id, pair)));
        let appended = committed.filter_map(|(id, pair)| match pair {
            (Operation::Append { topic, entry }, OperationOutput::Appended { index: place }) => {
                Some(Appended { topic, place, entry, id })
            }
            _ => None,
        });
        appended.collect()
    }
}

/// Checks that `wire` certifies `header`. Returns the certificate, and the members that signed it.
pub(super) fn certificate_of(
    pool: &Pool,
    header: &Header,
    wire: &v1::Certificate,
) -> Result<(BlockCertificate, Vec<ReplicaId>), String> {
    let mut certificate = certificate_from(wire).map_err(|error| error.to_string())?;
    if (certificate.epoch, certificate.height, certificate.header)
        != (header.epoch, header.height, header_hash(header))
    {
        return Err("its certificate is for another header".to_owned());
    }
    let signers = pool.trust.confirm(&mut certificate).map_err(|error| error.to_string())?;
    Ok((certificate, signers))
}
