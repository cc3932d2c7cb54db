//! Tests what a newcomer expects of the commands that read and write.

use crate::ledger::outcomes::late;
use crate::tools::commands::check;
use serde_json::{Value, json};
use std::process::Stdio;
use support::harness::{Net, Place, until, words};

fn text(net: &Net<'_>, arguments: &[&str]) -> String {
    let output = net.run(arguments);
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_commands_of_a_client_fit_together() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    reading_writes_nothing(&net);
    proofs_are_of_the_right_transaction(&net);
    every_write_takes_a_fence(&net);
    a_holder_without_its_lock_writes_nothing(&net);
    certificates_are_never_idle(&net);
}

/// Neither a testnet's addresses nor those of a genesis may turn a wish for TLS into plain text.
fn certificates_are_never_idle(net: &Net<'_>) {
    net.succeed(&words("tls new --host localhost --out server"));
    let put = "kv put secret 1 --tls-trust ca.pem";
    assert!(net.fail(&words(put), 1).to_string().contains("only http:// addresses"));
    // A copy of the genesis names no testnet.
    std::fs::copy(net.dir().join("genesis.toml"), net.place.path("copy.toml")).unwrap();
    let elsewhere = "kv put secret 1 --tls-trust net/ca.pem --genesis copy.toml --key net/keys/client.pem";
    assert!(net.place.fail(&words(elsewhere), 1).to_string().contains("only http:// addresses"));
    net.fail(&words("kv get secret"), 3);
    // A variable serves every ledger of a shell, such as one that has yet to get TLS.
    let mut read = net.place.command(&words("kv get secret --genesis copy.toml"));
    assert_eq!(read.env("QUORATE_TLS_TRUST", "net/ca.pem").output().unwrap().status.code(), Some(3));
}

fn reading_writes_nothing(net: &Net<'_>) {
    let written = text(net, &["kv", "put", "a", "1"]);
    let height = net.json(&["tx", "show", written.split_whitespace().last().unwrap()])["height"].clone();
    assert_eq!(text(net, &["kv", "get", "a"]), "1");
    assert_eq!(net.run(&["kv", "get", "b"]).status.code(), Some(3));
    let without_key = net.place.succeed(&["--genesis", "net/genesis.toml", "-o", "json", "kv", "get", "a"]);
    let without_key: Value = serde_json::from_str(&without_key).unwrap();
    assert_eq!((&without_key["consistency"], &without_key["height"]), (&json!("current"), &height));
    for options in ["", "--receipt state.json", "--max-age 1ms --at-least 1"] {
        let got = net.json(&words(&format!("kv get a {options}")));
        assert_eq!((&got["proof"]["kind"], &got["height"]), (&json!("state"), &height), "{options}");
    }
    assert_eq!(net.json(&words("receipt verify state.json"))["value"], "1");
    net.fail(&words("--timeout 300ms kv get a --at-least 99999"), 75);
    net.fail(&words("kv get a --consistency local --receipt state.json"), 2);
    assert_eq!(net.json(&words("kv get a --consistency ordered"))["proof"]["kind"], "receipt");
}

fn proofs_are_of_the_right_transaction(net: &Net<'_>) {
    net.succeed(&["kv", "put", "price", "100", "--receipt", "receipt.json"]);
    let mut receipt: Value =
        serde_json::from_slice(&std::fs::read(net.dir().join("receipt.json")).unwrap()).unwrap();
    let signed = receipt["transaction"].as_str().unwrap().strip_suffix("313030").unwrap();
    receipt["transaction"] = json!(format!("{signed}393030"));
    std::fs::write(net.dir().join("receipt.json"), receipt.to_string()).unwrap();
    assert_eq!(net.fail(&["receipt", "verify", "receipt.json"], 6)["code"], "Q0601");

    let expired = net.fail(&["tx", "submit", "--hex", &late(net), "--receipt", "expiry.json"], 5);
    let proof = net.json(&words("receipt verify expiry.json --expect any"));
    assert_eq!((&proof["outcome"], &proof["txid"]), (&json!("expired"), &expired["txid"]));

    let failed = net.fail(&words("kv cas price 1 --expect 99 --receipt failed.json"), 4);
    for line in ["receipt verify failed.json", &format!("tx status {}", failed["txid"].as_str().unwrap())] {
        assert_eq!(net.run(&words(line)).status.code(), Some(4), "{line}");
        assert_eq!(net.json(&words(&format!("{line} --expect any")))["outcome"], "failed");
    }
}

/// Runs under the locks `outer` and `inner`, and loses the first. It leaves the file `passed` only at its end.
const LOSER: &str = r#"set -e
seq 1500 > lines
echo '{"operations": [{"get": {"key": "job"}}, {"put": {"key": "job", "value": "tx"}}]}' > tx.json
"$0" kv put job first
"$0" topic append job --lines lines
"$0" tx submit --file tx.json --raw | grep -x first
env -u QUORATE_FENCE "$0" tx submit --file tx.json --dry-run > signed
"$0" lease end outer
printf 'key,value\njob,import\n' > keys.csv
"$0" key new --out next.pem
for write in 'kv put job late' 'kv delete job' 'kv cas job late --expect tx' 'kv import keys.csv' \
    'topic append job late' 'topic append job --lines lines' 'tx submit --file tx.json' \
    "tx submit --hex $(cat signed)" 'contract call any request' 'lease end inner' 'client rotate --to next.pem'; do
  "$0" $write 2> refusal && exit 1
  grep Q0419 refusal
done
env -u QUORATE_FENCE "$0" kv put unfenced 1
touch passed
"#;

fn a_holder_without_its_lock_writes_nothing(net: &Net<'_>) {
    let program = net.command(&[]).get_program().to_str().unwrap().to_owned();
    let [outer, inner] = ["lock outer --ttl 1h --", "lock inner --ttl 1h -- sh -c"].map(words);
    let output = net.run(&[&outer[..], &[&program], &inner, &[LOSER, &program]].concat());
    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(124) && net.dir().join("passed").exists(), "{notes}");
    assert_eq!(text(net, &words("kv get job")), "tx");
    // Without a terminal, a history has no limit.
    assert_eq!(net.json(&words("topic history job"))["writes"].as_array().unwrap().len(), 1500);
}

fn every_write_takes_a_fence(net: &Net<'_>) {
    let mut holder = net.command(&["-q", "lock", "job/1", "--ttl", "5m", "--", "cat"]);
    let mut holder = holder.stdin(Stdio::piped()).spawn().unwrap();
    until("the lock is listed", || net.json(&["lease", "list", "job/"])["leases"][0]["name"] == "job/1");
    let list = net.json(&["locks", "list"]);
    check(net.place, &list);
    assert_eq!(net.json(&["lease", "list", "--after", "job/1"])["leases"], json!([]));
    let token = list["leases"][0]["fence"].as_str().unwrap();
    for write in [
        &["kv", "cas", "a", "2", "--expect", "1"][..],
        &["kv", "delete", "a"],
        &["topic", "append", "t", "e"],
    ] {
        assert_eq!(net.fail(&[write, &["--fence", "job/1:1"]].concat(), 4)["code"], "Q0419", "{write:?}");
        net.succeed(&[write, &["--fence", &format!("job/1:{token}")]].concat());
    }
    let refused = net.fail(&["--key", "keys/client.pem", "lease", "end", "job/1"], 4);
    assert_eq!(refused["what"], "only an operator can end a lease");
    drop(holder.stdin.take());
    assert!(holder.wait().unwrap().success());
    assert_eq!(net.json(&["lease", "list"])["leases"], json!([]));
    let free = net.fail(&["lease", "end", "job/1"], 4)["fix"].to_string();
    assert!(free.contains("lease list") && !free.contains("member list"), "{free}");

    let schema = jsonschema::validator_for(&net.json(&["schema", "transaction"])).unwrap();
    let guard = |fence: Value| json!({ "operations": [{ "guard": { "name": "job/1", "fence": fence } }] });
    assert!(schema.is_valid(&guard(json!(7))) && schema.is_valid(&guard(json!(token))));
    assert!(!schema.is_valid(&guard(json!("seven"))));
}
