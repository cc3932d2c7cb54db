//! Tests `kv import` and `topic append --lines`, above all what they leave behind if they stop early.

use crate::tools::commands::check;
use quorate_crypto::sparse::key_hash;
use quorate_types::StateKey;
use serde_json::{Value, json};
use std::io::Write;
use std::process::{Child, Stdio};
use support::harness::{Net, Place, signal, until, words};

const ALONE: [&str; 3] = ["-n", "1", "--allow-crash-only"];

fn write(net: &Net<'_>, name: &str, content: impl AsRef<[u8]>) {
    std::fs::write(net.dir().join(name), content).unwrap();
}

/// The field `name` of each entry of a list.
fn column(net: &Net<'_>, list: &[&str], name: &str) -> Vec<Value> {
    net.json(list)["entries"].as_array().unwrap().iter().map(|entry| entry[name].clone()).collect()
}

fn entries(net: &Net<'_>, topic: &str) -> Vec<Value> {
    column(net, &["topic", "read", topic], "entry")
}

fn start(net: &Net<'_>, line: &str) -> Child {
    let mut command = net.command(&Vec::from_iter("-o json -q".split(' ').chain(line.split(' '))));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

fn send(child: &Child, text: &str) {
    child.stdin.as_ref().unwrap().write_all(text.as_bytes()).unwrap();
}

/// Waits until `child` fails with `exit`, while its input stays open. Returns its summary and its error.
fn stopped(place: &Place, mut child: Child, exit: i32) -> (Value, Value) {
    let _open = child.stdin.take();
    until("the command ends", || child.try_wait().unwrap().is_some());
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(exit), "{}", String::from_utf8_lossy(&output.stderr));
    let [summary, error] = [output.stdout, output.stderr].map(|text| serde_json::from_slice(&text).unwrap());
    check(place, &summary);
    (summary, error)
}

/// Runs the command that the advice beginning with `start` names, with `input` on its stdin.
fn follow(net: &Net<'_>, error: &Value, start: &str, input: &str) {
    let mut fixes = error["fix"].as_array().unwrap().iter().map(|fix| fix.as_str().unwrap());
    let fix = fixes.find(|fix| fix.starts_with(start)).unwrap_or_else(|| panic!("{error}"));
    let words = fix.split_once(": ").unwrap().1.split(' ').skip(1);
    // The test has made the command impatient, which would not do on a busy machine.
    let words: Vec<_> = words.map(|word| if word == "5s" { "60s" } else { word }).collect();
    write(net, "input", input);
    let input = std::fs::File::open(net.dir().join("input")).unwrap();
    let output = net.command(&words).stdin(input).output().unwrap();
    assert!(output.status.success(), "{fix}: {}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_list_is_imported_exactly_and_a_bad_line_ends_an_import() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    let values = [json!({ "hex": "ff00" }), json!("0xff00"), json!("a\tb\r\n"), json!("\"007\" "), json!("")];
    let odd =
        values.iter().enumerate().map(|(at, value)| json!({ "key": format!("o/{at}\n"), "value": value }));
    write(&net, "odd.json", Value::from_iter(odd).to_string());
    check(&place, &net.json(&["kv", "import", "odd.json"]));
    let keys = column(&net, &["kv", "list"], "key");
    for format in ["json", "jsonl", "records"] {
        write(&net, "list", net.run(&["-o", format, "kv", "list"]).stdout);
        keys.iter().for_each(|key| drop(net.json(&["kv", "put", key.as_str().unwrap(), "other"])));
        assert_eq!(net.json(&["kv", "import", "list"])["count"], 5);
        assert_eq!(column(&net, &["kv", "list"], "key"), keys);
        assert_eq!(column(&net, &["kv", "list"], "value"), values, "{format}");
    }

    let soon = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(1);
    let timed = json!([
        { "key": "t/gone", "value": "", "expires": "2001-01-01T00:00:00Z" },
        { "key": "t/own", "value": "", "expires": soon.to_string() },
        { "key": "t/plain", "value": "" },
    ]);
    write(&net, "timed.json", timed.to_string());
    assert_eq!(net.json(&["kv", "import", "timed.json", "--ttl", "3h"])["expired"], 1);
    let hours_later = |time: &Value| {
        let time: jiff::Timestamp = time.as_str().unwrap().parse().unwrap();
        (time.as_second() - soon.as_second() + 1_800) / 3_600
    };
    let times = column(&net, &["kv", "list", "--prefix", "t/"], "expires");
    assert_eq!(times.iter().map(hours_later).collect::<Vec<_>>(), [0, 2]);

    // An export keeps the lifetimes, or is no input.
    for (format, is_input) in
        [("json", true), ("jsonl", true), ("records", true), ("plain", false), ("csv", false)]
    {
        write(&net, "list", net.run(&["-o", format, "kv", "list", "t/"]).stdout);
        match is_input {
            true => assert_eq!(net.json(&words("kv import list"))["count"], 2),
            false => {
                assert!(net.fail(&words("kv import list"), 1)["fix"].to_string().contains("-o json kv list"))
            }
        }
        let times = column(&net, &["kv", "list", "t/"], "expires");
        assert_eq!(times.iter().map(hours_later).collect::<Vec<_>>(), [0, 2], "{format}");
    }

    // The keys fill several transactions, and each is written twice.
    let rows: String = (0..3_000).map(|row| format!("n/{:04},{row}\n", row % 1_500)).collect();
    let file = |size| format!("key,value\n{rows}big,{}\nz,last\n", "x".repeat(size));
    write(&net, "keys.csv", file(300_000));
    let repeated = net.fail(&words("kv import keys.csv --dry-run"), 1);
    assert_eq!(repeated["what"], "line 1502 of keys.csv cannot be used");
    let dry = net.fail(&words("kv import keys.csv --dry-run --allow-repeats"), 1);
    assert!(column(&net, &["kv", "list", "--prefix", "n/"], "key").is_empty());
    let (summary, error) =
        stopped(&place, start(&net, "--timeout 60s kv import keys.csv --allow-repeats"), 1);
    assert_eq!([&dry["what"], &error["what"]], ["line 3002 of keys.csv cannot be used"; 2]);
    assert_eq!([&summary["count"], &summary["resume_from"]], [3_000, 3_002]);
    assert_eq!(summary["repeated"], 1_500);
    let last: Vec<_> = (1_500..3_000).map(|row| json!(row.to_string())).collect();
    assert_eq!(column(&net, &["kv", "list", "--prefix", "n/"], "value"), last);
    net.fail(&["kv", "get", "z"], 3);
    // The size that the message allows is exactly the largest that a transaction holds.
    let room: usize = error["why"].as_str().unwrap().rsplit(' ').next().unwrap().parse().unwrap();
    write(&net, "value", "x".repeat(room + 1));
    net.fail(&["kv", "put", "big", "--file", "value"], 5);
    write(&net, "keys.csv", file(room));
    follow(&net, &error, "go on", "");
    assert_eq!(net.json(&["kv", "get", "z"])["value"], "last");

    net.succeed(&["key", "new", "--out", "stranger.pem"]);
    let (summary, error) =
        stopped(&place, start(&net, "--timeout 60s --key stranger.pem kv import keys.csv"), 8);
    assert_eq!([&summary["count"], &summary["resume_from"]], [0, 1], "{error}");
}

#[test]
fn a_sorted_import_goes_on_from_its_part_or_its_bad_line() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    // Each key occurs twice, and part 1 has none. The input is several times what the command reads ahead.
    let value = |row: usize| format!("{row:04000}");
    let input = |prefix: &str, end: &str| {
        let keys = (0..).map(|number| format!("{prefix}{number:04}"));
        let keys = keys.filter(|key| key_hash(&StateKey::Kv(key.as_bytes()).to_bytes()).0[0] > 0).take(2_000);
        let rows = keys.cycle().zip(0..4_000).map(|(key, row)| format!("{key},{}\n", value(row)));
        format!("key,value\n{}{end}", String::from_iter(rows))
    };
    // The replica is frozen from before the first transaction until after the signal, so that the
    // import cannot end first. Only a pipe can hold the command back, and only --from-part sorts one.
    let interrupted = |input: &str| {
        let mut child = start(&net, "--timeout 60s kv import - --from-part 1 --allow-repeats");
        send(&child, input);
        net.succeed(&["testnet", "pause", "0"]);
        drop(child.stdin.take());
        until("a transaction is on its way", || has_pending(&place));
        signal(&child, "-INT");
        net.succeed(&["testnet", "resume", "0"]);
        stopped(&place, child, 130)
    };
    let has_last_values = |prefix| {
        let values = column(&net, &["kv", "list", "--prefix", prefix], "value");
        values.into_iter().eq((2_000..4_000).map(|row| json!(value(row))))
    };

    let whole = input("a/", "");
    write(&net, "keys.csv", &whole);
    let (summary, error) = stopped(&place, start(&net, "kv import keys.csv"), 1);
    assert!(summary["count"] == 0 && error["fix"].to_string().contains("--allow-repeats"), "{error}");
    let (summary, error) = interrupted(&whole);
    assert!(summary["unit"] == "part" && summary["resume_from"].as_u64() > Some(1), "{summary}");
    follow(&net, &error, "go on", &whole);
    assert!(has_last_values("a/"));

    // Mending the bad line could add keys to parts that are done, so no part may be skipped.
    let bad = input("b/", "bad,\"open\n");
    let (summary, _) = interrupted(&bad);
    assert!(summary["count"] != 0 && summary["resume_from"] == 1, "{summary}");
    write(&net, "keys.csv", bad);
    let (summary, error) =
        stopped(&place, start(&net, "--timeout 60s kv import keys.csv --allow-repeats"), 1);
    assert_eq!([&summary["count"], &summary["resume_from"]], [4_000, 4_002]);
    assert_eq!(summary["repeated"], 2_000);
    assert_eq!(error["what"], "line 4002 of keys.csv cannot be used");
    assert!(has_last_values("b/"));

    let without_folder = |options: &[&str]| {
        let mut command =
            net.command(&[&["kv", "import", "keys.csv", "--from-line", "4001"], options].concat());
        String::from_utf8(command.env("TMPDIR", "missing").output().unwrap().stderr).unwrap()
    };
    assert!(without_folder(&[]).contains("set TMPDIR to a folder with room for the file"));
    assert!(without_folder(&["--keep-order"]).contains("written: 1 key, up to line 4001"));
}

#[test]
fn lines_are_appended_once_and_in_order_whatever_stops_the_command() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    let lines: Vec<_> = (1..=12_000).map(|line| line.to_string()).collect();
    let text = lines.join("\n");
    let mut child = start(&net, "--timeout 60s topic append many --lines");
    let mut pipe = child.stdin.take().unwrap();
    std::thread::scope(|scope| {
        // The pipe stays open and its last line unfinished, so the command cannot end by itself.
        scope.spawn(|| pipe.write_all(text.as_bytes()));
        until("some lines are written", || {
            !column(&net, &["topic", "read", "many", "--limit", "1"], "entry").is_empty()
        });
        signal(&child, "-INT");
        until("the command ends", || child.try_wait().unwrap().is_some());
    });
    let (summary, error) = stopped(&place, child, 130);
    assert_eq!(summary["count"], entries(&net, "many").len());
    follow(&net, &error, "go on", &text);
    assert!(entries(&net, "many") == lines);

    let child = start(&net, "--timeout 60s topic append idle --lines -");
    send(&child, "one\n");
    until("a line of a silent pipe is written", || entries(&net, "idle") == ["one"]);
    signal(&child, "-TERM");
    assert_eq!(stopped(&place, child, 143).0["resume_from"], 2);

    let mut child = start(&net, "--timeout 5s topic append log --lines");
    send(&child, "one\n");
    until("the first line is written", || entries(&net, "log") == ["one"]);
    // The replica has a transaction's block before the command has its receipt.
    until("the command has its receipt", || !has_pending(&place) || child.try_wait().unwrap().is_some());
    net.succeed(&["testnet", "pause", "0"]);
    if child.try_wait().unwrap().is_none() {
        // On a very busy machine, the first line is the one in doubt, and the command may end just now.
        let _ = child.stdin.as_ref().unwrap().write_all(b"two\n");
    }
    let (summary, error) = stopped(&place, child, 75);
    net.succeed(&["testnet", "resume", "0"]);
    let doubt = &summary["in_doubt"][0];
    assert_eq!((&doubt["first"], &doubt["txid"]), (&summary["resume_from"], &error["txid"]), "{summary}");
    assert_eq!(
        net.json(&["tx", "status", doubt["txid"].as_str().unwrap(), "--wait"])["outcome"],
        "committed"
    );
    follow(&net, &error, "if it has committed", "one\ntwo\nthree\n");
    assert_eq!(entries(&net, "log"), ["one", "two", "three"]);
    assert!(!has_pending(&place));
}

#[test]
fn a_prefix_is_removed_only_with_its_option() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    let rows = String::from_iter((0..2_100).map(|row| format!("air/{row},x\n")));
    write(&net, "keys.csv", format!("key,value\n{rows}air,x\nair0,x\n"));
    net.json(&words("kv import keys.csv"));
    for line in
        ["kv delete air/", "kv delete air/*", "kv delete --prefix air/*", "kv get air/", "kv get air/*"]
    {
        assert!(net.fail(&words(line), 3)["fix"].to_string().contains("--prefix=air/\""), "{line}");
    }
    net.fail(&["kv", "delete", "--prefix", ""], 2);
    net.succeed(&words("key new --out stranger.pem"));
    let refused = net.fail(&words("--key stranger.pem kv delete --prefix air/"), 8);
    assert!(refused["what"].as_str().unwrap().starts_with("stopped after 0 keys"), "{refused}");

    // A key may be removed twice, even if others begin with its name.
    net.json(&words("kv delete air/1"));
    let again = net.run(&words("kv delete air/1"));
    assert!(again.status.success() && String::from_utf8_lossy(&again.stderr).contains("was not set"));
    let watch = net.run(&words("kv watch air/1 --from-block 1 --once"));
    assert!(String::from_utf8_lossy(&watch.stderr).contains("kv watch --prefix=air/1"), "{watch:?}");

    for (options, count) in [("--dry-run", 2_099), ("", 2_099), ("--consistency local", 0)] {
        let done = net.json(&words(&format!("kv delete --prefix air/ {options}")));
        check(&place, &done);
        assert_eq!(done["count"], count, "{options}");
    }
    assert_eq!(column(&net, &["kv", "list"], "key"), ["air", "air0"]);
}

#[test]
fn a_pipe_of_records_is_refused_before_its_end() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    let child = start(&net, "kv import - --records --key-column id");
    let mut pipe = child.stdin.as_ref().unwrap();
    pipe.write_all(b"id,note\na,").unwrap();
    assert!(pipe.write_all(&vec![b'x'; 16 << 20]).is_err(), "the command has read all of the line");
    assert!(stopped(&place, child, 1).1["why"].as_str().unwrap().contains("longer than"));
}

/// Whether a command has recorded a transaction whose outcome it does not know.
fn has_pending(place: &Place) -> bool {
    walk(&place.path("home")).iter().any(|path| path.extension().is_some_and(|end| end == "tx"))
}

/// All files below `directory`.
fn walk(directory: &std::path::Path) -> Vec<std::path::PathBuf> {
    let paths = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { walk(&path) } else { vec![path] }).collect()
}
