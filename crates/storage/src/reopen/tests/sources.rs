//! Tests sources that are pruned, damaged, foreign or in use.

use super::ledger::{Holds, Ledger, copy_of, spoil};
use super::{doubts, later};
use crate::backup::Backup;
use crate::reopen::{Doubt, Loss, ReopenError};
use quorate_types::{ErrorCode, Record, Seq};
use std::path::{Path, PathBuf};

#[test]
fn a_backup_alone_gives_its_last_block_and_a_loss() {
    let old = Ledger::of(4);
    for height in [2, 10] {
        let end = old.end(&[&old.backup(height)]).unwrap();
        assert_eq!(
            (&end.header, doubts(&end), &end.flaws[..]),
            (&old.header(height), vec![(0, vec![])], &[][..])
        );
    }
}

#[test]
fn a_state_file_whose_writer_was_killed_is_repaired_on_a_copy() {
    let old = Ledger::of(4);
    let path = old.backup(10);
    let writer = Backup::open(&path, old.id).unwrap();
    assert!(matches!(old.end(&[&path]), Err(ReopenError::InUse(_))));
    let killed = copy_of(&path);
    drop(writer);
    assert!(matches!(crate::state::open_state(&killed, old.id), Ok(crate::state::OpenedState::NotClosed)));
    // Without the first blocks, only the state leads to the end.
    std::fs::remove_dir_all(killed.join("blocks")).unwrap();
    assert_eq!(old.end(&[&killed]).unwrap().header, old.header(8));
}

#[test]
fn the_source_that_reaches_back_furthest_is_named() {
    let old = Ledger::of(4);
    let pruned = old.sealed(0, &Holds { is_pruned: true, ..Holds::certified(14) });
    let certified = old.end(&[&pruned]).unwrap().certified.unwrap();
    assert!((2..=12).contains(&certified.first.get()));
    assert_eq!(certified.since, old.header(certified.first.get()).time);
    let whole = old.backup(14);
    assert_eq!(old.end(&[&pruned, &whole]).unwrap().certified.unwrap().source, whole);
}

#[test]
fn blocks_that_are_set_aside_count_as_stored_if_their_node_can_execute_them() {
    let old = Ledger::of(4);
    let without_state = |holds: &Holds| {
        let source = old.sealed(0, holds);
        crate::blocks::set_aside(&mut crate::RealDisk::open(&source.join("blocks")).unwrap()).unwrap();
        std::fs::remove_file(source.join("state/checkpoint")).unwrap();
        source
    };
    let whole = without_state(&Holds::certified(14));
    let end = old.end(&[&whole]).unwrap();
    assert_eq!(
        (&end.header, later(&end)),
        (&old.header(14), vec![13, 14]),
        "an archive stops at its checkpoint"
    );
    let certified = end.certified.unwrap();
    assert_eq!((certified.first.get(), certified.height.get(), certified.source), (1, 12, whole));

    let pruned = without_state(&Holds { is_pruned: true, ..Holds::certified(12) });
    assert_eq!(later(&old.end(&[&pruned, &old.backup(11)]).unwrap()), [12]);
}

#[test]
fn a_damaged_store_does_not_count_and_the_rest_of_it_is_used() {
    let old = Ledger::of(4);
    let holds = Holds::certified(10).with(old.prepared(0, 12, 0)).with(old.prepared(0, 11, 0));
    let (intact, other) = (old.sealed(0, &holds), old.sealed(1, &Holds::certified(6)));
    let remove =
        |path: PathBuf| std::fs::remove_dir_all(&path).and_then(|()| std::fs::create_dir(path)).unwrap();
    type Damage<'a> = &'a dyn Fn(&Path);
    let cases: [(Damage<'_>, u64, &str); 10] = [
        (&|path| spoil(path, ".pages", &[0; 300]), 12, "the state"),
        (&|path| std::fs::write(path.join("state/checkpoint"), "x").unwrap(), 12, "the state"),
        (&|path| spoil(path, ".blk", &old.digest(3, 0).0), 12, "block 3 is missing"),
        (&|path| std::fs::write(path.join("blocks/base"), "x").unwrap(), 12, "blocks/base"),
        // The records behind the damaged one still give slot 11.
        (&|path| spoil(path, ".log", &old.digest(12, 0).0), 11, "in a part that was synced"),
        (&|path| remove(path.join("wal")), 10, "the log is empty"),
        (&|path| std::fs::remove_dir_all(path.join("wal")).unwrap(), 10, "wal is missing"),
        (&|path| std::fs::write(path.join("LOST-VOTES"), "x").unwrap(), 12, "LOST-VOTES"),
        (&|path| std::fs::write(path.join("SEALED"), "x").unwrap(), 12, "SEALED"),
        (&|path| std::fs::write(path.join("META.toml"), [0xFF]).unwrap(), 12, "META.toml"),
    ];
    for (damage, height, why) in cases {
        let damaged = copy_of(&intact);
        damage(&damaged);
        let end = old.end(&[&damaged, &other]).unwrap();
        assert_eq!(end.header, old.header(height), "{why}");
        assert!(end.flaws[0].source == damaged && end.flaws[0].what.contains(why), "{why}: {:?}", end.flaws);
        assert!(end.counted == ["node1"] && doubts(&end).len() == 1, "{why}: {end:?}");
        assert!(
            !old.end(&[&damaged, &intact, &other])
                .unwrap()
                .losses
                .iter()
                .any(|loss| matches!(loss, Loss::TooFewStores { .. }))
        );
    }
}

#[test]
fn a_log_fills_a_hole_between_certified_blocks() {
    let old = Ledger::of(4);
    let source = old.sealed(0, &Holds::certified(11).with(old.prepared(0, 9, 0)));
    spoil(&source, ".blk", &old.digest(9, 0).0);
    let end = old.end(&[&source, &old.sealed(1, &Holds::certified(2))]).unwrap();
    assert_eq!((&end.header, later(&end), &end.losses[..]), (&old.header(11), vec![9], &[][..]));
}

#[test]
fn forged_records_and_certificates_prove_nothing() {
    let old = Ledger::of(4);
    let [batch, Record::Prepared(mut prepared)] = old.prepared(0, 6, 0) else { unreachable!() };
    prepared.prepares[0].1.0[0] ^= 1;
    let mut certificate = old.certificate(&old.header(6));
    certificate.signatures[0].1.0[0] ^= 1;
    let good = old.sealed(0, &Holds::certified(5));
    for log in [vec![batch, Record::Prepared(prepared)], vec![Record::StableCheckpoint(certificate)]] {
        let forged = old.sealed(1, &Holds { blocks: 6, ..Holds::certified(5) }.with(log));
        let end = old.end(&[&good, &forged]).unwrap();
        assert_eq!((end.header.height.get(), doubts(&end)), (5, vec![(0, vec![Doubt::Damaged])]));
    }
}

#[test]
fn a_pruned_source_without_its_state_is_refused() {
    let old = Ledger::of(4);
    let pruned = old.sealed(0, &Holds { is_pruned: true, ..Holds::certified(14) });
    spoil(&pruned, ".pages", &[0; 300]);
    let error = old.end(&[&pruned]).unwrap_err();
    assert!(matches!(&error, ReopenError::NoState { flaws, .. } if flaws.len() == 1), "{error}");
}

#[test]
fn foreign_and_unknown_folders_are_refused() {
    let (old, other) = (Ledger::of(4), Ledger::named("other", 4));
    let good = old.sealed(0, &Holds::certified(2));
    let code = |path: &PathBuf| old.end(&[&good, path]).unwrap_err().code();
    let node = other.node(0, &Holds::certified(6));
    for foreign in [&node, &other.backup(2), &other.backup(6)] {
        assert_eq!(code(foreign), ErrorCode::StoreOfAnother);
    }
    std::fs::remove_file(node.join("META.toml")).unwrap();
    assert_eq!(code(&node), ErrorCode::LedgerInvalid);
    assert_eq!(code(&other.place.path().to_owned()), ErrorCode::BadInput);
    assert_eq!(code(&good.join("META.toml")), ErrorCode::BadInput);
    assert_eq!(code(&good.join("nothing")), ErrorCode::Io);
    let newer = copy_of(&good);
    std::fs::write(newer.join("META.toml"), "format = 99").unwrap();
    assert_eq!(code(&newer), ErrorCode::StoreTooNew);
    let directory = old.open(&good, 0);
    assert_eq!(code(&good), ErrorCode::StoreLocked);
    let _running = directory.show_running();
    drop(directory);
    assert_eq!(code(&good), ErrorCode::StoreLocked);
}

#[test]
fn a_state_far_larger_than_the_cache_is_executed_on_in_temporary_files() {
    let mut old = Ledger::of(1);
    old.value_bytes = 8_000;
    let (node, last) = (old.sealed(0, &Holds::certified(42)), old.header(42));
    for (source, end_at) in [(&node, 42), (&node, 39), (&old.backup(42), 42)] {
        let end = old.end_with(&[source], |search| search.end_at = Some(Seq::new(end_at))).unwrap();
        let tree = end.state.snapshot().tree;
        assert!(tree.has_log() && tree.bytes() > 300_000);
        tree.verify().unwrap();
        assert_eq!(end.header == last, end_at == 42);
    }
}
