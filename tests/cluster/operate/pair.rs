//! Sets up a pair, swaps its roles, and changes its members.

use crate::tools::commands::check;
use quorate_client::Client;
use quorate_types::{Governance, governance};
use serde_json::Value;
use support::console::{Console, steps};
use support::harness::{Net, Place, TIME_LIMIT, all_equal, until};
use support::pair::{ask, in_step, until_says};
use support::register::Register;

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

#[test]
fn the_page_on_two_machines_prints_what_it_shows() {
    let page = include_str!("../../../docs/operate/two-machines.md");
    let place = Place::new();
    // Stops the page's testnet if a step fails.
    let _net = Net { place: &place };
    let mut console = Console::new(&place).installed();
    let steps = steps(page);
    assert!(steps.iter().any(|step| step.command.contains("member promote")), "{steps:?}");
    steps.iter().for_each(|step| console.run(step));

    let set_up = support::pages::blocks(page)[0];
    support::pages::run(set_up, env!("CARGO_BIN_EXE_quorate"), place.dir.path(), &place.path("home"));
    let shown = support::shown::output_of(page, set_up);
    let printed = std::fs::read_to_string(place.path("output")).unwrap();
    assert!(shown.contains("alice is the primary"));
    assert_eq!(support::shown::first_missing(shown, &printed), None, "{printed}");
    let checked =
        serde_json::from_str(&place.succeed(&["-o", "json", "genesis", "check", "genesis.toml"])).unwrap();
    check(&place, &checked);
    assert_eq!((&checked["standby"], &checked["quorum"]), (&true.into(), &1.into()));
    let members =
        ["--member", "alice/member.toml@10.0.0.1:7238", "--member", "bob/member.toml@10.0.0.2:7238"];
    let lone = [&["genesis", "new", "--name", "x", "--standby", "--out", "x.toml"][..], &members].concat();
    assert_eq!(place.fail(&lone, 1)["what"], "--standby needs an operator");
}

#[test]
fn p6_the_history_stays_linearizable_while_the_roles_are_swapped() {
    let place = Place::new();
    let net = place.new_testnet(&["--standby", "--checkpoint-every", "32"]);
    net.up_with(&["--links"]);
    in_step(&net);
    let register = Register::start(&net);
    for (standby, primary) in [("node1", "node0"), ("node0", "node1"), ("node1", "node0")] {
        register.progress();
        let promoted = net.json(&["member", "promote", "--dir", standby]);
        check(&place, &promoted);
        assert_eq!(promoted["change"], format!("{standby} becomes the primary"));
        // The command has returned, so the ledger must not need the old primary any more.
        net.succeed(&["testnet", "kill", primary]);
        register.progress();
        net.succeed(&["testnet", "start", primary]);
        assert_eq!(in_step(&net), standby);
    }
    let again = net.json(&["member", "promote", "--dir", "node1"]);
    check(&place, &again);
    assert_eq!(again["epoch"], 3, "a repeated command changes nothing");
    net.succeed(&["testnet", "partition", "0|1"]);
    until_says(&net, "status", "alone", 10);
    register.progress();
    net.succeed(&["testnet", "heal"]);
    register.stop();
    until("both have the same blocks", || all_equal(&net));
    net.succeed(&["testnet", "down"]);
    net.succeed(&["verify", "compare", "node0", "node1"]);
}

/// Sends the second operator's approval of `proposal` without the checks of the command, as if the
/// standby had failed right after them. `ready` is the output of `member ready`.
fn approve_unchecked(net: &Net<'_>, proposal: &str, ready: &str) {
    let Ok(Governance::Recover { ready }) = Governance::from_payload(&hex::decode(ready).unwrap()) else {
        panic!("{ready} is no READY")
    };
    let approval = Governance::Approve { proposal: proposal.parse().unwrap(), ready: Some(ready) };
    let builder = Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap().timeout(TIME_LIMIT);
    let builder = builder.key_file(net.dir().join("keys/operator2.pem")).unwrap();
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let client = builder.connect().await.unwrap();
        client.execute_payload(governance::APP, &approval.to_payload()).await.unwrap().committed().unwrap();
    });
}

#[test]
fn p7_a_standby_that_fails_during_its_promotion_takes_over_when_it_returns() {
    let place = Place::new();
    let net = place.testnet(&["--standby", "--operators", "2", "--checkpoint-every", "32"]);
    let propose = |node| text(&net.json(&["member", "promote", "--dir", node])["proposal"]).to_owned();
    in_step(&net);
    let id = propose("node1");
    let shown = net.json(&["proposal", "show", &id]);
    assert_eq!(shown["changes"][0]["text"], "node1 becomes the primary");
    assert_eq!(shown["obstacles"], Value::Array(Vec::new()));
    until("the standby knows the proposal", || all_equal(&net));
    let ready = text(&net.json(&["member", "ready", "--dir", "node1"])["ready"]).to_owned();

    net.succeed(&["testnet", "kill", "1"]);
    net.json(&["kv", "put", "a", "alone"]);
    let refused =
        net.fail(&["proposal", "approve", &id, "--ready", &ready, "--key", "keys/operator2.pem"], 7);
    assert!(text(&refused["what"]).contains("not in step"), "{refused}");
    approve_unchecked(&net, &id, &ready);
    for tool in ["status", "why"] {
        let said = until_says(&net, tool, "handing-over", 7);
        assert_eq!(said["verdict"], "handing over: node0 waits for node1 to take over. Start node1.");
    }
    assert_eq!(net.fail(&["--timeout", "2s", "kv", "put", "b", "1"], 75)["code"], "Q0504");
    assert_eq!(ask(&net, "status").1["nodes"][0]["epoch"], 0);

    net.succeed(&["testnet", "start", "1"]);
    until("the standby has taken over", || in_step(&net) == "node1");
    assert_eq!(net.run(&["kv", "get", "a"]).stdout.trim_ascii(), b"alone");
    let log = std::fs::read_to_string(net.dir().join("node1/node.log")).unwrap();
    assert!(!log.contains("installed the state") && net.verify("node1"), "{log}");

    let id = propose("node0");
    net.json(&["proposal", "approve", &id, "--key", "keys/operator2.pem"]);
    net.succeed(&["testnet", "kill", "1"]);
    net.json(&["kv", "put", "a", "back"]);
}

#[test]
fn p1_no_change_of_the_members_leaves_a_pair_without_its_primary() {
    let place = Place::new();
    let net = place.testnet(&["--standby", "-n", "3", "--checkpoint-every", "4"]);
    let refused = |arguments: &[&str], exit, what: &str| {
        let refused = net.fail(arguments, exit);
        assert!(text(&refused["what"]).contains(what), "{refused}");
    };
    until("all vote", || all_equal(&net));
    refused(&["member", "promote", "--dir", "node1"], 4, "no pair");
    net.succeed(&["testnet", "kill", "0"]);
    net.json(&["kv", "put", "three members", "fail over"]);
    until("the others miss node0", || {
        ask(&net, "status").0 == Some(10) && {
            let both = format!("{},{}", net.api(1), net.api(2));
            net.run(&["-e", &both, "--genesis", "genesis.toml", "status"]).status.code() == Some(10)
        }
    });
    refused(&["member", "remove", "node2"], 7, "node0 would be the primary of a pair, but does not vote");
    net.succeed(&["testnet", "start", "0"]);
    until("all vote", || all_equal(&net));
    let removed = net.run(&["member", "remove", "node2", "--wait"]);
    let notes = String::from_utf8_lossy(&removed.stderr);
    assert!(removed.status.success() && notes.contains("a pair with node0 as its primary"), "{notes}");
    assert_eq!(in_step(&net), "node0");

    refused(&["member", "remove", "node0"], 4, "node0 is the primary of a pair");
    refused(&["node", "recover", "--dir", "node0"], 4, "cannot get another data directory");
    net.succeed(&["key", "new", "--role", "replica", "--name", "eve", "--out", "eve"]);
    std::fs::copy(net.dir().join("genesis.toml"), net.dir().join("eve/genesis.toml")).unwrap();
    let address = format!("{}:{}", place.host(2), crate::operate::by_hand::free_port(&place.host(2)));
    let config = format!(
        "[node]\ngenesis = \"genesis.toml\"\n[api]\nlisten = \"{address}\"\n[peer]\nlisten = \"{address}\"\n"
    );
    std::fs::write(net.dir().join("eve/quorate.toml"), config).unwrap();
    net.succeed(&["node", "init", "--dir", "eve", "--join"]);
    let add = ["member", "add", "--dir", "eve", "--peer", &address];
    refused(&[&add[..], &["--replace", "node0"]].concat(), 4, "node0 is the primary of a pair");

    // The standby's disk is replaced like any member's, and both members can get new keys.
    net.succeed(&["testnet", "kill", "1"]);
    std::fs::remove_dir_all(net.dir().join("node1/data")).unwrap();
    net.succeed(&["node", "recover", "--dir", "node1"]);
    net.succeed(&["testnet", "start", "1"]);
    in_step(&net);
    net.json(&["node", "recover", "--dir", "node1", "--wait"]);
    net.json(&["member", "rotate", "--dir", "node0", "--wait"]);
    until("the standby is admitted", || {
        all_equal(&net) && ask(&net, "status").1["nodes"][1]["state"] == "standby"
    });

    let mut run = net.command(&["node", "run", "--dir", "eve"]);
    let _eve = crate::operate::by_hand::Nodes(vec![run.stderr(std::process::Stdio::null()).spawn().unwrap()]);
    net.json(&[&add[..], &["--wait"]].concat());
    until("three members vote", || ask(&net, "status").1["present"] == 3);
    net.succeed(&["testnet", "kill", "0"]);
    net.json(&["kv", "put", "three members", "fail over again"]);
}
