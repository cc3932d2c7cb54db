//! The execution of one replica, with its state on disk, and without the protocol around it.

use super::cases::{Ending, Sizes};
use quorate_crypto::{Ed25519Signer, HashedBatch, Signer, genesis_ledger_id, sha256};
use quorate_ledger::tree::TreeSizes;
use quorate_ledger::{ExecutedBlock, Machine, StateProof, built_in_applications};
use quorate_storage::{RealDisk, StateStore};
use quorate_types::{
    Approval, Batch, BlockCertificate, CertificateKind, Declaration, Epoch, Genesis, GenesisMember, Header,
    LedgerId, LedgerTime, NamedKey, Number, PublicKey, Raise, RaiseTarget, RegistryMode, Seq, SessionId,
    Signature, SignedTransaction, StateKey, StoreId, Transaction, operation, raise, state,
};
use std::iter::Peekable;
use std::path::Path;
use std::sync::Arc;

const CREATED: u64 = 1_000_000;
const MEMBERS: u32 = 4;

/// A transaction before it has a place in a session.
pub(super) struct Call {
    pub(super) sender: PublicKey,
    pub(super) app: &'static str,
    pub(super) payload: Vec<u8>,
}

pub(super) type Calls = Box<dyn Iterator<Item = Call>>;

/// A signing key. Keys with different `role`s or `number`s differ.
pub(super) fn signer(role: &str, number: u32) -> Ed25519Signer {
    Ed25519Signer::from_seed(&sha256(format!("{role} {number}").as_bytes()).0)
}

pub(super) fn operator() -> Ed25519Signer {
    signer("operator", 0)
}

fn genesis() -> Genesis {
    let key = |role, id| signer(role, id).public_key();
    let member = |id| GenesisMember::new(format!("r{id}"), key("vote", id), key("transport", id));
    Genesis {
        registry: RegistryMode::Open,
        operators: vec![NamedKey { name: "operator".to_owned(), key: operator().public_key() }],
        ..Genesis::new("worst", LedgerTime(CREATED), (0..MEMBERS).map(member).collect()).with_first_rules()
    }
}

pub(super) fn ledger_id() -> LedgerId {
    genesis_ledger_id(&genesis())
}

/// A valid request to raise the ledger's rules to `version`.
pub(super) fn raise_to(version: u32) -> Raise {
    let until = LedgerTime(CREATED + 1_000);
    let (ledger, target) =
        (ledger_id(), RaiseTarget { application: raise::LEDGER.to_owned(), version, until });
    let signature = operator().sign(&target.approved_bytes(&ledger));
    let declare = |id| {
        let (member, store) = (signer("vote", id), StoreId([9; 16]));
        let vote = member.public_key();
        let signature = member.sign(&target.declared_bytes(&ledger, Epoch::ZERO, (&vote, &store)));
        Declaration { vote, store, signature }
    };
    let approvals = vec![Approval { key: operator().public_key(), signature }];
    Raise { approvals, declarations: (0..MEMBERS).map(declare).collect(), target }
}

pub(super) struct Ledger {
    store: StateStore,
    machine: Machine,
    id: LedgerId,
    last_header: Option<Header>,
    /// The limits on a block: its bytes and its transactions.
    block: (usize, usize),
}

fn failed(why: impl std::fmt::Display) -> String {
    format!("the state failed: {why}")
}

impl Ledger {
    /// Opens the state in `folder`, or begins one there.
    pub(super) fn open(folder: &Path, cache_mib: u32, sizes: &Sizes) -> Result<Self, String> {
        let (genesis, id, program) = (genesis(), ledger_id(), built_in_applications());
        let tree = TreeSizes { cache_bytes: (cache_mib as usize) << 20, ..TreeSizes::default() };
        let disk = Arc::new(RealDisk::open(folder).map_err(failed)?);
        let store = StateStore::open(disk, id, tree).map_err(failed)?;
        let machine = match store.stored() {
            Some((state, Some(proof))) => Machine::restore(&genesis, program, state, &proof.header),
            _ => Machine::genesis_in(&genesis, program, store.empty_tree()),
        };
        let block = (sizes.block_bytes, sizes.block_transactions);
        Ok(Self { store, machine: machine.map_err(failed)?, id, last_header: None, block })
    }

    /// Takes as many of `calls` as fit into the next block, but at least one. The block's time is
    /// `after_ms` after the genesis. Execution checks no signatures of transactions.
    pub(super) fn batch(&self, after_ms: u64, calls: &mut Peekable<Calls>) -> Arc<HashedBatch> {
        let (time, session) = (CREATED + after_ms, SessionId::new(self.machine.height().get()));
        let (mut transactions, mut bytes) = (Vec::<SignedTransaction>::new(), 0);
        while let Some(Call { sender, app, payload }) = calls.peek() {
            let previous = transactions.last().map(|signed| &signed.transaction);
            let previous = previous.filter(|previous| previous.sender == *sender);
            let transaction = Transaction {
                ledger: self.id,
                sender: *sender,
                session,
                number: Number::new(previous.map_or(0, |previous| previous.number.get() + 1)),
                valid_until: LedgerTime(time + 1_000),
                app: (*app).to_owned(),
                payload: payload.clone(),
            };
            let signed = SignedTransaction { transaction, signature: Signature([0; 64]) };
            bytes += signed.size();
            if !transactions.is_empty() && (bytes > self.block.0 || transactions.len() == self.block.1) {
                break;
            }
            transactions.push(signed);
            calls.next();
        }
        Arc::new(HashedBatch::new(Arc::new(Batch { time: LedgerTime(time), transactions })))
    }

    /// Executes the next block, and indexes it.
    pub(super) fn execute(&mut self, batch: Arc<HashedBatch>) -> Result<Arc<ExecutedBlock>, String> {
        let block = self.machine.try_execute(self.machine.height().next(), Some(batch)).map_err(failed)?;
        self.store.index().add_block(&block).map_err(failed)?;
        self.last_header = Some(block.header.clone());
        Ok(block)
    }

    /// Executes all `calls`, which must commit.
    pub(super) fn fill(&mut self, calls: Calls) -> Result<(), String> {
        self.fill_as(Ending::AllCommit, calls)
    }

    /// Executes all `calls`, which must have this `ending`.
    pub(super) fn fill_as(&mut self, ending: Ending, calls: Calls) -> Result<(), String> {
        let mut calls = calls.peekable();
        while calls.peek().is_some() {
            let block = self.execute(self.batch(0, &mut calls))?;
            ending.check(&block.results).map_err(|why| format!("the state cannot be built: {why}"))?;
        }
        Ok(())
    }

    /// Whether the review of leases stands between the first lease and the last.
    pub(super) fn is_reviewing_leases(&self) -> Result<bool, String> {
        let key = StateKey::Of(operation::APP, &[state::KV_LEASE_REVIEW]);
        let position = self.machine.state().snapshot().get(&key).map_err(failed)?;
        Ok(position.is_some_and(|position| position.first() == Some(&0)))
    }

    /// Writes the changed pages, as at a checkpoint. Returns how many bytes the store has written
    /// since it was opened.
    pub(super) fn save(&mut self) -> Result<u64, String> {
        self.machine.take_checkpoint(self.machine.height()).map_err(failed)?;
        Ok(self.store.take_written_bytes())
    }

    /// Stores the state, and returns the size of its keys and values.
    pub(super) fn commit(mut self) -> Result<u64, String> {
        let state = self.machine.take_checkpoint(self.machine.height()).map_err(failed)?;
        let (state, header) = state.zip(self.last_header).ok_or("no block was executed")?;
        // The store keeps the header only as part of a proof. Nothing here reads the certificate.
        let certificate = BlockCertificate {
            epoch: header.epoch,
            height: header.height,
            header: state.header_hash,
            kind: CertificateKind::Attest,
            signatures: Vec::new(),
        };
        let bytes = state.tree.bytes();
        self.store.commit(state, Some(StateProof { header, certificate }), Seq::ZERO).map_err(failed)?;
        Ok(bytes)
    }
}
