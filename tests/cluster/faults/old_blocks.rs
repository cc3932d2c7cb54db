//! Damages and removes the old blocks of replicas. Each replica must keep its good blocks, show the
//! gap, and close it with the help of its peers (D8).

use crate::ledger::http::send;
use serde_json::Value;
use std::io::read_to_string;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use support::harness::{Net, Place, all_equal, copy, until};
use support::scrape::{get, value};

const CHECKPOINT_EVERY: u64 = 8;

/// A topic entry, and the id of the transaction that appended it.
pub(super) struct Written {
    pub(super) entry: String,
    pub(super) txid: String,
}

/// Starts a testnet with small block files, and appends five entries to a topic. The first three
/// end up in a sealed file, and all of them below a checkpoint.
pub(super) fn ledger_with_entries(place: &Place) -> (Net<'_>, Vec<Written>) {
    let net = place.new_testnet(&["--allow-crash-only", "--checkpoint-every", &CHECKPOINT_EVERY.to_string()]);
    for node in 0..4 {
        let config = net.dir().join(format!("node{node}/quorate.toml"));
        let text = std::fs::read_to_string(&config).unwrap();
        std::fs::write(&config, format!("{text}\n[storage]\nblock-file-mib = 1\n")).unwrap();
    }
    net.up();
    let append = |number: usize| {
        let entry = format!("entry-number-{number}");
        let txid = net.json(&["topic", "append", "log", &entry])["txid"].as_str().unwrap().to_owned();
        Written { entry, txid }
    };
    let mut written: Vec<Written> = (0..3).map(append).collect();
    for _ in 0..9 {
        net.json(&["kv", "put", "large", &"x".repeat(120_000)]);
    }
    written.extend((3..5).map(append));
    let height = || net.json(&["kv", "put", "small", "1"])["height"].as_u64().unwrap();
    let checkpoint = height().next_multiple_of(CHECKPOINT_EVERY);
    let is_sealed = |node| block_file(&net, node, 1).with_extension("places").exists();
    until("a checkpoint covers the entries", || height() > checkpoint && (0..4).all(is_sealed));
    until("all replicas have the same blocks", || all_equal(&net));
    (net, written)
}

pub(super) fn block_file(net: &Net<'_>, node: usize, number: u64) -> PathBuf {
    net.dir().join(format!("node{node}/data/blocks/{number:016}.blk"))
}

/// Flips one bit of `entry` in the block files of `node`.
pub(super) fn flip(net: &Net<'_>, node: usize, entry: &str) {
    let found = (1..=2).find_map(|number| {
        let file = block_file(net, node, number);
        let at = std::fs::read(&file).unwrap().windows(entry.len()).position(|run| run == entry.as_bytes());
        Some((file, at?))
    });
    let (file, at) = found.expect("a block file holds the entry");
    let file = std::fs::File::options().write(true).open(file).unwrap();
    file.write_all_at(&[entry.as_bytes()[0] ^ 1], at as u64).unwrap();
}

pub(super) fn index_files(net: &Net<'_>, node: usize) -> Vec<PathBuf> {
    let files = std::fs::read_dir(net.dir().join(format!("node{node}/data/state"))).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|kind| kind == "index")).collect()
}

fn json_at(net: &Net<'_>, node: usize, path: &str) -> Value {
    let text = get(&net.api(node), path);
    serde_json::from_str(text.split_once("\r\n\r\n").unwrap().1).unwrap()
}

/// Checks that `node` itself serves the topic entries and the valid receipts of `written`.
pub(super) fn serves(net: &Net<'_>, node: usize, written: &[Written]) {
    for Written { entry, txid } in written {
        let index = entry.rsplit('-').next().unwrap();
        let read = json_at(net, node, &format!("/v1/topics/log?read=local&from={index}&limit=1"));
        assert!(read["entries"][0].to_string().contains(entry), "node{node}: {read}");
        let outcome = json_at(net, node, &format!("/v1/tx/{txid}?expect=any"));
        let receipt = outcome["receipt"].as_str().unwrap_or_else(|| panic!("node{node}: {outcome}"));
        std::fs::write(net.dir().join("receipt.json"), receipt).unwrap();
        net.succeed(&["receipt", "verify", "receipt.json"]);
    }
}

pub(super) fn count_logged(net: &Net<'_>, node: usize, event: &str) -> usize {
    std::fs::read_to_string(net.dir().join(format!("node{node}/node.log"))).unwrap().matches(event).count()
}

/// Waits until `why` advises to give up blocks on `name`, and returns the last of them.
pub(super) fn last_advised(net: &Net<'_>, name: &str) -> String {
    let mut last = None;
    until("no member has the blocks", || {
        let why: Value = serde_json::from_slice(&net.run(&["-o", "json", "why"]).stdout).unwrap_or_default();
        let own = format!("{name}: its history has a gap");
        let findings = why["findings"].as_array().into_iter().flatten().map(Value::to_string);
        last = findings.filter(|finding| finding.contains(&own)).find_map(|finding| {
            Some(finding.split_once("give-up --up-to ")?.1.split(' ').next()?.to_owned())
        });
        last.is_some()
    });
    last.unwrap()
}

pub(super) fn metric(net: &Net<'_>, node: usize, name: &str) -> f64 {
    value(&get(&net.api(node), "/metrics"), name, "")
}

pub(super) fn has_no_gap(net: &Net<'_>, node: usize) -> bool {
    metric(net, node, "quorate_history_damaged_files") + metric(net, node, "quorate_history_missing_blocks")
        == 0.0
}

#[test]
fn d8_a_flipped_bit_on_each_replica_costs_no_entry_and_no_receipt() {
    let place = Place::new();
    let (net, written) = ledger_with_entries(&place);
    // Two bits lie in the sealed file, which only the background check reads, and two in the file
    // that a start reads. One bit of each kind flips while the replica runs.
    for (node, is_stopped) in [(0, true), (1, false), (2, true), (3, false)] {
        let entry = &written[node + 1].entry;
        if is_stopped {
            net.succeed(&["testnet", "kill", &node.to_string()]);
        }
        flip(&net, node, entry);
        if is_stopped {
            net.succeed(&["testnet", "start", &node.to_string()]);
        }
        until("the replica mends its file", || count_logged(&net, node, "blocks_mended") > 0);
        until("the replica votes, and shows no gap", || all_equal(&net) && has_no_gap(&net, node));
    }
    // Mending reads the index. Damage there must lead to a repair, and not end the process.
    let height =
        json_at(&net, 0, "/v1/topics/log?read=local&limit=1")["entries"][0]["height"].as_u64().unwrap();
    flip(&net, 0, &written[0].entry);
    for path in index_files(&net, 0) {
        let byte = std::fs::read(&path).unwrap()[40];
        std::fs::File::options().write(true).open(path).unwrap().write_all_at(&[!byte], 40).unwrap();
    }
    get(&net.api(0), &format!("/v1/blocks/{height}"));
    until("the replica rebuilds its index", || count_logged(&net, 0, "builds its index") > 0);
    until("the replica mends its file", || count_logged(&net, 0, "blocks_mended") > 1);
    until("the replica votes, and shows no gap", || all_equal(&net) && has_no_gap(&net, 0));
    (0..4).for_each(|node| serves(&net, node, &written));
    net.json(&["kv", "put", "after", "1"]);
    net.succeed(&["testnet", "down"]);
    assert!((0..4).all(|node| net.verify(&format!("node{node}"))));
}

#[test]
fn d8_a_gap_shows_until_a_peer_closes_it() {
    let place = Place::new();
    let (net, written) = ledger_with_entries(&place);
    net.succeed(&["testnet", "down"]);
    flip(&net, 0, &written[3].entry);
    std::fs::remove_file(block_file(&net, 1, 1)).unwrap();
    place.succeed(&["testnet", "up", "net", "--detach", "--only", "0"]);
    let alarms = || net.status().1["nodes"][0]["alarms"].to_string();
    until("the status shows the gap", || alarms().contains("block file 2 is damaged"));
    assert_eq!(metric(&net, 0, "quorate_history_damaged_files"), 1.0);
    let why: Value = serde_json::from_slice(&net.run(&["-o", "json", "why"]).stdout).unwrap();
    assert!(why["findings"].as_array().unwrap().iter().any(|finding| finding["phase"] == "history"), "{why}");
    let receipt = |at: usize| {
        json_at(&net, 0, &format!("/v1/tx/{}?expect=any", written[at].txid))["receipt"].is_string()
    };
    assert_eq!([0, 2, 3, 4].map(receipt), [true, true, false, true]);
    // The two damaged replicas mend each other.
    net.succeed(&["testnet", "start", "1"]);
    until("both gaps are closed", || (0..2).all(|node| count_logged(&net, node, "blocks_mended") > 0));
    until("the status shows no gap", || {
        !alarms().contains("gap") && has_no_gap(&net, 0) && has_no_gap(&net, 1)
    });
    net.succeed(&["testnet", "start", "2"]);
    net.succeed(&["testnet", "start", "3"]);
    until("all replicas vote", || all_equal(&net));
    (0..2).for_each(|node| serves(&net, node, &written));
}

#[test]
fn d8_a_block_that_nobody_can_read_misleads_no_client_and_holds_up_no_replica() {
    let place = Place::new();
    let (net, _) = ledger_with_entries(&place);
    net.succeed(&["testnet", "kill", "3"]);
    let operations = r#"{"operations":[{"append":{"topic":"log","entry":"entry-number-5"}}]}"#;
    std::fs::write(net.dir().join("tx.json"), operations).unwrap();
    let signed = net.json(&["tx", "submit", "--dry-run", "--file", "tx.json"]);
    let lost = net.json(&["tx", "submit", "--hex", signed["hex"].as_str().unwrap()])["height"].as_u64();
    let height = || net.json(&["kv", "put", "small", "1"])["height"].as_u64().unwrap();
    until("the logs drop the block", || height() > lost.unwrap() + 4 * CHECKPOINT_EVERY);
    net.succeed(&["testnet", "down"]);
    (0..3).for_each(|node| flip(&net, node, "entry-number-5"));
    // Replica 0 rebuilds its index without the block. The others find the block in their indexes.
    index_files(&net, 0).into_iter().for_each(|path| std::fs::remove_file(path).unwrap());
    place.succeed(&["testnet", "up", "net", "--detach", "--only", "0"]);
    net.succeed(&["testnet", "start", "1"]);
    net.succeed(&["testnet", "start", "2"]);
    until("the ledger commits", || net.run(&["kv", "put", "after", "1"]).status.success());
    until("the index has all readable blocks", || count_logged(&net, 0, "index_rebuilt") > 0);

    let address = net.api(0);
    let resend = || {
        let host = format!("Host: {address}\r\n");
        read_to_string(send(&address, "POST /v1/tx?wait_ms=30000", &host, &signed.to_string())).unwrap()
    };
    let outcome = || get(&address, &format!("/v1/tx/{}?expect=any", signed["txid"].as_str().unwrap()));
    until("the replica is ready", || get(&address, "/readyz").starts_with("HTTP/1.1 200"));
    let answer = resend();
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("Q0503"), "{answer}");
    assert!(outcome().contains("has yet to fetch or index its block (Q0503)"), "{}", outcome());
    for address in [net.api(0), net.api(1)] {
        let read = get(&address, "/v1/topics/log?read=local&from=5");
        assert!(read.starts_with("HTTP/1.1 503") && read.contains("Q0503"), "{read}");
        let error = net
            .fail(
                &[
                    "--genesis",
                    "genesis.toml",
                    "-e",
                    &address,
                    "--timeout",
                    "3s",
                    "topic",
                    "read",
                    "log",
                    "--from",
                    "5",
                    "--consistency",
                    "local",
                ],
                7,
            )
            .to_string();
        assert!(error.contains("Q0503") && error.contains("fetch"), "{error}");
    }

    net.succeed(&["testnet", "start", "3"]);
    until("the replica installs a state", || count_logged(&net, 3, "state_installed") > 0);
    until("all replicas vote", || all_equal(&net));

    // Only the operator makes the loss final.
    let alarm = || net.status().1["nodes"][0]["alarms"].to_string();
    assert!(alarm().contains("block file 2 is damaged"), "{}", alarm());
    net.succeed(&["node", "give-up", "--dir", "node0", "--up-to", &last_advised(&net, "node0")]);
    until("the alarm ends", || !alarm().contains("gap") && has_no_gap(&net, 0));
    until("the answer is final", || resend().contains("Q0509"));
    assert!(outcome().contains("has given up its block (Q0509)"), "{}", outcome());
    for path in ["/v1/topics/log?read=local&from=5".to_owned(), format!("/v1/blocks/{}", lost.unwrap())] {
        let read = get(&address, &path);
        assert!(read.starts_with("HTTP/1.1 404") && read.contains("Q0509"), "{read}");
    }
    assert!(get(&address, "/v1/topics/log?read=local&from=4&limit=1").contains("entry-number-4"));
}

#[test]
fn d8_a_replica_that_has_fetched_a_state_fetches_the_blocks_below_it() {
    let place = Place::new();
    let (net, written) = ledger_with_entries(&place);
    net.succeed(&["testnet", "kill", "3"]);
    let rotate = ["--timeout", "60s", "member", "rotate", "--dir", "node0", "--key", "keys/operator.pem"];
    until("keys change", || net.run(&rotate).status.success());
    until("the next epoch", || net.status().1["nodes"][0]["epoch"] == 1);
    std::fs::remove_dir_all(net.dir().join("node3/data")).unwrap();
    net.succeed(&["node", "recover", "--dir", "node3"]);
    // A replica that knows of a later epoch catches up by fetching a state.
    copy(&net.dir().join("node0/data/handovers"), &net.dir().join("node3/data/handovers"));
    net.succeed(&["testnet", "start", "3"]);
    until("the replica installs a state", || count_logged(&net, 3, "state_installed") > 0);
    until("the replica has all blocks", || count_logged(&net, 3, "the blocks from 1 on") > 0);
    // The index of the fetched blocks survives a restart.
    net.succeed(&["testnet", "kill", "3"]);
    net.succeed(&["testnet", "start", "3"]);
    until("the replica follows", || net.status().1["nodes"][3]["state"] == "learner");
    serves(&net, 3, &written);
    assert!(has_no_gap(&net, 3));
    net.succeed(&["testnet", "down"]);
    assert!(net.verify("node3"));
}
