//! Damages stores in many ways, and checks that they keep their good blocks and become whole again.

mod copies;
mod only_copies;
mod rejoining;

use super::tests::{LEDGER, certificate, transaction};
use super::*;
use crate::simulated::SimulatedDisk;
use crate::state::tests::CUTS;
use quorate_crypto::{HashedBatch, header_hash, merkle_root};
use quorate_types::{Batch, LedgerTime, ReplicaId, Signature};
use std::sync::Arc;

type Store<D = SimulatedDisk> = BlockStore<D>;

const TIP: u64 = 12;
const DURABLE: u64 = 10;
/// Files of this size hold four blocks.
const SMALL: usize = 2_100;
const ONE_FILE: usize = usize::MAX;

/// The block after `parent`, with one transaction.
fn block_after(parent: Option<&StoredBlock>, payload: Vec<u8>) -> StoredBlock {
    let height = parent.map_or(Seq::ZERO, |parent| parent.block.header.height).next();
    let batch =
        Arc::new(Batch { time: LedgerTime(1), transactions: vec![transaction(height.get(), payload)] });
    let (hashed, result) =
        (HashedBatch::new(batch.clone()), TransactionResult::Committed { output: vec![4] });
    let id = hashed.ids()[0];
    let mut header = Header {
        batch_digest: hashed.digest(),
        transactions_root: merkle_root([[&id.0[..], &batch.transactions[0].signature.0[..]].concat()]),
        results_root: merkle_root([result.leaf_bytes(&id)]),
        transaction_count: 1,
        ..Header::for_tests(LEDGER, height)
    };
    header.parent = parent.map_or(header.parent, |parent| header_hash(&parent.block.header));
    StoredBlock { block: Block { header, batch: Some(batch) }, results: vec![result] }
}

fn chain(length: u64) -> Vec<StoredBlock> {
    let mut blocks: Vec<StoredBlock> = Vec::new();
    (0..length).for_each(|_| blocks.push(block_after(blocks.last(), vec![1; 20])));
    blocks
}

const SIGNED: (ReplicaId, Signature) = (ReplicaId::new(0), Signature([8; 64]));

fn certificate_of(stored: &StoredBlock) -> BlockCertificate {
    let header = &stored.block.header;
    BlockCertificate {
        header: header_hash(header),
        signatures: vec![SIGNED],
        ..certificate(header.height.get())
    }
}

fn proof_of(blocks: &[StoredBlock], height: u64) -> StateProof {
    let stored = &blocks[usize::try_from(height).unwrap() - 1];
    StateProof { header: stored.block.header.clone(), certificate: certificate_of(stored) }
}

/// A synced store with the `blocks` above `base`. Each certificate comes one block late.
fn filled(blocks: &[StoredBlock], file_bytes: usize, base: u64) -> Store {
    let mut store = Store::open_with(SimulatedDisk::new(), LEDGER, file_bytes, Seq::ZERO).unwrap();
    if base > 0 {
        let StateProof { header, certificate } = proof_of(blocks, base);
        store.restart_after(header, certificate).unwrap();
    }
    for (at, stored) in blocks.iter().enumerate().skip(usize::try_from(base).unwrap()) {
        store.append(stored.clone()).unwrap();
        if let Some(before) = at.checked_sub(1) {
            store.append_certificate(certificate_of(&blocks[before])).unwrap();
        }
    }
    store.append_certificate(certificate_of(blocks.last().unwrap())).unwrap();
    store.sync().unwrap();
    store
}

/// Opens a store as recovery does, with a state at block [`DURABLE`].
fn start<D: Disk + Clone>(disk: &D, blocks: &[StoredBlock], file_bytes: usize) -> io::Result<Store<D>> {
    let (durable, proof) = (Seq::new(DURABLE), proof_of(blocks, DURABLE));
    let open = || Store::open_with(disk.clone(), LEDGER, file_bytes, durable);
    let mut store = match open() {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            let known = Known { durable, hash: Some(proof.certificate.header), proof: Some(&proof) };
            salvage(&mut disk.clone(), LEDGER, &known).and_then(|()| open())?
        }
        opened => opened?,
    };
    store.pin(Some(proof));
    Ok(store)
}

/// A running replica with one honest peer.
struct Replica<'a, D = SimulatedDisk> {
    store: Store<D>,
    peer: &'a Store,
    fetched: usize,
    indexed: BTreeSet<Seq>,
}

fn answer_of(peer: &Store, wanted: &Wanted) -> Vec<OldBlock> {
    let (mut answer, mut bytes) = (Vec::new(), 0);
    while peer.add_old_block((wanted.top, wanted.lowest), (&mut answer, &mut bytes)).unwrap() {}
    answer
}

fn is_signed(certificate: &BlockCertificate) -> bool {
    certificate.signatures == [SIGNED]
}

impl<D: Disk> Keeper<D> for Replica<'_, D> {
    fn with_store<T>(&mut self, work: impl FnOnce(&mut Store<D>) -> io::Result<T>) -> io::Result<T> {
        work(&mut self.store)
    }

    fn fetch(&mut self, wanted: &Wanted) -> io::Result<Option<Vec<OldBlock>>> {
        let answer = Some(answer_of(self.peer, wanted)).filter(|answer| wanted.is_met_by(answer));
        assert!(answer.as_ref().is_none_or(|answer| wanted.verify(answer, is_signed)), "{wanted:?}");
        self.fetched += answer.as_ref().filter(|_| !wanted.is_for_certificate).map_or(0, Vec::len);
        Ok(answer)
    }

    fn is_signed(&self, certificate: &BlockCertificate) -> bool {
        is_signed(certificate)
    }

    fn pace(&mut self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn index(&mut self, stored: &StoredBlock) -> io::Result<()> {
        self.indexed.insert(stored.block.header.height);
        Ok(())
    }

    fn store_index(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a, D: Disk + Clone> Replica<'a, D> {
    fn new(store: Store<D>, peer: &'a Store) -> Self {
        Self { store, peer, fetched: 0, indexed: BTreeSet::new() }
    }

    /// Checks all files, mends the damaged ones, and fetches the blocks from `wanted` on.
    fn repair(&mut self, wanted: u64) -> io::Result<()> {
        let mut disk = self.store.disk.clone();
        self.store.files().into_iter().try_for_each(|file| check(&disk, self, file))?;
        for _ in 0..2 {
            for file in self.store.damaged_files().into_iter().rev() {
                match mend(&mut disk, self, file) {
                    Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
                    _ => {}
                }
            }
        }
        while self.store.first().get() > wanted
            && extend(&mut disk, self, Seq::new(wanted))? == Extended::Further
        {}
        Ok(())
    }
}

/// The heights from `first` to [`DURABLE`] that `store` cannot read. It must return no wrong block.
fn lost<D: Disk>(store: &Store<D>, blocks: &[StoredBlock], first: u64) -> Vec<u64> {
    let is_lost = |(height, stored): &(u64, &StoredBlock)| match store.block(Seq::new(*height)) {
        Ok(Some(read)) => {
            assert_eq!(read, **stored);
            false
        }
        _ => *height >= first,
    };
    (1..=DURABLE).zip(blocks).filter(is_lost).map(|(height, _)| height).collect()
}

/// Checks that `store` has every block from `first` on with its certificate, also after a power cut,
/// and that an audit finds the blocks in order.
fn is_whole(store: &Store, blocks: &[StoredBlock], first: u64) {
    let disk = store.disk.fork();
    disk.crash(|_| 0);
    let again = Store::open_with(disk.clone(), LEDGER, SMALL, Seq::new(DURABLE)).unwrap();
    for store in [store, &again] {
        assert_eq!((store.first().get(), lost(store, blocks, first)), (first, vec![]));
        // The later certificates follow block `DURABLE`, so they may be lost with a torn tail.
        for height in (first..DURABLE - 1).map(Seq::new) {
            let expected = proof_of(blocks, height.get()).certificate;
            assert_eq!(store.certificate(height).unwrap(), Some(expected), "{height}");
        }
        assert_eq!(store.damaged_files(), []);
    }
    let mut heights = Vec::new();
    let tail = audit::read_entries(&disk, LEDGER, |entry, _| {
        if let Entry::Block(stored) = entry {
            heights.push(stored.block.header.height.get());
        }
        true
    });
    assert_eq!((tail.unwrap().torn, heights), (0, (first..=store.tip().get()).collect()));
}

fn stored_files(disk: &SimulatedDisk) -> Vec<(String, usize)> {
    let with_length = |name: String| (disk.read(&name).unwrap().len(), name);
    disk.list().unwrap().into_iter().map(with_length).map(|(length, name)| (name, length)).collect()
}

#[test]
fn d8_a_flipped_bit_costs_at_most_one_block_until_a_peer_supplies_it() {
    let blocks = chain(TIP);
    let peer = filled(&blocks, SMALL, 0);
    for (file_bytes, sealed) in [(ONE_FILE, 0), (SMALL, 0), (SMALL, DURABLE)] {
        let mut whole = filled(&blocks, file_bytes, 0);
        whole.seal(Seq::new(sealed)).unwrap();
        for (name, length) in stored_files(&whole.disk) {
            for offset in [1, 3].into_iter().chain((20..length).step_by(131)) {
                let disk = whole.disk.fork();
                disk.flip(&name, offset, 2);
                let store = start(&disk, &blocks, file_bytes).unwrap();
                let lost = lost(&store, &blocks, 1);
                assert!(lost.len() <= 1 || name.ends_with(".places"), "{name} at {offset}: {lost:?}");
                let mut replica = Replica::new(store, &peer);
                replica.repair(1).unwrap();
                assert!(replica.fetched <= 1, "{name} at {offset}: {}", replica.fetched);
                is_whole(&replica.store, &blocks, 1);
            }
        }
    }
}

#[test]
fn d8_a_missing_or_short_file_costs_only_its_own_blocks() {
    let blocks = chain(TIP);
    let peer = filled(&blocks, SMALL, 0);
    for sealed in [0, DURABLE] {
        let mut whole = filled(&blocks, SMALL, 0);
        whole.seal(Seq::new(sealed)).unwrap();
        for (name, length) in stored_files(&whole.disk) {
            for kept in [None, Some(0), Some(length / 2)] {
                let mut disk = whole.disk.fork();
                match kept {
                    None => disk.remove(&name).unwrap(),
                    Some(kept) => disk.truncate(&name, kept as u64).and_then(|()| disk.sync(&name)).unwrap(),
                }
                let store = start(&disk, &blocks, SMALL).unwrap();
                let lost = lost(&store, &blocks, 1);
                // If the first file is missing, the next block becomes the base.
                assert!(
                    lost.len() <= 4 + usize::from(name == name_of(1)),
                    "{name} cut to {kept:?}: {lost:?}"
                );
                let mut replica = Replica::new(store, &peer);
                replica.repair(1).unwrap();
                is_whole(&replica.store, &blocks, 1);
                assert!(lost.iter().all(|height| replica.indexed.contains(&Seq::new(*height))));
            }
        }
    }
}

#[test]
fn d8_a_store_with_damage_in_several_places_becomes_whole() {
    let blocks = chain(TIP);
    let peer = filled(&blocks, SMALL, 0);
    for round in 0..400_u64 {
        let mut random = quorate_crypto::sha256(&round.to_be_bytes()).0.into_iter().map(usize::from);
        let mut below = |limit: usize| (random.next().unwrap() * 256 + random.next().unwrap()) % limit;
        let file_bytes = [1, SMALL, ONE_FILE][below(3)];
        let mut store = filled(&blocks, file_bytes, [0, 3][below(2)]);
        store.seal(Seq::new([0, 7, DURABLE][below(3)])).unwrap();
        let mut disk = store.disk.fork();
        for _ in 0..3 {
            let files = stored_files(&disk);
            let Some((name, length @ 1..)) = files.get(below(files.len().max(1))).cloned() else { continue };
            match below(5) {
                0 => disk.remove(&name).unwrap(),
                1 => disk.truncate(&name, below(length) as u64).and_then(|()| disk.sync(&name)).unwrap(),
                2 => disk.misdirect(&name, below(length), below(length), 512),
                _ => disk.flip(&name, below(length), 0),
            }
        }
        println!("round {round}");
        let mut replica = Replica::new(start(&disk, &blocks, file_bytes).unwrap(), &peer);
        replica.repair(1).unwrap();
        assert_eq!((lost(&replica.store, &blocks, 1), replica.store.damaged_files()), (vec![], vec![]));
        audit::read_entries(&disk, LEDGER, |_, _| true).unwrap();
        assert_eq!(lost(&Store::open(disk, LEDGER).unwrap(), &blocks, 1), []);
    }
}

#[test]
fn d8_damage_in_the_open_file_is_mended_while_the_store_runs() {
    let blocks = chain(TIP + 1);
    let (peer, store) = (filled(&blocks, SMALL, 0), filled(&blocks[..12], ONE_FILE, 0));
    for height in [3, TIP] {
        store.disk.flip(&name_of(1), store.locate(Seq::new(height)).unwrap().unwrap().block.offset() + 60, 0);
    }
    let mut replica = Replica::new(store, &peer);
    replica.repair(1).unwrap();
    replica.store.append(blocks[12].clone()).and_then(|()| replica.store.sync()).unwrap();
    replica.store.seal(Seq::new(TIP + 1)).unwrap();
    assert_eq!((replica.fetched, replica.store.tip().get()), (2, TIP + 1));
    is_whole(&replica.store, &blocks, 1);
}

#[test]
fn d8_a_gap_that_no_peer_can_close_is_remembered_and_costs_nothing_else() {
    let blocks = chain(TIP);
    let (peer, disk) = (filled(&blocks, SMALL, 6), filled(&blocks, ONE_FILE, 0).disk);
    disk.flip(&name_of(1), 400, 0);
    let mut replica = Replica::new(start(&disk, &blocks, ONE_FILE).unwrap(), &peer);
    let mended = mend(&mut disk.clone(), &mut replica, 1).unwrap();
    assert_eq!(mended, Mended::Lacks { height: Seq::new(1), lost: 1 });
    let again = start(&disk, &blocks, ONE_FILE).unwrap();
    assert_eq!((again.damaged_files(), lost(&again, &blocks, 1)), (vec![1], vec![1]));
}

#[test]
fn d8_a_damaged_or_lost_base_costs_one_block() {
    let blocks = chain(TIP);
    let peer = filled(&blocks, SMALL, 0);
    for (base, file_bytes, is_lost) in [(2, SMALL, false), (2, ONE_FILE, true), (DURABLE, SMALL, false)] {
        let mut disk = filled(&blocks, file_bytes, base).disk;
        if is_lost {
            disk.remove(base::NAME).unwrap()
        } else {
            disk.flip(base::NAME, 50, 1)
        }
        let store = start(&disk, &blocks, file_bytes).unwrap();
        assert_eq!(lost(&store, &blocks, base + 2), []);
        let mut replica = Replica::new(store, &peer);
        replica.repair(1).unwrap();
        is_whole(&replica.store, &blocks, 1);
    }
}

#[test]
fn d8_a_store_is_extended_as_far_as_it_wants_and_its_peer_can() {
    let blocks = chain(TIP);
    for (base, of_peer, wanted, first) in
        [(9, 0, 1, 1), (TIP, 0, 1, 1), (9, 0, 4, 4), (9, 2, 1, 3), (9, 9, 1, 10)]
    {
        for file_bytes in [1, SMALL, ONE_FILE] {
            let peer = filled(&blocks, SMALL, of_peer);
            let mut replica = Replica::new(filled(&blocks, file_bytes, base), &peer);
            replica.repair(wanted).unwrap();
            is_whole(&replica.store, &blocks, first);
            assert!((first..=base).all(|height| replica.indexed.contains(&Seq::new(height))));
            let next = block_after(blocks.last(), Vec::new());
            replica.store.append(next).and_then(|()| replica.store.sync()).unwrap();
            replica.store.seal(Seq::new(TIP)).unwrap();
            is_whole(&replica.store, &blocks, first);
        }
    }
}

#[test]
fn d8_a_repair_can_be_interrupted_at_any_operation() {
    let blocks = chain(TIP);
    let peer = filled(&blocks, SMALL, 0);
    let damaged = filled(&blocks, SMALL, 5).disk;
    damaged.flip(&name_of(2), 1_200, 0);
    let run = |disk: &SimulatedDisk| {
        let mut replica = Replica::new(start(disk, &blocks, SMALL)?, &peer);
        replica.repair(1).map(|()| replica.store)
    };
    let whole = damaged.fork();
    run(&whole).unwrap();
    for operation in 0..whole.operations() {
        for cut in CUTS {
            let disk = damaged.fork();
            disk.fail_at(operation);
            assert!(run(&disk).is_err());
            disk.crash(cut);
            assert!(
                lost(&start(&disk.fork(), &blocks, SMALL).unwrap(), &blocks, 6).len() <= 1,
                "{operation}"
            );
            is_whole(&run(&disk).unwrap(), &blocks, 1);
        }
    }
}

#[test]
fn d8_a_value_that_imitates_frames_is_not_taken_for_blocks() {
    let mut blocks = chain(DURABLE);
    // Block 11 holds a well-formed frame for block 10, with the true header and another result. The
    // true frame of block 10 is then destroyed.
    let mut forged = blocks[9].clone();
    forged.results = vec![TransactionResult::Committed { output: vec![66] }];
    let forged = quorate_codec::encode(&Entry::Block(forged));
    blocks.push(block_after(blocks.last(), vec![77; forged.len() + OVERHEAD]));
    let draft = filled(&blocks, ONE_FILE, 0).disk.read(&name_of(1)).unwrap();
    let (offset, mut frame) = (draft.windows(32).position(|run| run == [77; 32]).unwrap(), Vec::new());
    FrameBinding::new(LEDGER, 1).write(offset, Position::default(), &forged, &mut frame);
    blocks[10] = block_after(Some(&blocks[9]), frame);
    let mut store = filled(&blocks, ONE_FILE, 0);
    let place = store.locate(Seq::new(DURABLE)).unwrap().unwrap().block;
    store.disk.write_at(&name_of(1), place.offset() as u64, &[0; 200]).unwrap();
    let store = start(&store.disk, &blocks, ONE_FILE).unwrap();
    assert_eq!((lost(&store, &blocks, 1), store.tip().get()), (vec![DURABLE], DURABLE));
    assert_eq!(store.header(Seq::new(DURABLE)).unwrap(), Some(proof_of(&blocks, DURABLE).header));
}

#[test]
fn d8_wrong_answers_are_refused() {
    let blocks = chain(TIP);
    let hash = Some(proof_of(&blocks, 6).certificate.header);
    let wanted = Wanted { top: Seq::new(6), lowest: Seq::new(4), hash, is_for_certificate: false };
    let answer = answer_of(&filled(&blocks, SMALL, 0), &wanted);
    let lies: [fn(&mut Vec<OldBlock>); 9] = [
        |answer| answer[0].stored.block.header.time = LedgerTime(0),
        |answer| answer[2].stored.block.header.time = LedgerTime(0),
        |answer| answer[1].stored.block.batch = answer[0].stored.block.batch.clone(),
        |answer| answer[1].stored.results.clear(),
        |answer| answer[1].stored.results[0] = TransactionResult::Committed { output: Vec::new() },
        |answer| answer[1].certificate = answer[0].certificate.clone(),
        |answer| answer[0].certificate.as_mut().unwrap().signatures.clear(),
        |answer| answer[1].is_whole = false,
        |answer| drop(answer.remove(1)),
    ];
    for wanted in [wanted, Wanted { hash: None, ..wanted }] {
        assert!(answer.len() == 3 && wanted.verify(&answer, is_signed));
        assert!(!Wanted { lowest: Seq::new(5), ..wanted }.verify(&answer, is_signed));
        for (number, lie) in lies.iter().enumerate() {
            let mut wrong = answer.clone();
            lie(&mut wrong);
            assert!(!wanted.verify(&wrong, is_signed), "lie {number}");
        }
    }
}

/// A disk on which reads of one byte of block file 1 fail, until that file is replaced.
#[derive(Clone)]
struct BadSector(SimulatedDisk, Arc<Mutex<Option<u64>>>);

impl Disk for BadSector {
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }
    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.read_at(name, 0, self.0.read(name)?.len())
    }
    fn read_at(&self, name: &str, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let is_hit = self.1.lock().unwrap().is_some_and(|bad| (offset..offset + len as u64).contains(&bad));
        if is_hit && name == name_of(1) {
            Err(io::Error::from_raw_os_error(5))
        } else {
            self.0.read_at(name, offset, len)
        }
    }
    fn create(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.0.create(name, len)
    }
    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_at(name, offset, bytes)
    }
    fn sync(&mut self, name: &str) -> io::Result<()> {
        self.0.sync(name)
    }
    fn sync_directory(&mut self) -> io::Result<()> {
        self.0.sync_directory()
    }
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.1.lock().unwrap().take_if(|_| to == name_of(1));
        self.0.rename(from, to)
    }
    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }
    fn truncate(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.0.truncate(name, len)
    }
}

#[test]
fn d8_an_unreadable_sector_is_damage() {
    let blocks = chain(TIP);
    let peer = filled(&blocks, SMALL, 0);
    for (file_bytes, sealed, bad) in [(ONE_FILE, 0, 100), (ONE_FILE, 0, 7_000), (SMALL, DURABLE, 100)] {
        let mut whole = filled(&blocks, file_bytes, 0);
        whole.seal(Seq::new(sealed)).unwrap();
        let disk = BadSector(whole.disk, Arc::new(Mutex::new(Some(bad))));
        let store = start(&disk, &blocks, file_bytes).unwrap();
        // A sector holds parts of up to eight blocks.
        assert!((1..=8).contains(&lost(&store, &blocks, 1).len()));
        let mut replica = Replica::new(store, &peer);
        replica.repair(1).unwrap();
        is_whole(&start(&disk.0, &blocks, file_bytes).unwrap(), &blocks, 1);
    }
}

#[test]
fn d8_a_request_for_no_blocks_reads_none() {
    let peer = filled(&chain(TIP), SMALL, 0);
    // A read of block 1 would show, because it finds this damage.
    peer.disk.flip(&name_of(1), 60, 0);
    let wanted = Wanted { top: Seq::new(1), lowest: Seq::new(2), hash: None, is_for_certificate: false };
    assert_eq!((answer_of(&peer, &wanted), peer.damaged_files()), (vec![], vec![]));
    answer_of(&peer, &Wanted { lowest: Seq::new(1), ..wanted });
    assert_eq!(peer.damaged_files(), [1]);
}

#[test]
fn d8_a_fetched_file_does_not_inherit_the_damage_of_a_dropped_one() {
    let blocks = chain(TIP);
    let (peer, mut store) = (filled(&blocks, SMALL, 0), filled(&blocks[..3], ONE_FILE, 0));
    store.disk.flip(&name_of(1), 60, 0);
    assert!(store.block(Seq::new(1)).is_err());
    let StateProof { header, certificate } = proof_of(&blocks, TIP);
    store.restart_after(header, certificate).unwrap();
    let mut replica = Replica::new(store, &peer);
    replica.repair(1).unwrap();
    is_whole(&replica.store, &blocks, 1);
}
