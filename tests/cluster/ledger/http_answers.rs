//! Tests what the answers of the JSON API contain, against a ledger with one node.

use crate::ledger::http::{Answer, ask, send};
use crate::ledger::readers::{ALONE, client, commit};
use quorate_client::Operation;
use quorate_types::text_file::is_control;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use support::harness::{Net, Place, until};

fn get(net: &Net<'_>, path: &str) -> Answer {
    ask(&net.api(0), &format!("GET {path}"), "")
}

/// Signs `operations`, and posts them without any parameter.
fn post(net: &Net<'_>, operations: Value) -> Answer {
    std::fs::write(net.dir().join("tx.json"), json!({ "operations": operations }).to_string()).unwrap();
    let signed = net.json(&["tx", "submit", "--dry-run", "--file", "tx.json"]);
    ask(&net.api(0), "POST /v1/tx", &signed.to_string())
}

fn committed(net: &Net<'_>, operations: Value) -> Value {
    let answer = post(net, operations);
    assert_eq!(answer.status, 200, "{}", answer.body);
    answer.json()
}

/// The data of the events that `request` gets, as text.
fn events(net: &Net<'_>, request: &str, headers: &str) -> impl Iterator<Item = String> + use<> {
    let stream = send(&net.api(0), request, &format!("Host: localhost\r\n{headers}"), "");
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    lines.filter_map(|line| Some(line.strip_prefix("data: ")?.to_owned()))
}

#[test]
fn answers_need_no_sdk() {
    let place = Place::new();
    let net = place.testnet(&[&ALONE[..], &["--operators", "3"]].concat());
    outcomes_have_the_outputs_of_the_command_line(&net);
    a_lease_is_taken_renewed_and_released(&net);
    all_pages_of_a_list_show_one_block(&net);
    control_characters_are_escaped(&net);
    a_proof_waits_for_its_block(&net);
    members_and_proposals_are_listed(&net);
    let description = get(&net, "/v1/openapi.json").json();
    suits_generators(&description, &description);
    let paths = &description["paths"];
    assert!(paths["/v1/kv"]["get"]["responses"]["401"].is_object());
    assert!(paths["/v1/status"]["get"]["responses"]["401"].is_null());
}

/// Checks a `part` of the OpenAPI `description` for what breaks generators of clients.
fn suits_generators(part: &Value, description: &Value) {
    for response in part["responses"].as_object().into_iter().flat_map(|all| all.values()) {
        assert!(response["description"].is_string(), "a response lacks its description: {part}");
    }
    let types = types_of(part, description);
    let is_repeated = |at: usize| types[..at].contains(&types[at]);
    assert!(!(0..types.len()).any(is_repeated), "only its JSON type can tell a choice apart: {part}");
    let fields = part.as_object().into_iter().flat_map(|fields| fields.values());
    for inner in fields.chain(part.as_array().into_iter().flatten()) {
        suits_generators(inner, description);
    }
}

/// The JSON type of each choice that `schema` offers.
fn types_of(schema: &Value, description: &Value) -> Vec<Value> {
    if let Some(name) = schema["$ref"].as_str() {
        return types_of(description.pointer(&name[1..]).expect(name), description);
    }
    match schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
        Some(choices) => choices.iter().flat_map(|choice| types_of(choice, description)).collect(),
        None => vec![schema["type"].clone()],
    }
}

fn outcomes_have_the_outputs_of_the_command_line(net: &Net<'_>) {
    let operations = json!([
        {"put": {"key": "text", "value": "1"}}, {"put": {"key": "binary", "value": {"hex": "ff"}}},
        {"get": {"key": "text"}}, {"get": {"key": "binary"}}, {"get": {"key": "none"}},
        {"append": {"topic": "log", "entry": "a"}}, {"holds": {"name": "free"}},
    ]);
    let done = committed(net, operations);
    let revision = format!("{}.{}", done["height"], done["index"]);
    assert_eq!(done["outputs"][3], json!({ "value": { "hex": "ff" }, "revision": revision }));
    let refused = post(net, json!([{"get": {"key": "none"}}, {"cas": {"key": "text", "value": "2"}}]));
    let failed = refused.json()["outcome"].clone();
    assert_eq!((refused.status, &failed["operation"]), (409, &json!(1)), "{}", refused.body);
    assert_eq!(failed["outputs"], json!([{ "value": "1", "revision": revision }]));
    for outcome in [done, failed] {
        let (txid, height) = (outcome["txid"].as_str().unwrap(), &outcome["height"]);
        let event = events(net, &format!("GET /v1/events?from={height}"), "").next().unwrap();
        for other in [
            net.json(&["tx", "status", txid, "--expect", "any"]),
            get(net, &format!("/v1/tx/{txid}?expect=any")).json(),
            get(net, &format!("/v1/blocks/{height}")).json()["transactions"][0].clone(),
            serde_json::from_str::<Value>(&event).unwrap()["transactions"][0].clone(),
        ] {
            for field in ["outputs", "output", "reason", "operation"] {
                assert_eq!(other[field], outcome[field], "{field} in {other}");
            }
        }
    }
}

fn a_lease_is_taken_renewed_and_released(net: &Net<'_>) {
    let (mine, other) = ("1".repeat(32), "2".repeat(32));
    let acquire = |name: &str, holder: &str, lasts: u64| json!({"acquire": {"name": name, "holder": holder, "lasts-ms": lasts, "about": "me"}});
    let all =
        [acquire("job/a", &mine, 600_000), acquire("job/b", &mine, 1_000), acquire("job/c", &mine, 600_000)];
    let lease = committed(net, json!(all))["outputs"][0]["lease"].clone();
    assert_eq!(get(net, "/v1/leases/job/a?read=current").json(), json!({ "name": "job/a", "lease": lease }));
    assert_eq!((&lease["holder"], &lease["about"]), (&json!(mine), &json!("me")));
    // No block marks the end of a lease.
    until("the short lease ends", || get(net, "/v1/leases/job/b").json()["lease"].is_null());
    let first = get(net, "/v1/leases?prefix=job/&limit=1").json();
    assert_eq!(first["leases"], json!([{ "name": "job/a", "lease": lease }]));
    let second = get(net, first["next"].as_str().unwrap()).json();
    assert_eq!((&second["leases"][0]["name"], &second["next"]), (&json!("job/c"), &Value::Null));
    std::fs::write(net.dir().join("lease.json"), get(net, "/v1/proof/job/a?of=lease").body).unwrap();
    assert!(
        net.json(&["receipt", "verify", "lease.json"]).to_string().contains(lease["fence"].as_str().unwrap())
    );

    assert_eq!(
        post(net, json!([acquire("job/a", &other, 5_000)])).json()["outcome"]["outputs"][0]["lease"],
        lease
    );
    let guard = json!({"guard": {"name": "job/a", "fence": lease["fence"]}});
    let renewed =
        committed(net, json!([acquire("job/a", &mine, 900_000), guard]))["outputs"][0]["lease"].clone();
    assert!(renewed["expires_ms"].as_u64() > lease["expires_ms"].as_u64(), "{renewed}");
    committed(net, json!([{"release": {"name": "job/a", "holder": mine}}]));
    assert_eq!(post(net, json!([guard])).json()["code"], "Q0419");
}

fn all_pages_of_a_list_show_one_block(net: &Net<'_>) {
    let append = |topic| json!({"append": {"topic": topic, "entry": "b"}});
    let acquire = json!({"acquire": {"name": "z", "holder": "3".repeat(32), "lasts-ms": 600_000}});
    committed(net, json!([append("log"), append("other"), acquire]));
    net.succeed(&["key", "new", "--out", "shop.pem"]);
    let key = net.json(&["key", "show", "shop.pem"])["public"].as_str().unwrap().to_owned();
    let added = net.json(&["client", "add", "shop", &key, "--key", "keys/operator.pem"]);
    net.json(&["operator", "approve", added["proposal"].as_str().unwrap(), "--key", "keys/operator2.pem"]);
    let lists = ["kv", "app", "topics", "leases", "clients", "operators"];
    let seconds = lists.map(|list| {
        let first = get(net, &format!("/v1/{list}?limit=1")).json();
        let next = first["next"].as_str().expect(list).to_owned();
        let second = get(net, &next);
        assert_eq!(first["height"], second.json()["height"], "{list}");
        assert!(second.head.contains("quorate-consistency: current"), "{list}: {}", second.head);
        (next, second.json())
    });
    let release = json!({"release": {"name": "z", "holder": "3".repeat(32)}});
    let unlisted = committed(net, json!([{"put": {"key": "text", "value": "2"}}, append("other"), release]));
    committed(net, json!([]));
    for (list, (next, second)) in lists.into_iter().zip(seconds) {
        assert_eq!(get(net, &next).json(), second, "{next}");
        let lost = get(
            net,
            &next.replace(&format!("=at{}.", second["height"]), &format!("=at{}.", unlisted["height"])),
        );
        assert_eq!((lost.status, &lost.json()["code"]), (410, &json!("Q0511")), "{list}");
        assert_eq!(get(net, &format!("/v1/{list}?after=61")).status, 400, "{list}");
    }
    assert_eq!(get(net, "/v1/kv?from=text").json()["entries"][0]["value"], "2");
}

fn control_characters_are_escaped(net: &Net<'_>) {
    let (odd, in_path) = ("odd\u{9b}\u{202e}\u{7f}", "odd%C2%9B%E2%80%AE%7F");
    let done = post(
        net,
        json!([
            {"put": {"key": odd, "value": odd}}, {"get": {"key": odd}}, {"append": {"topic": odd, "entry": odd}},
            {"acquire": {"name": odd, "holder": "4".repeat(32), "lasts-ms": 600_000, "about": odd}},
        ]),
    );
    let height = &done.json()["height"];
    let lists = ["kv", "topics", "leases", &format!("blocks/{height}"), &format!("kv?{in_path}=1")]
        .map(str::to_owned);
    let paths =
        lists.into_iter().chain(["kv", "app", "topics", "leases"].map(|kind| format!("{kind}/{in_path}")));
    let others = [
        events(net, &format!("GET /v1/events?from={height}"), "").next().unwrap(),
        post(net, json!([{"put-if-absent": {"key": odd, "value": ""}}])).body,
        done.body,
    ];
    for body in paths.map(|path| get(net, &format!("/v1/{path}")).body).chain(others) {
        assert!(body.contains(r"odd\u009b\u202e\u007f") && !body.contains(is_control), "{body:?}");
    }
}

fn a_proof_waits_for_its_block(net: &Net<'_>) {
    let next = committed(net, json!([]))["height"].as_u64().unwrap() + 1;
    let waiting = ["proof/text".to_owned(), format!("clients/{}", "7".repeat(64))]
        .map(|path| send(&net.api(0), &format!("GET /v1/{path}?at_least={next}"), "Host: localhost\r\n", ""));
    committed(net, json!([]));
    assert_eq!(waiting.map(|stream| Answer::of(stream).status), [200; 2]);
}

fn members_and_proposals_are_listed(net: &Net<'_>) {
    let proposed = net.json(&["member", "rotate", "--dir", "node0", "--key", "keys/operator.pem"]);
    let found = get(net, "/v1/members?read=current").json();
    let (member, proposal) = (&found["members"][0], &found["proposals"][0]);
    assert_eq!(
        (&member["name"], &member["api"]),
        (&json!("node0"), &json!(format!("http://{}", net.api(0)))),
        "{found}"
    );
    assert_eq!(
        (&found["faults"], &found["approvals"], &found["next_epoch"]),
        (&json!(0), &json!(2), &Value::Null)
    );
    assert_eq!((&proposal["id"], &proposal["approved"]), (&proposed["proposal"], &json!(1)), "{found}");
    assert!(proposal["add"]["vote"].is_string() && proposal["add"]["vote"] != member["vote"], "{found}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_stream_reports_an_expiry() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    let client = client(&net).await;
    let put = |key: &str| Operation::Put { key: key.into(), value: Vec::new() };
    let expire = |key: &str, lasts_ms| Operation::Expire { key: key.into(), lasts_ms };
    let parsed = |text: String| serde_json::from_str::<Value>(&text).unwrap();
    let after = |last: u64| events(&net, "GET /v1/events", &format!("Last-Event-ID: {last}\r\n")).map(parsed);
    let last = commit(&client, [put("worker"), expire("worker", 1)]).await;
    until("the key expires", || get(&net, "/v1/kv/worker?read=current").status == 404);
    // The state holds the expired key until a write removes it. It is no news to a new stream.
    let mut live = BufReader::new(send(&net.api(0), "GET /v1/events", "Host: localhost\r\n", "")).lines();
    assert!(live.next().unwrap().unwrap().contains("200"));
    let newest = commit(&client, [put("other")]).await;
    let event = parsed(live.find_map(|line| Some(line.ok()?.strip_prefix("data: ")?.to_owned())).unwrap());
    assert_eq!(event["expired"], json!([]));

    let missed = Vec::from_iter(after(last).take(usize::try_from(newest - last).unwrap()));
    assert_eq!(missed.iter().filter(|event| event["expired"] == json!(["worker"])).count(), 1, "{missed:?}");
}
