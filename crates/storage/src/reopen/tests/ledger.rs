//! A small ledger, and data directories of its members as a power cut may leave them.

use crate::backup::Backup;
use crate::disk::RealDisk;
use crate::reopen::{End, ReopenError, Scratch, Search, Source, find_end, seal};
use crate::steps::append_executed;
use crate::{BlockStore, DataDirectory, Handovers, Identity, SegmentedLog, StateStore};
use quorate_crypto::{HashedBatch, Signer, genesis_ledger_id};
use quorate_ledger::tree::TreeSizes;
use quorate_ledger::{Machine, Program, StateProof, applications};
use quorate_pbft::Log;
use quorate_test_signer::{TestSigner, TestVerifier};
use quorate_types::{
    Batch, BlockCertificate, CertificateKind, CheckpointProof, CommitCertificate, Digest, Epoch, Genesis,
    GenesisMember, Governance, Handover, Header, LedgerId, LedgerTime, Members, NamedKey, Number, Operation,
    Operations, PreparedCertificate, Proposal, Ready, Record, ReplicaId, Seq, SessionId, Signature,
    SignedStatement, SignedTransaction, Statement, StoreId, Transaction, View, governance,
};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(super) const EVERY: u64 = 4;
const CREATED: u64 = 1_000_000;

fn key(member: u16) -> TestSigner {
    TestSigner::named(&format!("vote {member}"))
}

pub(super) struct Ledger {
    pub(super) genesis: Genesis,
    pub(super) id: LedgerId,
    program: Program,
    pub(super) place: tempfile::TempDir,
    /// From this height on, the blocks have other batches.
    pub(super) forks_at: u64,
    /// The block in which the last member has a new store admitted, and that store.
    pub(super) recovers: Option<(u64, StoreId)>,
    /// The size of each block's value.
    pub(super) value_bytes: usize,
}

/// What a data directory holds.
#[derive(Clone, Default)]
pub(super) struct Holds {
    /// The last block. The state is that of the last certified checkpoint.
    pub(super) blocks: u64,
    /// The last block with a certificate.
    pub(super) certified: u64,
    pub(super) is_pruned: bool,
    /// The records after the log's anchor.
    pub(super) log: Vec<Record>,
}

impl Holds {
    pub(super) fn certified(blocks: u64) -> Self {
        Self { blocks, certified: blocks, ..Self::default() }
    }

    pub(super) fn with(self, log: impl IntoIterator<Item = Record>) -> Self {
        Self { log: self.log.iter().cloned().chain(log).collect(), ..self }
    }
}

impl Ledger {
    pub(super) fn of(members: u16) -> Self {
        Self::named("old", members)
    }

    /// Two members are a pair.
    pub(super) fn named(name: &str, members: u16) -> Self {
        let named =
            |name: &str| NamedKey { name: name.to_owned(), key: TestSigner::named(name).public_key() };
        let member = |id| {
            let transport = TestSigner::named(&format!("transport {id}")).public_key();
            GenesisMember::new(format!("node{id}"), key(id).public_key(), transport)
        };
        let mut genesis =
            Genesis::new(name, LedgerTime(CREATED), (0..members).map(member).collect()).with_first_rules();
        (genesis.parameters.checkpoint_every, genesis.parameters.window) = (EVERY, 2 * EVERY);
        (genesis.clients, genesis.operators) = (vec![named("client")], vec![named("operator")]);
        (genesis.parameters.depth, genesis.approvals, genesis.allow_crash_only) = (EVERY, 1, members < 4);
        genesis.standby = members == 2;
        Self {
            id: genesis_ledger_id(&genesis),
            genesis,
            program: Program { verifier: Arc::new(TestVerifier), ..applications().into() },
            place: tempfile::tempdir().unwrap(),
            forks_at: u64::MAX,
            recovers: None,
            value_bytes: 300,
        }
    }

    fn members(&self) -> Members {
        self.genesis.members_of_epoch_0(self.id).unwrap()
    }

    /// A batch for slot `seq`. Variant 0 is the one in the blocks.
    pub(super) fn batch(&self, seq: u64, variant: u8) -> Arc<Batch> {
        let variant = variant + u8::from(seq >= self.forks_at);
        let put = Operation::Put { key: seq.to_be_bytes().to_vec(), value: vec![variant; self.value_bytes] };
        let (app, payload) = match self.recovers.filter(|(at, _)| *at == seq) {
            None => ("kv", Operations(vec![put]).to_payload()),
            Some((_, store)) => {
                let vote = key(self.members().count() - 1);
                let (height, signature) = (Seq::new(seq - 1), Signature([0; 64]));
                let mut ready = Ready { vote: vote.public_key(), store, height, signature };
                ready.signature = vote.sign(&ready.signed_bytes(&self.id));
                (governance::APP, Governance::Recover { ready }.to_payload())
            }
        };
        let client = TestSigner::named("client");
        let transaction = Transaction {
            ledger: self.id,
            sender: client.public_key(),
            session: SessionId::new(1),
            number: Number::new(seq - 1),
            valid_until: LedgerTime(CREATED + 60_000),
            app: app.to_owned(),
            payload,
        };
        let signature = client.sign(&transaction.signed_bytes());
        let transactions = vec![SignedTransaction { transaction, signature }];
        Arc::new(Batch { time: LedgerTime(CREATED + seq), transactions })
    }

    pub(super) fn digest(&self, seq: u64, variant: u8) -> Digest {
        HashedBatch::new(self.batch(seq, variant)).digest()
    }

    /// The header of block `height`.
    pub(super) fn header(&self, height: u64) -> Header {
        let mut machine = Machine::genesis(&self.genesis, self.program.clone()).unwrap();
        let execute =
            |seq| machine.execute(Seq::new(seq), Some(Arc::new(HashedBatch::new(self.batch(seq, 0)))));
        (1..=height).map(execute).fold(None, |_, block| Some(block.header.clone())).unwrap()
    }

    fn signed(&self, epoch: Epoch, statement: &Statement, signer: ReplicaId) -> (ReplicaId, Signature) {
        (signer, key(signer.get()).sign(&statement.signed_bytes(&self.id, epoch)))
    }

    fn by_quorum(&self, epoch: Epoch, statement: &Statement) -> Vec<(ReplicaId, Signature)> {
        let signers = ReplicaId::all(self.members().count()).take(self.members().quorums().strong());
        signers.map(|signer| self.signed(epoch, statement, signer)).collect()
    }

    pub(super) fn certificate(&self, header: &Header) -> BlockCertificate {
        let is_checkpoint = header.height.is_checkpoint(EVERY);
        let mut certificate = BlockCertificate {
            epoch: header.epoch,
            height: header.height,
            header: quorate_crypto::header_hash(header),
            kind: if is_checkpoint { CertificateKind::Checkpoint } else { CertificateKind::Attest },
            signatures: Vec::new(),
        };
        certificate.signatures = self.by_quorum(header.epoch, &certificate.statement());
        certificate
    }

    /// The records of a slot that is prepared in epoch 0.
    pub(super) fn prepared(&self, view: u64, seq: u64, variant: u8) -> [Record; 2] {
        let (batch, digest) = (self.batch(seq, variant), self.digest(seq, variant));
        let (epoch, view, seq) = (Epoch::ZERO, View::new(view), Seq::new(seq));
        let (members, prepare) = (self.members(), Statement::Prepare { view, seq, digest });
        let primary = members.primary(view);
        let backups = ReplicaId::all(members.count()).filter(|id| *id != primary);
        let backups = backups.take(members.quorums().strong() - 1);
        let prepares = backups.map(|backup| self.signed(epoch, &prepare, backup)).collect();
        let proposal = self.signed(epoch, &Statement::PrePrepare { view, seq, digest }, primary).1;
        [
            Record::Batch(batch),
            Record::Prepared(PreparedCertificate { epoch, view, seq, digest, proposal, prepares }),
        ]
    }

    /// The records of a slot that is committed in view 0 of epoch 0, without member 1.
    pub(super) fn committed(&self, seq: u64, variant: u8) -> [Record; 2] {
        let (batch, digest) = (self.batch(seq, variant), self.digest(seq, variant));
        let (epoch, view, seq) = (Epoch::ZERO, View::ZERO, Seq::new(seq));
        let signers = ReplicaId::all(self.members().count()).filter(|id| id.get() != 1);
        let commit = Statement::Commit { view, seq, digest };
        let commits = signers.map(|signer| self.signed(epoch, &commit, signer)).collect();
        [Record::Batch(batch), Record::Committed(CommitCertificate { epoch, view, seq, digest, commits })]
    }

    /// A proposal of view 0 that `signer` has signed.
    pub(super) fn proposal(&self, seq: u64, signer: u16) -> Record {
        let statement =
            Statement::PrePrepare { view: View::ZERO, seq: Seq::new(seq), digest: self.digest(seq, 0) };
        let (signer, signature) = self.signed(Epoch::ZERO, &statement, ReplicaId::new(signer));
        let pre_prepare = SignedStatement { epoch: Epoch::ZERO, signer, statement, signature };
        Record::Proposal(Proposal { pre_prepare, batch: self.batch(seq, 0) })
    }

    fn identity(&self, member: u16) -> Identity {
        let GenesisMember { vote, transport, .. } = self.genesis.members[usize::from(member)];
        Identity { ledger: self.id, vote, transport }
    }

    /// Makes an empty data directory for `member`.
    pub(super) fn init(&self, member: u16, recovered: bool) -> (PathBuf, StoreId) {
        let path = tempfile::tempdir_in(self.place.path()).unwrap().keep();
        let make = if recovered { DataDirectory::recover } else { DataDirectory::init };
        let store = make(&path, &format!("node{member}"), &self.identity(member)).unwrap();
        (path, store)
    }

    pub(super) fn open(&self, path: &Path, member: u16) -> DataDirectory {
        DataDirectory::open(path, &[self.identity(member)]).unwrap()
    }

    pub(super) fn node(&self, member: u16, holds: &Holds) -> PathBuf {
        let path = self.init(member, false).0;
        self.fill(&path, member, holds);
        path
    }

    pub(super) fn sealed(&self, member: u16, holds: &Holds) -> PathBuf {
        let path = self.node(member, holds);
        seal(&path).unwrap();
        path
    }

    pub(super) fn fill(&self, path: &Path, member: u16, holds: &Holds) {
        let directory = self.open(path, member);
        let disk = |path: PathBuf| RealDisk::open(&path).unwrap();
        let store =
            StateStore::open(Arc::new(disk(directory.state().unwrap())), self.id, TreeSizes::TINY).unwrap();
        let mut blocks = BlockStore::open_with(disk(directory.blocks()), self.id, 1_500, Seq::ZERO).unwrap();
        let mut machine =
            Machine::genesis_in(&self.genesis, self.program.clone(), store.empty_tree()).unwrap();
        let (mut epoch, mut checkpoint) = (Epoch::ZERO, CheckpointProof::Genesis);
        for seq in 1..=holds.blocks {
            let block = machine.execute(Seq::new(seq), Some(Arc::new(HashedBatch::new(self.batch(seq, 0)))));
            append_executed(&mut blocks, &block).unwrap();
            if seq > holds.certified {
                continue;
            }
            let (header, certificate) = (block.header.clone(), self.certificate(&block.header));
            blocks.append_certificate(certificate.clone()).unwrap();
            if seq % EVERY != 0 {
                continue;
            }
            checkpoint = CheckpointProof::Checkpoint(certificate.clone());
            if machine.epoch() > epoch {
                (epoch, checkpoint) = (machine.epoch(), CheckpointProof::Opening(header.height));
                let next = machine.state().member_set(epoch).unwrap();
                let handover = Handover { header: header.clone(), certificate: certificate.clone(), next };
                Handovers::new(disk(directory.handovers().unwrap()), self.id).keep(&handover).unwrap();
            }
            if seq + EVERY > holds.certified {
                let state = machine.take_checkpoint(header.height).unwrap().unwrap();
                store.commit(state, Some(StateProof { header, certificate }), Seq::ZERO).unwrap();
            }
        }
        assert!(!holds.is_pruned || blocks.prune(checkpoint.height()).unwrap());
        let anchor = Record::Anchor {
            epoch,
            view: View::ZERO,
            active: true,
            stable_checkpoint: checkpoint.clone(),
            local_checkpoint: checkpoint,
        };
        let (mut log, _) = SegmentedLog::open_with(disk(directory.log()), self.id, 16 << 10).unwrap();
        [anchor].iter().chain(&holds.log).try_for_each(|record| log.append(record)).unwrap();
        log.sync().and_then(|()| log.mark_synced()).unwrap();
    }

    /// A backup with the blocks up to `height`.
    pub(super) fn backup(&self, height: u64) -> PathBuf {
        let node = self.node(0, &Holds::certified(height));
        let path = tempfile::tempdir_in(self.place.path()).unwrap().keep();
        let mut backup = Backup::open(&path, self.id).unwrap();
        backup
            .copy_blocks(
                &RealDisk::open(&node.join("blocks")).unwrap(),
                Seq::new(height)..=Seq::new(height),
                &mut |_| Ok(()),
                |_| {},
            )
            .unwrap();
        let Ok(crate::state::OpenedState::Open(state)) = crate::state::open_state(&node, self.id) else {
            backup
                .finish_without_checkpoint(&Machine::genesis(&self.genesis, self.program.clone()).unwrap())
                .unwrap();
            return path;
        };
        let mut draft = backup.begin_state().unwrap();
        draft.add(state.leaves_below(&[]).unwrap().map(Result::unwrap)).unwrap();
        backup.finish(draft, state.position().1, state.proof().unwrap().certificate.clone()).unwrap();
        path
    }

    pub(super) fn end(&self, paths: &[&PathBuf]) -> Result<End, ReopenError> {
        self.end_with(paths, |_| {})
    }

    /// Finds the end, and checks that no source has changed and no temporary file is left.
    pub(super) fn end_with(
        &self,
        paths: &[&PathBuf],
        change: impl FnOnce(&mut Search<'_>),
    ) -> Result<End, ReopenError> {
        let before = files_in(self.place.path());
        let mut search =
            Search::new(&self.genesis, &self.program, Scratch::Folder(self.place.path().to_owned()));
        search.sizes = TreeSizes::TINY;
        change(&mut search);
        let sources: Result<Vec<_>, _> = paths.iter().map(|path| Source::open(path, &self.genesis)).collect();
        let end = sources.and_then(|sources| find_end(&search, &sources, |at| assert!(at.done <= at.total)));
        assert!(before == files_in(self.place.path()), "a file has changed");
        end
    }
}

/// Every file and folder below `folder`, with its content and the time of its last change.
pub(super) fn files_in(folder: &Path) -> BTreeMap<PathBuf, (Vec<u8>, std::time::SystemTime)> {
    let mut files = BTreeMap::new();
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files.extend(files_in(&path));
        }
        let changed = path.metadata().unwrap().modified().unwrap();
        files.insert(path.clone(), (std::fs::read(&path).unwrap_or_default(), changed));
    }
    files
}

/// Copies a source to a folder beside it.
pub(super) fn copy_of(source: &Path) -> PathBuf {
    let copy = tempfile::tempdir_in(source.parent().unwrap()).unwrap().keep();
    for (path, (bytes, _)) in files_in(source) {
        let target = copy.join(path.strip_prefix(source).unwrap());
        if path.is_dir() { std::fs::create_dir(target) } else { std::fs::write(target, bytes) }.unwrap();
    }
    copy
}

/// Flips a bit in the first occurrence of `bytes` in the files of `folder` whose names end in
/// `suffix`.
pub(super) fn spoil(folder: &Path, suffix: &str, bytes: &[u8]) {
    let files = files_in(folder).into_iter().filter(|(path, _)| path.to_str().unwrap().ends_with(suffix));
    for (path, (mut content, _)) in files {
        if let Some(at) = content.windows(bytes.len()).position(|found| found == bytes) {
            content[at] ^= 1;
            return std::fs::write(path, content).unwrap();
        }
    }
    panic!("no file has these bytes");
}
