//! Tests how a node joins, and how a member gets new keys, if no machine has both the node's keys and
//! an operator's key.

use crate::operate::by_hand::{Nodes, free_port};
use crate::operate::members::{start, votes};
use crate::tools::commands::check;
use serde_json::Value;
use std::process::Output;
use support::harness::{Net, Place, end, until};

/// Runs a command on the newcomer's machine, which knows no testnet and has no registered key.
fn at_home(net: &Net<'_>, line: &str) -> Output {
    net.place.run(&line.split(' ').collect::<Vec<_>>())
}

/// Like [`at_home`], for a command that must succeed. Returns its JSON document.
fn done_at_home(net: &Net<'_>, line: &str) -> Value {
    let output = at_home(net, &format!("-o json --timeout 60s {line}"));
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    let document = serde_json::from_slice(&output.stdout).unwrap();
    check(net.place, &document);
    document
}

fn save_request(net: &Net<'_>, options: &str, file: &str) -> Value {
    let request = done_at_home(net, &format!("member request {options}"));
    std::fs::write(net.dir().join(file), request["request"].as_str().unwrap()).unwrap();
    request
}

fn by(net: &Net<'_>, operator: &str, line: &str) -> Value {
    net.json(&format!("{line} --key keys/{operator}.pem").split(' ').collect::<Vec<_>>())
}

/// Repeats a command of an operator until it fails with `cause`. The command must never succeed.
fn refused(net: &Net<'_>, operator: &str, line: &str, cause: &str) {
    let line = format!("--timeout 2s {line} --key keys/{operator}.pem");
    until(&format!("{line} fails with {cause:?}"), || {
        let output = net.run(&line.split(' ').collect::<Vec<_>>());
        assert!(!output.status.success(), "{line}");
        let said = String::from_utf8_lossy(&output.stderr);
        println!("{said}");
        said.contains(cause)
    });
}

fn configure(net: &Net<'_>, address: &str, more: &str) {
    let config = format!(
        "[node]\ngenesis = \"../genesis.toml\"\n[api]\nlisten = \"{address}\"\n[peer]\nlisten = \"{address}\"\n{more}"
    );
    std::fs::write(net.dir().join("home/quorate.toml"), config).unwrap();
}

#[test]
fn g3_only_a_node_that_runs_and_follows_is_admitted_by_its_request() {
    let place = Place::new();
    let net = place.testnet(&["--private", "--operators", "3", "--checkpoint-every", "4"]);
    let address = format!("{}:{}", place.host(5), free_port(&place.host(5)));
    net.succeed(&["key", "new", "--role", "replica", "--name", "eve", "--out", "home"]);
    configure(&net, &address, "");
    done_at_home(&net, "node init --dir net/home --join");
    let request = save_request(&net, &format!("--dir net/home --peer {address}"), "eve.toml");
    assert_eq!(request["name"], "eve", "the name is in member.toml, not in the path");

    // The node has never run.
    let ready = at_home(&net, "--timeout 1s member ready --dir net/home");
    assert!(String::from_utf8_lossy(&ready.stderr).contains("no node runs"), "{ready:?}");
    refused(&net, "operator", &format!("member add --dir home --peer {address}"), "no node runs");
    refused(&net, "operator", "member add eve.toml", "does not confirm that it runs");

    // The node runs, but reaches only two members, one of them under two addresses.
    let (first, second) = (net.api(0), net.api(1));
    configure(&net, &address, &format!("gateways = [\"{first}\", \"http://{first}/\", \"{second}\"]"));
    let mut nodes = Nodes(vec![start(&net, "home")]);
    refused(&net, "operator", "member add eve.toml", "it reaches 2 of the 3 members that it needs");
    end(nodes.0.pop().unwrap());

    // The node follows, but stops before the last approval.
    configure(&net, &address, "");
    nodes.0.push(start(&net, "home"));
    done_at_home(&net, "member ready --dir net/home");
    until("node status says what the node waits for", || {
        String::from_utf8_lossy(&at_home(&net, "node status --dir net/home").stderr)
            .contains("member request")
    });
    refused(&net, "operator", "member rotate eve.toml", "not for a rotation");
    assert_eq!(net.fail(&["node", "set-aside", "--dir", "home"], 9)["code"], "Q0804", "the node runs");
    save_request(&net, &format!("--dir net/home --peer {address} --name n\u{43e}de0"), "twin.toml");
    refused(&net, "operator", "member add twin.toml", "looks the same");
    refused(&net, "operator", "member add eve.toml --faults 2", "5 members cannot tolerate f=2");
    refused(&net, "operator", "member add eve.toml --replace nobody", "one of: node0, node1");
    let proposed = by(&net, "operator", "member add eve.toml");
    assert_eq!((&proposed["change"], &proposed["joiner"]["vote"]), (&"eve joins".into(), &request["vote"]));
    end(nodes.0.pop().unwrap());
    let approve = format!("member approve {}", proposed["proposal"].as_str().unwrap());
    refused(&net, "operator2", &approve, "does not confirm that it runs");
    nodes.0.push(start(&net, "home"));
    assert!(by(&net, "operator2", &approve)["effective_from"].is_number());
    until("eve votes", || votes(&net, &address));
    until("`status` and `why` ask eve at the address that the ledger has", || {
        let eve = &net.status().1["nodes"][4];
        let why = String::from_utf8(net.run(&["why"]).stdout).unwrap();
        eve["node"] == "eve"
            && eve["state"] == "normal"
            && why.contains("5 replicas vote")
            && !why.contains("not seen")
    });
    refused(&net, "operator", "member add eve.toml", "a member already");

    approvers_see_seats_and_twins(&net);
    rotates(&net, &address);
}

fn approvers_see_seats_and_twins(net: &Net<'_>) {
    let shown = |line: &str| {
        let proposed = by(net, "operator", line);
        let id = proposed["proposal"].as_str().unwrap();
        let shown = String::from_utf8(net.run(&["proposal", "show", id]).stdout).unwrap();
        by(net, "operator", &format!("proposal withdraw {id}"));
        shown
    };
    let rotation = shown("member rotate --dir node1");
    assert!(
        rotation.contains("node0, node1, node2, node3, eve") && !rotation.contains("warning"),
        "{rotation}"
    );
    let key = String::from_utf8(net.run(&["key", "new", "--out", "twin.pem"]).stdout).unwrap();
    let twin = shown(&format!("operator add OPERATOR2 {} --allow-same-name", key.trim()));
    assert!(twin.contains("warning: operator operator2"), "{twin}");
    refused(net, "operator", "operator approvals 4", "first add an operator");
}

/// Eve asks for new keys. The operators' gateways do not include her node.
fn rotates(net: &Net<'_>, address: &str) {
    // A founder's addresses come from each machine's own copy of the genesis.
    let genesis = std::fs::read_to_string(net.dir().join("genesis.toml")).unwrap();
    std::fs::write(net.dir().join("moved.toml"), genesis.replace(&net.api(2), "127.0.0.1:1")).unwrap();
    save_request(
        net,
        &format!("--dir net/node2 --rotate --genesis net/moved.toml -e {}", net.api(0)),
        "far.toml",
    );
    refused(net, "operator", "member rotate far.toml", "member address node2 --peer");

    let request = save_request(net, "--dir net/home --rotate", "keys.toml");
    refused(net, "operator", "member add keys.toml --replace eve", "not a new member's");
    let proposed = by(net, "operator", "member rotate keys.toml");
    assert_eq!(proposed["change"], "eve gets other keys");
    by(net, "operator3", &format!("member approve {}", proposed["proposal"].as_str().unwrap()));
    until("eve votes with the new keys", || {
        !net.dir().join("home/vote.next.pem").exists() && votes(net, address)
    });
    let file = std::fs::read_to_string(net.dir().join("home/member.toml")).unwrap();
    assert!(file.contains(request["vote"].as_str().unwrap()), "{file}");
    refused(net, "operator", "member rotate keys.toml", "has these keys already");
}

#[test]
fn a_refused_removal_and_a_recovery_get_advice_that_fits() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let too_few = net.fail(&["--timeout", "60s", "member", "remove", "node0"], 4);
    assert_eq!(too_few["why"], "3 members would remain, and cannot tolerate f=1 faulty: that takes 4");
    assert!(too_few["fix"].to_string().contains("--replace node0"), "{too_few}");

    net.succeed(&["testnet", "kill", "3"]);
    std::fs::remove_dir_all(net.dir().join("node3/data")).unwrap();
    net.succeed(&["node", "recover", "--dir", "node3"]);
    net.succeed(&["testnet", "start", "3"]);
    until("node3 follows", || net.status().1["nodes"][3]["state"] == "learner");
    net.succeed(&["testnet", "pause", "2"]);
    until("the recovery times out", || {
        let output = net.run(&["--timeout", "3s", "node", "recover", "--dir", "node3"]);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && !said.contains("do not repeat"), "{said}");
        said.contains("run this command again")
    });
    net.succeed(&["testnet", "resume", "2"]);
    // Several of the transactions above may be executed now, and all but the first are refused.
    until("the members admit the directory", || {
        net.run(&["node", "recover", "--dir", "node3"]).status.success()
    });
    assert_eq!(net.json(&["node", "recover", "--dir", "node3"])["step"], "named", "asking again is no error");
}
