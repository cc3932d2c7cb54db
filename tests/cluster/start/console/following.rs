//! The console, the proxy, the command line and the Rust client outlive all first members of a ledger.

use super::page::{Page, column};
use crate::ledger::proxy::{Proxy, base64};
use crate::operate::by_hand::{Nodes, free_port};
use crate::operate::members::newcomer;
use quorate_api::v1;
use quorate_client::{Builder, Client};
use serde_json::json;
use std::fs::{File, read_to_string};
use std::process::Stdio;
use support::harness::{Place, TIME_LIMIT, end, until};
use support::process::Process;

#[test]
fn clients_of_a_private_pair_follow_joins_promotions_and_a_move() {
    let place = Place::new();
    let net = place.testnet(&["--standby", "--private", "--checkpoint-every", "4"]);
    let command = |line: &str| {
        let mut command = net.command(&["--timeout", "60s", "--genesis", "genesis.toml", "-o", "json"]);
        command.args(line.split(' '));
        command
    };
    let run = |line: &str| {
        let output = command(line).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
    };
    run("role revoke default all");
    run("role allow default write doc*");
    run("role allow default read doc*");
    run("role allow admin write --all-apps");
    run("role give admin operator");

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let connect = |key: &str, builder: Builder| {
        let builder = builder.genesis_file(net.dir().join("genesis.toml")).unwrap().timeout(TIME_LIMIT);
        runtime.block_on(builder.key_file(net.dir().join("keys").join(key)).unwrap().connect()).unwrap()
    };
    let idle = connect("client.pem", Client::builder());
    let chosen = connect("client.pem", Client::builder().endpoints([net.api(1)]));
    let fixed = connect("client.pem", Client::builder().follow_members(false));
    assert_eq!(runtime.block_on(chosen.kv().value("doc")).unwrap(), None, "the primary signs the mark");
    assert_eq!(chosen.gateways(), [format!("http://{}", net.api(1))]);
    let operator = connect("operator.pem", Client::builder());
    let lock = runtime.block_on(operator.lock("job", 10 * TIME_LIMIT, "")).unwrap();
    let proxy = Proxy::start(&net, "-k keys/operator.pem");
    let page = Page::open(&place, command("console --port 0"));
    let watched = File::create(place.path("watched")).unwrap();
    let _watch =
        Process(command("kv watch doc --from 1 -k keys/operator.pem").stdout(watched).spawn().unwrap());

    let all_reach = |members: [&str; 2]| {
        let urls = members.map(|address| format!("http://{address}"));
        for client in [&idle, &chosen, &operator] {
            until("a client has just the members", || {
                let found = client.gateways();
                found.len() == 2 && urls.iter().all(|url| found.contains(url))
            });
        }
        page.sees("the console has the members", |cluster| {
            let found = column(&cluster["gateways"], "address");
            urls.iter().all(|url| found.as_array().unwrap().contains(&json!(url)))
        });
    };
    let promote = |name: &str, primary: &str| {
        let line = format!("--follow-members always -e {primary} member promote --dir {name}");
        until("the standby takes over", || command(&line).output().unwrap().status.success());
        until("the proxy reads", || proxy.reads());
        proxy.put("primary", name);
        run(&format!("-e {primary} kv put doc by-{name}"));
        until("the watch goes on", || read_to_string(place.path("watched")).unwrap().contains(name));
    };
    let mut nodes = Nodes(Vec::new());
    let eve = newcomer(&net, &mut nodes, "eve", &place.address);
    run(&format!("member add --dir eve --peer {eve} --replace node1 --wait"));
    all_reach([&net.api(0), &eve]);
    promote("eve", &net.api(0));
    let frank = newcomer(&net, &mut nodes, "frank", &place.address);
    run(&format!("member add --dir frank --peer {frank} --replace node0 --wait"));
    all_reach([&eve, &frank]);

    let moved = format!("{}:{}", place.address, free_port(&place.address));
    run(&format!("-e {eve} member address frank --api http://{moved}"));
    end(nodes.0.pop().unwrap());
    let settings = net.dir().join("frank/quorate.toml");
    std::fs::write(&settings, read_to_string(&settings).unwrap().replacen(&frank, &moved, 1)).unwrap();
    nodes.0.push(net.command(&["node", "run", "--dir", "frank"]).stderr(Stdio::null()).spawn().unwrap());
    all_reach([&eve, &moved]);
    promote("frank", &eve);

    let fresh = connect("client.pem", Client::builder().endpoints([net.api(0), eve]));
    runtime.block_on(async {
        for (value, client) in [("idle", &idle), ("chosen", &chosen), ("fresh", &fresh)] {
            client.writer().put("doc", value).await.unwrap();
            assert_eq!(client.kv().value("doc").await.unwrap().unwrap(), value.as_bytes());
        }
        assert!(idle.kv().value("other").await.is_err(), "the reader is narrow");
        lock.give_back().await.unwrap();
    });
    assert!(fixed.endpoints().eq(fixed.gateways()));
    assert_eq!(proxy.get("primary")["kvs"][0]["value"], base64("frank"));
    let cluster = page.sees("the pair is healthy", |cluster| cluster["why"]["findings"] == json!([]));
    assert_eq!(column(&cluster["gateways"], "name"), json!(["node0", "node1", "eve", "frank", "frank"]));
    let status = |gateway| page.call::<v1::Status>(gateway, "GetStatus", &super::STATUS);
    until("the console relays to the new address", || status(4).is_ok_and(|status| status.node == "frank"));
    assert!(status(0).unwrap_err().message().contains("no member has this address"));
}

#[test]
fn one_gateway_of_four_leads_commands_to_a_member_that_has_joined() {
    let place = Place::new();
    let (net, mut nodes) = (place.testnet(&["--checkpoint-every", "4"]), Nodes(Vec::new()));
    let run = |line: String| net.run(&format!("--timeout 60s {line}").split(' ').collect::<Vec<_>>());
    let (one, eve) = (net.api(1), newcomer(&net, &mut nodes, "eve", &place.address));
    assert!(run("kv put a 1".to_owned()).status.success());
    assert!(run(format!("member add --dir eve --peer {eve} --replace node3 --wait")).status.success());
    until("status asks the new member", || {
        String::from_utf8_lossy(&run(format!("-e {one} --follow-members always status")).stdout)
            .contains(&eve)
    });
    net.succeed(&["testnet", "kill", "2"]);
    let read = |when: &str| run(format!("-e {one} --follow-members {when} kv get a --consistency current"));
    until("the new member completes the quorum", || read("auto").stdout == b"1");
    until("the gateway relays its mark", || read("never").stdout == b"1");
}
