//! Tests the CLI as shell scripts use it: the commands run under `sh`, and their output goes to
//! files and pipes.

use serde_json::json;
use support::harness::{Net, Place};
use support::pages;

/// Checks that values round-trip byte for byte with each option for writing and reading them.
const VALUES: &str = r#"
head -c 200000 /dev/urandom > big
printf 'name: trade\r\nport: 7238\n\n' > app.yaml
for file in big app.yaml; do
  quorate kv put value --file $file
  quorate kv get value | cmp - $file
  quorate kv get value --consistency current > out
  cmp out $file
  quorate kv get value --consistency local | cmp - $file
  quorate kv put piped --file - < $file
  quorate kv cas piped done --expect-file $file
  quorate topic append files --file $file
done
quorate topic read files --from 1 --limit 1 --raw | cmp - app.yaml
quorate topic watch files --from 1 --once --raw | cmp - big
quorate kv watch value --from 1 --once --raw | cmp - big

certificate=$(printf -- '-----BEGIN CERTIFICATE-----\nMIIB=\n-----END CERTIFICATE-----')
quorate kv put certificate "$certificate"
test "$(quorate kv get certificate)" = "$certificate"
quorate kv put dash -
test "$(quorate kv get dash)" = -
bytes=$(printf '\377\376')
quorate kv put "$bytes" "$bytes"
test "$(quorate kv get "$bytes")" = "$bytes"
"#;

/// Signs a transaction with one command, sends it with another, and checks what the transaction
/// returns.
const TRANSACTIONS: &str = r#"
printf '\357\273\277{"operations": [\r\n{"put": {"key": "a", "value": "x\\ny"}},\r\n{"get": {"key": "a"}}\r\n]}' > order.json
quorate tx submit --file order.json --dry-run > signed
quorate tx submit --hex - --raw < signed > out
printf 'x\ny' | cmp - out
quorate tx submit --file - < order.json | grep -x 'get a = "x\\ny"'
"#;

/// The file `big` has 200,000 random bytes, too many for an environment variable. With `--stdin`,
/// `kv watch` passes the bytes to its command on standard input. Without `--stdin`, `kv watch` must
/// not run the command, and say why.
const WATCH: &str = r#"
quorate kv put large --file big
quorate kv watch large --from 1 --once --stdin -- sh -c 'cat > got'
cmp got big
quorate kv watch large --from 1 --once -- touch unasked 2> note && exit 1
test ! -e unasked
grep 'QUORATE_WATCH_VALUE cannot be set for large' note
quorate -q kv watch large --from 1 --stdin -- sh -c 'exit 7' > /dev/null 2> note || test $? = 7
grep 'this event would be lost' note
"#;

/// A command must fail if its output goes to a full disk. It must not fail if the reader of its
/// output closes the pipe early, as `head` does.
const LOST_OUTPUT: &str = r#"
quorate kv put a 1 --receipt receipt.json
for command in 'kv get a' 'kv list' '-o json status' 'receipt show receipt.json' 'completions bash' man \
  schema version '--help' 'kv get --help' 'topic read files --raw'; do
  if quorate $command > /dev/full 2> note; then
    echo "$command: nothing could be written"
    exit 1
  fi
  grep 'cannot be written' note
  { quorate $command; echo $? > code; } 2> /dev/null | true
  test "$(cat code)" = 0
done
if quorate kv put a 2 > /dev/full 2> note; then exit 1; fi
grep 'the transaction has committed' note
test "$(quorate kv get a)" = 2
"#;

fn sh(net: &Net<'_>, script: &str) {
    pages::run(script, env!("CARGO_BIN_EXE_quorate"), &net.dir(), &net.place.path("home"));
}

#[test]
fn scripts_get_the_bytes_that_were_stored() {
    let place = Place::new();
    let net = place.testnet(&[]);
    for script in [VALUES, TRANSACTIONS, WATCH, LOST_OUTPUT] {
        sh(&net, script);
    }
    let put = net.json(&["kv", "put", "worker", "alive", "--ttl", "1s"]);
    let later = (put["height"].as_u64().unwrap() + 1).to_string();
    let end = net.json(&["kv", "watch", "worker", "--from", &later, "--once"]);
    assert_eq!((&end["event"], &end["value"]), (&json!("expire"), &json!(null)));
    crate::tools::commands::check(&place, &end);
    net.succeed(&["kv", "put", "text", "0x616263"]);
    assert_eq!(net.json(&["kv", "get", "text"])["value"], "0x616263");
    sh(&net, "quorate kv list text | grep '\"0x616263\"'");
    for (arguments, exit, code) in [
        (&["kv", "put", "", "x"][..], 1, "Q0106"),
        (&["kv", "watch", ""], 1, "Q0106"),
        (&["topic", "append", "", "x"], 1, "Q0106"),
        (&["kv", "put", "a", "x", "--ttl", "0s"], 5, "Q0415"),
        (&["kv", "put", "a", "x", "--ttl", "4015d"], 5, "Q0415"),
        (&["kv", "put", "a", "--if-absnt"], 2, "Q0101"),
        (&["kv", "put", "a", "--file", "missing"], 1, "Q0204"),
        (&["tx", "bench", "--keys", "4"], 8, "Q0402"),
    ] {
        assert_eq!(net.fail(arguments, exit)["code"], code, "{arguments:?}");
    }
}

#[test]
fn a_list_is_whole_or_says_how_to_go_on() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let puts = (0..150).map(|index| json!({ "put": { "key": format!("many/{index:03}"), "value": "x" } }));
    let appends = (0..1_200).map(|index| {
        let topic = if index < 1_050 { "log".to_owned() } else { format!("topic {index}") };
        json!({ "append": { "topic": topic, "entry": index.to_string() } })
    });
    let operations: Vec<_> = puts.chain(appends).collect();
    for part in operations.chunks(700) {
        std::fs::write(net.dir().join("operations.json"), json!({ "operations": part }).to_string()).unwrap();
        net.succeed(&["tx", "submit", "--file", "operations.json"]);
    }
    let list = |arguments: &[&str], entries: &str| {
        let list = net.json(arguments);
        crate::tools::commands::check(&place, &list);
        (list[entries].as_array().unwrap().len(), list["more"].as_bool().unwrap(), list["next"].clone())
    };
    assert_eq!(list(&["kv", "list"], "entries"), (150, false, json!(null)));
    assert_eq!(list(&["topic", "read", "log"], "entries"), (1_050, false, json!(null)));
    assert_eq!(list(&["topic", "list"], "topics"), (151, false, json!(null)));
    assert_eq!(list(&["kv", "list", "--limit", "140"], "entries"), (140, true, json!("many/139")));
    assert_eq!(list(&["kv", "list", "--after", "many/139"], "entries"), (10, false, json!(null)));
    assert_eq!(list(&["topic", "read", "log", "--limit", "1040"], "entries"), (1_040, true, json!(1_040)));
    assert_eq!(list(&["topic", "list", "--limit", "1"], "topics"), (1, true, json!("log")));
    assert_eq!(list(&["topic", "list", "--after", "log"], "topics").0, 150);
    assert_eq!(list(&["block", "list", "--from", "1", "--limit", "1"], "blocks"), (1, true, json!(2)));
    let advice = "quorate kv list --limit 140 2>&1 > out | grep 'add: --after many/139 --at [0-9]'";
    sh(&net, advice);
}
