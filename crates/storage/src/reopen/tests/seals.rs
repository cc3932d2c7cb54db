//! Tests sealing (O1).

use super::ledger::{Holds, Ledger, files_in};
use crate::directory::{DirectoryError, set_aside, store_at};
use crate::reopen::{Source, name_successor, seal, seal_of};
use quorate_types::LedgerId;

#[test]
fn a_sealed_store_votes_in_no_epoch_and_remembers_what_it_was() {
    let old = Ledger::of(4);
    for recovered in [false, true] {
        let (path, store) = old.init(0, recovered);
        assert_eq!(seal_of(&path).unwrap(), None);
        assert!(!name_successor(&path, LedgerId([1; 32])).unwrap());
        let sealed = seal(&path).unwrap();
        assert_eq!((sealed.store, sealed.recovered), (store, recovered));
        let before = files_in(&path);
        assert_eq!((seal(&path).unwrap(), seal_of(&path).unwrap()), (sealed.clone(), Some(sealed)));
        assert!(before == files_in(&path));
        let directory = old.open(&path, 0);
        assert!(!directory.may_vote(None) && !directory.may_vote(Some(store)));
    }
}

#[test]
fn an_interrupted_seal_does_not_count_and_can_be_repeated() {
    let old = Ledger::of(4);
    let (path, store) = old.init(0, false);
    let meta = std::fs::read(path.join("META.toml")).unwrap();
    seal(&path).unwrap();
    std::fs::rename(path.join("META.toml"), path.join("META.toml.new")).unwrap();
    std::fs::write(path.join("META.toml"), meta).unwrap();
    assert_eq!(seal_of(&path).unwrap(), None);
    assert_eq!(seal(&path).unwrap().store, store);
    assert_ne!(store_at(&path).unwrap().id, store);
}

#[test]
fn the_seal_of_another_store_vouches_for_nothing() {
    let old = Ledger::of(4);
    let (sealed, (empty, store)) = (old.sealed(0, &Holds::certified(2)), old.init(0, true));
    std::fs::copy(sealed.join("SEALED"), empty.join("SEALED")).unwrap();
    assert_eq!(seal_of(&empty).unwrap(), None);
    assert_eq!(seal(&empty).unwrap().store, store);
}

#[test]
fn a_store_that_is_set_aside_keeps_its_seal_and_its_lost_votes() {
    let old = Ledger::of(4);
    let path = old.sealed(0, &Holds::certified(2));
    super::note_lost_votes(&path, 0);
    let store = |path| Source::open(path, &old.genesis).unwrap().store().cloned().unwrap();
    let (before, aside) = (store(&path), set_aside(&path).unwrap().unwrap());
    assert!(before.sealed && before.lost_votes.len() == 1 && !path.join("SEALED").exists());
    assert_eq!(store(&aside), before);
}

#[test]
fn a_store_in_use_is_not_sealed_but_can_get_its_successors() {
    let old = Ledger::of(4);
    let path = old.init(0, false).0;
    let directory = old.open(&path, 0);
    assert!(matches!(seal(&path), Err(DirectoryError::Locked { .. })));
    let running = directory.show_running();
    drop(directory);
    assert!(matches!(seal(&path), Err(DirectoryError::Locked { .. })));
    drop(running);
    seal(&path).unwrap();
    let _source = Source::open(&path, &old.genesis).unwrap();
    let successors = [1, 2, 1].map(|byte| LedgerId([byte; 32]));
    assert!(successors.iter().all(|successor| name_successor(&path, *successor).unwrap()));
    assert_eq!(seal_of(&path).unwrap().unwrap().successors, successors[..2]);
    assert!(matches!(seal(&old.backup(2)), Err(DirectoryError::NotInitialised(_))));
}

#[test]
fn the_sample_of_a_sealed_directory_opens() {
    let path = format!("{}/../../tests/ledgers/sealed", env!("CARGO_MANIFEST_DIR"));
    let seal = seal_of(path.as_ref()).unwrap().unwrap();
    assert_eq!(
        (seal.store.0, seal.recovered, seal.successors),
        ([0x11; 16], false, vec![LedgerId([0x33; 32])])
    );
}
