//! Compares the data directories of stopped replicas with each other and with the clients'
//! receipts.

use quorate_client::{Receipt, TransactionResult, TrustRoot};
use quorate_crypto::{HashedBatch, header_hash};
use quorate_ledger::{Machine, applications};
use quorate_proof::genesis_file;
use quorate_storage::{BlockStore, RealDisk, StoredBlock};
use quorate_types::Seq;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// The root of trust of a testnet, from its genesis file.
pub fn trust(net: &Path) -> TrustRoot {
    let text = std::fs::read_to_string(net.join("genesis.toml")).unwrap();
    TrustRoot::from_genesis(genesis_file::parse(&text).unwrap()).unwrap()
}

/// The result of a check: a value, or the fault that was found.
pub type Verdict<T = ()> = Result<T, String>;

fn ensure(holds: bool, what: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(what()) }
}

/// Reads the blocks of a stopped replica. Returns an error if a stored certificate is not valid.
pub fn read(net: &Path, member: usize, trust: &TrustRoot) -> Verdict<Vec<StoredBlock>> {
    let directory = net.join(format!("node{member}/data/blocks"));
    let store = BlockStore::open(RealDisk::open(&directory).unwrap(), trust.ledger()).unwrap();
    let mut blocks = Vec::new();
    let mut height = Seq::new(1);
    while height <= store.tip() {
        let block = store.block(height).map_err(|error| format!("member {member}: {error}"))?.unwrap();
        if let Some(certificate) = store.certificate(height).unwrap() {
            trust.check_certificate(&certificate).map_err(|why| format!("member {member}: {why}"))?;
            let hash = header_hash(&block.block.header);
            ensure(certificate.header == hash, || {
                format!("member {member}: the certificate of block {height} is for another header")
            })?;
        }
        blocks.push(block);
        height = height.next();
    }
    Ok(blocks)
}

/// Replays the blocks from the genesis, and compares headers and results.
pub fn execute_again(trust: &TrustRoot, blocks: &[StoredBlock]) -> Verdict {
    let mut machine = Machine::genesis(trust.genesis(), applications()).unwrap();
    for block in blocks {
        let height = block.block.header.height;
        let batch = block.block.batch.clone().map(|batch| Arc::new(HashedBatch::new(batch)));
        let executed = machine.execute(height, batch);
        let same = executed.header == block.block.header && executed.results == block.results;
        ensure(same, || format!("executing block {height} again gives other results"))?;
    }
    Ok(())
}

/// Checks that no transaction number takes effect twice.
pub fn nothing_twice(blocks: &[StoredBlock]) -> Verdict {
    let mut used = BTreeSet::new();
    for block in blocks {
        let transactions = block.block.batch.iter().flat_map(|batch| &batch.transactions);
        for (signed, result) in transactions.zip(&block.results) {
            let inner = &signed.transaction;
            if !matches!(result, TransactionResult::Void { .. }) {
                let number = (inner.sender, inner.session, inner.number);
                let height = block.block.header.height;
                ensure(used.insert(number), || format!("executed twice: {number:?}, again in {height}"))?;
            }
        }
    }
    Ok(())
}

/// Checks that every receipt verifies, and that the ledger holds the receipt's block, transaction
/// and result.
pub fn nothing_lost(trust: &TrustRoot, blocks: &[StoredBlock], receipts: &[Receipt]) -> Verdict {
    for receipt in receipts {
        let height = receipt.verify(trust).map_err(|why| format!("a receipt: {why}"))?.height;
        let at = usize::try_from(height.get() - 1).unwrap();
        let block = blocks.get(at).ok_or_else(|| format!("acknowledged block {height} is lost"))?;
        ensure(block.block.header == receipt.header, || format!("block {height} differs from a receipt"))?;
        let batch = block.block.batch.as_ref().ok_or_else(|| format!("block {height} is empty"))?;
        let place = batch.transactions.iter().position(|signed| *signed == receipt.transaction);
        let result = place.and_then(|place| block.results.get(place));
        ensure(result == Some(&receipt.result), || format!("block {height} lacks an acknowledged result"))?;
    }
    Ok(())
}

/// Checks that `members` of a stopped testnet have equal ledgers. The ledgers must also replay to
/// the same headers, execute nothing twice, and hold every transaction that has a receipt. Returns
/// the number of blocks.
pub fn verify_members(net: &Path, members: &[usize], receipts: &[Receipt]) -> Verdict<usize> {
    let trust = trust(net);
    let one = members[0];
    let first = read(net, one, &trust)?;
    for member in &members[1..] {
        let other = read(net, *member, &trust)?;
        let (ours, theirs) = (first.len(), other.len());
        ensure(ours == theirs, || format!("member {one} has {ours} blocks, member {member} {theirs}"))?;
        let differs = first.iter().zip(&other).position(|(own, theirs)| own != theirs);
        ensure(differs.is_none(), || format!("member {member} differs after block {}", differs.unwrap()))?;
    }
    execute_again(&trust, &first)?;
    nothing_twice(&first)?;
    nothing_lost(&trust, &first, receipts)?;
    Ok(first.len())
}

/// Runs [`verify_members`] on the members with ids `0..members`.
pub fn verify_all(net: &Path, members: usize, receipts: &[Receipt]) -> Verdict<usize> {
    verify_members(net, &Vec::from_iter(0..members), receipts)
}
