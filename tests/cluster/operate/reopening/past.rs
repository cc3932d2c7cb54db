//! A reopened ledger is tied to its past: to its opening, to earlier reopenings, and to lost decisions.

use super::{ALONE, Nodes, client_of, json, lose_disks, printed, refused, token, until_it_commits};
use crate::ledger::contracts::counter;
use crate::ledger::proxy::Proxy;
use crate::tools::commands::check;
use serde_json::Value;
use support::harness::{Net, Place, copy, until, words};

/// Runs the ledger of the member in `dir`, and checks that a lock's token and a revision of the proxy
/// exceed the `last` ones.
pub(crate) fn fences_rise(net: &Net<'_>, dir: &str, last: &mut (u64, i64)) {
    let (_nodes, client) = (Nodes::start(net, dir), client_of(dir));
    until_it_commits(net, &client);
    let next = (token(net, &client), Proxy::start(net, &client).put("leader", dir));
    assert!(next.0 > last.0 && next.1 > last.1 && next.1 < 1 << 53, "{dir}: {last:?}, then {next:?}");
    *last = next;
}

fn change_machines(net: &Net<'_>) {
    std::fs::remove_file(net.place.path("home/.local/state/quorate/REOPENINGS")).unwrap();
}

fn height(report: &Value) -> u64 {
    report["opening_height"].as_u64().unwrap()
}

#[test]
fn o5_fences_exceed_those_of_every_abandoned_ledger() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    json(&net, "backup create backup --dir node0");
    net.succeed(&words("testnet down"));
    copy(&net.dir().join("backup"), &net.dir().join("copy"));
    let mut last = (0, 0);
    let mut reopen = |options: &str, out: &str| {
        let report = json(&net, &format!("reopen all {options} --out {out} --yes --accept-loss"));
        fences_rise(&net, &format!("{out}/node0"), &mut last);
        report
    };
    // A clock that is a day ahead gives such a height.
    reopen("backup --above 1086400000", "a");
    change_machines(&net);
    let blind = reopen("copy --again", "b");
    assert!(blind["warnings"].to_string().contains("is unknown"), "{blind}");
    reopen("b/node0 --above 20000000000", "c");
    let noted = reopen("node0", "d");
    assert!(noted["warnings"].to_string().contains(blind["ledger"].as_str().unwrap()), "{noted}");

    // The planner knows only what the sources say, and a signer may know more or less.
    change_machines(&net);
    json(&net, "key new --role replica --out ann");
    let plan = format!("reopen plan --member ann/member.toml@{} --accept-loss", net.api(0));
    copy(&net.dir().join("node0"), &net.dir().join("bare"));
    for name in ["REOPENINGS", "SEALED"] {
        std::fs::remove_file(net.dir().join("bare/data").join(name)).unwrap();
    }
    json(&net, &format!("{plan} bare --out low.toml"));
    refused(&net, "reopen sign low.toml node0 --again", "Q0603", "fencing tokens could go back");
    json(&net, &format!("{plan} node0 --again"));
    let sign = "reopen sign plan.toml bare --accept-loss --dir ann";
    refused(&net, sign, "Q0603", "add --again");
    json(&net, &format!("{sign} --again"));
    fences_rise(&net, "ann", &mut last);
    assert!(height(&json(&net, "testnet reopen --again --wait 60s")) > last.0 >> 20);
}

#[test]
fn o3_a_successor_that_answers_is_not_abandoned_unasked() {
    let place = Place::new();
    let net = place.testnet(&[&ALONE[..], &["--private"]].concat());
    net.succeed(&words("testnet down"));
    copy(&net.dir().join("node0"), &net.dir().join("found"));
    json(&net, "reopen seal --dir found");
    json(&net, "key new --role replica --out ann");
    let plan = format!("reopen plan found --member ann/member.toml@{}", net.api(0));
    json(&net, &format!("{plan} --out early.toml"));
    for (source, out) in [("node0", "child"), ("child/node0", "grandchild")] {
        let first = json(&net, &format!("reopen all {source} --out {out} --yes --above 5000000000"));
        change_machines(&net);
        let _nodes = Nodes::start(&net, &format!("{out}/node0"));
        until_it_commits(&net, &client_of(out));
        for line in ["reopen all found --out second --yes --accept-loss", &plan] {
            refused(&net, line, "Q0106", &format!("{} answers at", first["ledger"].as_str().unwrap()));
        }
        refused(&net, "reopen sign early.toml found --dir ann", "Q0603", "an earlier reopening");
        let second = json(&net, &format!("{plan} --again --out {out}.toml"));
        assert!(second["lossless"] == false && height(&second) > height(&first), "{second}");
    }
    json(&net, "reopen all found --clone trial --out trial");
    let _nodes = Nodes::start(&net, "trial/node0");
    until_it_commits(&net, &client_of("trial"));
    assert_eq!(json(&net, &plan)["lossless"], true, "a clone continues nothing");
}

#[test]
fn o6_a_reopened_genesis_starts_no_empty_ledger() {
    let place = Place::new();
    let net = place.testnet(&[]);
    json(&net, "kv put hello world");
    net.succeed(&words("testnet down"));
    json(&net, "reopen all node0 node1 --out new --yes");
    json(
        &net,
        &format!("reopen all node0 --clone c --out c --member solo@{} --allow-crash-only", net.api(0)),
    );
    let (empty, client) = ("new/node0 new/node1 new/node2", client_of("new"));
    for dir in words(empty).into_iter().chain(["c/solo"]) {
        lose_disks(&net, dir);
        std::fs::remove_file(net.dir().join(dir).join("OPENING")).unwrap();
    }
    refused(&net, "node init --dir c/solo", "Q0802", "the genesis of a reopened ledger");
    for dir in words(empty) {
        json(&net, &format!("node init --dir {dir}"));
    }
    let nodes = Nodes::start(&net, empty);
    until("`why` names the cause", || {
        printed(&net, &format!("{client} why")).1.matches("has an empty data directory").count() == 3
    });
    assert_ne!(printed(&net, &format!("{client} --timeout 2s kv put a 1")).0, Some(0));
    drop(nodes);
    refused(&net, &format!("reopen all {empty} --out newer --yes --accept-loss"), "Q0603", "no intact");

    let _nodes = Nodes::start(&net, "new/node0 new/node1 new/node2 new/node3");
    until_it_commits(&net, &client);
    assert_eq!(json(&net, &format!("{client} kv get hello"))["value"], "world");
}

#[track_caller]
fn assert_undone(report: &Value, expected: &[&str]) {
    let undone = report["undone"].as_array().unwrap();
    let matches =
        |line: &Value, parts: &str| parts.split('…').all(|part| line.as_str().unwrap().contains(part));
    let has_all = expected.iter().all(|parts| undone.iter().any(|line| matches(line, parts)));
    assert!(has_all && undone.len() == expected.len(), "{undone:#?}");
}

#[test]
fn o10_the_report_lists_each_decision_that_is_undone() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    std::fs::write(net.dir().join("count.wasm"), counter(1)).unwrap();
    for name in words("thief till shop next late ann ben") {
        json(&net, &format!("key new --out {name}.pem"));
    }
    for name in words("thief till shop") {
        json(&net, &format!("client add {name} {name}.pem"));
    }
    json(&net, "operator add ann ann.pem --approvals 1");
    let good = json(&net, "kv put balance 100")["height"].clone();
    let decisions = [
        ("client remove thief", "client thief (qpk1…is removed"),
        ("client freeze till", "client till…is frozen"),
        ("client add late late.pem", "client late…is registered"),
        ("client rotate --to next.pem --key shop.pem", "client shop replaces its key"),
        ("role allow acme write acme/*", "role acme may write"),
        ("role give acme late", "late…gets the role acme"),
        ("role budget default 100MiB", "role default…100"),
        ("contract deploy count --wasm count.wasm", "the new contract count"),
        ("contract pause count", "contract count pauses"),
        ("operator set --view-timeout 4s --view-timeout-max 32s", "after 4000 ms"),
        ("member address node0 --peer 127.0.0.9:9", "member node0 has another address"),
        ("operator remove ann", "operator ann…leaves"),
        ("operator add ben ben.pem --approvals 1", "operator ben…joins"),
        ("operator approvals 2", "2 operators must approve"),
    ];
    for (line, _) in decisions {
        json(&net, line);
    }
    json(&net, "backup create backup --dir node0");
    net.succeed(&words("testnet down"));
    for source in ["backup", "node0"] {
        let line = format!("reopen all {source} --end-at {good} --out of-{source} --yes");
        assert!(printed(&net, &line).1.contains("\nundone   client thief"));
        let report = json(&net, &format!("{line} --accept-loss"));
        check(&place, &report);
        assert_undone(&report, &decisions.map(|(_, text)| text));
    }
    assert_undone(&json(&net, "reopen all node0 --out whole --yes --again"), &[]);
}

#[test]
fn o10_decisions_behind_a_damaged_block_are_listed() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    json(&net, "kv put balance scratched");
    json(&net, "client freeze keys/client.pem");
    json(&net, "backup create backup --dir node0");
    net.succeed(&words("testnet down"));
    let file = net.dir().join("backup/blocks/0000000000000001.blk");
    let mut bytes = std::fs::read(&file).unwrap();
    let at = bytes.windows(9).position(|text| text == b"scratched").unwrap();
    bytes[at] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    let report = json(&net, "reopen all backup --out new --yes --accept-loss --accept-damage");
    assert_undone(&report, &["proposed in block…is frozen"]);
}

#[test]
fn o10_a_removal_that_is_not_in_force_yet_is_listed() {
    let place = Place::new();
    let net = place.testnet(&["-n", "3", "--allow-crash-only"]);
    let approved = json(&net, "member remove node2")["height"].clone();
    net.succeed(&words("testnet down"));
    let line = format!("reopen all node0 node1 --end-at {approved} --yes --accept-loss");
    assert_undone(&json(&net, &format!("{line} --out three")), &["member node2 leaves"]);
    let two = format!("--member node0@{} --member node1@{}", net.api(0), net.api(1));
    assert_undone(&json(&net, &format!("{line} --out two --again {two}")), &[]);
}

#[test]
fn o9_a_reset_of_the_time_lets_keys_expire_again() {
    let place = Place::new();
    let net = place.new_testnet(&ALONE);
    let file = net.dir().join("genesis.toml");
    let mut genesis: toml::Table = std::fs::read_to_string(&file).unwrap().parse().unwrap();
    genesis["ledger"]["created"] = "2200-01-01T00:00:00Z".into();
    std::fs::write(&file, genesis.to_string()).unwrap();
    lose_disks(&net, "node0");
    json(&net, "node init --dir node0");
    let nodes = Nodes::start(&net, "node0");
    until_it_commits(&net, "");
    json(&net, "kv put brief 1 --ttl 1s");
    json(&net, "kv put long 1 --ttl 1h");
    assert!(printed(&net, "why").1.contains("--reset-time"));
    drop(nodes);

    assert!(printed(&net, "reopen all node0 --out new").1.contains("add: --reset-time"));
    let report = json(&net, "reopen all node0 --out new --yes --reset-time");
    assert!(report["lossless"] == true && report["warnings"].to_string().contains("goes back"), "{report}");
    refused(&net, "reopen sign new/plan.toml node0", "Q0106", "options are --reset-time");
    json(&net, "reopen sign new/plan.toml node0 --reset-time");
    let (_nodes, client) = (Nodes::start(&net, "new/node0"), client_of("new"));
    until_it_commits(&net, &client);
    until("the key expires", || printed(&net, &format!("{client} kv get brief")).0 == Some(3));
    assert_eq!(json(&net, &format!("{client} kv get long"))["value"], "1");
}
