//! Starts nodes that lack blocks, handovers or a state on a ledger that has had epochs. None may take that for
//! lost votes (D8), or its peers for faulty (G2). The simulator tries many more kinds of damage.

use super::old_blocks::{block_file, count_logged};
use crate::operate::reopened::start;
use std::fs::{self, File};
use std::time::{Duration, Instant};
use support::harness::{Net, Place, all_equal, has_first_block, until, words};
use support::timing::within;

fn end_epoch(net: &Net<'_>) {
    net.text("member rotate --dir node1 --key keys/operator.pem --wait");
    (0..5).for_each(|_| drop(net.text("kv put k v")));
    until("all have the same blocks", || all_equal(net));
}

/// Starts the node in `dir`, which must refuse without advice that would destroy its votes. Returns its fix.
fn refusal(net: &Net<'_>, dir: &str) -> String {
    let output = net.run(&["node", "run", "--dir", dir]);
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(74), "{error}");
    assert!(!error.contains("lost votes") && !error.contains("set-aside"), "{error}");
    error.rsplit_once("fix: ").unwrap().1.to_owned()
}

#[test]
fn d8_lost_blocks_and_handovers_are_no_lost_votes() {
    let place = Place::new();
    let net = place.testnet(&["--checkpoint-every", "4"]);
    net.text("topic append log first");
    let (data, file) = (net.dir().join("node2/data"), block_file(&net, 2, 1));
    let (length, handover) =
        (file.metadata().unwrap().len(), data.join("handovers/0000000000000000.handover"));
    end_epoch(&net);
    let damages: [&dyn Fn(); 2] =
        [&|| File::options().write(true).open(&file).unwrap().set_len(length).unwrap(), &|| {
            ["blocks", "handovers"].iter().for_each(|folder| fs::remove_dir_all(data.join(folder)).unwrap());
        }];
    net.succeed(&words("testnet kill 2"));
    for damage in damages {
        damage();
        let _node = start(&net, "node2", &[]);
        until("the node is whole", || {
            has_first_block(&net.dir().join("node2"))
                && ["why", "verify node2"].iter().all(|line| net.run(&words(line)).status.success())
        });
    }
    net.succeed(&words("testnet down"));
    fs::write(handover, "damaged").unwrap();
    assert!(refusal(&net, "node2").contains("while another member runs"));
}

#[test]
fn d4_a_sole_member_that_cannot_rebuild_its_state_is_told_to_keep_its_directory() {
    let place = Place::new();
    let net = place.testnet(&words("-n 1 --allow-crash-only --checkpoint-every 4"));
    let manifest = net.dir().join("node0/data/state/checkpoint");
    until("a state is stored", || net.run(&words("kv put k v")).status.success() && manifest.exists());
    net.succeed(&words("testnet down"));
    [&manifest, &block_file(&net, 0, 1)].iter().for_each(|file| fs::write(file, "damaged").unwrap());
    assert!(refusal(&net, "node0").contains("keep this directory"));
    assert!(manifest.with_extension("damaged").exists());
}

#[test]
fn g2_a_new_disk_learns_of_missed_epochs_at_once_and_accuses_nobody() {
    let place = Place::new();
    let net = place.testnet(&["--checkpoint-every", "4"]);
    (0..2).for_each(|_| end_epoch(&net));
    net.succeed(&words("testnet kill 2"));
    net.text("node set-aside --dir node2");
    net.text("node recover --dir node2");
    let (_node, began) = (start(&net, "node2", &[]), Instant::now());
    let log = || fs::read_to_string(net.dir().join("node2/run.log")).unwrap();
    until("the node learns of the later epoch", || log().contains("later_epoch"));
    within(Duration::from_secs(2), began.elapsed(), "the question");
    until("the node has a state", || log().contains("state_installed"));
    assert!(!log().contains("bad_message"), "{}", log());
    assert_eq!([0, 1, 3].map(|node| count_logged(&net, node, "bad_message")), [0; 3]);
}
