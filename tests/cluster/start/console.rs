//! Tests the server of the web console. The tests of its page need a browser, and are elsewhere.

mod following;
mod liar;
mod page;

use crate::operate::by_hand::{Nodes, SECRET, set_up};
use crate::operate::members::newcomer;
use crate::tools::commands::check;
use page::{Page, column, decoded};
use quorate_api::v1;
use quorate_client::{Cause, Reason, TrustRoot, genesis_file};
use serde_json::{Value, json};
use std::io::Read;
use std::time::{Duration, Instant};
use support::harness::{Place, until};
use support::timing::within;
use tonic::Code;

const STATUS: v1::GetStatusRequest = v1::GetStatusRequest {};

/// Whether `voters` replicas vote, and the diagnosis finds nothing.
fn is_healthy(cluster: &Value, voters: usize) -> bool {
    cluster["why"]["present"] == voters && cluster["why"]["findings"] == json!([])
}

/// Whether the cause of a finding begins with `text`.
fn finds(cluster: &Value, text: &str) -> bool {
    let mut findings = cluster["why"]["findings"].as_array().into_iter().flatten();
    findings.any(|finding| finding["cause"].as_str().unwrap().starts_with(text))
}

#[test]
fn the_page_is_served_although_all_replicas_are_down() {
    let place = Place::new();
    let _net = place.new_testnet(&[]);
    let page = Page::open(&place, place.command(&["-o", "json", "console", "--genesis", "net/genesis.toml"]));
    check(&place, &page.document);
    assert!(page.host.starts_with("127.0.0.1:") && hex::decode(&page.secret).unwrap().len() == 16);

    for (path, status, kind) in [
        ("/", 200, "text/html; charset=utf-8"),
        ("/sdk/errors.js", 200, "text/javascript; charset=utf-8"),
        ("/sdk/node.js", 404, "application/json"),
        ("/../Cargo.toml", 404, "application/json"),
        ("/api/setup", 403, "application/json"),
    ] {
        let answer = page.send_with(&format!("GET {path}"), &[("host", "localhost:1")], b"");
        assert_eq!((answer.status, answer.header("content-type")), (status, Some(kind)), "{path}");
        let policy = answer.header("content-security-policy").unwrap();
        assert!(
            policy.starts_with("default-src 'none';")
                && policy.contains("require-trusted-types-for 'script'")
        );
        let others =
            ["x-content-type-options", "cache-control", "referrer-policy"].map(|name| answer.header(name));
        assert_eq!(others, ["nosniff", "no-store", "no-referrer"].map(Some), "{path}");
    }
    assert_eq!(page.send("GET /", b"").body, include_bytes!("../../../crates/console/page/index.html"));
    assert_eq!(page.send("GET /api/cluster?after=x", b"").status, 400);
    assert_eq!(page.send("GET /api/testnet", b"").status, 405);

    let setup = page.get("/api/setup");
    let trust = TrustRoot::from_genesis(genesis_file::parse(setup["genesis"].as_str().unwrap()).unwrap());
    assert_eq!(trust.unwrap().ledger().to_string(), page.document["ledger"]);
    assert_eq!(column(&setup["gateways"], "name"), json!(["node0", "node1", "node2", "node3"]));
    // A genesis file alone does not say that its ledger is a testnet.
    assert_eq!((&setup["testnet"], page.try_control("start", 0).status), (&Value::Null, 404));

    let cluster = page.sees("a verdict", |cluster| cluster["why"].is_object());
    check(&place, &cluster["why"]);
    assert_eq!(cluster["why"]["commits"], "unknown");
    assert_eq!(column(&cluster["why"]["findings"], "phase"), json!(["down", "down", "down", "down"]));
    assert_eq!(page.call::<v1::Status>(0, "GetStatus", &STATUS).unwrap_err().code(), Code::Unavailable);
    assert_eq!(page.call::<v1::Status>(4, "GetStatus", &STATUS).unwrap_err().code(), Code::InvalidArgument);

    let port = page.host.rsplit(':').next().unwrap();
    let taken = place.run(&["console", "--genesis", "net/genesis.toml", "--port", port]);
    assert!(String::from_utf8_lossy(&taken.stderr).contains("cannot listen on TCP"), "{taken:?}");
}

#[test]
fn dev_has_a_console_that_shows_and_disturbs_its_replicas() {
    let place = Place::new();
    let mut dev = place.command(&["-o", "json", "dev", "--port", "0", "--address", &place.address]);
    // These variables name another ledger, which `dev` must ignore.
    dev.env("QUORATE_GENESIS", "other.toml").env("QUORATE_KEY", "other.pem");
    let page = Page::open(&place, dev);
    assert_eq!(page.get("/api/setup")["testnet"], json!({ "links": true }));
    page.sees("all vote", |cluster| is_healthy(cluster, 4));
    place.succeed(&["--timeout", "60s", "kv", "put", "a", "0"]);
    strangers_are_refused(&page);
    a_paused_gateway_holds_no_call(&page);
    links_are_cut_and_restored(&place, &page);
    kills_change_the_view_and_then_block(&place, &page);
}

fn strangers_are_refused(page: &Page) {
    let (host, secret) = (("host", &*page.host), ("x-quorate-secret", &*page.secret));
    let wrong_secret = "0".repeat(32);
    let foreign: [&[(&str, &str)]; 5] = [
        &[secret],
        &[("host", "rebound.example"), secret],
        &[host, secret, ("origin", "http://other.example")],
        &[host, secret, ("origin", "http://127.0.0.1:1")],
        &[host, secret, ("origin", "null")],
    ];
    let without_secret: [&[(&str, &str)]; 3] =
        [&[host], &[host, (secret.0, &wrong_secret)], &[host, (secret.0, &page.secret[..31])]];
    let routes = [
        "POST /api/testnet",
        "GET /api/setup",
        "GET /api/cluster",
        "POST /api/gateways/0/quorate.v1.Ledger/GetStatus",
    ];
    for headers in foreign.iter().chain(&without_secret) {
        for route in routes {
            let answer = page.send_with(route, headers, br#"{"do": "kill", "replica": 0}"#);
            assert_eq!(answer.status, 403, "{route} {headers:?}");
            assert!(["error", "why", "fix"].iter().all(|field| answer.json()[field].is_string()));
        }
    }
    for headers in foreign {
        assert_eq!(page.send_with("GET /", headers, b"").status, 403, "{headers:?}");
    }
    assert_eq!([page.try_control("explode", 0).status, page.try_control("kill", 4).status], [400, 409]);
    assert_eq!(
        column(&page.control("resume", 0), "state"),
        json!(["running", "running", "running", "running"])
    );
}

fn a_paused_gateway_holds_no_call(page: &Page) {
    let mut blocks = page.subscribe(3);
    assert_eq!(page.control("pause", 3)[3]["state"], "paused");
    // A process stops a moment after the signal, so it may still answer. The first call that fails
    // leaves before the console has noticed the silence. Only the poll gives this reason.
    let mut calls = (0..100).map(|_| page.call::<v1::Status>(3, "GetStatus", &STATUS));
    let in_flight = calls.find_map(Result::err).expect("a paused replica must stop answering");
    assert!(
        in_flight.code() == Code::Unavailable && in_flight.message().contains("no answer"),
        "{in_flight}"
    );
    let mut rest = Vec::new();
    blocks.read_to_end(&mut rest).unwrap();
    assert!(
        String::from_utf8_lossy(&rest).contains("grpc-status:14"),
        "the subscription must end with an error"
    );
    let start = Instant::now();
    let times = (0..20).map(|_| {
        let asked = Instant::now();
        assert_eq!(page.call::<v1::Status>(3, "GetStatus", &STATUS).unwrap_err().code(), Code::Unavailable);
        asked.elapsed()
    });
    assert!(times.min().unwrap() < Duration::from_millis(500), "every call has waited for the gateway");
    within(Duration::from_secs(10), start.elapsed(), "20 calls of a silent gateway");
    until("another gateway answers", || {
        page.call::<v1::Status>(1, "GetStatus", &STATUS).is_ok_and(|it| it.node == "node1")
    });
    let cluster = page.sees("the cause", |cluster| finds(cluster, "node3 is paused"));
    let gateway = &cluster["gateways"][3];
    assert!(
        gateway["silent_ms"].is_u64() && decoded::<v1::Waits>(&gateway["waits"]).status.is_some(),
        "{gateway}"
    );
    page.control("resume", 3);
    until("it answers again", || page.call::<v1::Status>(3, "GetStatus", &STATUS).is_ok());
}

fn links_are_cut_and_restored(place: &Place, page: &Page) {
    let cut_links = || {
        let status: Value =
            serde_json::from_str(&place.succeed(&["-o", "json", "testnet", "status"])).unwrap();
        let cut = status["links"].as_array().unwrap().iter().filter(|link| link["cut"] == true);
        cut.map(|link| format!("{}>{}", link["from"], link["to"])).collect::<Vec<_>>().join(" ")
    };
    page.control("cut-off", 2);
    assert_eq!(column(&page.control("cut-off", 3), "cut_off"), json!([false, false, true, true]));
    assert_eq!(column(&page.control("reconnect", 2), "cut_off"), json!([false, false, false, true]));
    assert_eq!(cut_links(), "0>3 1>3 2>3 3>0 3>1 3>2");
    page.sees("node3 is isolated", |cluster| finds(cluster, "node3 runs, but no messages pass"));
    page.control("reconnect", 3);
    assert_eq!(cut_links(), "");
    page.sees("all vote again", |cluster| is_healthy(cluster, 4));
}

fn kills_change_the_view_and_then_block(place: &Place, page: &Page) {
    let before = page.get("/api/cluster");
    let status = decoded::<v1::Waits>(&before["gateways"][0]["waits"]).status.unwrap();
    let (primary, backup) = (status.primary as usize, (status.primary as usize + 2) % 4);
    assert_eq!(page.control("kill", primary)[primary]["ended"], "killed by SIGKILL");
    place.succeed(&["--timeout", "60s", "kv", "put", "a", "1"]);
    let activity =
        |cluster: &Value, gateway: usize| decoded::<v1::Activity>(&cluster["gateways"][gateway]["activity"]);
    let known = activity(&before, backup).events.last().unwrap().index;
    until("the view change is among the new events", || {
        let new = activity(&page.get(&format!("/api/cluster?after={}", before["cursor"])), backup).events;
        assert!(new.iter().all(|event| event.index > known), "{new:?}");
        new.iter().any(|event| event.kind == "new-view" && event.view > status.view)
    });

    page.control("kill", backup);
    assert!(!place.run(&["--timeout", "1s", "kv", "put", "a", "2"]).status.success());
    let cluster = page.sees("nothing commits", |cluster| {
        cluster["why"]["commits"] == "blocked" && cluster["why"]["present"] != 3
    });
    assert!(cluster["why"]["verdict"].as_str().unwrap().starts_with("nothing commits"), "{cluster}");
    assert_eq!(page.try_control("pause", backup).status, 409);
    page.control("start", backup);
    page.control("start", primary);
    let cluster = page.sees("the ledger recovers", |cluster| is_healthy(cluster, 4));
    let again = activity(&cluster, primary);
    assert!(again.run != activity(&before, primary).run && again.events[0].index == 1, "{again:?}");
}

#[test]
fn the_relay_reads_a_private_ledger_behind_tls() {
    let place = Place::new();
    let hosts = [1, 2, 3, 4].map(|number| place.host(number)).join(",");
    place.succeed(&["tls", "new", "--host", &hosts, "--out", "tls"]);
    let with_tls = |_: &str| "tls-cert = \"../tls/tls.pem\"\ntls-key = \"../tls/tls-key.pem\"\n".to_owned();
    let _nodes = set_up(&place, &["--https", "--private"], with_tls);
    let options = ["-o", "json", "console", "--genesis", "genesis.toml", "--tls-trust", "ca.pem"];
    let read = |page: &Page| page.call::<v1::Genesis>(2, "GetGenesis", &v1::GetGenesisRequest {});

    let page = Page::open(&place, place.command(&[&options[..], &["--key", "client.pem"], &SECRET].concat()));
    let cluster = page.sees("all vote", |cluster| is_healthy(cluster, 4));
    assert_eq!(cluster["why"]["not_seen"], json!([]));
    until("the key opens the ledger", || read(&page).is_ok_and(|genesis| genesis.text.contains("trade")));
    drop(page);

    let page = Page::open(&place, place.command(&options));
    let cluster = page.sees("the public status shows that all vote", |cluster| is_healthy(cluster, 4));
    assert!(cluster["why"]["not_seen"][0].as_str().unwrap().contains("--key FILE"), "{cluster}");
    until("a stranger is refused", || read(&page).unwrap_err().code() == Code::Unauthenticated);
    // No sentence gives this cause away, so the relay must have passed the details on.
    let malformed = || page.call::<v1::Mark>(0, "GetMark", &()).unwrap_err();
    until("the cause arrives", || Cause::of(&malformed()) == Some(Reason::BadRequest.into()));
}

#[test]
fn the_console_follows_a_change_of_members() {
    let place = Place::new();
    let net = place.testnet(&["--checkpoint-every", "8"]);
    let page = Page::open(&place, net.command(&["-o", "json", "console"]));
    let refused = page.try_control("cut-off", 0).json();
    assert!(refused["fix"].as_str().unwrap().ends_with("--links"), "{refused}");

    let mut nodes = Nodes(Vec::new());
    let eve = newcomer(&net, &mut nodes, "eve", &place.host(5));
    net.json(&["member", "add", "--dir", "eve", "--peer", &eve, "--key", "keys/operator.pem"]);
    let cluster = page.sees("five vote and answer", |cluster| {
        is_healthy(cluster, 5) && cluster["gateways"][4]["waits"].is_string()
    });
    assert_eq!(column(&cluster["gateways"], "name"), json!(["node0", "node1", "node2", "node3", "eve"]));
    assert!(cluster["why"]["arithmetic"].as_str().unwrap().starts_with("5 members"), "{cluster}");
    until("eve's gateway is relayed", || {
        page.call::<v1::Status>(4, "GetStatus", &STATUS).is_ok_and(|it| it.node == "eve")
    });
}
