//! Tests that a list of several pages is the state after one block, or says that it is not.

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

/// Runs a list command, and calls `meanwhile` between its first two pages: the first page does not fit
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
fn a_list_is_one_moment_or_says_that_it_is_not() {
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
        assert!(list["snapshot"] == true && list["current"] == true && !said.contains("warning"), "{said}");
        assert_eq!((&list["first_height"], &list["last_height"]), (&list["height"], &list["height"]));
    }

    let read = ["topic", "read", "log", "--from-index", "998", "--limit", "3"];
    let (local, proven) = (net.json(&read), net.json(&[&read[..], &["--consistency", "current"]].concat()));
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
    for (wrong, why) in [(&since[..], "needs a proven list"), ("--since 1002", "80 hex digits")] {
        let refused = net.run(&words(&format!("topic read log {wrong}")));
        assert!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains(why));
    }
    assert_eq!(net.json(&["client", "list"])["snapshot"], true);

    // A node that restarts forgets the state that it held.
    let (list, said) = interrupted(&net, &["kv", "list", "job/"], || {
        net.succeed(&["testnet", "restart", "0"]);
        until("the node votes", || net.status().0);
        submit(&net, [put("job/later".to_owned())]);
    });
    let (first, last) = (list["first_height"].as_u64().unwrap(), list["last_height"].as_u64().unwrap());
    assert!(list["snapshot"] == false && first < last, "{first} to {last}");
    assert!(said.contains("not one moment") && said.contains(&format!("blocks {first} to {last}")), "{said}");
}
