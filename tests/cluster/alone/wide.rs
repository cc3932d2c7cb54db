//! Ledgers on links of 10 Mbit/s, with a round trip of 80 ms.

use std::process::Stdio;
use std::time::Instant;
use support::harness::{Net, Place, all_equal, has_first_block, pause, until, words};
use support::load::Load;
use support::{scrape, views};

fn slow_down(net: &Net<'_>) {
    for node in 0..4 {
        net.succeed(&words(&format!("testnet net {node} --delay 40ms --rate 10Mbit")));
    }
}

fn received(net: &Net<'_>, node: usize) -> f64 {
    scrape::value(&scrape::get(&net.api(node), "/metrics"), "quorate_peer_bytes_total", "received")
}

#[test]
fn large_values_fill_the_links_and_the_tools_say_so() {
    let place = Place::new();
    let net = place.testnet_with_links();
    slow_down(&net);
    let mut bench = net.command(&words("-q tx bench -c 16 --size 100000 -d 60s"));
    let mut bench = bench.stdout(Stdio::null()).spawn().unwrap();
    let says = |line: &str, text: &str| {
        let output = net.run(&words(line));
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).contains(text)
    };
    until("why names the link", || says("why", "holds the ledger up: it is full at"));
    until("status names the link", || says("status", "holds the ledger up"));
    assert!(says("status --links", "ROUND TRIP") && says("why --links", "ROUND TRIP"));
    let links = net.json(&["status"])["links"].as_array().unwrap().clone();
    let fastest = links.iter().filter_map(|link| link["bytes_per_second"].as_u64()).max().unwrap();
    assert!(links.len() == 12 && (600_000..1_400_000).contains(&fastest), "{links:?}");
    assert!(scrape::total(&net.dir(), "quorate_peer_link_full_ratio", "") > 1.0);
    net.succeed(&words("kv put light 1"));
    bench.kill().unwrap();
    bench.wait().unwrap();
    net.succeed(&words("testnet net 0 --loss 20%"));
    until("the loss shows", || scrape::total(&net.dir(), "quorate_peer_loss_ratio", "") > 0.3);
}

/// What a member of a ledger with 50 MB has lost.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lost {
    /// It was away while the data was written.
    Blocks,
    /// Its disk, and its peers have pruned their blocks.
    State,
    /// Its disk, and its peers have all blocks.
    Both,
}

/// Lets a member catch up while clients write.
fn a_member_receives_its_data_once(place: &Place, lost: Lost) {
    let net = place.testnet_with_links();
    until("all have the first blocks", || all_equal(&net));
    net.succeed(&words("testnet kill 3"));
    let rows = (0..2_000).map(|row| format!("key{row},{}\n", format!("{row:05}").repeat(5_000)));
    std::fs::write(net.dir().join("rows.csv"), "key,value\n".to_owned() + &rows.collect::<String>()).unwrap();
    net.succeed(&words("kv import rows.csv"));
    let load = Load::start(&net, 1);
    load.progress(600);
    load.stop();
    if lost != Lost::Blocks {
        std::fs::remove_dir_all(net.dir().join("node3/data")).unwrap();
        net.succeed(&words("node recover --dir node3"));
    }
    slow_down(&net);

    let (load, start, before) = (Load::start(&net, 16), Instant::now(), received(&net, 2));
    let of = |node: usize, name: &str| net.status().1["nodes"][node][name].as_u64().unwrap_or(0);
    let unplanned = views::unplanned(&net.dir());
    net.succeed(&words("testnet start 3"));
    while of(0, "executed") > of(3, "executed") + 2 {
        assert!(start.elapsed().as_secs() < 180, "node3 is at block {}", of(3, "executed"));
        pause(start);
    }
    let (took, writes) = (start.elapsed(), load.stop().len());
    until("node3 has every block", || of(3, "executed") == of(0, "executed"));
    while lost == Lost::Both && !has_first_block(&net.dir().join("node3")) {
        assert!((start.elapsed() - took).as_secs() < 180, "node3 lacks its old blocks");
        pause(start);
    }
    let data = if lost == Lost::Both { 100e6 } else { 50e6 };
    let (lacked, got) = (data + received(&net, 2) - before, received(&net, 3));
    println!("{got} bytes for {lacked}; it has caught up in {took:?}, beside {writes} writes");
    assert!((data..=1.5 * lacked).contains(&got));
    assert_eq!(views::unplanned(&net.dir()), unplanned);
    let log = std::fs::read_to_string(net.dir().join("node3/node.log")).unwrap();
    assert_eq!(log.contains("state_installed"), lost != Lost::Blocks);
}

#[test]
#[ignore = "takes a minute; `.ci/full wide` runs it"]
fn a_late_member_fetches_the_blocks_once() {
    a_member_receives_its_data_once(&Place::new(), Lost::Blocks);
}

#[test]
#[ignore = "takes a minute; `.ci/full wide` runs it"]
fn a_wiped_member_fetches_the_state_once() {
    let mut place = Place::new();
    place.environment.push(("QUORATE_STORAGE__RETAIN_BLOCKS", "16".into()));
    place.environment.push(("QUORATE_STORAGE__BLOCK_FILE_MIB", "1".into()));
    a_member_receives_its_data_once(&place, Lost::State);
}

#[test]
#[ignore = "takes minutes; `.ci/full wide` runs it"]
fn a_wiped_member_fetches_the_state_and_then_the_blocks_once() {
    a_member_receives_its_data_once(&Place::new(), Lost::Both);
}
