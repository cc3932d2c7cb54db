//! Restores nodes onto new disks, from backups that have passed through other storage.

use crate::tools::commands::check;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use support::harness::{Place, copy, until};
use support::needs;

#[test]
fn whatever_verifies_is_restored_onto_a_new_disk() {
    let place = Place::new();
    let net = place.new_testnet(&["-n", "1", "--allow-crash-only", "--checkpoint-every", "4"]);
    let path = |name: &str| net.dir().join(name);
    // The ledger has no block yet, so storage that drops what is empty keeps only the state.
    net.succeed(&["backup", "create", "young", "--dir", "node0"]);
    for folder in ["young/blocks", "young/handovers"] {
        std::fs::remove_dir_all(path(folder)).unwrap();
    }
    net.up();
    net.succeed(&["kv", "put", "a", "1"]);
    until("the node stores a checkpoint", || {
        net.json(&["kv", "put", "b", "1"]);
        let state = net.json(&["verify", "node0"])["state"].as_str().unwrap().to_owned();
        state.starts_with("after block") && state != "after block 0"
    });
    net.succeed(&["backup", "create", "bare", "--dir", "node0"]);
    let busy = net.fail(&["node", "set-aside", "--dir", "node0"], 9);
    assert_eq!(busy["code"], "Q0804");
    net.succeed(&["testnet", "down"]);

    copy(&path("bare"), &path("littered"));
    std::fs::remove_dir(path("bare/handovers")).unwrap();
    std::fs::set_permissions(path("bare/state.redb"), Permissions::from_mode(0o444)).unwrap();
    for folder in ["", "blocks", "handovers"] {
        std::fs::write(path("littered").join(folder).join(".DS_Store"), "x").unwrap();
        std::fs::create_dir(path("littered").join(folder).join("@eaDir")).unwrap();
    }
    copy(&path("node0"), &path("whole-node"));

    // `verify` tells damage that a node mends from damage to a backup.
    for (from, blocks, advice) in [("node0", "data/blocks", "by itself"), ("bare", "blocks", "backup create")]
    {
        copy(&path(from), &path("damaged"));
        let file = path("damaged").join(blocks).join("0000000000000001.blk");
        let mut bytes = std::fs::read(&file).unwrap();
        bytes[100] ^= 1;
        std::fs::write(file, bytes).unwrap();
        let fix = net.fail(&["verify", "damaged"], 6)["fix"].to_string();
        assert!(fix.contains(advice) && !fix.contains("restore"), "{fix}");
    }

    std::fs::remove_dir_all(path("node0/data")).unwrap();
    std::fs::create_dir_all(path("disk/lost+found")).unwrap();
    std::os::unix::fs::symlink(path("disk"), path("node0/data")).unwrap();
    for backup in ["young", "littered", "whole-node", "bare"] {
        check(&place, &net.json(&["node", "set-aside", "--dir", "node0"]));
        let verified = net.json(&["backup", "verify", backup]);
        let restored = net.json(&["backup", "restore", backup, "--dir", "node0"]);
        assert_eq!(restored["height"], verified["certified"], "{backup}");
        assert_eq!(net.json(&["verify", "disk"])["state"], verified["state"], "{backup}");
        assert_eq!(path("disk/state").metadata().unwrap().permissions().mode() & 0o777, 0o700);
        assert!(!path("disk/state.redb").exists(), "{backup} leaves nothing to migrate");
    }
    net.succeed(&["testnet", "up", "--detach", "--only", "0"]);
    until("the node serves the ledger", || {
        net.run(&["kv", "get", "a", "--consistency", "local"]).stdout.starts_with(b"1")
    });
    net.succeed(&["testnet", "down"]);

    // This node's keys are newer than the backup.
    net.succeed(&["key", "new", "--role", "replica", "--name", "node0", "--out", "rotated"]);
    copy(&path("whole-node"), &path("later"));
    for key in ["vote.pem", "transport.pem"] {
        std::fs::rename(path("rotated").join(key), path("later").join(key)).unwrap();
    }
    net.succeed(&["node", "set-aside", "--dir", "later"]);
    let restored = net.run(&["backup", "restore", "bare", "--dir", "later"]);
    let notes = String::from_utf8_lossy(&restored.stderr);
    assert!(restored.status.success() && notes.contains("not among the members"), "{notes}");

    // A real mount point in a read-only directory, and a `lost+found` that the node may not read.
    if needs::lacks(&["unshare", "mount", "setpriv"]) {
        return;
    }
    if !Command::new("unshare").args(["-Urm", "true"]).status().unwrap().success() {
        return needs::skip("it needs user namespaces");
    }
    std::fs::remove_file(path("node0/data")).unwrap();
    std::fs::create_dir(path("node0/data")).unwrap();
    let script =
        "mount --bind node0 node0 && mount -o remount,bind,ro node0 && mount -t tmpfs disk node0/data &&
        mkdir -m 0 node0/data/lost+found && setpriv --bounding-set=-all --inh-caps=-all sh -c '
        ! ls node0/data/lost+found && $0 backup restore bare --dir node0 && $0 node set-aside --dir node0 &&
        $0 node recover --dir node0' $0";
    let mut command = Command::new("unshare");
    command.args(["-Urm", "sh", "-c", script, env!("CARGO_BIN_EXE_quorate")]).current_dir(net.dir());
    let output = command.env("HOME", place.path("home")).env("TMPDIR", path("missing")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
