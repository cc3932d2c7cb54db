use super::*;
use crate::directory::Identity;
use quorate_types::{ErrorCode, LedgerId, PublicKey};

fn identity() -> Identity {
    Identity { ledger: LedgerId([1; 32]), vote: PublicKey([2; 32]), transport: PublicKey([3; 32]) }
}

fn made() -> (tempfile::TempDir, std::path::PathBuf) {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("data");
    DataDirectory::init(&path, "alice", &identity()).unwrap();
    (place, path)
}

fn text(path: &Path) -> String {
    std::fs::read_to_string(path.join("META.toml")).unwrap()
}

fn ledger_mark(version: u32, until_ms: Option<u64>) -> RulesMark {
    RulesMark { application: raise::LEDGER.to_owned(), version, until_ms }
}

fn target(version: u32, until_ms: u64) -> RaiseTarget {
    RaiseTarget { application: raise::LEDGER.to_owned(), version, until: LedgerTime(until_ms) }
}

/// While the ledger might switch to a newer version of its rules, older programs must not open the
/// data directory.
#[test]
fn a_directory_is_marked_while_a_raise_may_happen() {
    let (_place, path) = made();
    let fresh = text(&path);
    assert!(fresh.contains("format = 5") && !fresh.contains("rules"), "{fresh}");
    let mut directory = DataDirectory::open(&path, &[identity()]).unwrap();
    directory.mark_for(&target(2, 70)).unwrap();
    assert!(text(&path).contains("[[rules]]"));
    directory.mark_as_of(LedgerTime(70), &[(raise::LEDGER, 1)]).unwrap();
    assert!(text(&path).contains("[[rules]]"), "a block of that time may hold the raise");
    directory.mark_as_of(LedgerTime(71), &[(raise::LEDGER, 1)]).unwrap();
    assert_eq!(text(&path), fresh);
}

#[test]
fn a_directory_stays_marked_for_the_rules_that_its_ledger_follows() {
    let (_place, path) = made();
    let open = || DataDirectory::open(&path, &[identity()]).unwrap();
    let followed = [(raise::LEDGER, 2), ("tokens", 1)];
    open().mark_as_of(LedgerTime(1), &followed).unwrap();
    let mut directory = open();
    assert_eq!(directory.marks(), [ledger_mark(2, None)]);
    // A planned upgrade of the rules to version 3 expires without taking effect. Only the mark for
    // version 2 must remain.
    directory.mark_for(&target(3, 70)).unwrap();
    directory.mark_as_of(LedgerTime(71), &followed).unwrap();
    assert_eq!(directory.marks(), [ledger_mark(2, None)]);
}

#[test]
fn a_second_declaration_does_not_shorten_the_first() {
    let (_place, path) = made();
    let mut directory = DataDirectory::open(&path, &[identity()]).unwrap();
    directory.mark_for(&target(2, 70)).unwrap();
    directory.mark_for(&target(2, 50)).unwrap();
    assert_eq!(directory.marks(), [ledger_mark(2, Some(70))]);
}

#[test]
fn a_program_that_does_not_know_the_rules_refuses_the_directory() {
    let (_place, path) = made();
    let mut directory = DataDirectory::open(&path, &[identity()]).unwrap();
    directory.mark_as_of(LedgerTime(1), &[(raise::LEDGER, rules::NEWEST + 1)]).unwrap();
    drop(directory);
    let before = text(&path);
    let refused = DataDirectory::open(&path, &[identity()]).unwrap_err();
    assert_eq!(refused.code(), ErrorCode::ProgramTooOld);
    assert!(refused.to_string().contains(&format!("version {}", rules::NEWEST + 1)), "{refused}");
    assert_eq!(text(&path), before);
}
