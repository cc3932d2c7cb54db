//! Copies stores as a restore does, also after a forger has written them with valid checksums.

use super::*;

type Forgery = fn(&mut StoredBlock);

fn copy_of(source: &Store, file_bytes: usize, sealed_below: u64) -> Result<Store, CopyError> {
    let mut copy = Store::open_with(SimulatedDisk::new(), LEDGER, file_bytes, Seq::ZERO)?;
    if let Some(base) = source.base().cloned() {
        copy.restart_after(base.header, base.certificate)?;
    }
    copy.copy_from(&source.disk, (Seq::new(sealed_below), 4), |_, _| {})?;
    Ok(copy)
}

#[test]
fn d10_a_copy_has_every_block_and_certificate_up_to_its_last_block() {
    let blocks = chain(TIP);
    for (from, to) in [(SMALL, SMALL), (1, SMALL), (ONE_FILE, 1), (SMALL, ONE_FILE)] {
        for (base, last) in [(0, TIP), (3, TIP), (0, DURABLE), (3, DURABLE + 1)] {
            let mut copy = copy_of(&filled(&blocks, from, base), to, DURABLE).unwrap();
            copy.keep_up_to(Seq::new(last)).unwrap();
            is_whole(&copy, &blocks, base + 1);
            copy.disk.crash(|_| 0);
            let again = Store::open(copy.disk, LEDGER).unwrap();
            assert_eq!((again.tip().get(), again.certified().get()), (last, last), "{from} to {to}");
        }
    }
}

#[test]
fn d10_a_copy_writes_many_blocks_at_once_and_leaves_few_to_scan() {
    let source = filled(&chain(400), ONE_FILE, 0);
    assert!(copy_of(&source, ONE_FILE, 400).unwrap().disk.operations() < 20);
    let copy = copy_of(&source, SMALL, 400).unwrap();
    assert!(copy.blocks.capacity() < 100, "the memory must not grow with the blocks");
    let again = Store::open(copy.disk, LEDGER).unwrap();
    assert!(again.tip().get() == 400 && again.blocks.len() < 20, "{} are scanned", again.blocks.len());
}

#[test]
fn d10_a_copy_refuses_whatever_the_hashes_do_not_prove() {
    let forgeries: [(u64, Forgery); 5] = [
        (5, |stored| stored.results[0] = TransactionResult::Committed { output: vec![5] }),
        (5, |stored| Arc::make_mut(stored.block.batch.as_mut().unwrap()).transactions[0].signature.0[0] ^= 1),
        (5, |stored| Arc::make_mut(stored.block.batch.as_mut().unwrap()).time = LedgerTime(2)),
        (5, |stored| stored.block.header.state_root.0[0] ^= 1),
        // The base.
        (3, |stored| stored.block.header.state_root.0[0] ^= 1),
    ];
    let is_refused = |source: &Store| matches!(copy_of(source, SMALL, TIP), Err(CopyError::Unchained(..)));
    for (at, (height, forge)) in forgeries.into_iter().enumerate() {
        let mut blocks = chain(TIP);
        forge(&mut blocks[usize::try_from(height).unwrap() - 1]);
        assert!(is_refused(&filled(&blocks, SMALL, 3)), "forgery {at}");
    }
    // A certificate for another header: of a sealed block, an unsealed one, and one that is missing.
    let blocks = chain(2 * TIP);
    for height in [1, 2 * TIP, 2 * TIP + 1] {
        let mut source = filled(&blocks, SMALL, 0);
        source.write(&Entry::Certificate(certificate_of(&blocks[1]))).unwrap();
        assert!(!is_refused(&source));
        let other = BlockCertificate { height: Seq::new(height), ..certificate_of(&blocks[1]) };
        source.write(&Entry::Certificate(other)).unwrap();
        assert!(is_refused(&source), "{height}");
    }
}

#[test]
fn d10_a_copy_takes_frames_with_quick_checksums() {
    let stored = block_after(None, vec![1; 2_000]);
    let [mut quick, mut copy] = [(); 2].map(|()| Store::open(SimulatedDisk::new(), LEDGER).unwrap());
    quick.use_quick_checksums();
    quick.append(stored.clone()).unwrap();
    copy.copy_from(&quick.disk, (Seq::ZERO, 4), |_, _| {}).unwrap();
    assert_eq!(Store::open(copy.disk, LEDGER).unwrap().block(Seq::new(1)).unwrap(), Some(stored));
}
