//! Tests stores that look complete and are not, and files that no node has written.

use super::doubts;
use super::ledger::{Holds, Ledger, copy_of, files_in};
use crate::reopen::{Doubt, Source, check_sealable, seal, seal_of};
use crate::{RealDisk, SegmentedLog};
use quorate_pbft::Log;
use std::fs::File;
use std::os::unix::fs::FileExt;

#[test]
fn the_loss_of_the_last_segment_is_damage_or_at_least_a_warning() {
    let old = Ledger::of(2);
    let intact = old.sealed(0, &Holds::certified(4));
    let disk = RealDisk::open(&intact.join("wal")).unwrap();
    let (mut log, _) = SegmentedLog::open_with(disk, old.id, 16 << 10).unwrap();
    (5..=7).try_for_each(|seq| log.append(&old.proposal(seq, 0)).and_then(|()| log.sync())).unwrap();
    let end = old.end(&[&intact]).unwrap();
    assert!(end.header == old.header(7) && end.losses.is_empty() && end.cautions.is_empty(), "{end:?}");
    let after = |change: &dyn Fn(&std::path::Path, File) -> std::io::Result<()>| {
        let copy = copy_of(&intact);
        let last = copy.join("wal/0000000000000002.log");
        change(&last, File::options().write(true).open(&last).unwrap()).unwrap();
        old.end(&[&copy]).unwrap()
    };
    for (end, why) in [
        (after(&|_, file| file.write_all_at(&[0xA5; 4096], 0)), "is overwritten"),
        (after(&|_, file| file.set_len(1_000)), "is cut off"),
        (after(&|_, file| file.set_len(100)), "is cut off"),
    ] {
        assert!(end.flaws.iter().any(|flaw| flaw.what.contains(why)), "{why}: {end:?}");
        assert_eq!(doubts(&end), [(0, vec![Doubt::Damaged])]);
    }
    // A power cut during a start leaves the same files.
    for (end, why) in [
        (after(&|_, file| file.set_len(0)), "has no header"),
        (after(&|last, _| std::fs::remove_file(last)), "no segment follows"),
    ] {
        assert!(end.flaws.is_empty() && end.cautions[0].contains(why), "{why}: {end:?}");
    }
}

#[test]
fn a_primary_does_not_count_if_its_standby_is_further() {
    let old = Ledger::of(2);
    let primary = old.sealed(0, &Holds::certified(5).with([old.proposal(5, 0)]));
    assert_eq!(old.end(&[&primary, &old.sealed(1, &Holds::certified(5))]).unwrap().losses, []);
    for holds in [Holds::certified(8), Holds::certified(5).with([old.proposal(6, 0)])] {
        let end = old.end(&[&primary, &old.sealed(1, &holds)]).unwrap();
        assert_eq!(doubts(&end), [(0, vec![Doubt::Outdated])]);
    }
}

#[test]
fn a_store_does_not_count_if_another_holds_a_commit_that_it_lacks() {
    let old = Ledger::of(4);
    let ahead = old.sealed(0, &Holds::certified(5).with(old.committed(6, 0)));
    let outdated = old.sealed(2, &Holds::certified(5));
    assert_eq!(doubts(&old.end(&[&ahead, &outdated]).unwrap()), [(0, vec![Doubt::Outdated])]);
    let latest = old.sealed(2, &Holds::certified(5).with(old.prepared(0, 6, 0)));
    assert_eq!(old.end(&[&ahead, &outdated, &latest]).unwrap().losses, []);
}

#[test]
fn what_cannot_be_sealed_shows_beforehand() {
    let old = Ledger::of(4);
    let path = old.node(0, &Holds::certified(2));
    let before = files_in(&path);
    check_sealable(&path).unwrap();
    assert!(before == files_in(&path));
    let spoilers: [fn(&std::path::Path) -> std::io::Result<()>; 2] = [
        |path| std::fs::write(path.join("SEALED"), "junk"),
        |path| std::fs::create_dir(path.join("META.toml.new")),
    ];
    for spoil in spoilers {
        let copy = copy_of(&path);
        spoil(&copy).unwrap();
        assert!(check_sealable(&copy).is_err() && seal(&copy).is_err());
    }
}

#[test]
fn sealing_writes_through_no_link() {
    let old = Ledger::of(4);
    let victim = old.place.path().join("victim");
    std::fs::write(&victim, "precious").unwrap();
    for name in ["LOCK", "SEALED.new", "META.toml.new"] {
        let [soft, hard] = [0, 1].map(|member| old.init(member, false).0);
        std::os::unix::fs::symlink(&victim, soft.join(name)).unwrap();
        std::fs::hard_link(&victim, hard.join(name)).unwrap();
        assert_eq!([check_sealable(&soft).is_ok(), seal(&soft).is_ok()], [name != "LOCK"; 2]);
        seal(&hard).unwrap();
        assert_eq!(std::fs::read_to_string(&victim).unwrap(), "precious");
    }
}

#[test]
fn special_and_huge_files_are_refused_unread() {
    let old = Ledger::of(4);
    let intact = old.node(0, &Holds::certified(6));
    let names = ["LOCK", "LOST-VOTES", "META.toml", "wal/0000000000000009.log", "state/checkpoint"];
    for name in names.into_iter().chain(["blocks/base", "handovers/0"]) {
        let copy = copy_of(&intact);
        let (file, refusal) =
            (copy.join(name), || Source::open(&copy, &old.genesis).unwrap_err().to_string());
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        File::create(&file).unwrap().set_len(50 << 30).unwrap();
        assert!(refusal().contains(&format!("{name} has 53687091200 bytes")));
        std::fs::remove_file(&file).unwrap();
        // A device stands in for a pipe: a child such as `mkfifo` would hold the other tests' locks.
        std::os::unix::fs::symlink("/dev/null", &file).unwrap();
        assert!(refusal().contains(&format!("{name} is not a regular file")));
        if name == "LOCK" {
            assert!(seal(&copy).is_err() && seal_of(&copy).unwrap().is_none());
        }
    }
}
