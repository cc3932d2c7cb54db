//! Reads one block, checks it against its header and certificate, and lists the changes that its
//! transactions made.

use crate::error::ClientError;
use crate::gateways::{Api, Pool};
use futures_util::future::BoxFuture;
use quorate_api::{certificate_from, header_from, transaction_from, v1};
use quorate_crypto::{MerkleTree, header_hash, transaction_id};
use quorate_types::{
    BlockCertificate, Digest, Header, Operation, OperationOutput, ReplicaId, SignedTransaction,
    TransactionId, TransactionResult,
};
use std::collections::HashSet;

/// A block whose transactions and results match its header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedBlock {
    /// The block's header.
    pub header: Header,
    /// The hash of the header.
    pub hash: Digest,
    /// The transactions in their order, with their results.
    pub transactions: Vec<(TransactionId, SignedTransaction, TransactionResult)>,
    /// This block's certificate, and the members that signed it. `None` if the certificate does not
    /// exist yet. Also `None` if the block came from a [`crate::Blocks`] stream that verified it
    /// through the certificate of a later block.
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
    /// for. A `height` of 0 asks for the newest block, so any height is then accepted.
    pub(super) fn from_wire(pool: &Pool, wire: v1::Block, height: u64) -> Result<Self, String> {
        let header = header_from(&wire.header.ok_or("no header")?).map_err(|error| error.to_string())?;
        if header.ledger != pool.root().ledger() || (height != 0 && header.height.get() != height) {
            return Err("it is not the requested block".to_owned());
        }
        let mut transactions = Vec::new();
        for included in wire.txs {
            let signed =
                transaction_from(included.tx.ok_or("no transaction")?).map_err(|error| error.to_string())?;
            let (_, result) =
                TransactionResult::from_leaf_bytes(&included.result).map_err(|error| error.to_string())?;
            transactions.push((transaction_id(&signed.transaction), signed, result));
        }
        let ids = transactions.iter().map(|(id, signed, _)| [&id.0[..], &signed.signature.0[..]].concat());
        let results = transactions.iter().map(|(id, _, result)| result.leaf_bytes(id));
        let roots = (MerkleTree::new(ids).root(), MerkleTree::new(results).root());
        if roots != (header.transactions_root, header.results_root) {
            return Err("its transactions do not match its header".to_owned());
        }
        let hash = header_hash(&header);
        let certificate = match &wire.certificate {
            None => None,
            Some(certificate) => {
                let certificate = certificate_from(certificate).map_err(|error| error.to_string())?;
                if certificate.header != hash || certificate.height != header.height {
                    return Err("its certificate is for another header".to_owned());
                }
                let signers = pool.trust.signers(&certificate).map_err(|error| error.to_string())?;
                Some((certificate, signers))
            }
        };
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

/// Reads the block at `height` from the first gateway that sends a valid answer. If `height` is 0,
/// reads the newest block.
pub(crate) fn read_block(pool: &Pool, height: u64) -> BoxFuture<'_, Result<VerifiedBlock, ClientError>> {
    Box::pin(read_fitting(pool, height, |_| true))
}

/// Reads the block whose `header` is proven already.
pub(crate) fn read_block_with<'a>(
    pool: &'a Pool,
    header: &'a Header,
) -> BoxFuture<'a, Result<VerifiedBlock, ClientError>> {
    Box::pin(read_fitting(pool, header.height.get(), move |found| found == header))
}

async fn read_fitting(
    pool: &Pool,
    height: u64,
    fits: impl Fn(&Header) -> bool,
) -> Result<VerifiedBlock, ClientError> {
    let ask = |mut api: Api| async move {
        api.get_block(v1::GetBlockRequest { height, ..Default::default() }).await
    };
    let check = |wire| {
        let block = VerifiedBlock::from_wire(pool, wire, height)?;
        if fits(&block.header) { Ok(block) } else { Err("it is not the certified block".to_owned()) }
    };
    let (_, block) =
        pool.first_valid(&pool.proven_delay, ask, |wire: &v1::Block| wire.header.as_ref(), check).await?;
    Ok(block)
}
