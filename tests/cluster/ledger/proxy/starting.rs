//! How the proxy starts: with `dev`, on a testnet, and on a ledger that lacks `coord`.

use super::{ONE_REPLICA, Proxy, ask, start_and_read};
use crate::operate::reopened::start;
use std::process::Stdio;
use support::harness::{Net, Place, until, words};

#[test]
fn dev_leads_its_command_to_a_proxy() {
    let place = Place::new();
    let mut dev = place.command(&words("-q dev --port 0 --etcd 127.0.0.1:0 --consul 127.0.0.1:0"));
    dev.args([
        "--address",
        &place.address,
        "--",
        "sh",
        "-c",
        "echo $ETCDCTL_ENDPOINTS $CONSUL_HTTP_ADDR; cat",
    ])
    .stdin(Stdio::piped());
    let (mut dev, line) = start_and_read(&mut dev);
    let [etcd, consul] = words(&line)[..] else { panic!("{line}") };
    assert_eq!(ask(etcd, "POST /v3/kv/put", r#"{"key":"YQ=="}"#).json()["header"]["revision"], "2");
    assert_eq!(ask(consul, "PUT /v1/kv/a", "1").json(), true);
    // This closes the command's standard input.
    assert!(dev.0.wait().unwrap().success());
}

#[test]
fn an_address_that_others_can_reach_needs_shared() {
    let place = Place::new();
    for (command, fix) in [("proxy", "--shared"), ("dev", "127.0.0.1")] {
        let error = place.fail(&[command, "--consul", "0.0.0.0:0"], 2);
        assert!(error["what"] == "--consul is not a local address" && error["fix"].to_string().contains(fix));
    }
    // With the option, the command warns, and gets as far as looking for the ledger.
    let shared = place.run(&words("proxy --consul 0.0.0.0:0 --shared --genesis missing.toml"));
    let said = String::from_utf8(shared.stderr).unwrap();
    assert!(said.contains("warning: whoever reaches 0.0.0.0:0") && said.contains("missing.toml"), "{said}");
}

#[test]
fn secrets_need_a_guarded_port() {
    let place = Place::new();
    for (options, what) in [
        ("--etcd 0.0.0.0:0 --shared --users users.toml", "--users needs TLS"),
        ("--http 127.0.0.1:0 --open reader.pem", "--open needs"),
    ] {
        let error = place.fail(&words(&format!("proxy {options}")), 2);
        assert!(error["what"].as_str().unwrap().starts_with(what), "{error}");
    }
}

#[test]
fn a_ledger_without_coord_gets_the_command_that_adds_it() {
    let place = Place::new();
    let net = place.new_testnet(&["--first-rules"]);
    let fixes = || net.fail(&words("proxy --etcd 127.0.0.1:0"), 3)["fix"].to_string();
    let _nodes = ["node0", "node1", "node2", "node3"].map(|dir| start(&net, dir, &[]));
    until("all replicas vote", || net.status().0);
    let without_blocks = fixes();
    net.succeed(&words("kv put a 1"));
    for said in [without_blocks, fixes()] {
        assert!(said.contains("quorate app add coord"), "{said}");
    }
    net.succeed(&words("--timeout 60s rules raise"));
    net.json(&words("app add coord"));
    assert_eq!(Proxy::start(&net, "").put("a", &super::large::long_text('a', 512 << 10)), 2);
}

#[test]
fn a_key_that_may_not_read_blocks_is_told_so_at_the_start_and_by_health() {
    let place = Place::new();
    let net = place.testnet(&[&ONE_REPLICA[..], &["--private"]].concat());
    let proxy = Proxy::start(&net, "");
    for change in
        ["role allow narrow write --app coord", "role give narrow client", "role revoke default all"]
    {
        net.json(&words(change));
    }
    let error = net.fail(&words("proxy --etcd 127.0.0.1:0"), 8);
    assert!(error["fix"].to_string().contains("read --all-apps"), "{error}");
    until("the running proxy names the missing right", || {
        proxy.call("kv/put", &serde_json::json!({ "key": "YQ==" }));
        ask(&proxy.etcd, "GET /health", "").body.contains("lack the right")
    });
    net.json(&words("role allow narrow read --all-apps"));
    assert!(Proxy::start(&net, "").put("a", "1") >= 2);
}

#[test]
fn health_says_when_the_gateways_serve_another_ledger() {
    let place = Place::new();
    let at_one_port = || {
        place.succeed(
            &[&words("testnet new net --base-port 7300 --address"), &[&*place.address][..], &ONE_REPLICA[..]]
                .concat(),
        );
        let net = Net { place: &place };
        net.up();
        net
    };
    let first = at_one_port();
    let proxy = Proxy::start(&first, "--http 127.0.0.1:0");
    drop(first);
    std::fs::rename(place.path("net"), place.path("former")).unwrap();
    let _second = at_one_port();
    until("health names the cause", || ask(&proxy.etcd, "GET /health", "").body.contains("the new genesis"));
    let http = proxy.http.as_ref().unwrap();
    until("a read names the cause", || {
        let read = ask(http, "POST /verified/v1/get", r#"{"key":"a"}"#);
        assert_ne!(read.status, 200, "{}", read.body);
        read.status == 503 && read.json()["code"] == "Q0303"
    });
}

/// The transactions that operators have sent, in all blocks.
fn of_operators(net: &Net<'_>) -> usize {
    let blocks = net.json(&words("block list --from-block 1 --limit 1000"));
    let transactions = blocks["blocks"].as_array().unwrap().iter().map(|block| &block["transactions"]);
    let senders = transactions.flat_map(|list| list.as_array().unwrap()).map(|one| &one["sender_name"]);
    senders.filter(|name| name.as_str().is_some_and(|name| name.starts_with("operator"))).count()
}

#[test]
fn a_testnet_has_coord_without_a_step_of_its_operators() {
    let place = Place::new();
    let net = place.testnet(&["--operators", "2"]);
    assert_eq!(Proxy::start(&net, "").put("a", "1"), 2);
    assert_eq!(of_operators(&net), 0);
}
