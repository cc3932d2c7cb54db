//! Tests that no value stops a replica by imitating the frames of its log (D4).

use quorate_crypto::sha256;
use quorate_types::LedgerId;
use std::path::PathBuf;
use support::harness::{Net, Place, all_equal, same_in_all, until};

const FRAME_BYTES: usize = 28;

fn ledger_of(net: &Net<'_>) -> LedgerId {
    let printed = net.run(&["-q", "genesis", "hash", "genesis.toml"]).stdout;
    String::from_utf8(printed).unwrap().trim().parse().unwrap()
}

/// An empty frame without a salt, which claims that the log was synced up to its own place.
fn frame(ledger: LedgerId, segment: u64, offset: usize) -> Vec<u8> {
    let head = [&[0; 4][..], &(segment << 36 | offset as u64).to_be_bytes()].concat();
    let place = [segment.to_be_bytes(), (offset as u64).to_be_bytes()].concat();
    let checksum = sha256(&[&b"quorate/frame/v1\0"[..], &ledger.0, &place, &head].concat());
    [&head, &checksum.0[..16]].concat()
}

fn segment(net: &Net<'_>, node: usize, number: u64) -> PathBuf {
    net.dir().join(format!("node{node}/data/wal/{number:016}.log"))
}

/// Stores a value that imitates frames, and writes on until every log reuses the file with that
/// value as its third segment. The ledger must be new, with a checkpoint after every 16 blocks.
fn plant(net: &Net<'_>) {
    const GUESSES: usize = 8_000;
    const PADDING: usize = 16_000;
    let ledger = ledger_of(net);
    net.succeed(&["kv", "put", "probe", "the end of the log is near"]);
    let mut near = None;
    until("the log has the probe", || {
        let log = std::fs::read(segment(net, 1, 1)).unwrap();
        near = log.windows(11).take(1 << 16).position(|bytes| bytes == b"log is near");
        near.is_some()
    });
    // Each frame is valid for another guess at where the value lies.
    let first = near.unwrap() + PADDING;
    let frames = (0..GUESSES).flat_map(|guess| frame(ledger, 3, first + guess + guess * FRAME_BYTES));
    let value: Vec<u8> = std::iter::repeat_n(0, PADDING).chain(frames).collect();
    std::fs::write(net.dir().join("value"), value).unwrap();
    net.succeed(&["kv", "put", "picture", "--file", "value"]);
    while net.json(&["kv", "put", "later", "1"])["height"].as_u64().unwrap() < 32 {}
    until("all logs have begun their third segment", || {
        same_in_all(net, "stable") == Some(32) && (0..4).all(|node| segment(net, node, 3).exists())
    });
}

#[test]
fn replicas_start_with_a_value_that_imitates_frames() {
    let place = Place::new();
    let net = place.testnet(&["--checkpoint-every", "16"]);
    plant(&net);
    net.succeed(&["testnet", "down"]);
    net.succeed(&["testnet", "up", "--detach"]);
    net.succeed(&["kv", "put", "after", "1"]);
    until("all replicas vote", || all_equal(&net));
}

#[test]
fn a_ledger_of_format_3_opens_with_imitations_behind_the_end_of_its_log() {
    let place = Place::new();
    let net = place.unpacked("format-3", "paged");
    let ledger = ledger_of(&net);
    for node in 0..4 {
        let last = (1..100).rfind(|number| segment(&net, node, *number).exists()).unwrap();
        let mut log = std::fs::read(segment(&net, node, last)).unwrap();
        log.splice(2 << 20..(2 << 20) + FRAME_BYTES, frame(ledger, last, 2 << 20));
        std::fs::write(segment(&net, node, last), log).unwrap();
    }
    net.succeed(&["testnet", "up", "--detach"]);
    net.succeed(&["kv", "put", "after", "1"]);
    until("all replicas vote", || all_equal(&net));
    net.succeed(&["testnet", "down"]);
    let meta = std::fs::read_to_string(net.dir().join("node0/data/META.toml")).unwrap();
    assert!(meta.contains("format = 5"));
}
