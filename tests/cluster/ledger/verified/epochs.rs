//! Every door that hands out proofs can leave out the handovers that its caller has already.

use super::Proxy;
use crate::ledger::http::{Answer, ask, send};
use crate::ledger::proxy;
use crate::operate::proposals::has;
use serde_json::{Value, json};
use support::harness::{Place, until, words};

fn has_handovers(proof: &str) -> bool {
    serde_json::from_str::<Value>(proof).unwrap().get("handovers").is_some()
}

#[test]
fn every_door_gives_short_proofs_that_verify_with_a_whole_one() {
    let place = Place::new();
    let net = place.testnet(&["--checkpoint-every", "8"]);
    let read = |name: &str| std::fs::read_to_string(net.dir().join(name)).unwrap();
    let write = |name: &str, text: &str| std::fs::write(net.dir().join(name), text).unwrap();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    for line in [
        "reader new --out reader.pem",
        "reader publish reader.pem",
        "member rotate --dir node3 --key keys/operator.pem --wait",
    ] {
        net.json(&words(line));
    }
    let mut put = Value::Null;
    until("the next epoch has begun", || {
        put = net.json(&words("kv put deal secret --for client --receipt whole.json"));
        has_handovers(&read("whole.json"))
    });
    let (node, txid) = (net.api(0), text(&put["txid"]));
    let outcome = format!("GET /v1/tx/{txid}?expect=committed");
    until("the node has the block", || ask(&node, &outcome, "").status == 200);

    let (etcd, proxy) = (proxy::Proxy::start(&net, ""), Proxy::start(&net, ""));
    let (revision, mut caller) = (etcd.put("greeting", "hello"), proxy.connect());
    let [mut committed, mut failed] = [
        json!({ "op": "put", "key": "a", "value": "1" }),
        json!({ "op": "cas", "key": "a", "expect": "", "value": "2" }),
    ]
    .map(|operation| caller.call("sign", &json!({ "operations": [operation], "valid_for_ms": 600_000 })));
    let posted = json!({ "hex": committed["signed"] }).to_string();
    let get = |path: &str| format!("GET /v1/{path}?at_least={}", put["height"]);
    for from in [0, 1] {
        (committed["from_epoch"], failed["from_epoch"]) = (json!(from), json!(from));
        let of_node = |request: &str, body: &str| ask(&node, &format!("{request}&from_epoch={from}"), body);
        let of_etcd = format!("GET /quorate/receipts/{revision}?from_epoch={from}");
        let proofs = [
            text(&of_node(&outcome, "").json()["receipt"]),
            text(&of_node("POST /v1/tx?expect=committed&wait_ms=60000", &posted).json()["receipt"]),
            of_node(&get("proof/deal"), "").body,
            of_node(&get(&format!("clients/{}", "7".repeat(64))), "").body,
            text(&caller.call("submit", &committed)["receipt"]),
            text(&caller.answers(409, "submit", &failed)["outcome"]["receipt"]),
            text(&caller.call("get", &json!({ "key": "a", "proof": true, "from_epoch": from }))["proof"]),
            Answer::of(send(&etcd.etcd, &of_etcd, "Host: localhost\r\n", "")).body,
        ];
        for proof in proofs {
            assert_eq!(has_handovers(&proof), from == 0, "{proof}");
            caller.call("verify", &json!({ "proof": proof, "expect": "any" }));
            write("proof.json", &proof);
            let verified = net.json(&words("receipt verify proof.json --handovers whole.json --expect any"));
            assert_eq!(verified["valid"], true);
        }
    }
    let unknown = ask(&node, &format!("GET /v1/tx/{}?wait_ms=0&from_epoch=1", "7".repeat(64)), "");
    has(&unknown.head, &["7?from_epoch=1"]);

    write("short.json", &text(&ask(&node, &format!("{outcome}&from_epoch=1"), "").json()["receipt"]));
    for line in [
        "receipt verify short.json",
        "receipt verify whole.json --handovers short.json",
        "receipt disclose short.json --open reader.pem",
    ] {
        let said = net.fail(&words(line), 6).to_string();
        has(&said, &["short.json does not verify", "from epoch 0 to epoch 1", "--handovers"]);
    }
    write("deal.json", &net.text("receipt disclose short.json --open reader.pem --handovers whole.json"));
    assert_eq!(net.json(&words("receipt verify deal.json"))["valid"], true);
}
