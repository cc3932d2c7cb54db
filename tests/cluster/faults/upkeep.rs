//! Tests what a node does about its own files: it finds damage that no read has met, it prunes
//! before it writes, and it tells the service manager when another start is of no use.

use super::clocks::SharedClock;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::Command;
use support::harness::{Net, Place, until};

const ALONE: [&str; 5] = ["-n", "1", "--allow-crash-only", "--checkpoint-every", "8"];
const UNIT: &str = include_str!("../../../deploy/systemd/quorate@.service");

fn files(net: &Net<'_>, folder: &str, kind: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(net.dir().join("node0/data").join(folder)).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> = paths.filter(|path| path.extension().is_some_and(|end| end == kind)).collect();
    paths.sort();
    paths
}

fn log(net: &Net<'_>) -> String {
    std::fs::read_to_string(net.dir().join("node0/node.log")).unwrap()
}

/// Writes `value` until the node has executed block `height`, and waits for a stored state.
fn fill(net: &Net<'_>, value: &str, height: u64) {
    while net.status().1["nodes"][0]["executed"].as_u64().unwrap() < height {
        net.succeed(&["kv", "put", "filler", value]);
    }
    until("a state is stored", || net.dir().join("node0/data/state/checkpoint").exists());
}

fn configure(net: &Net<'_>, lines: &str) {
    let path = net.dir().join("node0/quorate.toml");
    std::fs::write(&path, std::fs::read_to_string(&path).unwrap() + lines).unwrap();
}

#[test]
fn d4_a_node_finds_and_repairs_damage_that_nobody_reads() {
    let place = Place::new();
    for (kind, repair) in [("pages", "executes all blocks again"), ("index", "builds its index")] {
        let net = place.testnet(&ALONE);
        net.succeed(&["kv", "put", "cold", &"rarely read ".repeat(500)]);
        fill(&net, "1", 10);
        let path = &files(&net, "state", kind)[0];
        let bytes = std::fs::read(path).unwrap();
        let at = bytes.windows(11).rposition(|bytes| bytes == b"rarely read").unwrap_or(40);
        let file = std::fs::File::options().write(true).open(path).unwrap();
        file.write_all_at(&[!bytes[at]], at as u64).unwrap();
        until("the node repairs itself", || log(&net).contains(repair));
        until("the node votes again", || net.status().0);
        net.succeed(&["kv", "put", "after", "1"]);
        assert_eq!(net.json(&["verify", "node0"])["valid"], true);
        drop(net);
        std::fs::remove_dir_all(place.path("net")).unwrap();
    }
}

#[test]
fn a_start_prunes_without_waiting_for_a_checkpoint() {
    let place = Place::new();
    let net = place.new_testnet(&ALONE);
    configure(&net, "\n[storage]\nblock-file-mib = 1\n");
    net.up();
    fill(&net, &"x".repeat(120_000), 34);
    net.succeed(&["testnet", "kill", "0"]);
    let oldest = files(&net, "blocks", "blk").remove(0);
    configure(&net, "retain-blocks = 8\n");
    net.succeed(&["testnet", "start", "0"]);
    until("the node votes again", || net.status().0);
    assert!(!oldest.exists());
}

#[test]
fn a_node_foresees_a_full_disk_and_keeps_its_blocks_for_days() {
    const DAY: i64 = 86_400;
    let mut place = Place::new();
    let clock = SharedClock::preload(&mut place);
    let net = place.new_testnet(&ALONE);
    configure(&net, "\n[storage]\nblock-file-mib = 1\n");
    net.up();
    let restart_with = |lines: &str| {
        net.succeed(&["testnet", "kill", "0"]);
        configure(&net, lines);
        net.succeed(&["testnet", "start", "0"]);
        until("the node votes again", || net.status().0);
    };
    let pass_a_checkpoint = || {
        fill(&net, "1", net.status().1["nodes"][0]["executed"].as_u64().unwrap() + 9);
    };
    let why = || String::from_utf8(net.run(&["-o", "json", "why"]).stdout).unwrap();

    // The first day brings about 4 MiB of blocks, so 60 MiB last two weeks.
    fill(&net, &"x".repeat(120_000), 34);
    clock.set(DAY + 60);
    let du = Command::new("du").arg("-sm").arg(net.dir().join("node0/data")).output().unwrap();
    let used: u64 = String::from_utf8(du.stdout).unwrap().split('\t').next().unwrap().parse().unwrap();
    restart_with(&format!("max-disk-mib = {}\n", used + 60));
    until("`why` warns", || why().contains("at its present growth"));

    // A leap of the only clock counts as one day.
    let oldest = files(&net, "blocks", "blk").remove(0);
    clock.set(400 * DAY);
    pass_a_checkpoint();
    restart_with("retain-days = 3\nretain-blocks = 1\n");
    pass_a_checkpoint();
    assert!(oldest.exists());

    clock.set(401 * DAY);
    pass_a_checkpoint();
    clock.set(402 * DAY);
    until("the running node removes the first day", || {
        pass_a_checkpoint();
        !oldest.exists()
    });
    until("no alarm is left", || net.status().1["nodes"][0]["alarms"] == serde_json::json!([]));
}

#[test]
fn the_systemd_unit_does_not_start_a_damaged_store_again() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    fill(&net, "1", 26);
    net.succeed(&["testnet", "kill", "0"]);
    files(&net, "wal", "log").iter().for_each(|segment| std::fs::remove_file(segment).unwrap());
    let run = ["node", "run", "--dir", "node0"];
    let setting = |name: &str| UNIT.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    let (name, value) = setting("Environment=").split_once('=').unwrap();
    let refused = |value: &str| {
        let output = net.command(&run).env(name, value).output().unwrap();
        (output.status.code().unwrap().to_string(), String::from_utf8(output.stderr).unwrap())
    };
    let (exit, error) = refused(value);
    assert!(error.contains("Q0806"), "{error}");
    assert!(setting("RestartPreventExitStatus=").split(' ').any(|code| code == exit), "{exit}");
    assert_eq!(refused("").0, "74");
    assert!(refused("0").1.contains(name));
}
