//! Checks that `status`, `why` and `health` call a member down only if it is.

use crate::tools::terminal::printed;
use serde_json::Value;
use support::harness::{Place, until};

#[test]
fn a_stranger_to_a_private_ledger_learns_who_is_down_and_what_stays_unseen() {
    let place = Place::new();
    let net = place.testnet(&["--private"]);
    place.succeed(&["key", "new", "--out", "stranger.pem"]);
    // Outside the testnet's directory, commands know only what the genesis says.
    let outside = |arguments: &[&str]| {
        let output = place.run(&[&["-o", "json", "--genesis", "net/genesis.toml"], arguments].concat());
        (output.status.code().unwrap(), serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default())
    };
    for key in [&[][..], &["--key", "stranger.pem"]] {
        until("`why` finds the ledger healthy, and asks for a key", || {
            let (exit, why) = outside(&[&["why"], key].concat());
            exit == 0 && why["present"] == 4 && why["not_seen"][0].as_str().unwrap().contains("--key FILE")
        });
    }
    let one = printed(&net.run(&["node", "status", "--dir", "node0"]));
    assert!(one.contains("not asked: node1, node2, node3") && !one.contains("no answer"), "{one}");

    net.succeed(&["testnet", "kill", "3"]);
    let (_, status) = net.status();
    assert_eq!(status["nodes"][3]["node"], "node3", "{status}");
    assert_eq!(status["nodes"][0]["peers"][2]["connected"], false, "{status}");
    until("`why` names the dead member", || {
        let (exit, why) = outside(&["why"]);
        let finding = &why["findings"][0];
        assert!(!why["findings"].to_string().contains("testnet"), "{why}");
        exit == 10 && finding["replica"] == "node3" && finding["phase"] == "down"
    });
    assert_eq!(outside(&["health"]).1["nodes"][3]["node"], "node3");

    net.succeed(&["testnet", "start", "3"]);
    let (all_vote, status) = net.status();
    let is_late = || net.json(&["testnet", "status"])["nodes"][3]["since_ms"].as_u64() >= Some(5_000);
    assert!(all_vote || is_late(), "`status` gives a replica time to start: {status}");

    until("all vote", || net.status().0);
    net.succeed(&["member", "rotate", "--dir", "node1", "--key", "keys/operator.pem"]);
    until("`status` names the rotation", || {
        let change = &outside(&["status"]).1["change"];
        change["what"] == "node1 gets other keys" && change["effective_from"] == 129
    });
}

#[test]
fn a_forwarded_port_whose_node_is_down_refuses_nobody() {
    let place = Place::new();
    place.new_testnet(&[]);
    place.succeed(&["tls", "new", "--host", "127.0.0.1", "--out", "node"]);
    let forwarder = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = forwarder.local_addr().unwrap();
    std::thread::spawn(move || forwarder.incoming().for_each(drop));
    for scheme in ["http", "https"] {
        let url = format!("{scheme}://{address}");
        let status = ["--genesis", "net/genesis.toml", "--tls-trust", "ca.pem", "-e", &url, "status"];
        let said = printed(&place.run(&status));
        assert!(said.contains("Q0501") && said.contains("quorate node run"), "{said}");
    }
}
