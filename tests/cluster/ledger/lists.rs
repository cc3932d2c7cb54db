//! Tests that a list of several pages is the state after one block, or an error.

use crate::tools::commands::check;
use serde_json::{Value, json};
use std::io::Read;
use std::process::Stdio;
use support::harness::{Net, Place, until, words};

fn submit(net: &Net<'_>, operations: impl IntoIterator<Item = Value>) {
    let operations = json!({ "operations": Vec::from_iter(operations) });
    std::fs::write(net.dir().join("operations.json"), operations.to_string()).unwrap();
    net.json(&["tx", "submit", "--file", "operations.json"]);
}

/// Runs a list command, and calls `meanwhile` while it prints: the list does not fit
/// into the pipe. Returns the list, and what the command said.
fn interrupted(net: &Net<'_>, arguments: &[&str], meanwhile: impl FnOnce()) -> (Value, String) {
    let mut command = net.command(&[&["-o", "json"], arguments].concat());
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut first = [0];
    child.stdout.as_mut().unwrap().read_exact(&mut first).unwrap();
    meanwhile();
    let output = child.wait_with_output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{said}");
    let list = serde_json::from_slice(&[&first[..], &output.stdout].concat()).unwrap();
    check(net.place, &list);
    (list, said)
}

#[test]
fn a_list_is_one_moment_or_fails() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    let put = |key: String| json!({ "put": { "key": key, "value": "x" } });
    let append = |topic: String| json!({ "append": { "topic": topic, "entry": "x" } });
    submit(&net, (0..1_001).map(|number| put(format!("job/{number}"))));
    submit(&net, (0..1_001).map(|number| append(format!("t/{number}"))));
    submit(&net, (0..1_001).map(|_| append("log".to_owned())));
    for (arguments, field, write) in [
        (&["kv", "list", "--prefix", "job/"][..], "entries", put("job/late".to_owned())),
        (&["topic", "list", "t/"], "topics", append("t/late".to_owned())),
        (&["topic", "read", "log"], "entries", append("log".to_owned())),
    ] {
        let (list, said) = interrupted(&net, arguments, || submit(&net, [write]));
        assert_eq!(list[field].as_array().unwrap().len(), 1_001, "{arguments:?}");
        assert!(list["unproven"].is_null() && !said.contains("warning"), "{said}");
    }

    let read = ["topic", "read", "log", "--from-index", "998", "--limit", "3"];
    let (proven, local) = (net.json(&read), net.json(&[&read[..], &["--consistency", "local"]].concat()));
    assert_eq!(net.json(&[&read[..], &["--consistency", "agreed"]].concat()), proven);
    assert_eq!((&local["next"], &local["unproven"]), (&json!(1_001), &json!(["*"])));
    assert_eq!(net.json(&words("topic read log --consistency local"))["entries"][1_001]["index"], 1_001);
    assert_eq!((&proven["entries"], &proven["next"]), (&local["entries"], &json!(1_001)));
    assert_eq!((&proven["entries"][2]["index"], &proven["consistency"]), (&json!(1_000), &json!("current")));
    assert!(proven["leaf"].is_null(), "a list that ends early has no leaf");
    let quick =
        |rest: &str| net.json(&words(&format!("topic read log --consistency current --no-authors {rest}")));
    let last = quick("--from-index 1001");
    assert!(last["entries"][0]["index"] == 1_001 && last["entries"][0]["unproven"].is_null(), "{last}");
    submit(&net, [append("log".to_owned())]);
    let since = format!("--since {}", last["leaf"].as_str().unwrap());
    let later = quick(&since);
    check(&place, &later);
    assert!(later["entries"][0]["index"] == 1_002 && later["entries"][0]["unproven"].is_array(), "{later}");
    let local_since = format!("{since} --consistency local");
    for (wrong, why) in [(&local_since[..], "needs a proven list"), ("--since 1002", "80 hex digits")] {
        let refused = net.run(&words(&format!("topic read log {wrong}")));
        assert!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains(why));
    }

    // `--at` goes on in the state of the first part, and `--after` alone in a new one.
    let said = String::from_utf8(net.run(&words("kv list job/ --limit 1001")).stderr).unwrap();
    let (_, options) = said.trim().split_once("add: ").unwrap();
    let (after, height) = options.split_once(" --at ").unwrap();
    submit(&net, [put("job/later".to_owned())]);
    let rest = |options: &str| net.json(&words(&format!("kv list job/ {options}")));
    let (same, newer) = (rest(options), rest(after));
    assert_eq!([&same, &newer].map(|list| list["entries"].as_array().unwrap().len()), [1, 2]);
    assert_eq!(same["height"].to_string(), height);
    assert_eq!(rest("--limit 0")["entries"], json!([]));

    submit(&net, ["-x", "-y"].map(|key| put(key.to_owned())));
    let said = String::from_utf8(net.run(&words("kv list --limit 1")).stderr).unwrap();
    let second =
        net.json(&words(&format!("kv list --limit 1 {}", said.trim().split_once("add: ").unwrap().1)));
    assert_eq!(second["entries"][0]["key"], "-y");

    // A node that restarts forgets the state that it held.
    net.succeed(&["testnet", "restart", "0"]);
    until("the node votes", || net.status().0);
    let gone = net.fail(&words(&format!("kv list job/ {options}")), 3);
    assert!(gone["code"] == "Q0511" && gone["fix"].to_string().contains("leave out --at"), "{gone}");
}

#[test]
fn lists_are_proven_and_need_local_without_a_quorum() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let lines = ["kv list", "topic list", "lease list", "topic read log", "app list", "contract list"];
    for line in lines {
        let list = net.json(&words(line));
        check(&place, &list);
        assert!(list["unproven"].is_null(), "{list}");
    }
    net.json(&words("kv put a 1"));
    for node in ["2", "3"] {
        net.succeed(&["testnet", "kill", node]);
    }
    for line in lines {
        let refused = net.fail(&words(&format!("--timeout 1s {line}")), 75);
        assert!(refused["fix"].to_string().contains("--consistency local"), "{refused}");
        assert_eq!(net.json(&words(&format!("{line} --consistency local")))["unproven"], json!(["*"]));
    }
}
