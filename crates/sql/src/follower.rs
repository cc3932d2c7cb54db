//! Executes blocks again, and commits their rows together with the copy's position.
//!
//! A block does not show what a contract wrote, which branch a txn of `coord` took, or when a leaf was
//! swept. The ledger's own machine knows all that, and must arrive at each certified header.

use crate::batch::Batch;
use crate::cell::Cell;
use crate::copy::LedgerCopy;
use crate::db::Access;
use crate::error::{Error, Result};
use crate::rows;
use crate::scratch::Scratch;
use quorate_crypto::header_hash;
use quorate_ledger::tree::{PageLog, Tree};
use quorate_ledger::{Machine, StoredState, applications};
use quorate_proof::TrustRoot;
use quorate_types::{
    BlockCertificate, Epoch, Genesis, Header, Seq, SignedTransaction, TransactionId, TransactionResult, names,
};
use std::sync::Arc;

pub(crate) type Included = (TransactionId, SignedTransaction, TransactionResult);

/// A block that the caller has verified.
#[derive(Clone, Debug)]
pub struct Block {
    /// Its header.
    pub header: Header,
    /// `None` if the certificate of a later block has proven it.
    pub certificate: Option<BlockCertificate>,
    /// Its transactions in their order, with their results.
    pub transactions: Vec<(TransactionId, SignedTransaction, TransactionResult)>,
}

/// The writer of a copy. After any error, drop it, and begin again with [`Follower::resume`].
pub struct Follower {
    pub(crate) copy: LedgerCopy,
    genesis: Genesis,
    machine: Machine,
    scratch: Arc<Scratch>,
    batch: Batch,
    /// The last block that was executed.
    last: Header,
    /// Whether that block has a certificate of its own. A copy ends only at such a block.
    is_certified: bool,
    /// The block with whose state the copy has begun.
    base: Seq,
    committed: Seq,
    /// The epoch of that block, to which the stored handovers lead.
    committed_epoch: Epoch,
    /// Whether a transaction of the database is open.
    is_writing: bool,
}

impl Follower {
    /// Continues a copy. Reads its whole state, and proves it. `progress` gets the number of leaves that
    /// were read, and of all.
    ///
    /// # Errors
    /// If the database fails or is empty, if the state is wrong, or if this program cannot execute it.
    pub fn resume(
        mut copy: LedgerCopy,
        trust: &TrustRoot,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<Self> {
        let head = copy.snapshot()?;
        let header = copy.last_header(&head, &head.extend(trust)?)?;
        let (scratch, empty) = Scratch::new();
        let tree = copy.tree(&empty, &header, progress)?;
        let batch = Batch::after(&mut *copy.db, head.layout)?;
        copy.db.run("commit")?;
        Ok(Self { base: head.base, ..Self::at(copy, trust.genesis(), (scratch, tree), header, batch)? })
    }

    pub(crate) fn at(
        copy: LedgerCopy,
        genesis: &Genesis,
        (scratch, tree): (Arc<Scratch>, Tree),
        last: Header,
        batch: Batch,
    ) -> Result<Self> {
        let state = StoredState { height: last.height, header_hash: header_hash(&last), tree };
        let machine = Machine::restore(genesis, applications(), state, &last)?;
        let (genesis, committed, committed_epoch) = (genesis.clone(), last.height, last.epoch);
        Ok(Self {
            copy,
            genesis,
            machine,
            scratch,
            batch,
            last,
            is_certified: true,
            base: committed,
            committed,
            committed_epoch,
            is_writing: false,
        })
    }

    /// The last block that was added.
    pub fn height(&self) -> Seq {
        self.last.height
    }

    /// The last block that readers of the copy see.
    pub fn committed(&self) -> Seq {
        self.committed
    }

    /// How many rows `history` has, with those that wait.
    pub fn history_rows(&self) -> u64 {
        self.batch.history_rows()
    }

    /// Executes the next block. Commits if enough rows wait. `trust` must know the block's epoch.
    ///
    /// # Errors
    /// If the database fails, the block does not follow the last, or this program cannot execute it.
    pub fn add(&mut self, Block { header, certificate, transactions }: Block, trust: &TrustRoot) -> Result {
        if header.height != self.last.height.next() || header.parent != self.machine.state().header_hash() {
            return Err(Error::OtherHistory(header.height));
        }
        if let Err(error) = self.machine.check_rules() {
            self.commit(trust)?;
            return Err(Error::Program(error.into()));
        }
        self.batch.block(&header, certificate.as_ref(), &transactions);
        let signed = transactions.into_iter().map(|(_, signed, _)| signed).collect();
        let trace = self.machine.follow(&header, signed)?.ok_or(Error::Diverged(header.height))?;
        for key in trace.leaves.keys().filter_map(|leaf| names::key_of(leaf)) {
            self.batch
                .names
                .insert(key, rows::name(&self.machine.state().snapshot().tree, &self.genesis, key)?);
        }
        self.batch.changes(&header, trace)?;
        if let Some(saved) = self.machine.take_checkpoint(header.height.previous())? {
            self.scratch.release(0..saved.tree.addresses().start)?;
        }
        (self.last, self.is_certified) = (header, certificate.is_some());
        // Without a certificate the rows leave memory all the same, and the next certificate commits them.
        if self.batch.is_full() {
            self.write()?;
        }
        if self.is_writing { self.commit(trust) } else { Ok(()) }
    }

    /// Begins a transaction, if the copy is where we have left it. This fence holds without any lock. It also
    /// notices a standby that a pooler has put in the server's place.
    fn begin(&mut self) -> Result {
        self.copy.db.begin(Access::Write)?;
        let fence = "update head set height = height where height = $1 and base = $2 and ledger = $3";
        let values =
            [self.committed.get().into(), self.base.get().into(), Cell::Text(self.last.ledger.to_string())];
        if self.copy.db.change(fence, &values)? == 1 { Ok(()) } else { Err(Error::Overtaken) }
    }

    fn write(&mut self) -> Result {
        if !std::mem::replace(&mut self.is_writing, true) {
            self.begin()?;
        }
        self.batch.write(&mut *self.copy.db)
    }

    /// Makes the added blocks visible, if the last of them has a certificate.
    ///
    /// # Errors
    /// If the database fails, or another follower has written.
    pub fn commit(&mut self, trust: &TrustRoot) -> Result {
        if !self.is_certified || self.committed == self.last.height {
            return Ok(());
        }
        self.write()?;
        if self.last.epoch != self.committed_epoch {
            let handovers = Cell::Bytes(quorate_codec::encode(&trust.handovers_to(self.last.epoch)));
            self.copy.db.change("update head set handovers = $1", &[handovers])?;
        }
        let values = [self.last.height.get().into(), self.last.time.0.into()];
        self.copy.db.change("update head set height = $1, time_ms = $2", &values)?;
        self.copy.db.run("commit")?;
        (self.committed, self.committed_epoch, self.is_writing) = (self.last.height, self.last.epoch, false);
        Ok(())
    }

    /// Records that the committed blocks were all that the ledger had at `time_ms`.
    ///
    /// # Errors
    /// If the database fails, or another follower has written.
    pub fn confirm(&mut self, time_ms: u64) -> Result {
        if !self.is_writing {
            self.begin()?;
        }
        self.copy.db.change("update head set confirmed_ms = $1", &[time_ms.into()])?;
        if self.is_writing { Ok(()) } else { self.copy.db.run("commit") }
    }
}
