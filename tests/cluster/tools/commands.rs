//! Runs every command, and checks its help text, JSON schema and exit codes.

use serde_json::{Value, json};
use std::collections::BTreeSet;
use support::harness::{Place, until, words};

/// Asserts that `document` fits its schema, and that the schema declares each of its fields.
pub(crate) fn check(place: &Place, document: &Value) {
    let name = document["schema"].as_str().unwrap();
    let schema: Value = serde_json::from_str(&place.succeed(&["schema", name])).unwrap();
    let validator = jsonschema::validator_for(&schema).unwrap();
    let errors: Vec<String> = validator.iter_errors(document).map(|error| error.to_string()).collect();
    assert!(errors.is_empty(), "{name}: {errors:?}\n{document:#}");
    let missing = undeclared(vec![&schema], document, "");
    assert!(missing.is_empty(), "the schema {name} does not declare {missing:?}");
}

/// The paths of the fields in `value`, at any depth, that none of `schemas` declares. A validator lets
/// them pass, because a later version may add fields.
fn undeclared(mut schemas: Vec<&Value>, value: &Value, path: &str) -> BTreeSet<String> {
    let mut all = Vec::new();
    while let Some(schema) = schemas.pop() {
        schemas.extend(
            ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|how| schema[how].as_array()).flatten(),
        );
        all.push(schema);
    }
    let mut found = BTreeSet::new();
    for item in value.as_array().into_iter().flatten() {
        found.extend(undeclared(all.iter().map(|schema| &schema["items"]).collect(), item, path));
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        let declared = all
            .iter()
            .filter_map(|schema| schema["properties"].get(name).or(schema.get("additionalProperties")));
        let declared: Vec<&Value> = declared.collect();
        found.extend(if declared.is_empty() { [path].into() } else { undeclared(declared, field, &path) });
    }
    found
}

#[test]
fn an_undeclared_field_is_found_at_any_depth() {
    let node = json!({ "anyOf": [{ "type": "null" }, { "properties": { "pair": true } }] });
    let schema = json!({ "properties": { "nodes": { "items": node } } });
    let document = json!({ "a": 1, "nodes": [null, { "b": 2, "pair": { "c": 3 } }] });
    assert_eq!(Vec::from_iter(undeclared(vec![&schema], &document, "")), [".a", ".nodes.b", ".nodes.pair.c"]);
}

/// All commands that `--help` lists, except those that only group subcommands. Each must have a
/// help text.
fn commands(place: &Place) -> BTreeSet<String> {
    let mut waiting = vec![Vec::<String>::new()];
    let mut leaves = BTreeSet::new();
    while let Some(path) = waiting.pop() {
        let mut arguments: Vec<&str> = path.iter().map(String::as_str).collect();
        arguments.push("--help");
        let help = place.succeed(&arguments);
        assert!(help.contains("Usage:"), "{path:?}");
        let Some(listed) = help.split("Commands:").nth(1) else {
            leaves.insert(path.join(" "));
            continue;
        };
        for line in listed.lines().skip(1).take_while(|line| line.starts_with("  ")) {
            let name = line.split_whitespace().next().unwrap_or_default();
            if !line.starts_with("   ") && name != "help" && !name.is_empty() {
                waiting.push([path.clone(), vec![name.to_owned()]].concat());
            }
        }
    }
    leaves
}

/// Runs every command that `--help` lists against a testnet. If you add a command, this test fails
/// until you add the command to one of the lists below.
#[test]
fn every_command_runs_against_a_live_testnet() {
    let place = Place::new();
    let net = place.testnet_with_links();
    let mut run = BTreeSet::from(["testnet new".to_owned(), "testnet up".to_owned()]);
    let operations = r#"{"operations": [{"put": {"key": "a", "value": "1"}}]}"#;
    std::fs::write(net.dir().join("operations.json"), operations).unwrap();
    std::fs::write(net.dir().join("keys.csv"), "key,value\nb,2\n").unwrap();
    let put = net.json(&["kv", "put", "a", "1", "--receipt", "receipt.json"]);
    let txid = put["txid"].as_str().unwrap();
    run.insert("kv put".to_owned());
    let acquire = json!({ "acquire": { "name": "job", "holder": "3".repeat(32), "lasts-ms": 600_000 } });
    std::fs::write(net.dir().join("lease.json"), json!({ "operations": [acquire] }).to_string()).unwrap();
    for line in [
        "reader new --out reader.pem",
        "reader publish reader.pem",
        "reader show client",
        "kv put sealed 1 --for client",
        "kv get sealed --open reader.pem --consistency ordered --receipt read.json",
        "topic append sealed plain",
        "topic append sealed 1 --for client",
        "topic read sealed --consistency current --open reader.pem",
    ] {
        let words = Vec::from_iter(line.split(' '));
        check(&place, &net.json(&words));
        run.insert(words[..2].join(" "));
    }
    let disclosure = net.run(&["receipt", "disclose", "read.json", "--open", "reader.pem"]).stdout;
    std::fs::write(net.dir().join("disclosure.json"), disclosure).unwrap();
    check(&place, &net.json(&["receipt", "verify", "disclosure.json"]));
    run.insert("receipt disclose".to_owned());
    let bench = words("tx bench -c 2 -d 1s --warmup 100ms");
    until("a transaction finishes within the measured second", || net.run(&bench).status.success());
    run.insert("tx bench".to_owned());
    for (command, arguments) in [
        ("dev", "--port 0 -- true"),
        ("tx submit", "--file operations.json"),
        ("tx submit", "--file lease.json"),
        ("lease end", "job"),
        ("tx status", txid),
        ("tx show", txid),
        ("tx cancel", "77 0"),
        ("kv get", "a"),
        ("kv cas", "a 2 --expect 1"),
        ("kv import", "keys.csv"),
        ("kv list", ""),
        ("kv history", "a"),
        ("lease list", ""),
        ("history", "a --receipts receipts"),
        ("kv watch", "a --from 1 --once"),
        ("kv delete", "a"),
        ("lock", "job -- true"),
        ("elect", "job -- true"),
        ("topic append", "log entry"),
        ("topic append", "log --lines keys.csv"),
        ("topic read", "log"),
        ("topic list", ""),
        ("topic history", "log"),
        ("topic watch", "log --from 1 --once"),
        ("block show", "1"),
        ("block list", ""),
        ("block watch", "--from 1 --once"),
        ("receipt verify", "receipt.json"),
        ("receipt show", "receipt.json"),
        ("verify compare", "node0 node1"),
        ("key new", "--out new.pem"),
        ("key new", "--role replica --name eve --out eve"),
        ("key show", "new.pem"),
        ("key token", ""),
        ("tls new", "--host 127.0.0.1 --out eve"),
        ("tls add", "--host 127.0.0.1 --out eve"),
        ("tls revoke", "eve/tls.pem"),
        ("setup keys", "fay --host 127.0.0.1"),
        ("setup trust", "cards/fay.toml"),
        ("password set", "shop --users users.toml"),
        ("password list", "--users users.toml"),
        ("password remove", "shop --users users.toml"),
        ("genesis new", "--name solo cards/fay.toml --allow-crash-only --out solo.toml"),
        ("genesis show", ""),
        ("genesis hash", "genesis.toml"),
        ("genesis check", "genesis.toml"),
        ("node status", "--dir node0"),
        ("node check", "--dir node0"),
        ("member list", ""),
        ("client add", "shop new.pem"),
        ("client list", ""),
        ("role allow", "till write till/*"),
        ("role give", "till shop operator"),
        ("role budget", "till 1MiB"),
        ("role list", ""),
        ("role show", "till"),
        ("role take", "till shop"),
        ("role revoke", "till all"),
        ("app list", ""),
        ("client freeze", "shop"),
        ("client unfreeze", "new.pem"),
        ("key new", "--out next.pem"),
        ("client rotate", "--to next.pem --key new.pem"),
        ("client remove", "shop"),
        ("client show", "shop --receipt rights.json"),
        ("receipt verify", "rights.json"),
        ("receipt show", "rights.json"),
        ("key new", "--out spare.pem"),
        ("operator add", "ann spare.pem --spare-of operator"),
        ("operator approvals", "1"),
        ("operator set", "--registry closed --view-timeout-max 9s"),
        ("operator remove", "ann"),
        ("operator list", ""),
        ("proposal list", ""),
        ("rules show", ""),
        ("rules approve", "--key keys/operator.pem"),
        ("status", ""),
        ("health", "--deep"),
        ("why", ""),
        ("explain", "Q0412"),
        ("schema", ""),
        ("completions", "bash"),
        ("man", ""),
        ("version", ""),
        ("testnet status", ""),
        ("testnet logs", "0 -l 1"),
        ("testnet net", "1 --to 0 --delay 5ms --jitter 5ms --loss 1% --duplicate 1% --rate 1000000 --uplink"),
        ("testnet partition", "0>3 --for 100ms"),
        ("testnet heal", ""),
        ("testnet chaos", "--for 1s --load 20 --seed 1"),
        ("testnet pause", "1"),
        ("testnet resume", "1"),
        ("testnet restart", "1"),
        ("testnet kill", "1"),
        ("testnet start", "1"),
        ("testnet down", ""),
    ] {
        let words: Vec<&str> = command.split(' ').chain(arguments.split_whitespace()).collect();
        let output = net.run(&words);
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        run.insert(command.to_owned());
    }
    // Mark the remaining commands as tested, because other tests run them. by_hand.rs runs
    // `node init` and `node run`. recording.rs runs `debug replay` and `debug show`.
    run.extend(["node init", "node run", "debug replay", "debug show"].map(str::to_owned));
    // The tests in members.rs run the commands that change the membership.
    let changes = [
        "member add",
        "member address",
        "member approve",
        "member ready",
        "member remove",
        "member request",
        "member rotate",
        "member withdraw",
        "node recover",
    ];
    run.extend(changes.map(str::to_owned));
    // The tests in operate/pair.rs promote a standby.
    run.insert("member promote".to_owned());
    // The tests in rules.rs raise the rules version.
    run.extend(["rules propose", "rules raise"].map(str::to_owned));
    // The tests of `quorate-examples` cover `app get`.
    run.insert("app get".to_owned());
    // A ledger of `kv` can add nothing, which roles.rs checks.
    run.insert("app add".to_owned());
    // The tests in ledger/proxy/large.rs cover `app upgrade`.
    run.insert("app upgrade".to_owned());
    // The tests in start/console.rs cover `console`, and check its document.
    run.insert("console".to_owned());
    // The tests in ledger/proxy.rs cover `proxy`.
    run.insert("proxy".to_owned());
    // tests/compat/commands covers `etcd copy`.
    run.insert("etcd copy".to_owned());
    // The tests in ledger/contracts.rs and its folder cover these, and check their documents.
    let contracts = "new build test deploy call query watch list show pause resume prune".split(' ');
    run.extend(
        contracts
            .map(|verb| format!("contract {verb}"))
            .chain(["app keys", "app pause", "app resume", "app watch"].map(str::to_owned)),
    );
    // The tests in ledger/sql cover these, and check their documents.
    run.extend(["sql query", "sql follow", "sql check", "sql receipt"].map(str::to_owned));
    // The tests in locks.rs cover leases.
    run.insert("lease show".to_owned());
    // The tests in consortium.rs cover ledgers with several operators.
    run.extend(["operator approve", "operator withdraw"].map(str::to_owned));
    // The tests in proposals.rs cover the commands that need a pending proposal.
    run.extend(["proposal show", "proposal approve", "proposal withdraw"].map(str::to_owned));
    // The tests in backup.rs cover the `backup` commands, and those in new_disk.rs `node set-aside`.
    run.extend(["backup create", "backup restore", "backup verify", "node set-aside"].map(str::to_owned));
    // The tests in last_copy.rs cover these, which need a gap.
    run.extend(["node supply", "node give-up"].map(str::to_owned));
    // The tests in reopening/ cover these, and check their documents.
    run.extend(
        ["reopen all", "reopen seal", "reopen plan", "reopen sign", "testnet reopen"].map(str::to_owned),
    );
    assert_eq!(run, commands(&place), "every command is run, and no other");
}

#[test]
fn documents_match_their_schemas() {
    let place = Place::new();
    let net = place.testnet_with_links();
    let receipt = net.dir().join("receipt.json");
    let receipt = receipt.to_str().unwrap();
    let put = net.json(&["kv", "put", "a", "1", "--receipt", receipt]);
    let txid = put["txid"].as_str().unwrap().to_owned();
    check(&place, &put);
    for arguments in [
        vec!["kv", "get", "a"],
        vec!["kv", "get", "a", "--consistency", "local"],
        vec!["kv", "get", "a", "--consistency", "current"],
        vec!["kv", "cas", "a", "2", "--expect", "1"],
        vec!["kv", "put", "b", "1", "--if-absent"],
        vec!["kv", "list"],
        vec!["kv", "delete", "b"],
        vec!["topic", "append", "log", "entry"],
        vec!["topic", "read", "log"],
        vec!["topic", "read", "log", "--consistency", "current"],
        vec!["topic", "list"],
        vec!["lease", "list"],
        vec!["history", "a"],
        vec!["history", "--topic", "log"],
        vec!["topic", "watch", "log", "--from", "1", "--once"],
        vec!["kv", "watch", "a", "--from", "1", "--once"],
        vec!["block", "watch", "--from", "1", "--once"],
        vec!["block", "show"],
        vec!["block", "list"],
        vec!["tx", "status", &txid],
        vec!["tx", "show", &txid],
        vec!["tx", "cancel", "77", "0"],
        vec!["tx", "bench", "-c", "4", "-d", "1s", "--warmup", "100ms", "--floor"],
        vec!["receipt", "verify", receipt],
        vec!["receipt", "show", receipt],
        vec!["verify", "node0"],
        vec!["verify", "compare", "node0", "node1"],
        vec!["genesis", "show"],
        vec!["genesis", "hash"],
        vec!["genesis", "check", "genesis.toml"],
        vec!["key", "show", "keys/client.pem"],
        vec!["tls", "new", "--host", "127.0.0.1"],
        vec!["tls", "add", "--host", "127.0.0.1"],
        vec!["tls", "revoke", "tls.pem"],
        vec!["password", "set", "shop", "--users", "users.toml"],
        vec!["password", "list", "--users", "users.toml"],
        vec!["password", "remove", "shop", "--users", "users.toml"],
        vec!["key", "token"],
        vec!["key", "new", "--role", "replica", "--name", "eve", "--out", "eve"],
        "genesis new --name solo --member eve/member.toml@127.0.0.1:1 --allow-crash-only --out solo.toml \
         --operator qpk12jcds8g05lgqujnavqxl4wn09v3qxkezlce4u9ld7hu65kas2p6q3jlj9t"
            .split(' ')
            .collect(),
        vec!["member", "list"],
        vec!["key", "new", "--out", "shop.pem"],
        vec!["client", "add", "shop", "shop.pem"],
        vec!["client", "add", "shop", "shop.pem"],
        vec!["client", "list"],
        vec!["role", "allow", "till", "read", "till/*"],
        vec!["role", "give", "till", "shop"],
        vec!["role", "budget", "default", "1GiB"],
        vec!["role", "list"],
        vec!["role", "show", "till"],
        vec!["role", "show", "default"],
        vec!["app", "list"],
        vec!["key", "new", "--out", "next.pem"],
        vec!["client", "rotate", "--to", "next.pem", "--key", "shop.pem"],
        vec!["client", "show", "shop", "--receipt", "rights.json"],
        vec!["receipt", "verify", "rights.json"],
        vec!["receipt", "show", "rights.json"],
        vec!["operator", "list"],
        vec!["rules", "show"],
        vec!["rules", "approve"],
        vec!["rules", "raise"],
        vec!["proposal", "list"],
        vec!["testnet", "status"],
        vec!["status"],
        vec!["health"],
        vec!["health", "--deep"],
        vec!["why"],
        vec!["explain", "Q0412"],
        vec!["explain", "list"],
        vec!["schema"],
        vec!["version"],
        // `testnet chaos` must come last. It injects link faults, which would affect the output of
        // any later command.
        vec!["testnet", "chaos", "--for", "1s", "--load", "20"],
    ] {
        check(&place, &net.json(&arguments));
    }
}

#[test]
fn a_view_shows_all_of_a_transaction() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    let text = |line: &str| String::from_utf8(net.run(&Vec::from_iter(line.split(' '))).stdout).unwrap();
    let record = json!({ "lines": vec!["bolt"; 500], "state": "CANCELLED" }).to_string();
    let mut operations = vec![json!({ "put": { "key": "a", "value": "PAID" } }); 1_022];
    operations.extend([json!({ "put": { "key": "a", "value": record } }), json!({ "get": { "key": "a" } })]);
    std::fs::write(net.dir().join("all.json"), json!({ "operations": operations }).to_string()).unwrap();
    let done = net.json(&["tx", "submit", "--file", "all.json", "--receipt", "receipt.json"]);
    let block = format!("block show {}", done["height"]);
    for view in [&block, &format!("tx show {}", done["txid"].as_str().unwrap()), "receipt show receipt.json"]
    {
        let shown = text(view);
        assert_eq!([shown.matches("PAID").count(), shown.matches(&record).count()], [1_022, 2], "{view}");
        assert_eq!(text(&format!("-o json {view}")).matches(r#""put""#).count(), 1_023, "{view}");
    }
    net.fail(&["kv", "put", "a", "PAID", "--if-absent", "--receipt", "receipt.json"], 4);
    let shown = text("receipt show receipt.json");
    assert!(shown.contains("outcome  failed") && shown.contains("failed here: put-if-absent"), "{shown}");
}

#[test]
fn every_refusal_has_its_own_error_code() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let fail = |arguments: &[&str], exit: i32, code: &str| {
        let output = net.run(&[&["-o", "json", "-q"], arguments].concat());
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(exit), "{arguments:?}: {text}");
        let error: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(error["code"], code, "{text}");
        check(&place, &error);
    };
    net.json(&["kv", "put", "a", "1"]);
    fail(&["kv", "cas", "a", "2", "--expect", "9"], 4, "Q0412");
    fail(&["kv", "put", "a", "2", "--if-absent"], 4, "Q0413");
    fail(&["kv", "get", "missing"], 3, "Q0506");
    fail(&["kv", "put", "a", "1", "--valid-for", "100h"], 5, "Q0406");
    fail(&["key", "new", "--name", "eve", "--out", "stranger.pem"], 2, "Q0101");
    assert!(!net.dir().join("stranger.pem").exists());
    net.run(&["key", "new", "--out", "stranger.pem"]);
    fail(&["--key", "stranger.pem", "kv", "put", "a", "1"], 8, "Q0402");
    let big = "x".repeat(100_000);
    let file = format!(
        "{{\"operations\":[{}]}}",
        vec![format!("{{\"put\":{{\"key\":\"k\",\"value\":\"{big}\"}}}}"); 3].join(",")
    );
    std::fs::write(net.dir().join("big.json"), file).unwrap();
    fail(&["tx", "submit", "--file", "big.json"], 5, "Q0404");
    let dry = net.json(&["tx", "submit", "--dry-run", "--file", "small.json"].map(|argument| {
        std::fs::write(net.dir().join("small.json"), r#"{"operations":[{"get":{"key":"a"}}]}"#).unwrap();
        argument
    }));
    let mut hex = dry["hex"].as_str().unwrap().to_owned();
    let last = if hex.ends_with('0') { "1" } else { "0" };
    hex.replace_range(hex.len() - 1.., last);
    fail(&["tx", "submit", "--hex", &hex], 5, "Q0401");
}

#[test]
fn a_receipt_with_any_damage_is_refused() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let path = net.dir().join("receipt.json");
    net.json(&["kv", "put", "a", "1", "--receipt", path.to_str().unwrap()]);
    let good = std::fs::read(&path).unwrap();
    for at in (0..good.len()).step_by(good.len() / 25) {
        let mut bad = good.clone();
        bad[at] ^= 1;
        std::fs::write(&path, bad).unwrap();
        let refused = net.run(&["receipt", "verify", path.to_str().unwrap()]);
        assert_eq!(refused.status.code(), Some(6), "byte {at}");
    }
}

#[test]
fn errors_for_bad_input_have_codes_and_reasons() {
    let place = Place::new();
    let error = place.fail(&["kv", "get", "a"], 1);
    assert_eq!(error["code"], "Q0104");
    let error = place.fail(&["testnet", "status", "nowhere"], 9);
    assert_eq!(error["code"], "Q0507");
    let error = place.fail(&["testnet", "new", "three", "-n", "3", "--base-port", "0"], 1);
    assert!(error["why"].as_str().unwrap().contains("allow-crash-only"), "{error}");
    place.succeed(&["testnet", "new", "three", "-n", "3", "--base-port", "0", "--allow-crash-only"]);
    let error = place.fail(&["testnet", "new", "three"], 9);
    assert_eq!(error["code"], "Q0802");
    let error = place.fail(&["explain", "Q9999"], 3);
    assert_eq!(error["code"], "Q0506");
}
