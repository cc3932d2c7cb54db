//! Tests watches that keep their position in a cursor.

use crate::tools::commands::check;
use serde_json::{Value, json};
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use support::harness::{Net, Place, until, words};
use support::process::Process;
use support::sizes::size;

const ALONE: [&str; 3] = ["-n", "1", "--allow-crash-only"];
/// Cursors in the format of version 0.3.0: after a write, after an expiry, and before a block.
const RELEASED_CURSORS: &str = r#"{"schema":"quorate.cursor.v1","ledger":"LEDGER","watch":"kv watch --prefix k/","block":BLOCK,"delivered":1}
{"schema":"quorate.cursor.v1","ledger":"LEDGER","watch":"kv watch --prefix k/","block":BLOCK,"delivered":0,"expired":"6b2f61"}
{"schema":"quorate.cursor.v1","ledger":"LEDGER","watch":"topic watch -log","block":BLOCK,"delivered":0}"#;

fn read(net: &Net<'_>, name: &str) -> String {
    std::fs::read_to_string(net.dir().join(name)).unwrap_or_default()
}

fn write(net: &Net<'_>, name: &str, content: impl AsRef<[u8]>) {
    std::fs::write(net.dir().join(name), content).unwrap();
}

/// Commits `operations` in one transaction. Returns the height of its block.
fn submit(net: &Net<'_>, operations: impl IntoIterator<Item = Value>) -> u64 {
    write(net, "tx.json", json!({ "operations": Vec::from_iter(operations) }).to_string());
    net.json(&words("tx submit --file tx.json"))["height"].as_u64().unwrap()
}

fn put(key: &str, value: &str) -> Value {
    json!({ "put": { "key": key, "value": value } })
}

/// Starts the watch `line`, with `script` as its command. Its notes go to the file `notes`.
fn start(net: &Net<'_>, line: &str, script: &str) -> Process {
    let notes = File::options().append(true).create(true).open(net.dir().join("notes")).unwrap();
    let mut watch = net.command(&[words(line), vec!["--", "sh", "-c", script]].concat());
    Process(watch.stdout(Stdio::null()).stderr(notes).spawn().unwrap())
}

fn block_of(net: &Net<'_>, cursor: &str) -> Option<u64> {
    serde_json::from_str::<Value>(&read(net, cursor)).ok()?["block"].as_u64()
}

fn ledger_of(net: &Net<'_>, cursor: &str) -> String {
    serde_json::from_str::<Value>(&read(net, cursor)).unwrap()["ledger"].as_str().unwrap().to_owned()
}

fn says(error: &Value, field: &str, text: &str) {
    assert!(error[field].to_string().contains(text), "{error}");
}

#[test]
fn a_watch_that_is_killed_again_and_again_delivers_every_change_in_order() {
    let kills = size(16, 50);
    let place = Place::new();
    let net = place.testnet(&ALONE);
    // Every seventh run fails.
    let script = r#"echo >> runs; test $(($(wc -l < runs) % 7)) != 0 || exit 1
        echo "$QUORATE_WATCH_ID $QUORATE_WATCH_KEY=$QUORATE_WATCH_VALUE" >> arrived"#;
    let watch = || start(&net, "kv watch --prefix job/ --cursor cursor", script);
    let first = watch();
    until("the watch stores its start", || block_of(&net, "cursor").is_some());
    drop(first);
    let mut expected = Vec::new();
    let arrived = || {
        let mut lines = Vec::from_iter(read(&net, "arrived").lines().map(str::to_owned));
        let count = lines.len();
        lines.dedup_by(|one, other| words(one)[0] == words(other)[0]);
        (Vec::from_iter(lines.iter().map(|line| words(line)[1].to_owned())), count)
    };
    for kill in 0..kills {
        // A block has more changes than most watches live to deliver.
        if arrived().0.len() + 3 > expected.len() {
            let changes =
                Vec::from_iter((0..20).map(|at| (format!("job/{}", at * 7 % 20), kill.to_string())));
            submit(&net, changes.iter().flat_map(|(key, value)| [put(key, value), put("other", value)]));
            expected.extend(changes.iter().map(|(key, value)| format!("{key}={value}")));
        }
        let (runs, _watch) = (read(&net, "runs").len(), watch());
        // A command that is left over may run once more, so only the second run is surely this watch's.
        until("the watch gets on", || {
            read(&net, "runs").len() > runs + 1 || arrived().0.len() == expected.len()
        });
        // This only varies the moment of the kill.
        std::thread::sleep(Duration::from_millis(kill as u64 % 10 * 3));
    }
    let _watch = watch();
    until("the last change arrives", || arrived().0.last() == expected.last());
    let (changes, count) = arrived();
    assert_eq!(changes, expected);
    assert!(count <= expected.len() + kills, "a kill repeats at most one change");
    assert!(read(&net, "notes").contains("trying again in"));
}

#[test]
fn a_cursor_is_exact_and_serves_one_watch() {
    let place = Place::new();
    let net = place.new_testnet(&[&ALONE[..], &["--checkpoint-every", "16"]].concat());
    let config = File::options().append(true).open(net.dir().join("node0/quorate.toml"));
    config.unwrap().write_all(b"\n[storage]\nretain-blocks = 1\nblock-file-mib = 1\n").unwrap();
    net.up();
    each_run_continues_within_a_block(&net);
    a_command_that_is_left_over_ends_first(&net);
    what_fits_no_variable_needs_an_option(&net);
    wrong_cursors_are_refused(&net);
    pruning_overtakes_only_a_stopped_watch(&net);
}

fn each_run_continues_within_a_block(net: &Net<'_>) {
    let append = |entry: &str| json!({ "append": { "topic": "-log", "entry": entry } });
    let expire = |key: &str| json!({ "expire": { "key": key, "lasts-ms": 1 } });
    submit(net, [put("k/b", "1"), put("k/a", "2"), expire("k/b"), expire("k/a"), append("x"), append("y")]);
    until("the keys have expired", || net.json(&words("kv list k/"))["entries"] == json!([]));
    submit(net, [put("k/c", "\0")]);
    let next = |line: &str| {
        let event = net.json(&words(line));
        check(net.place, &event);
        event
    };
    let events = [(); 4].map(|()| next("kv watch --prefix k/ --cursor k.cursor --from 1 --once"));
    let seen = events.each_ref().map(|event| json!([event["event"], event["key"]]));
    assert_eq!(json!(seen), json!([["put", "k/b"], ["put", "k/a"], ["expire", "k/a"], ["expire", "k/b"]]));
    assert_eq!(
        std::collections::BTreeSet::from_iter(events.iter().filter_map(|event| event["id"].as_str())).len(),
        4
    );
    assert_eq!(next("kv watch --prefix k/ --cursor k.cursor --once --stdin -- true")["key"], "k/c");

    let ledger = ledger_of(net, "k.cursor");
    for (sample, (at, field, expected)) in
        RELEASED_CURSORS.lines().zip([(0, "key", "k/a"), (2, "key", "k/b"), (0, "entry", "x")])
    {
        let height = events[at]["height"].to_string();
        write(net, "released", sample.replace("LEDGER", &ledger).replace("BLOCK", &height));
        let watch = if field == "key" { "kv watch --prefix k/" } else { "topic watch" };
        let topic = if field == "key" { "" } else { "-- -log" };
        let event = net.json(&words(&format!("{watch} --cursor released --once {topic}")));
        assert_eq!((&event["height"], &event[field]), (&events[at]["height"], &json!(expected)), "{sample}");
    }

    assert_eq!(
        ["x", "y"].map(Value::from),
        [(); 2].map(|()| next("topic watch --cursor log --from 1 --once -- -log")["entry"].clone())
    );
    assert_eq!(
        [1, 2].map(Value::from),
        [(); 2].map(|()| next("block watch --cursor blocks --from 1 --once")["height"].clone())
    );
}

fn a_command_that_is_left_over_ends_first(net: &Net<'_>) {
    net.json(&words("topic append mail hello"));
    let line = "topic watch mail --cursor mail --from 1 --once";
    let event = "$QUORATE_WATCH_EVENT $QUORATE_WATCH_KEY $QUORATE_WATCH_INDEX $QUORATE_WATCH_VALUE";
    let slow = format!(
        "trap '' TERM; echo {event} >> order; until test -e go; do sleep 0.02; echo old >> order; done"
    );
    let first = start(net, line, &slow);
    until("the command runs", || read(net, "order").contains("old"));
    says(&net.fail(&words(line), 1), "what", "in use");
    drop(first);
    let mut second = start(net, line, "echo new >> order; sleep 0.1; echo new >> order");
    // On a slow machine, the old command is killed before the new one has to wait.
    until("the new command is due", || {
        read(net, "notes").contains("waiting for") || read(net, "order").contains("new")
    });
    write(net, "go", "");
    assert!(second.0.wait().unwrap().success());
    let order = read(net, "order");
    assert!(order.starts_with("append mail 0 hello\n") && order.ends_with("old\nnew\nnew\n"), "{order}");
}

fn what_fits_no_variable_needs_an_option(net: &Net<'_>) {
    let script = r#"echo "${QUORATE_WATCH_KEY-unset} $QUORATE_WATCH_KEY_HEX ${QUORATE_WATCH_VALUE-unset}" > got
        cat >> got"#;
    let long = "x".repeat(140_000);
    for (key, value, option, expected) in [
        ("v/a", "plain", "", "v/a 762f61 plain\n".to_owned()),
        ("v/\0", "plain", "--hex-key", "unset 762f00 plain\n".to_owned()),
        ("v/a", "a\0b", "--stdin", "v/a 762f61 unset\na\0b".to_owned()),
        ("v/a", long.as_str(), "--stdin", format!("v/a 762f61 unset\n{long}")),
    ] {
        let height = submit(net, [put(key, value)]);
        for cursor in ["", "--cursor v.cursor"] {
            write(net, "got", "");
            let run = |option: &str| {
                let line =
                    format!("-q kv watch --prefix v/ --from {height} --once {cursor} {option} -- sh -c");
                let output = net.run(&[words(&line), vec![script]].concat());
                (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
            };
            if !option.is_empty() {
                let (succeeded, notes) = run("");
                assert!(!succeeded && notes.contains(option) && read(net, "got").is_empty(), "{notes}");
            }
            let (succeeded, notes) = run(option);
            assert!(succeeded && read(net, "got") == expected, "{key:?} {cursor}: {notes}");
        }
    }
    if cfg!(target_os = "linux") {
        // The value fits into a variable. But a quarter of the stack must hold all of them, and is nearly full.
        let value = &long[..127_000];
        submit(net, [put("v/a", value)]);
        let line = words("kv watch --prefix v/ --cursor v.cursor --once -- sh -c");
        let watch = net.command(&[line, vec![script]].concat());
        let mut crowded =
            net.place.command_of(Path::new("sh"), &["-c", r#"ulimit -s 8192; exec "$@""#, "sh"]);
        crowded.arg(watch.get_program()).args(watch.get_args()).current_dir(net.dir());
        let output = crowded.envs((0..16).map(|number| (format!("PAD{number}"), value))).output().unwrap();
        let notes = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && notes.contains("add --stdin"), "{notes}");
    }
}

fn wrong_cursors_are_refused(net: &Net<'_>) {
    let good = read(net, "k.cursor");
    let ledger = ledger_of(net, "k.cursor");
    for (content, exit, what) in [
        (good.replace("k/", "k"), 1, "another watch"),
        (good.replace(&ledger, &"0".repeat(64)), 8, "another ledger"),
        (good[..good.len() / 2].to_owned(), 1, "damaged"),
        (String::new(), 1, "damaged"),
    ] {
        write(net, "wrong", &content);
        says(&net.fail(&words("kv watch --prefix k/ --cursor wrong"), exit), "what", what);
        assert_eq!(read(net, "wrong"), content);
    }
    says(&net.fail(&words("kv watch k --cursor node0"), 1), "why", "not a regular file");
    says(&net.fail(&words("kv watch k --cursor none/cursor"), 1), "why", "does not exist");
}

fn pruning_overtakes_only_a_stopped_watch(net: &Net<'_>) {
    let line = "kv watch quiet --cursor quiet --once";
    let watch = start(net, line, "true");
    until("the watch stores its start", || block_of(net, "quiet").is_some());
    let (stopped, first) = (read(net, "quiet"), block_of(net, "quiet").unwrap().to_string());
    write(net, "large", vec![0; 120_000]);
    for round in 0.. {
        assert!(round < 20, "the replica does not prune");
        let heights = [(); 8].map(|()| net.json(&words("kv put large --file large"))["height"].as_u64());
        until("the quiet watch moves its cursor", || block_of(net, "quiet") > heights[7]);
        if String::from_utf8_lossy(&net.run(&["block", "show", &first]).stderr).contains("Q0509") {
            break;
        }
    }
    drop(watch);
    net.json(&words("kv put quiet now"));
    assert_eq!(net.json(&words(line))["value"], "now");
    write(net, "quiet", stopped);
    // A running node remembers the changes of recent blocks, even of pruned ones.
    net.succeed(&["testnet", "down"]);
    net.up();
    let error = net.fail(&words(line), 3);
    says(&error, "what", &format!("is at block {first}, which the replicas have pruned"));
    says(&error, "fix", &format!("--from-block {}", error["first_kept"]));
}

#[test]
fn the_advice_after_a_reopening_loses_no_event() {
    let place = Place::new();
    let net = place.testnet(&[&ALONE[..], &["--private"]].concat());
    let append = |entry: &str| {
        until("the ledger commits", || net.run(&["kv", "put", "probe", "1"]).status.success());
        net.json(&["topic", "append", "log", entry]);
    };
    let reopen = || {
        let report = net.json(&words("testnet reopen --yes --allow-crash-only --wait 60s"));
        format!("--from-block {}", report["opening_height"])
    };
    let next =
        |options: &str| net.json(&words(&format!("topic watch log --once {options}")))["entry"].clone();
    append("first");
    append("missed");
    assert_eq!(next("--cursor old --from 1"), "first");
    let (stopped, old) = (read(&net, "old"), format!("--genesis {} -e", ledger_of(&net, "old")));
    let mut running = start(&net, "kv watch quiet --cursor running", "true");
    until("the watch stores its start", || block_of(&net, "running").is_some());

    let start_at = reopen();
    append("second");
    until("the watch ends", || running.0.try_wait().unwrap().is_some());
    assert_eq!(running.0.wait().unwrap().code(), Some(8), "{}", read(&net, "notes"));
    assert!(read(&net, "notes").contains("was reopened"), "{}", read(&net, "notes"));
    let error = net.fail(&words("topic watch log --cursor old"), 8);
    says(&error, "fix", &format!("first deliver the blocks {} to", block_of(&net, "old").unwrap()));
    says(&error, "fix", &old);
    says(&error, "fix", &start_at);
    says(&net.fail(&words("topic watch log --cursor early --from 1"), 3), "fix", &start_at);
    assert_eq!(next(&format!("--cursor new {start_at}")), "second");

    let start_at = reopen();
    append("third");
    let error = net.fail(&words("topic watch log --cursor old"), 8);
    says(&error, "fix", "each ledger in between");
    says(&error, "fix", &old);
    says(&error, "fix", &start_at);
    assert_eq!(next(&format!("--cursor newest {start_at}")), "third");
    assert_eq!(read(&net, "old"), stopped);
}
