//! Damages the files of a stopped replica and starts it again. The replica must repair itself or
//! name the damaged file, and must never equivocate. The other replicas keep running.

use crate::operate::by_hand::Nodes;
use quorate_crypto::sha256;
use quorate_types::LedgerId;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};
use support::harness::{Net, Place, copy, pause, until};
use support::ledgers::trust;
use support::load::Load;

const CHECKPOINT_EVERY: u64 = 16;

/// The result of starting a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Fate {
    /// The replica votes as before.
    Votes,
    /// The replica follows the ledger, but does not vote.
    Follows,
    /// The process ended with this exit code and error message.
    Refused(i32, String),
}

/// Damages a file. The second argument says how many bytes at the start of the file are in use.
type Damage = fn(&Path, usize);

/// How many leading bytes of `bytes` form complete frames. `file` is the number in the file's name
/// (docs/reference/formats.md). Log files are preallocated and reused, so a file may end with stale frames
/// from its earlier use. A frame's checksum includes the file number, so stale frames fail the
/// check and are not counted. `salt_bytes` stand before each frame but the first.
fn framed(bytes: &[u8], ledger: LedgerId, file: u64, salt_bytes: usize) -> usize {
    let (mut whole, mut end) = (0, 0);
    while let Some(head) = bytes.get(end..end + 12) {
        let length = u32::from_be_bytes(head[..4].try_into().unwrap()) as usize;
        let Some(frame) = bytes.get(end..end + 12 + length + 16).filter(|_| length > 0) else { break };
        let (content, checksum) = frame.split_at(12 + length);
        let place = [file.to_be_bytes(), (end as u64).to_be_bytes()].concat();
        let bound = [&b"quorate/frame/v1\0"[..], &ledger.0, &place, content].concat();
        // A long frame may have the other kind of checksum.
        if length < 1_024 && sha256(&bound).0[..16] != *checksum {
            break;
        }
        whole = end + frame.len();
        end = whole + salt_bytes;
    }
    whole
}

/// How many bytes of `file` are in use.
fn counted(file: &Path, ledger: LedgerId) -> usize {
    let bytes = std::fs::read(file).unwrap();
    let name = file.file_stem().unwrap().to_string_lossy().into_owned();
    match name.parse() {
        Ok(_) if file.extension().is_some_and(|kind| kind == "handover") => bytes.len(),
        Ok(number) if file.extension().is_some_and(|kind| kind == "log") => {
            framed(&bytes, ledger, number, 16)
        }
        Ok(number) => framed(&bytes, ledger, number, 0),
        Err(_) => bytes.len(),
    }
}

fn flip_at(file: &Path, at: usize) {
    let mut bytes = std::fs::read(file).unwrap();
    bytes[at] ^= 0x40;
    std::fs::write(file, bytes).unwrap();
}

fn flip_early(file: &Path, length: usize) {
    flip_at(file, length.min(80) / 2);
}

fn flip_in_the_middle(file: &Path, length: usize) {
    flip_at(file, length / 2);
}

fn halve(file: &Path, length: usize) {
    let bytes = std::fs::read(file).unwrap();
    std::fs::write(file, &bytes[..length / 2]).unwrap();
}

fn empty(file: &Path, _: usize) {
    std::fs::write(file, []).unwrap();
}

fn remove(file: &Path, _: usize) {
    std::fs::remove_file(file).unwrap();
}

const DAMAGES: [(&str, Damage); 5] = [
    ("a bit near its beginning flipped", flip_early),
    ("a bit in its middle flipped", flip_in_the_middle),
    ("cut in half", halve),
    ("empty", empty),
    ("missing", remove),
];

/// The numbered files of a directory, newest last.
fn numbered(directory: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let numbered = |path: &PathBuf| {
        let stem = path.file_stem().unwrap().to_string_lossy().into_owned();
        stem.parse::<u64>().is_ok()
    };
    let mut files: Vec<PathBuf> = files.filter(numbered).collect();
    files.sort();
    files
}

fn newest(directory: &Path) -> PathBuf {
    numbered(directory).pop().unwrap()
}

/// Stops a replica with SIGTERM, as an operator does, so that it finishes its work.
fn stop(child: &mut Child) {
    let pid = nix::unistd::Pid::from_raw(i32::try_from(child.id()).unwrap());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM).unwrap();
    assert!(child.wait().unwrap().success());
}

/// Starts node2, and waits until it votes, becomes a learner or exits.
fn fate(net: &Net<'_>) -> Fate {
    let log = net.dir().join("node2/log");
    let file = std::fs::File::create(&log).unwrap();
    let command = ["-o", "json", "node", "run", "--dir", "node2"];
    let mut nodes = Nodes(vec![net.command(&command).stderr(file).stdout(Stdio::null()).spawn().unwrap()]);
    let begin = Instant::now();
    let mut voting_from = None;
    loop {
        if let Some(ended) = nodes.0[0].try_wait().unwrap() {
            let text = std::fs::read_to_string(&log).unwrap();
            let error = text.lines().rev().find(|line| line.starts_with('{')).unwrap_or_default().to_owned();
            return Fate::Refused(ended.code().unwrap_or(-1), error);
        }
        let output = net.run(&["-o", "json", "-q", "node", "status", "--dir", "node2"]);
        let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        match status["nodes"][0]["state"].as_str() {
            Some("normal") => {
                let stable = status["nodes"][0]["stable"].as_u64().unwrap();
                let from = *voting_from.get_or_insert(stable);
                // Let the replica run for two more checkpoints before stopping it, so that it has
                // certainly written a new state to disk.
                if stable > from + 2 * CHECKPOINT_EVERY {
                    stop(&mut nodes.0[0]);
                    return Fate::Votes;
                }
            }
            Some("learner") => return Fate::Follows,
            _ => assert!(begin.elapsed() < Duration::from_secs(60), "{status}"),
        }
        pause(begin);
    }
}

#[test]
fn every_damaged_file_is_repaired_or_named() {
    let place = Place::new();
    let net = place.testnet(&["--checkpoint-every", &CHECKPOINT_EVERY.to_string()]);
    let load = Load::start(&net, 2);
    load.progress(200);
    let rotated = ["--timeout", "60s", "member", "rotate", "--dir", "node0", "--key", "keys/operator.pem"];
    until("keys change", || net.run(&rotated).status.success());
    until("the next epoch", || net.json(&["member", "list"])["epoch"] == 1);
    load.progress(400);
    net.succeed(&["testnet", "kill", "2"]);
    let (data, image) = (net.dir().join("node2/data"), net.place.path("image"));
    copy(&data, &image);
    // The test damages one file at a time, and restores the data directory from `image` between
    // cases. The files that the replica cannot repair come first. After a repair, the replica casts
    // new votes, which the old `image` lacks. The test therefore updates `image` after each repair.
    let files: [(&str, &dyn Fn() -> PathBuf); 6] = [
        ("META.toml", &|| data.join("META.toml")),
        ("the log", &|| newest(&data.join("wal"))),
        ("a handover", &|| newest(&data.join("handovers"))),
        ("the state", &|| data.join("state/checkpoint")),
        ("the blocks", &|| newest(&data.join("blocks"))),
        ("the state without all blocks", &|| data.join("state/checkpoint")),
    ];
    let ledger = trust(&net.dir()).ledger();
    // `image` is a copy of the killed replica's data directory. If the replica was killed while
    // compacting its log, the copy has the old log beside the new one. In that case the replica can
    // fall back on the old log, which is complete. So the replica may resume voting, whatever the
    // damage to the new log.
    let mut between_two_logs = numbered(&image.join("wal")).len() > 1;
    let mut results = Vec::new();
    for (name, file) in files {
        for (what, damage) in DAMAGES {
            copy(&image, &data);
            let file = file();
            damage(&file, counted(&file, ledger));
            let old_log_left = name == "the log" && between_two_logs;
            let fate = fate(&net);
            results.push(format!("{name} {what}: {fate:?}"));
            match (name, &fate) {
                // If META.toml or the log is damaged, the replica cannot know its
                // earlier votes, so it must not vote.
                ("META.toml", Fate::Refused(9 | 74, error)) => {
                    assert!(error.contains("node2/data"), "{error}")
                }
                ("the log", Fate::Refused(74, error)) => {
                    assert!(error.contains("segment") || error.contains("the log"), "{error}");
                }
                ("the log", Fate::Follows) => {}
                // The replica cannot tell a truncated log from a crash during the last write, so it
                // starts normally. Its peers then report that it has sent votes that are missing
                // from its log (D6). If a stable checkpoint covers all lost votes, the loss is
                // harmless, and the replica votes again.
                ("the log", Fate::Votes)
                    if old_log_left || what == "cut in half" || what.contains("middle") =>
                {
                    copy(&data, &image);
                    between_two_logs = numbered(&image.join("wal")).len() > 1;
                }
                // The replica recovers from its stored state, from its blocks, or from its peers.
                ("a handover" | "the blocks" | "the state" | "the state without all blocks", Fate::Votes) => {
                    copy(&data, &image)
                }
                (name, fate) => panic!("{name} {what}: {fate:?}\n{}", results.join("\n")),
            }
        }
    }
    println!("{}", results.join("\n"));
    // The other replicas have found no evidence that node2 equivocated.
    for node in [0, 1, 3] {
        let log = std::fs::read_to_string(net.dir().join(format!("node{node}/node.log"))).unwrap();
        assert!(!log.contains("evidence_found"), "node{node}");
    }
    load.progress(50);
    load.stop();
}
