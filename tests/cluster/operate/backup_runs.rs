//! Checks what one run of `backup create` reads, what damage on either side does to it, and what a
//! forger gets past a restore.

use crate::operate::reopened::start;
use quorate_storage::backup::Backup;
use quorate_storage::blocks::Entry;
use quorate_storage::blocks::audit::read_entries;
use quorate_storage::state::{OpenedState, open_state};
use quorate_storage::{BlockStore, RealDisk};
use quorate_types::{LedgerId, TransactionResult};
use std::os::unix::fs::FileExt;
use std::path::Path;
use support::harness::{Net, Place, copy, until, words};
use support::scrape::get;

const CREATE: [&str; 5] = ["backup", "create", "copy", "--dir", "node0"];

fn sole_member(place: &Place) -> Net<'_> {
    place.testnet(&["-n", "1", "--allow-crash-only", "--checkpoint-every", "4"])
}

/// Writes five small blocks, and waits until the node has stored the state of the checkpoint among them.
fn five_blocks(net: &Net<'_>, value: &str) -> u64 {
    let manifest = || std::fs::read(net.dir().join("node0/data/state/checkpoint")).ok();
    let (before, mut height) = (manifest(), 0);
    for _ in 0..5 {
        height = net.json(&["kv", "put", "small", value])["height"].as_u64().unwrap();
    }
    until("the node stores a state", || manifest() != before);
    height
}

/// Flips one bit wherever `file` has `bytes`.
fn flip(file: &Path, bytes: &[u8]) {
    let (content, file) =
        (std::fs::read(file).unwrap(), std::fs::File::options().write(true).open(file).unwrap());
    let places: Vec<_> = (0..).zip(content.windows(bytes.len())).filter(|(_, run)| *run == bytes).collect();
    assert!(!places.is_empty());
    places.iter().for_each(|(at, _)| file.write_all_at(&[bytes[0] ^ 1], *at).unwrap());
}

/// Runs `backup create`, and returns how many bytes the process has read.
fn bytes_read_by_backup(net: &Net<'_>) -> u64 {
    // A shell's counters include those of the children that it has waited for.
    let script = format!("\"$0\" {} >&2 && cat /proc/$$/io", CREATE.join(" "));
    let mut shell = std::process::Command::new("/bin/sh");
    shell.args(["-c", &script, env!("CARGO_BIN_EXE_quorate")]).env("HOME", net.place.path("home"));
    let output = shell.current_dir(net.dir()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// Grows blocks and state to each of these sizes, and adds five blocks to a backup. Then restores it.
fn reads_stay_level(place: &Place, megabytes: [usize; 2]) {
    let (net, mut keys) = (sole_member(place), 0);
    let read = megabytes.map(|size| {
        let lines: Vec<_> = (keys..size * 50).map(|key| format!("k{key},{}\n", "x".repeat(20_000))).collect();
        std::fs::write(net.dir().join("keys.csv"), "key,value\n".to_owned() + &lines.concat()).unwrap();
        keys = size * 50;
        net.json(&["kv", "import", "keys.csv"]);
        (0..2).for_each(|_| _ = five_blocks(&net, "before"));
        assert!(bytes_read_by_backup(&net) > size as u64 * 800_000);
        five_blocks(&net, "after");
        // redb reads its map of free pages twice. It has two bits for each 4 KiB of the file.
        let map = (net.dir().join("copy/state.redb").metadata().unwrap().len() >> 14).next_power_of_two();
        let all = bytes_read_by_backup(&net);
        (all, all.saturating_sub(2 * map))
    });
    println!("ledgers of {megabytes:?} MB: {read:?} bytes read, with and without the map of free pages");
    assert!(read[1].1 < 2 * read[0].1 && read[1].0 < 1_000_000, "{read:?}");

    // The backup keeps its state for longer than a window, and still restores every block.
    let genesis = std::fs::read_to_string(net.dir().join("genesis.toml")).unwrap();
    let window: u64 = genesis.lines().find_map(|line| line.strip_prefix("window = ")?.parse().ok()).unwrap();
    let state = net.json(&CREATE)["checkpoint"].as_u64().unwrap();
    while five_blocks(&net, "more") <= state + window {}
    let height = five_blocks(&net, "newest");
    assert_eq!(net.json(&CREATE)["checkpoint"], state);
    net.succeed(&["testnet", "down"]);
    net.succeed(&["node", "set-aside", "--dir", "node0"]);
    assert_eq!(net.json(&["backup", "restore", "copy", "--dir", "node0"])["height"], height);
    let _restored = start(&net, "node0", &[]);
    assert!(get(&net.api(0), "/v1/kv/small?read=local").contains("newest"));
}

#[test]
fn a_run_reads_only_what_is_new() {
    reads_stay_level(&Place::new(), [1, 10]);
}

#[test]
#[ignore = "writes several GB"]
fn a_run_reads_as_much_from_500_mb_as_from_50() {
    reads_stay_level(&Place::new(), [50, 500]);
}

#[test]
fn old_damage_stops_no_backup_and_no_damage_passes_for_whole() {
    let place = Place::new();
    let net = sole_member(&place);
    let blocks = net.dir().join("node0/data/blocks/0000000000000001.blk");
    let old = net.json(&["kv", "put", "a", "an old value"]);
    five_blocks(&net, "1");
    net.succeed(&CREATE);
    let height = five_blocks(&net, "2");
    net.succeed(&["testnet", "down"]);
    flip(&blocks, b"an old value");
    // A backup of version 0.2.0 has no such file.
    std::fs::remove_file(net.dir().join("copy/last-run")).unwrap();
    assert_eq!(net.json(&CREATE)["height"], height);
    assert_eq!(net.json(&["backup", "verify", "copy", "--replay"])["certified"], height);

    // A new backup begins after a damaged block only once the operator has given that up.
    let refused = net.fail(&["backup", "create", "new", "--dir", "node0"], 7);
    assert!(refused["why"].to_string().contains(&format!("block {} is damaged", old["height"])), "{refused}");
    let advice =
        refused["fix"][1].as_str().unwrap().split_once("quorate ").unwrap().1.replace("DIR", "node0");
    let node = start(&net, "node0", &[]);
    until("the node has found the damage", || net.run(&words(&advice)).status.success());
    drop(node);
    let new = net.json(&["backup", "create", "new", "--dir", "node0"]);
    assert!(new["warnings"][0].as_str().unwrap().contains("given them up"), "{new}");
    let verified = net.json(&["backup", "verify", "new"]);
    assert_eq!(
        (&verified["certified"], verified["pruned"].as_u64()),
        (&new["height"], old["height"].as_u64().map(|at| at + 1))
    );
    assert_eq!(new["height"], height);

    // A run that is killed leaves the state file open.
    let open = quorate_storage::state_file::StateFile::open(&net.dir().join("new/state.redb")).unwrap();
    copy(&net.dir().join("new"), &net.dir().join("killed"));
    drop(open);
    assert_eq!(net.json(&["backup", "verify", "killed"])["certified"], height);

    // Only the index has the id of a transaction.
    flip(&net.dir().join("copy/state.redb"), &hex::decode(old["txid"].as_str().unwrap()).unwrap());
    assert_eq!(net.fail(&["backup", "verify", "copy"], 6)["code"], "Q0603");
    assert_eq!(net.fail(&CREATE, 6)["code"], "Q0603");
}

/// Writes the block files of `backup` again, with valid checksums, after `forge` has seen each entry.
fn forge_blocks(backup: &Path, ledger: LedgerId, forge: impl Fn(&mut Entry)) {
    let (folder, mut entries) = (backup.join("blocks"), Vec::new());
    let read = read_entries(&RealDisk::open(&folder).unwrap(), ledger, |entry, _| {
        entries.push(entry);
        true
    });
    read.unwrap();
    std::fs::remove_dir_all(&folder).and_then(|()| std::fs::create_dir(&folder)).unwrap();
    let mut blocks = BlockStore::open(RealDisk::open(&folder).unwrap(), ledger).unwrap();
    for mut entry in entries {
        forge(&mut entry);
        match entry {
            Entry::Block(stored) => blocks.append(stored).unwrap(),
            Entry::Certificate(certificate) => blocks.append_certificate(certificate).unwrap(),
        }
    }
}

#[test]
fn a_restore_refuses_forged_blocks_and_states_and_leaves_old_signatures_to_verify() {
    let place = Place::new();
    let net = sole_member(&place);
    let first = net.json(&["kv", "put", "a", "1"])["height"].as_u64().unwrap();
    (0..2).for_each(|_| _ = five_blocks(&net, "1"));
    let made = net.json(&CREATE);
    net.succeed(&["testnet", "down"]);
    net.succeed(&["node", "set-aside", "--dir", "node0"]);
    let ledger = LedgerId(hex::decode(made["ledger"].as_str().unwrap()).unwrap().try_into().unwrap());
    let copied = |name: &str| {
        copy(&net.dir().join("copy"), &net.dir().join(name));
        net.dir().join(name)
    };
    for (name, height) in [("old", first), ("newest", made["height"].as_u64().unwrap())] {
        forge_blocks(&copied(name), ledger, |entry| match entry {
            Entry::Certificate(signed) if signed.height.get() == height => signed.signatures.clear(),
            _ => {}
        });
    }
    forge_blocks(&copied("output"), ledger, |entry| match entry {
        Entry::Block(stored) if stored.block.header.height.get() == first => {
            stored.results[0] = TransactionResult::Committed { output: b"forged".to_vec() };
        }
        _ => {}
    });
    let folder = copied("state");
    let proof = match open_state(&folder, ledger).unwrap() {
        OpenedState::Open(state) => state.proof().cloned().unwrap(),
        other => panic!("{other:?}"),
    };
    let mut backup = Backup::open(&folder, ledger).unwrap();
    let mut state = backup.begin_state().unwrap();
    state.add([(b"key".to_vec(), b"forged".to_vec())]).unwrap();
    backup.finish(state, proof.certificate.header, proof.certificate).unwrap();
    drop(backup);

    for (name, why) in [("newest", "certificate"), ("output", "results"), ("state", "state")] {
        let refused = net.fail(&["backup", "restore", name, "--dir", "node0"], 6);
        assert!(refused["code"] == "Q0603" && refused["why"].to_string().contains(why), "{name}: {refused}");
        assert!(!net.dir().join("node0/data/blocks").exists(), "{name}");
    }
    assert_eq!(net.json(&["backup", "restore", "old", "--dir", "node0"])["height"], made["height"]);
    for audit in [&["backup", "verify", "old"][..], &["verify", "node0"]] {
        let why = net.fail(audit, 6)["why"].to_string();
        assert!(why.contains(&format!("block {first}: its certificate does not verify")), "{why}");
    }
}

#[test]
fn a_restore_builds_the_index_that_a_backup_lacks() {
    let place = Place::new();
    let net = sole_member(&place);
    net.json(&["topic", "append", "log", "oldest"]);
    (0..2).for_each(|_| _ = five_blocks(&net, "1"));
    net.succeed(&["testnet", "down"]);
    net.succeed(&CREATE);
    // The next run fills the emptied file with a state, and indexes none of the blocks that it finds.
    std::fs::write(net.dir().join("copy/state.redb"), "").unwrap();
    net.succeed(&CREATE);
    net.succeed(&["node", "set-aside", "--dir", "node0"]);
    net.succeed(&["backup", "restore", "copy", "--dir", "node0"]);
    let _restored = start(&net, "node0", &[]);
    assert!(get(&net.api(0), "/v1/topics/log?read=local").contains("oldest"));
}
