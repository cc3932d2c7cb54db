//! Files that were set aside come back under their numbers, and only the gap is fetched.

use super::*;

/// The height of the fetched state.
const STATE: u64 = 30;

/// A store that had the blocks above `base` up to `had`, and has installed the state.
fn installed(blocks: &[StoredBlock], (base, had): (u64, usize)) -> Store {
    let mut store = filled(&blocks[..had], SMALL, base);
    store.seal(Seq::new(had as u64 - 1)).unwrap();
    if store.tip().get() < STATE {
        store.keep_all().unwrap();
    } else {
        // Only a replica whose state was damaged has later blocks.
        set_aside(&mut store.disk).unwrap();
        store = Store::open_with(store.disk, LEDGER, SMALL, Seq::ZERO).unwrap();
    }
    store.skip_to(proof_of(blocks, STATE)).unwrap();
    store
}

fn has_all(store: &Store, blocks: &[StoredBlock], first: u64) {
    is_whole(store, blocks, first);
    let disk = store.disk.fork();
    remove_places(&mut disk.clone()).unwrap();
    let scanned = Store::open_with(disk, LEDGER, SMALL, Seq::new(STATE)).unwrap();
    for (height, stored) in (1..=STATE).map(Seq::new).zip(blocks).filter(|(at, _)| at.get() >= first) {
        for store in [store, &scanned] {
            assert_eq!(store.block(height).unwrap().as_ref(), Some(stored));
            assert!(height.get() == STATE || store.certificate(height).unwrap().is_some(), "{height}");
        }
    }
}

#[test]
fn d9_only_the_gap_is_fetched_and_the_set_is_spare_afterwards() {
    let blocks = chain(STATE + 6);
    let peer = filled(&blocks, SMALL, 0);
    for (base, had) in [0, 3].into_iter().flat_map(|base| (20..=blocks.len()).map(move |had| (base, had))) {
        let mut replica = Replica::new(installed(&blocks, (base, had)), &peer);
        replica.repair(base + 1).unwrap();
        has_all(&replica.store, &blocks, base + 1);
        // An unsealed file, or one with blocks above the state, is written again.
        let kept = if (had as u64) < STATE { had as u64 } else { STATE - 9 };
        assert!(replica.indexed.iter().all(|height| height.get() > kept), "{had}: {:?}", replica.indexed);
        let mut set = KeptBlocks::open(replica.store.disk.clone(), LEDGER, None).unwrap();
        set.remove_spare(&replica.store, Seq::new(1), Seq::new(STATE)).unwrap();
        assert_eq!(replica.store.has_kept_blocks().unwrap(), had as u64 > STATE, "{had}");
        has_all(&replica.store, &blocks, base + 1);
    }
}

#[test]
fn d9_the_files_of_another_history_stay_aside() {
    let blocks = chain(STATE);
    let mut other = vec![block_after(None, vec![2; 20])];
    (1..22).for_each(|_| other.push(block_after(other.last(), vec![2; 20])));
    let (peer, mut store) = (filled(&blocks, SMALL, 0), filled(&other, SMALL, 0));
    store.keep_all().unwrap();
    store.skip_to(proof_of(&blocks, STATE)).unwrap();
    let mut replica = Replica::new(store, &peer);
    replica.repair(1).unwrap();
    has_all(&replica.store, &blocks, 1);
    let set = KeptBlocks::open(replica.store.disk.clone(), LEDGER, None).unwrap();
    assert_eq!(set.block(Seq::new(2)).unwrap().as_ref(), Some(&other[1]));
}

#[test]
fn d9_a_file_that_was_damaged_while_aside_is_mended() {
    let blocks = chain(STATE);
    let (peer, store) = (filled(&blocks, SMALL, 0), installed(&blocks, (0, 22)));
    for name in store.disk.list().unwrap().iter().filter(|name| name.contains(".kept-")) {
        for offset in [30, 100, store.disk.read(name).unwrap().len() - 100] {
            let disk = store.disk.fork();
            disk.flip(name, offset, 0);
            let mut replica = Replica::new(Store::open_with(disk, LEDGER, SMALL, Seq::ZERO).unwrap(), &peer);
            (0..2).for_each(|_| replica.repair(1).unwrap());
            has_all(&replica.store, &blocks, 1);
        }
    }
}

#[test]
fn d9_a_power_cut_at_any_operation_of_the_way_back_loses_nothing() {
    let blocks = chain(STATE);
    // No peer has the blocks that are set aside.
    let (peer, store) = (filled(&blocks, SMALL, 22), installed(&blocks, (0, 22)));
    let open = |disk: &SimulatedDisk| Store::open_with(disk.clone(), LEDGER, SMALL, Seq::new(STATE)).unwrap();
    let work = |replica: &mut Replica<'_>| {
        replica.repair(1)?;
        let mut set = KeptBlocks::open(replica.store.disk.clone(), LEDGER, None)?;
        set.remove_spare(&replica.store, Seq::new(1), Seq::new(STATE))
    };
    for operation in 0.. {
        let disk = store.disk.fork();
        let mut replica = Replica::new(open(&disk), &peer);
        disk.fail_at(disk.operations() + operation);
        let is_done = work(&mut replica).is_ok();
        for cut in CUTS {
            let disk = disk.fork();
            disk.crash(cut);
            let mut replica = Replica::new(open(&disk), &peer);
            work(&mut replica).unwrap();
            has_all(&replica.store, &blocks, 1);
            assert!(!replica.store.has_kept_blocks().unwrap(), "{operation}");
        }
        if is_done {
            return assert!(operation > 50);
        }
    }
}

#[test]
fn d9_a_start_removes_the_places_of_kept_files_that_are_gone() {
    let mut disk = filled(&chain(TIP), SMALL, 0).disk;
    let before = disk.list().unwrap();
    for name in ["0000000000000001.places.kept-1", "0000000000000002.places.kept-1.new"] {
        disk.create(name, 9).unwrap();
    }
    let mut store = Store::open_with(disk.clone(), LEDGER, SMALL, Seq::ZERO).unwrap();
    assert_eq!(disk.list().unwrap(), before);
    store.keep_all().unwrap();
}
