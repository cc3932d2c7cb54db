//! Tests what root's commands do to a node that runs as another user.

use crate::operate::by_hand::Nodes;
use std::fs::{create_dir, remove_dir_all, set_permissions, write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use support::harness::{Net, Place, until, words};

const USER: u32 = 65_532;

/// The files at and below `path` that are not the user's.
fn foreign(path: &Path) -> Vec<PathBuf> {
    let below = path.read_dir().into_iter().flatten().flat_map(|entry| foreign(&entry.unwrap().path()));
    below
        .chain(path.symlink_metadata().is_ok_and(|found| found.uid() != USER).then(|| path.to_owned()))
        .collect()
}

/// A ledger whose only node belongs to the user. `None` if this test may not give files away.
fn ledger(place: &Place) -> Option<Net<'_>> {
    let net = place.new_testnet(&words("-n 1 --allow-crash-only --checkpoint-every 4"));
    if chown(net.dir().join("node0"), Some(USER), Some(USER)).is_err() {
        eprintln!("skipped, because only root has other users");
        return None;
    }
    foreign(&net.dir()).iter().for_each(|path| chown(path, Some(USER), Some(USER)).unwrap());
    set_permissions(place.dir.path(), PermissionsExt::from_mode(0o755)).unwrap();
    // The user may be unable to reach the build folder.
    let copied = Command::new("cp").arg(&place.program).arg(place.path("program")).status().unwrap();
    assert!(copied.success());
    Some(net)
}

fn node(place: &Place) -> Command {
    let mut command = place.command_of(&place.path("program"), &words("node run --dir net/node0"));
    command.uid(USER).gid(USER);
    command
}

#[test]
fn what_root_creates_goes_to_the_owner_of_the_directory() {
    let place = Place::new();
    let Some(net) = ledger(&place) else { return };
    let (dir, none) = (net.dir().join("node0"), Vec::<PathBuf>::new());
    let running = Nodes(vec![node(&place).spawn().unwrap()]);
    until("there is a backup", || {
        net.run(&words("kv put a b")).status.success()
            && net.run(&words("backup create ../saved --dir node0")).status.success()
    });
    net.succeed(&words("member request --rotate --dir node0"));
    net.succeed(&words("tls new --host a.example.com --ca .. --out node0"));
    assert_eq!(foreign(&dir), none);
    drop(running);

    net.succeed(&words("node set-aside --dir node0"));
    assert_eq!(foreign(&dir), none);
    // A new disk belongs to root.
    remove_dir_all(dir.join("data")).unwrap();
    create_dir(dir.join("data")).unwrap();
    write(dir.join("operator.pem"), "").unwrap();
    net.succeed(&words("backup restore ../saved --dir node0"));
    assert_eq!(foreign(&dir), [dir.join("operator.pem")], "what root has put there stays root's");
    net.succeed(&words("node check --dir node0"));
    net.succeed(&words("reopen seal --dir node0"));
    assert_eq!(foreign(&dir), [dir.join("operator.pem")]);
}

#[test]
fn a_check_and_a_start_name_the_file_that_the_owner_may_not_use() {
    let place = Place::new();
    let Some(net) = ledger(&place) else { return };
    for name in ["vote.pem", "data", "data/wal", "data/META.toml"] {
        let path = net.dir().join("node0").join(name);
        set_permissions(&path, PermissionsExt::from_mode(if path.is_dir() { 0o700 } else { 0o600 })).unwrap();
        chown(&path, Some(0), Some(0)).unwrap();
        for output in [net.run(&words("node check --dir node0")), node(&place).output().unwrap()] {
            let said = String::from_utf8(output.stderr).unwrap();
            assert!(
                output.status.code() == Some(1) && said.contains("Q0203") && said.contains(name),
                "{name}: {said}"
            );
        }
        chown(&path, Some(USER), Some(USER)).unwrap();
    }
}

#[test]
fn the_owner_cannot_steer_root_to_other_files() {
    let place = Place::new();
    let Some(net) = ledger(&place) else { return };
    let (data, roots) = (net.dir().join("node0/data"), place.path("roots"));
    create_dir(&roots).unwrap();
    ["linked", "other"].iter().for_each(|name| write(roots.join(name), "").unwrap());
    symlink(&roots, data.join("soft")).unwrap();
    std::fs::hard_link(roots.join("linked"), data.join("hard")).unwrap();
    std::fs::rename(roots.join("other"), data.join("moved")).unwrap();
    net.run(&words("node status --dir node0"));
    std::fs::rename(data.join("moved"), roots.join("other")).unwrap();
    remove_dir_all(&data).unwrap();
    symlink(&roots, &data).unwrap();
    let said = String::from_utf8(net.run(&words("node status --dir node0")).stderr).unwrap();
    assert_eq!(foreign(&roots).len(), 3);
    assert!(said.contains("belongs to root"), "{said}");
}
