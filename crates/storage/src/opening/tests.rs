use super::*;
use crate::backup::{Backup, restore};
use crate::recovery::{LedgerSource, Resumed};
use crate::reopened::{NAME, carry};
use crate::steps::append_executed;
use crate::{Handovers, SimulatedDisk, SimulatedDisks};
use quorate_crypto::{Ed25519Signer, HashedBatch, Signer};
use quorate_ledger::reopen::{Successor, genesis_after, opening_height};
use quorate_ledger::{Machine, applications};
use quorate_types::{
    Batch, GenesisMember, LedgerTime, Number, Operation, Operations, RegistryMode, SessionId,
    SignedTransaction, Transaction, operation,
};
use std::ops::RangeInclusive;

fn key(seed: u8) -> Ed25519Signer {
    Ed25519Signer::from_seed(&[seed; 32])
}

/// Four members, whose vote keys have the seeds from `first` on.
fn members(first: u8) -> Vec<GenesisMember> {
    let member = |at: u8| {
        GenesisMember::new(format!("m{at}"), key(first + at).public_key(), key(first + at + 100).public_key())
    };
    (0..4).map(member).collect()
}

/// The CHECKPOINTs of the first `count` of the [`members`] from `first` on.
fn signatures(first: u8, count: u8, header: &Header) -> Vec<(ReplicaId, Signature)> {
    let statement = Statement::Checkpoint { seq: header.height, header: header_hash(header) };
    let bytes = statement.signed_bytes(&header.ledger, Epoch::ZERO);
    (0..count).map(|at| (ReplicaId::new(at.into()), key(first + at).sign(&bytes))).collect()
}

/// A ledger in which each block appends one entry to the topic `t`.
struct Old {
    first_key: u8,
    genesis: Genesis,
    machine: Machine,
    blocks: Vec<StoredBlock>,
    place: tempfile::TempDir,
}

impl Old {
    fn new(blocks: u64) -> Self {
        let mut genesis = Genesis::new("old", LedgerTime(1_000), members(1)).with_first_rules();
        (genesis.registry, genesis.parameters.checkpoint_every) = (RegistryMode::Open, 8);
        let machine = Machine::genesis(&genesis, applications()).unwrap();
        let mut old =
            Self { first_key: 1, genesis, machine, blocks: Vec::new(), place: tempfile::tempdir().unwrap() };
        (0..blocks).for_each(|index| old.append(index));
        old
    }

    fn append(&mut self, index: u64) {
        let append =
            Operation::Append { topic: b"t".to_vec(), entry: format!("entry {index:03}").into_bytes() };
        let transaction = Transaction {
            ledger: genesis_ledger_id(&self.genesis),
            sender: PublicKey([9; 32]),
            session: SessionId::new(0),
            number: Number::new(index),
            valid_until: LedgerTime(9_000),
            app: operation::APP.to_owned(),
            payload: Operations(vec![append]).to_payload(),
        };
        let transactions = vec![SignedTransaction { transaction, signature: Signature([0; 64]) }];
        let batch = HashedBatch::new(Arc::new(Batch { time: LedgerTime(2_000), transactions }));
        let block = self.machine.execute(self.machine.height().next(), Some(Arc::new(batch)));
        self.blocks.push(StoredBlock { block: block.block(), results: block.results.clone() });
    }

    fn path(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    fn certificate(&self, header: &Header) -> BlockCertificate {
        certificate(&self.genesis, header, &signatures(self.first_key, 3, header)).unwrap()
    }

    /// Writes a source with the blocks at `heights`, in small files. Only block `certified` has a
    /// certificate. `forge` may change any entry.
    fn source(
        &self,
        name: &str,
        heights: RangeInclusive<usize>,
        certified: usize,
        forge: impl Fn(&mut StoredBlock),
    ) -> PathBuf {
        let disk = disk_in(&self.path(name), "blocks").unwrap();
        let mut store =
            BlockStore::open_with(disk, genesis_ledger_id(&self.genesis), 1_000, Seq::ZERO).unwrap();
        if let Some(before) = heights.start().checked_sub(2).map(|at| &self.blocks[at].block.header) {
            store.restart_after(before.clone(), self.certificate(before)).unwrap();
        }
        for height in heights {
            let mut stored = self.blocks[height - 1].clone();
            let certificate = self.certificate(&stored.block.header);
            forge(&mut stored);
            let header = header_hash(&stored.block.header);
            store.append(stored).unwrap();
            if height == certified {
                store.append_certificate(BlockCertificate { header, ..certificate }).unwrap();
            }
        }
        self.path(name)
    }

    /// Calls `work` with the opening after the last block. The last `later` blocks come from a log.
    fn opening<T>(&self, sources: &[PathBuf], later: usize, work: impl FnOnce(Opening<'_>) -> T) -> T {
        let (state, end) = (self.machine.state(), &self.blocks.last().unwrap().block.header);
        let successor = Successor::new(members(self.first_key + 10), LedgerTime(3_000));
        let genesis = genesis_after(&self.genesis, &state, &successor).unwrap();
        let height = opening_height(end, &genesis, false, None).unwrap();
        let later = &self.blocks[self.blocks.len() - later..];
        work(Opening { old: &self.genesis, end, state: &state, later, sources, genesis: &genesis, height })
    }

    /// Stores an opening in `data`. Returns the indexes of the entries that it has.
    fn held(&self, data: &str, sources: &[PathBuf], later: usize) -> Vec<u64> {
        let data = self.path(data);
        let (header, incomplete) =
            self.opening(sources, later, |opening| opening.store(&data, |_| {})).unwrap();
        let file = Reopened::open(&data, header.ledger).unwrap().unwrap();
        file.check().unwrap();
        let length = self.machine.state().snapshot().topic(b"t").unwrap().unwrap().length;
        let is_held = |index: &u64| {
            let entry = file.entry(b"t", *index).unwrap();
            entry.inspect(|old| assert_eq!(old.entry, format!("entry {index:03}").as_bytes())).is_some()
        };
        let held: Vec<u64> = (0..length + 5).filter(is_held).collect();
        let lack = IncompleteTopic { topic: b"t".to_vec(), length, held: held.len() as u64 };
        assert_eq!(incomplete.listed, Vec::from_iter((lack.held < length).then_some(lack)));
        held
    }

    /// Reopens this ledger into the finished directory `data`, and returns the new ledger.
    fn reopen(&self, data: &Path, sources: &[PathBuf]) -> Self {
        let first_key = self.first_key + 10;
        let (genesis, header) = self
            .opening(sources, 0, |opening| (opening.genesis.clone(), opening.store(data, |_| {}).unwrap().0));
        finish(data, &genesis, &key(first_key).public_key(), &header, &signatures(first_key, 4, &header))
            .unwrap();
        let (stored, _) = state_store(data, header.ledger).unwrap().stored().unwrap();
        let tree = quorate_ledger::tree::Tree::from_leaves(stored.tree.leaves(&[], &[]).map(Result::unwrap));
        let machine = Machine::restore(
            &genesis,
            applications(),
            quorate_ledger::StoredState { tree, ..stored },
            &header,
        );
        Self {
            first_key,
            genesis,
            machine: machine.unwrap(),
            blocks: Vec::new(),
            place: tempfile::tempdir().unwrap(),
        }
    }
}

fn replace_in(path: &Path, from: &[u8], to: &[u8]) {
    let mut bytes = std::fs::read(path).unwrap();
    let places: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(from)).collect();
    assert!(!places.is_empty());
    places.into_iter().for_each(|at| bytes[at..at + to.len()].copy_from_slice(to));
    std::fs::write(path, bytes).unwrap();
}

#[test]
fn o7_entries_come_from_all_sources_but_only_from_proven_blocks() {
    let mut old = Old::new(30);
    let all = |ranges: &[std::ops::Range<u64>]| ranges.iter().cloned().flatten().collect::<Vec<_>>();
    let backup = old.source("backup", 1..=12, 10, |_| {});
    let pruned = old.source("pruned", 20..=27, 0, |_| {});
    assert_eq!(old.held("a", &[backup.clone(), pruned.clone()], 3), all(&[0..10, 19..30]));
    let middle = old.source("node/data", 9..=22, 22, |_| {});
    assert_eq!(old.held("a", &[old.path("node")], 0), Vec::from_iter(0..30), "a second call adds entries");
    assert_eq!(old.held("sibling", &[old.path("a")], 0), Vec::from_iter(0..30));

    let other_entry = |stored: &mut StoredBlock| {
        if stored.block.header.height == Seq::new(5) {
            let payload =
                &mut Arc::make_mut(stored.block.batch.as_mut().unwrap()).transactions[0].transaction.payload;
            *payload.last_mut().unwrap() = b'x';
        }
    };
    assert_eq!(old.held("b", &[old.source("content", 1..=8, 8, other_entry)], 0), all(&[0..4, 5..8]));
    let other_header = |stored: &mut StoredBlock| {
        other_entry(stored);
        stored.block.header.batch_digest = HashedBatch::new(stored.block.batch.clone().unwrap()).digest();
    };
    assert_eq!(old.held("c", &[old.source("header", 1..=5, 5, other_header)], 0), []);
    assert_eq!(old.held("d", &[old.source("link", 1..=8, 8, other_header)], 0), [5, 6, 7]);

    let mut files = std::fs::read_dir(middle.join("blocks")).unwrap().map(|file| file.unwrap().path());
    let has = |file: &PathBuf| std::fs::read(file).unwrap().windows(9).any(|text| text == b"entry 011");
    replace_in(&files.find(has).unwrap(), b"entry 011", b"damaged");
    let held = old.held("e", &[middle], 0);
    assert!(!held.contains(&11) && held.ends_with(&[18, 19, 20, 21]), "{held:?}");

    // The sources go on beyond the end.
    let whole = old.source("whole", 1..=30, 30, |_| {});
    let short = Old::new(6);
    old.blocks.truncate(6);
    old.machine = short.machine;
    assert_eq!(old.held("f", &[whole], 0), Vec::from_iter(0..6));
}

#[test]
fn o7_backups_restores_and_later_reopenings_carry_the_entries() {
    let old = Old::new(5);
    let data = old.path("data");
    let mut new = old.reopen(&data, &[old.source("source", 1..=5, 5, |_| {})]);
    let ledger = genesis_ledger_id(&new.genesis);
    let mut blocks = BlockStore::open(disk_in(&data, "blocks").unwrap(), ledger).unwrap();
    (5..8).for_each(|index| new.append(index));
    new.blocks.iter().for_each(|stored| blocks.append(stored.clone()).unwrap());
    assert_eq!(new.held("second", std::slice::from_ref(&data), 0), Vec::from_iter(0..8));

    let (backup, restored) = (new.path("backup"), new.path("restored"));
    drop(Backup::open(&backup, ledger).unwrap());
    assert!(carry(&data, &backup, ledger).unwrap());
    let identity = Identity { ledger, vote: PublicKey([1; 32]), transport: PublicKey([2; 32]) };
    let fill = |draft: &Path| -> Result<Seq, Box<dyn std::error::Error>> {
        Ok(restore(&data, draft, (ledger, 256), TreeSizes::TINY, &mut |_| Ok(()), &mut |_, _| {})?)
    };
    DataDirectory::recover_with(&restored, "m0", &identity, fill).unwrap();
    let entry = |folder: &Path, index| Reopened::open(folder, ledger)?.unwrap().entry(b"t", index);
    assert_eq!(entry(&restored, 2).unwrap().unwrap().height, Seq::new(3));

    replace_in(&data.join(NAME), b"entry 002", b"entry 777");
    assert!(is_damage(&entry(&data, 2).unwrap_err()) && entry(&data, 3).unwrap().is_some());
    assert_eq!(new.held("lacking", std::slice::from_ref(&data), 0), [0, 1, 3, 4, 5, 6, 7]);
    let sources = [data.clone()];
    let incomplete = new.opening(&sources, 0, |opening| opening.incomplete_topics(new.place.path(), |_| {}));
    assert!(incomplete.unwrap().damage[0].ends_with("data: reopened.redb is damaged at entry 2 of a topic"));
    assert_eq!(new.held("mended", &[data.clone(), backup.clone()], 0), Vec::from_iter(0..8));
    assert!(carry(&data, &backup, ledger).unwrap() && entry(&backup, 2).is_ok(), "damage does not spread");
    assert!(is_damage(&carry(&data, new.place.path(), ledger).unwrap_err()) && !new.path(NAME).exists());
    assert!(carry(&backup, &data, ledger).unwrap() && entry(&data, 2).is_ok());
    assert!(is_damage(&Reopened::open(&data, LedgerId([0; 32])).unwrap_err()));

    // Anybody can compute a checksum, but the running hash exposes a forged entry.
    let (file, forged) = (Reopened::open(&backup, ledger).unwrap().unwrap(), new.path("forged"));
    create_folder(&forged).unwrap();
    let mut draft = reopened::Draft::begin(&forged, ledger).unwrap();
    (0..5).for_each(|index| draft.add(b"t", index, &file.entry(b"t", 0).unwrap().unwrap()).unwrap());
    draft.finish(file.predecessor(), |_| Ok(())).unwrap();
    let refused =
        new.opening(&[forged], 3, |opening| opening.incomplete_topics(new.place.path(), |_| {})).unwrap_err();
    assert!(refused.to_string().contains("forged/reopened.redb has a wrong entry"), "{refused}");
}

#[test]
fn o7_no_damage_to_the_file_gives_a_wrong_entry() {
    let old = Old::new(40);
    let data = old.path("data");
    let ledger = genesis_ledger_id(&old.reopen(&data, &[old.source("source", 1..=40, 40, |_| {})]).genesis);
    let (path, whole) = (data.join(NAME), std::fs::read(data.join(NAME)).unwrap());
    let read = || {
        let file = Reopened::open(&data, ledger)?.unwrap();
        let entries: Vec<_> = (0..40).map(|index| file.entry(b"t", index).ok().flatten()).collect();
        Ok::<_, io::Error>((entries, file.check().is_ok()))
    };
    let (intact, file) = (read().unwrap().0, std::fs::OpenOptions::new().write(true).open(&path).unwrap());
    let mut noticed = 0;
    for at in (0..whole.len()).filter(|at| whole[*at] != 0 && whole[*at] != 0xff).step_by(61) {
        let write = |byte| std::os::unix::fs::FileExt::write_all_at(&file, &[byte], at as u64).unwrap();
        write(whole[at] ^ 0x10);
        if let Ok((entries, is_whole)) = read() {
            assert!(
                entries
                    .iter()
                    .zip(&intact)
                    .all(|(read, intact)| read == intact || (read.is_none() && !is_whole)),
                "{at}"
            );
            noticed += usize::from(!is_whole);
        }
        write(whole[at]);
    }
    assert!(noticed > 20, "{noticed}");
    file.set_len(whole.len() as u64 / 2).unwrap();
    assert!(is_damage(&read().unwrap_err()));
}

#[test]
fn o6_a_directory_is_finished_once_and_only_with_a_quorum() {
    let old = Old::new(3);
    let (data, sources) = (old.path("data"), [old.source("source", 1..=3, 3, |_| {})]);
    old.opening(&sources, 0, |opening| {
        let (genesis, header, vote) = (opening.genesis, opening.header().unwrap(), key(11).public_key());
        let identity = Identity { ledger: header.ledger, vote, transport: genesis.members[0].transport };
        let signed = signatures(11, 4, &header);
        let finish = |signed: &[_]| finish(&data, genesis, &vote, &header, signed);
        assert_eq!(finish(&signed).unwrap_err().code(), ErrorCode::NotInitialised);
        let interrupted = quorate_ledger::panics::catch(|| opening.store(&data, |_| panic!("killed")));
        assert!(interrupted.is_err() && has_unfinished_opening(&data));
        assert_eq!(finish(&signed).unwrap_err().code(), ErrorCode::StoreCorrupt);
        for _ in 0..2 {
            assert_eq!(opening.store(&data, |_| {}).unwrap(), (header.clone(), IncompleteTopics::default()));
        }
        for make in [DataDirectory::init, DataDirectory::recover] {
            assert_eq!(make(&data, "m0", &identity).unwrap_err().code(), ErrorCode::AlreadyInitialised);
        }
        let higher = Opening { height: opening.height.plus(8), ..opening };
        assert_eq!(higher.store(&data, |_| {}).unwrap_err().code(), ErrorCode::StoreOfAnother);
        assert_eq!(opening.store(&sources[0], |_| {}).unwrap_err().code(), ErrorCode::AlreadyInitialised);
        let (forged, twice) = ((signed[2].0, signed[3].1), signed[0]);
        assert!(matches!(finish(&[signed[0], signed[1], forged, twice]), Err(StoreError::NoQuorum)));

        let store = finish(&signed).unwrap();
        assert_eq!(finish(&signed[1..]).unwrap(), store);
        assert!(opening.store(&data, |_| {}).is_ok() && higher.store(&data, |_| {}).is_err());
        let directory = DataDirectory::open(&data, std::slice::from_ref(&identity)).unwrap();
        assert!(directory.may_vote(None) && directory.node() == "m0");
        let proof = state_store(&data, header.ledger).unwrap().proof().unwrap();
        assert_eq!(proof.certificate.signatures, signed[..3]);
        drop(directory);
        std::fs::remove_file(data.join("META.toml")).unwrap();
        assert!(
            finish(&signed).is_err() && opening.store(&data, |_| {}).is_err(),
            "its votes would be forgotten"
        );
    });
}

#[test]
fn o6_a_replica_starts_from_stores_whose_beginning_was_interrupted_anywhere() {
    let old = Old::new(3);
    old.opening(&[], 0, |Opening { state, end, genesis, height, .. }| {
        let (ledger, stored) = (genesis_ledger_id(genesis), SimulatedDisks::default());
        let open =
            |disks: &SimulatedDisks| StateStore::open(Arc::new(disks.state.clone()), ledger, TreeSizes::TINY);
        let store = open(&stored).unwrap();
        let (header, state) =
            reopen::open(state, end, genesis, height, store.empty_tree(), |_, _| {}).unwrap();
        store.commit(state, None, Seq::ZERO).unwrap();
        let certificate = certificate(genesis, &header, &signatures(11, 3, &header)).unwrap();
        let proof = StateProof { header, certificate };
        let begin = |disks: &SimulatedDisks| {
            begin_stores(&open(disks)?, disks.blocks.clone(), disks.log.clone(), proof.clone())
        };
        let choices: [fn(&SimulatedDisks) -> &SimulatedDisk; 3] =
            [|all| &all.state, |all| &all.blocks, |all| &all.log];
        for choose in choices {
            for operation in 0.. {
                let disks = stored.fork();
                choose(&disks).fail_at(choose(&disks).operations() + operation);
                let is_done = begin(&disks).is_ok();
                disks.lose_unsynced_writes();
                choose(&disks).mend();
                if !is_done {
                    begin(&disks).unwrap();
                    disks.lose_unsynced_writes();
                }
                let mut source = LedgerSource {
                    journal: None,
                    program: &applications().into(),
                    genesis,
                    ledger,
                    blocks: &|| Ok(disks.blocks.clone()),
                    block_file_bytes: 2_000,
                    retention: Default::default(),
                    state: Arc::new(disks.state.clone()),
                    sizes: TreeSizes::TINY,
                    handovers: &mut Handovers::new(disks.handovers.clone(), ledger),
                    is_alone: false,
                };
                let (mut log, mut found) = SegmentedLog::open(disks.log.clone(), ledger).unwrap();
                let log = (&mut log, &mut found.records);
                let (mut opened, Resumed { recovered, .. }) =
                    source.start(log, &Ed25519Verifier, |why, _| panic!("{why}")).unwrap();
                assert_eq!(
                    (recovered.executed.0, recovered.certified, recovered.records.len()),
                    (height, height, 1)
                );
                append_executed(&mut opened.blocks, &opened.machine.execute(height.next(), None)).unwrap();
                if is_done {
                    assert!(operation > 2);
                    break;
                }
            }
        }
    });
}

#[test]
fn the_stored_files_of_a_reopening_can_be_read() {
    let place = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/ledgers/format-4/reopened.tar.gz");
    let archive = flate2::read::GzDecoder::new(std::fs::File::open(archive).unwrap());
    tar::Archive::new(archive).unpack(place.path()).unwrap();
    let path = |name: &str| place.path().join("reopened").join(name);
    let ledger = crate::reopen::seal_of(&path("archive")).unwrap().unwrap().successors[0];
    let file = Reopened::open(&path("data"), ledger).unwrap().unwrap();
    file.check().unwrap();
    let reopened::Predecessor { ledger: old, end, opening } = file.predecessor();
    assert_eq!((&old.to_string()[..8], end.get(), opening.get()), ("c1fa6fb4", 4, 1_001_175_296));
    let entry = file.entry(b"t", 0).unwrap().unwrap();
    assert_eq!(
        (&entry.entry[..], entry.height, &entry.transaction.to_string()[..8]),
        (&b"a"[..], end, "72318f77")
    );
    let hash = "746b2562139284bbbfd536c08542ef75cb329d5bc715b1e60b10edf3023f04c2";
    Unfinished::open(&path("unfinished"), hash.parse().unwrap()).unwrap();
}
