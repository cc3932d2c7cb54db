//! A new ledger begins with the rules and changes of its genesis, and makes block 1 by itself. These
//! tests start nodes directly, because a testnet's supervisor sends a transaction.

use super::reopening::{Nodes, json};
use quorate_types::raise;
use quorate_types::rules::{NEWEST, RELEASED};
use std::time::Duration;
use support::harness::{Net, Place, same_in_all, until, words};

fn read(net: &Net<'_>, file: &str) -> String {
    std::fs::read_to_string(net.dir().join(file)).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn m9_clients_wait_for_block_1_and_never_answer_from_the_genesis() {
    let place = Place::new();
    let net = place.new_testnet(&[]);
    let too_few = Nodes::start(&net, "node1 node2");
    until("a node answers", || net.status().1.to_string().contains("starting"));
    let client = net.client().await;
    let hasty = client.with_timeout(Duration::from_secs(6));
    assert!(hasty.access().rules_version(raise::LEDGER).await.is_err());
    assert!(hasty.access().since(0).role("default").await.is_err());
    drop(too_few);

    // Without their primary, these members say for some seconds that they have no block.
    let _nodes = Nodes::start(&net, "node1 node2 node3");
    assert_eq!(client.current_height().await.unwrap(), 1);
    let access = client.access().since(0);
    assert_eq!(access.rules_version(raise::LEDGER).await.unwrap(), RELEASED);
    assert_eq!(access.applications().await.unwrap(), ["kv", "coord"]);
    assert!(client.block(1).await.unwrap().transactions.is_empty());
    assert!(read(&net, "node1/data/META.toml").contains(&format!("version = {RELEASED}")));
}

#[test]
fn m9_a_pair_makes_block_1_which_copies_backups_and_reopenings_take() {
    let place = Place::new();
    let net = place.new_testnet(&["--standby", "--checkpoint-every", "4"]);
    let nodes = Nodes::start(&net, "node0 node1");
    until("both have block 1", || same_in_all(&net, "executed") == Some(1));
    net.succeed(&words("why"));
    net.succeed(&words("backup create young --dir node0"));
    net.succeed(&words("backup verify young"));
    json(&net, "kv put a 1");
    net.succeed(&["--timeout", "60s", "sql", "query", "select * from state"]);
    net.text("sql check --replay");
    until("the standby has the write", || same_in_all(&net, "executed").is_some());
    drop(nodes);
    assert_eq!(json(&net, "verify node0 --replay")["replayed"], true);

    assert!(read(&net, "genesis.toml").contains("changes = "));
    net.up();
    json(&net, "testnet reopen --wait 60s");
    let genesis = read(&net, "genesis.toml");
    assert!(genesis.contains(&format!("format = 3\nrules = {RELEASED}\n")), "{genesis}");
    assert!(!genesis.contains("changes = "), "{genesis}");
    assert!(net.text("app list").contains("coord"));
    assert_eq!(json(&net, "kv get a")["value"], "1");
    json(&net, "kv put a 2");
}

#[test]
fn m9_a_node_makes_no_directory_for_a_genesis_that_it_cannot_execute() {
    let place = Place::new();
    let net = place.new_testnet(&["-n", "1", "--allow-crash-only"]);
    let (genesis, data) = (read(&net, "genesis.toml"), net.dir().join("node0/data"));
    std::fs::remove_dir_all(&data).unwrap();
    for (rules, why) in [(NEWEST + 1, "this program knows version"), (4, "change 1 of 2 is refused")] {
        let edited = genesis.replace(&format!("rules = {RELEASED}"), &format!("rules = {rules}"));
        std::fs::write(net.dir().join("genesis.toml"), edited).unwrap();
        let refused = net.run(&words("node init --dir node0"));
        assert!(String::from_utf8_lossy(&refused.stderr).contains(why), "{refused:?}");
        assert!(!refused.status.success() && !data.exists());
    }
}
