//! Deploys, calls and queries contracts on real replicas. Only `projects` needs Rust's WebAssembly target.

mod deployments;
mod faults;
mod projects;
mod reads;

use crate::ledger::http::{Answer, ask, send};
use crate::operate::proposals::{has, json, refusal, text};
use crate::tools::commands::check;
use quorate_client::{Client, Ed25519Signer, FailReason, Session};
use serde_json::json;
use support::harness::{Net, Place, TIME_LIMIT};

const ONE_MEMBER: [&str; 3] = ["-n", "1", "--allow-crash-only"];

/// The simulator's contract with this `step`, and with further `fields`.
fn counter_with(step: u32, fields: &str) -> Vec<u8> {
    let text = include_str!("../../../crates/simulator/src/counter.wat")
        .replace("(i64.const 1)", &format!("(i64.const {step})"));
    wat::parse_str(text.replace("(global $step", &format!("{fields} (global $step"))).unwrap()
}

pub(crate) fn counter(step: u32) -> Vec<u8> {
    counter_with(step, "")
}

pub(crate) fn deploy_counter(net: &Net<'_>) {
    std::fs::write(net.dir().join("count.wasm"), counter(1)).unwrap();
    json(net, 1, "contract deploy count --wasm count.wasm");
}

pub(crate) async fn connect(net: &Net<'_>, key: &str) -> Client {
    let builder = Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap().timeout(TIME_LIMIT);
    builder.key_file(net.dir().join(format!("keys/{key}.pem"))).unwrap().connect().await.unwrap()
}

#[test]
fn the_command_line_calls_queries_watches_and_proves() {
    let place = Place::new();
    let net = place.testnet(&ONE_MEMBER);
    deploy_counter(&net);
    has(&refusal(&net, 1, "contract call count r", 5), &["has refused the call", "no (decided in block"]);
    assert_eq!(json(&net, 1, "contract call count a --receipt call.json")["output"], "1");
    net.succeed(&["receipt", "verify", "call.json"]);
    assert_eq!(
        [json(&net, 1, "contract query count a"), json(&net, 1, "contract query count a")]
            .map(|one| one["output"].clone()),
        ["2", "2"]
    );
    net.run(&["app", "get", "--app", "count", "k", "--receipt", "absent.json"]);
    has(&text(&net, 1, "receipt verify absent.json"), &[r#"key "k" of "count" absent"#]);
    assert_eq!(text(&net, 1, "-q contract query count o\x1b[2J"), "\"\\u001b[2J\"\n");
    has(
        &refusal(&net, 1, "contract query count e", 5),
        &["has exceeded a limit", "out of fuel (f + 1 members agree)"],
    );
    has(&refusal(&net, 1, "contract query count e --consistency local", 5), &["out of fuel (according to"]);
    let [agreed, local] = ["agreed", "local"]
        .map(|level| json(&net, 1, &format!("contract query count a --consistency {level}")));
    assert!(agreed["fuel"].is_null() && agreed["unproven"].is_null(), "{agreed}");
    assert!(local["fuel"].as_u64() > Some(0) && local["unproven"][0] == "*", "{local}");
    // Outside the testnet's folder, the command finds no key.
    let genesis = net.dir().join("genesis.toml");
    let keyless = place.run(&["--genesis", genesis.to_str().unwrap(), "contract", "query", "count", "a"]);
    assert_eq!(keyless.stdout, b"1\n", "{keyless:?}");
    for line in ["call none a", "query none a", "watch none", "show none", "pause none"] {
        has(&refusal(&net, 1, &format!("contract {line}"), 3), &["the ledger has no contract none"]);
    }
    let seen = json(&net, 1, "contract watch count --from 1 --once");
    assert_eq!([&seen["payload"], &seen["output"], &seen["sender_name"]], ["a", "1", "operator"]);
    assert_eq!(json(&net, 1, "contract watch count --from 1 --once --failed")["output"], "no");

    let key = quorate_client::public_key_from_text(seen["sender"].as_str().unwrap()).unwrap();
    assert_eq!(
        json(&net, 1, &format!("app get --app count --hex {}", hex::encode(key.0)))["value"],
        "\x01\0\0\0\0\0\0\0"
    );
    let (own, called) = (hex::encode(key.0), &seen["height"]);
    let written = json(&net, 1, &format!("app watch --app count --hex {own} --from 1 --once"));
    assert_eq!([&written["event"], &written["txid"]], [&json!("put"), &seen["txid"]]);
    let history = json(&net, 1, &format!("history --app count --hex {own} --receipt history.json"));
    assert_eq!(history["writes"][0]["txid"], seen["txid"]);
    let past = format!("app get --app count --hex {own} --at");
    assert_eq!(json(&net, 1, &format!("{past} {called} --receipt past.json"))["value"], written["value"]);
    for line in ["contract query count a --receipt query.json", "app keys --app count --receipt keys.json"] {
        json(&net, 1, line);
    }
    for (file, kind) in [("history", "history"), ("past", "value"), ("query", "query"), ("keys", "keys")] {
        has(
            &json(&net, 1, &format!("receipt verify {file}.json")).to_string(),
            &[&format!(r#""kind":"{kind}""#)],
        );
    }
    for line in
        [format!("{past} 9999"), format!("{past} 2999-01-01"), "history k --receipt no --down-to 9999".into()]
    {
        has(&refusal(&net, 1, &line, 1), &["names no block of this ledger"]);
    }
    let shown = json(&net, 1, "contract show count --save saved.wasm");
    assert_eq!(std::fs::read(net.dir().join("saved.wasm")).unwrap(), counter(1));
    assert_eq!(json(&net, 1, "contract list")["contracts"][0]["hash"], shown["hash"]);

    // Windows saves JSON as UTF-16.
    std::fs::write(net.dir().join("request.json"), b"\xff\xfe[\0]\0").unwrap();
    let signed = net.json(&["contract", "call", "count", "--file", "request.json", "--dry-run"]);
    check(&place, &signed);
    has(signed["hex"].as_str().unwrap(), &[&hex::encode(b"count\0\0\0\x02[]")]);
}

#[test]
fn http_calls_queries_and_counts() {
    let place = Place::new();
    let net = place.testnet(&ONE_MEMBER);
    deploy_counter(&net);
    let (address, token) = (net.api(0), text(&net, 1, "-q key token"));
    let headers = format!("Host: {address}\r\n{}\r\n", token.trim());
    let query = |rest: &str, body: &str| {
        Answer::of(send(&address, &format!("POST /v1/query/{rest}"), &headers, body))
    };
    let expected = query("count?read=current", "a").json();
    let signed = json(&net, 1, "contract call count a --dry-run").to_string();
    let called = ask(&address, "POST /v1/tx?expect=committed&wait_ms=60000", &signed).json();
    assert_eq!(
        [&expected["ok"], &expected["output"], &called["output"]],
        [&json!(true), &json!("1"), &json!("1")]
    );
    let fuel = format!("\nquorate_contract_fuel_total {}\n", expected["fuel"]);
    has(&ask(&address, "GET /metrics", "").body, &["\nquorate_contract_calls_total 1\n", &fuel]);

    let refused = query("count", "t").json();
    assert_eq!([&refused["ok"], &refused["output"]], [&json!(false), &json!("trap: unreachable")]);
    assert_eq!(
        [
            query("none", "a").status,
            query("kv", "a").status,
            ask(&address, "POST /v1/query/count", "a").status,
            Answer::of(send(
                &address,
                "POST /v1/query/count",
                "Host: localhost\r\nAuthorization: x\r\n",
                "a"
            ))
            .status,
        ],
        [404, 404, 200, 401]
    );
    let listed = ask(&address, "GET /v1/contracts", "").json();
    assert_eq!(listed["contracts"][0]["hash"], quorate_crypto::sha256(&counter(1)).to_string());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rust_client_resumes_uploads_and_signs_a_busy_call_again() {
    let place = Place::new();
    let net = place.testnet(&ONE_MEMBER);
    let (operator, client) = (connect(&net, "operator").await, connect(&net, "client").await);
    let number = async || {
        let done =
            operator.contract("count").deploy(&counter(1), Vec::new()).await.unwrap().committed().unwrap();
        done.receipt.transaction.transaction.number.get()
    };
    assert_eq!([number().await, number().await], [1, 2], "only the first deployment uploads");

    // Calls that arrive together exhaust the client's reserve. Each then waits for its turn.
    let count = client.contract("count");
    let (mut rounds, busy) =
        (0, || !ask(&net.api(0), "GET /metrics", "").body.contains("busy_calls_total 0"));
    while !busy() {
        for outcome in futures_util::future::join_all(["e"; 4].map(|payload| count.call(payload))).await {
            assert_eq!(outcome.unwrap().done().unwrap().output(), b"out of fuel");
        }
        rounds += 1;
        assert!(rounds < 10, "no call was busy");
    }
    assert_eq!(count.call("h").await.unwrap().committed().unwrap().output(), b"1");
    assert_eq!(count.query("r").await.unwrap().failure, Some(FailReason::Application));
    assert!(count.call([0]).await.unwrap_err().to_string().contains("zero byte"));

    let stranger = client.signing_as(Ed25519Signer::generate(), Session::random());
    assert_eq!(stranger.contract("count").query("a").await.unwrap().output, b"1");
}
