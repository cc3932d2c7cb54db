//! Reopens testnets in place, after several kinds of disaster.

use super::{ALONE, Nodes, client_of, entries, json, lose_disks, printed, refused, until_it_commits};
use crate::tools::commands::check;
use quorate_proof::genesis_file;
use quorate_types::Genesis;
use serde_json::Value;
use support::harness::{Place, all_equal, until, words};
use support::load::Load;

#[test]
fn a_ledger_with_two_results_goes_on_with_the_result_of_the_program() {
    let place = Place::new();
    let net = place.testnet(&[]);
    json(&net, "kv put flag up");
    until("all replicas have the same blocks", || all_equal(&net));
    net.succeed(&words("testnet down"));
    for node in ["node1", "node3"] {
        let config = net.dir().join(node).join("quorate.toml");
        std::fs::write(&config, std::fs::read_to_string(&config).unwrap() + "corrupt-key = \"flag\"\n")
            .unwrap();
    }
    net.succeed(&words("testnet up --detach --only 0,1,2,3"));
    let mut why = String::new();
    until("the results differ", || {
        net.run(&words("--timeout 1s kv put a 1"));
        why = printed(&net, "why").1;
        why.contains("ledger  results")
    });
    assert!(why.contains("quorate reopen all node0 node1 node2 node3 --out new --accept-loss"), "{why}");
    assert!(why.contains("quorate testnet reopen"), "{why}");

    refused(&net, "testnet reopen", "Q0106", "has another block");
    let report = json(&net, "testnet reopen --accept-loss --wait 60s");
    check(&place, &report);
    assert!(
        report["later"].as_array().unwrap().iter().any(|later| later["outcome"] == "committed"),
        "{report}"
    );
    assert_eq!(json(&net, "kv get flag")["value"], "up");
    json(&net, "kv put a 2");
    until("all replicas have the same blocks", || all_equal(&net));
    json(&net, "verify archive-1/node0 --genesis archive-1/genesis.toml");
}

#[test]
fn a_ledger_without_operators_stays_on_rules_1_and_gets_an_operator() {
    let place = Place::new();
    let net = place.new_testnet(&ALONE);
    lose_disks(&net, "node0");
    std::fs::remove_file(net.dir().join("genesis.toml")).unwrap();
    json(&net, "key new --role replica --out solo");
    let key = |role| json(&net, &format!("key show keys/{role}.pem"))["public"].as_str().unwrap().to_owned();
    let [client_key, operator_key] = ["client", "operator"].map(key);
    json(
        &net,
        &format!(
            "genesis new --name bare --allow-crash-only --registry closed --plain --client {client_key} \
             --operator {operator_key} --member solo/member.toml@{}",
            net.api(0)
        ),
    );
    // Releases up to 0.4.0 wrote such a genesis.
    let file = net.dir().join("genesis.toml");
    let genesis = genesis_file::parse(&std::fs::read_to_string(&file).unwrap()).unwrap();
    let bare = Genesis { operators: Vec::new(), ..genesis.with_first_rules() };
    std::fs::write(file, genesis_file::print(&bare)).unwrap();
    std::fs::copy(net.dir().join("node0/quorate.toml"), net.dir().join("solo/quorate.toml")).unwrap();
    json(&net, "node init --dir solo");
    let nodes = Nodes::start(&net, "solo");
    until_it_commits(&net, "");
    json(&net, "topic append log one");
    drop(nodes);

    let rules = |client: &str| json(&net, &format!("{client} rules show"))["rules"][0]["active"].clone();
    let report = json(&net, "reopen all solo --out new --yes");
    assert_eq!((&report["lossless"], &report["operators"]), (&true.into(), &Value::Array(Vec::new())));
    let nodes = Nodes::start(&net, "new/solo");
    until_it_commits(&net, &client_of("new"));
    assert_eq!(rules(&client_of("new")), 1);
    assert!(!report["next"].to_string().contains("reader keys"), "{report}");
    json(&net, &format!("{} kv put readers/someone/key any", client_of("new")));
    drop(nodes);

    let boss = json(&net, "key new --out boss.pem")["public"].as_str().unwrap().to_owned();
    let again = json(&net, &format!("reopen all new/solo --out newer --yes --operator boss={boss}"));
    let advice = format!("--sealed-on {}", report["ledger"].as_str().unwrap());
    assert!(again["next"].to_string().contains(&advice), "{again}");
    let (_nodes, client) = (Nodes::start(&net, "newer/solo"), client_of("newer"));
    until_it_commits(&net, &client);
    json(&net, "--genesis newer/genesis.toml --key boss.pem rules raise");
    assert_eq!(rules(&client), quorate_types::rules::NEWEST);
    assert_eq!(entries(&net, &client, "log"), ["one"]);
}

#[test]
fn a_pair_that_loses_its_primary_in_step_keeps_every_acknowledged_write() {
    let place = Place::new();
    // Two ordinary members become a pair.
    let net = place.testnet(&["-n", "2", "--allow-crash-only", "--checkpoint-every", "8"]);
    assert_eq!(json(&net, "testnet reopen --standby --wait 60s")["lossless"], true);
    let is_in_step = || printed(&net, "status").0 == Some(0);
    until("the pair is in step", is_in_step);
    let load = Load::start(&net, 2);
    load.progress(20);
    let receipts = load.stop();
    until("the pair is in step", is_in_step);
    let written = json(&net, "kv list --prefix client")["entries"].clone();
    net.succeed(&words("testnet kill 0"));
    until("the primary is down", || json(&net, "testnet status")["nodes"][0]["state"] == "down");
    lose_disks(&net, "node0");

    // Only the primary knows whether it has gone on alone.
    refused(&net, "testnet reopen", "Q0106", "node0's store is not among the sources");
    let report = json(&net, "testnet reopen --accept-loss --wait 60s");
    let last = receipts.iter().map(|receipt| receipt.header.height.get()).max();
    assert!(
        report["end_height"].as_u64() >= last && report["archive"].as_str().unwrap().ends_with("archive-2"),
        "{report}"
    );
    assert_eq!(json(&net, "kv list --prefix client")["entries"], written);
    assert!(std::fs::read_to_string(net.dir().join("genesis.toml")).unwrap().contains("standby = true"));
    until("the new pair is in step", is_in_step);
    refused(&net, "member promote --dir node1 --key keys/client.pem", "Q0701", "--key operator.pem");
    net.succeed(&words("testnet down"));

    // The primary's seal alone ends a pair.
    json(&net, "reopen seal --dir node0");
    let (mut nodes, address) = (Nodes::start(&net, "node1"), net.api(0));
    nodes.add(
        &net,
        net.command(&["node", "run", "--dir", "node0", "--listen", &address, "--peer-listen", &address]),
    );
    until("`why` names the seal", || printed(&net, "why").1.contains("ledger  sealed"));
    drop(nodes);

    // The survivor becomes the primary, so the new ledger needs no second machine.
    let command = "reopen all node1 --accept-loss --yes --out";
    let (exit, text) = printed(&net, &format!("{command} new"));
    assert!(
        exit == Some(0) && text.contains("pair     node1 is the primary, and node0 the standby"),
        "{text}"
    );
    refused(&net, &format!("{command} second"), "Q0106", "--again");
    let _nodes = Nodes::start(&net, "new/node1");
    until_it_commits(&net, &client_of("new"));
}
