//! Checks one block against its header and certificate, and lists the changes that its
//! transactions made.

use crate::gateways::Pool;
use quorate_api::{certificate_from, header_from, transaction_from, v1};
use quorate_crypto::{MerkleTree, header_hash, transaction_id, transaction_leaf};
use quorate_proof::changes::{By, Row, Selector, events_of};
use quorate_types::effects::Effect;
use quorate_types::{
    BlockCertificate, Digest, Header, ReplicaId, SignedTransaction, TransactionId, TransactionResult,
};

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
        let ids = transactions.iter().map(|(id, signed, _)| transaction_leaf(id, &signed.signature));
        let results = transactions.iter().map(|(id, _, result)| result.leaf_bytes(id));
        let roots = (MerkleTree::new(ids).root(), MerkleTree::new(results).root());
        if roots != (header.transactions_root, header.results_root) {
            return Err("its transactions do not match its header".to_owned());
        }
        let hash = header_hash(&header);
        let certificate = wire.certificate.map(|wire| certificate_of(pool, &header, &wire)).transpose()?;
        Ok(Self { header, hash, transactions, certificate })
    }

    /// Each transaction's position in the block, its id and its effects.
    pub(crate) fn effects(&self) -> impl Iterator<Item = (u32, TransactionId, Vec<Effect>)> {
        let all = (0..).zip(&self.transactions);
        all.map(|(index, (id, signed, result))| (index, *id, signed.transaction.effects(result)))
    }

    /// The rows that `selector` selects among those that a block shows.
    pub(crate) fn rows(&self, selector: &Selector) -> Vec<Row> {
        let (height, time) = (self.header.height.get(), self.header.time);
        let rows = (0..).zip(&self.transactions).flat_map(|(index, (id, signed, result))| {
            let by = Some(By { index, id: *id, sender: signed.transaction.sender });
            let events = events_of(&signed.transaction, result, time).into_iter();
            events.map(move |(key, event)| Row { key, height, time, by, event })
        });
        rows.filter(|row| selector.selects(row.event.kind(), &row.key)).collect()
    }

    /// Lists the writes and deletions of keys by this block's transactions, in order. If a
    /// transaction changes a key several times, only the last change is listed. Expiries are not
    /// listed: a key's expiry time was set in an earlier block, so this block alone does not show
    /// which keys expired. Use [`crate::Kv::watch`] to see expiries too.
    pub fn changes(&self) -> Vec<Change> {
        self.effects().flat_map(|(index, id, effects)| Change::all_of(index, id, effects)).collect()
    }

    /// The entries that this block appended to topics, in order.
    pub fn appended(&self) -> Vec<Appended> {
        let appended = self.effects().flat_map(|(_, id, effects)| {
            let entries = effects.into_iter().filter_map(Effect::into_entry);
            entries.map(move |(topic, place, entry)| Appended { topic, place, entry, id })
        });
        appended.collect()
    }
}

/// The row must be the write or the expiry of a key.
impl From<Row> for Change {
    fn from(row: Row) -> Self {
        let (id, index) = row.by.map_or((TransactionId([0; 32]), Self::EXPIRED), |by| (by.id, by.index));
        Self { key: row.name().to_vec(), value: row.event.into_value(), id, index }
    }
}

impl Change {
    /// The value of `index` that marks a change as an expiry.
    const EXPIRED: u32 = u32::MAX;

    /// Returns `true` if this change is the key's expiry, and `false` if a transaction set or
    /// deleted the key.
    pub fn is_expiry(&self) -> bool {
        self.index == Self::EXPIRED
    }

    /// The changes among the `effects` of the transaction at `index`.
    fn all_of(index: u32, id: TransactionId, effects: Vec<Effect>) -> impl Iterator<Item = Self> {
        effects.into_iter().filter_map(Effect::into_change).map(move |(key, value)| Self {
            key,
            value,
            id,
            index,
        })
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
