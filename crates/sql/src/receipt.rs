//! Builds the receipt of a transaction from the copy alone.

use crate::copy::LedgerCopy;
use crate::error::{Error, Result, wrong};
use crate::follower::Included;
use crate::layout::TRANSACTIONS;
use crate::rows;
use quorate_crypto::{MerkleTree, transaction_leaf};
use quorate_proof::{Receipt, TrustRoot};
use quorate_types::Seq;

/// The trees of a block's transactions and of their results (M6).
pub(crate) fn trees(transactions: &[Included]) -> (MerkleTree, MerkleTree) {
    let signed = transactions.iter().map(|(id, signed, _)| transaction_leaf(id, &signed.signature));
    (
        MerkleTree::new(signed),
        MerkleTree::new(transactions.iter().map(|(id, _, result)| result.leaf_bytes(id))),
    )
}

impl LedgerCopy {
    /// The verified receipt of the transaction at `pos` in the block `height`.
    ///
    /// # Errors
    /// If the database fails, the copy lacks the transaction or has it void, or the receipt would be wrong.
    pub fn receipt(mut self, trust: &TrustRoot, height: Seq, pos: u32) -> Result<Receipt> {
        let head = self.snapshot()?;
        let missing = |why| Error::NoReceipt { place: (height.get(), pos), why };
        if height <= head.base || height > head.height {
            let first = head.base.next();
            return Err(missing(format!(
                "the copy has the transactions of the blocks {first} to {}",
                head.height
            )));
        }
        let (header, mut certificate) = self.block(height)?;
        if pos >= header.transaction_count {
            let count = header.transaction_count;
            return Err(missing(format!("block {height} has {count} transactions, counted from 0")));
        }
        let (mut links, mut last) = (Vec::new(), header.clone());
        let certificate = loop {
            match certificate {
                Some(certificate) => break certificate,
                None => (last, certificate) = self.block(last.height.next())?,
            }
            links.push(last.clone());
        };
        let changed = |why: String| wrong("transactions and blocks", format!("block {height}: {why}"));
        let malformed = || changed("a transaction is missing or malformed".to_owned());
        let query =
            format!("select {} from transactions where height = $1 order by pos", TRANSACTIONS.list(""));
        let found = self.db.rows(&query, &[height.get().into()])?;
        let transactions: Vec<Included> =
            found.iter().map(|row| rows::included(row)).collect::<Option<_>>().ok_or_else(malformed)?;
        let (signed, results) = trees(&transactions);
        let (transaction_path, result_path) =
            signed.path(pos).zip(results.path(pos)).ok_or_else(malformed)?;
        let (_, transaction, result) = transactions.into_iter().nth(pos as usize).ok_or_else(malformed)?;
        if !result.is_outcome() {
            return Err(missing(
                "this copy of the transaction is void, so it has no outcome to prove".to_owned(),
            ));
        }
        let handovers = head.extend(trust)?.handovers_to(last.epoch);
        let receipt = Receipt {
            transaction,
            transaction_path,
            result,
            result_path,
            header,
            links,
            handovers,
            certificate,
        };
        receipt.verify(trust).map_err(|error| changed(error.to_string()))?;
        Ok(receipt)
    }
}
