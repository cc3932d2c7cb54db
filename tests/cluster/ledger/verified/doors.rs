//! The command line and the proxy must give the same verdict on a proof, and no door may deny a key that exists.

use super::{ONE_REPLICA, Proxy};
use crate::ledger::http::ask;
use crate::ledger::proxy;
use crate::operate::proposals::has;
use serde_json::{Value, json};
use support::harness::{Net, Place, until, words};

fn read(net: &Net<'_>, name: &str) -> String {
    std::fs::read_to_string(net.dir().join(name)).unwrap()
}

/// `valid`, or the code of the error.
fn verdict_of_command(net: &Net<'_>, proof: &str) -> Value {
    std::fs::write(net.dir().join("asked.json"), proof).unwrap();
    match net.run(&words("receipt verify asked.json --expect any")).status.code().unwrap() {
        0 => json!("valid"),
        exit => net.fail(&words("receipt verify asked.json --expect any"), exit)["code"].clone(),
    }
}

/// `proof` with another last digit in the first field of this `name`.
fn damaged(proof: &str, name: &str) -> Option<String> {
    let start = proof.find(&format!("\"{name}\": \""))? + name.len() + 5;
    let end = start + proof[start..].find('"')?;
    let other = if proof[..end].ends_with('0') { '1' } else { '0' };
    Some(format!("{}{other}{}", &proof[..end - 1], &proof[end..]))
}

#[test]
fn both_doors_give_one_verdict_on_each_kind_of_proof() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    let proxy = Proxy::start(&net, "");
    let mut caller = proxy.connect();
    let late =
        caller.call("sign", &json!({ "operations": [{ "op": "get", "key": "a" }], "valid_for_ms": 1_000 }));
    for line in [
        "reader new --out reader.pem",
        "reader publish reader.pem",
        "kv put deal secret --for client --receipt receipt.json",
        "kv get deal --consistency current --receipt state.json",
        "client show client --receipt rights.json",
    ] {
        net.json(&words(line));
    }
    until("the ledger's time passes", || {
        caller.put("tick", "")["time_ms"].as_u64() > late["valid_until_ms"].as_u64()
    });
    let mut proofs = Vec::from(["receipt.json", "state.json", "rights.json"].map(|name| read(&net, name)));
    proofs.push(caller.answers(409, "submit", &late)["outcome"]["receipt"].as_str().unwrap().to_owned());
    proofs.push(
        String::from_utf8(net.run(&words("receipt disclose receipt.json --open reader.pem")).stdout).unwrap(),
    );

    for (proof, kind) in proofs.iter().zip(["receipt", "state", "rights", "expiry", "disclosure"]) {
        assert_eq!(caller.call("verify", &json!({ "proof": proof, "expect": "any" }))["kind"], kind);
        assert_eq!(verdict_of_command(&net, proof), "valid");
        let fields = ["schema", "transaction", "signature", "state_root", "key", "salt"];
        let cut = proof[..proof.len() / 2].to_owned();
        for wrong in fields.into_iter().filter_map(|name| damaged(proof, name)).chain([cut]) {
            let refusal = caller.answers(422, "verify", &json!({ "proof": wrong }));
            assert_eq!(verdict_of_command(&net, &wrong), refusal["code"], "{wrong}");
        }
    }
    let shown = caller.post("verify", &proofs[4]).json();
    assert_eq!(json!([shown["key"], shown["value"], shown["read"]]), json!(["deal", "secret", false]));
    assert_eq!((&shown["author"], &shown["sent_by_author"]), (&shown["sender"], &json!(true)));
    let got = net.json(&words("kv get deal --consistency ordered --receipt read.json"));
    let disclosed = net.text("receipt disclose read.json --open reader.pem");
    let shown = caller.call("verify", &json!({ "proof": disclosed }));
    assert_eq!((&shown["revision"], &shown["sent_by_author"]), (&got["revision"], &json!(false)));
}

#[test]
fn no_door_denies_a_key_of_etcd() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    proxy::Proxy::start(&net, "").put("greeting", "hello");
    let proxy = Proxy::start(&net, "");
    let mut caller = proxy.connect();
    for line in ["app get --app coord greeting", "app keys --app coord gr"] {
        has(&net.fail(&words(line), 1).to_string(), &["etcd port"]);
    }
    caller.answers(400, "get", &json!({ "app": "coord", "key": "greeting" }));
    caller.answers(400, "list", &json!({ "app": "coord", "prefix": "gr" }));
    for path in ["/v1/app/greeting?app=coord", "/v1/app?app=coord&prefix=gr"] {
        assert_eq!(ask(&net.api(0), &format!("GET {path}"), "").status, 400, "{path}");
    }

    // A raw name still works. A proof that an SDK builds for the plain name shows only a record absent.
    net.json(&words(&format!("app get --app coord --hex 01{} --receipt raw.json", hex::encode("greeting"))));
    assert_eq!(net.json(&words("receipt verify raw.json"))["internal"], true);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let key = quorate_client::StateKey::Of("coord", b"greeting");
    let state = runtime.block_on(async { net.builder().connect().await.unwrap().read_current(&[key]).await });
    let proof = quorate_client::StateProof {
        key: key.to_bytes(),
        state: state.unwrap().state,
        handovers: Vec::new(),
    };
    std::fs::write(net.dir().join("absent.json"), proof.to_json()).unwrap();
    has(&net.text("receipt verify absent.json"), &[r#"internal record "greeting" of "coord" absent"#]);
    let proven = caller.post("verify", proof.to_json()).json();
    assert_eq!(json!([proven["app"], proven["internal"]]), json!(["", true]));
}
