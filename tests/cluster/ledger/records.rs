//! Tests the import of whole records, the formats `csv` and `records`, and `receipt verify --file`.

use crate::tools::commands::check;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::fs::File;
use support::harness::{Net, Place, words};

const ALONE: [&str; 3] = ["-n", "1", "--allow-crash-only"];

fn write(net: &Net<'_>, name: &str, content: impl AsRef<[u8]>) {
    std::fs::write(net.dir().join(name), content).unwrap();
}

fn printed(net: &Net<'_>, line: &str) -> String {
    let output = net.run(&words(line));
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn records_go_in_whole_or_not_at_all_and_come_out_as_tables() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    let import = "--timeout 60s kv import - --records --key-column id --prefix s/";
    let piped = |text: &str| {
        write(&net, "input", text);
        net.command(&words(import)).stdin(File::open(net.dir().join("input")).unwrap()).output().unwrap()
    };
    let refused = String::from_utf8(piped("id,port\nbad,Oslo\nbad,Kiel\n").stderr).unwrap();
    assert!(refused.contains("written: nothing") && refused.contains("also that of line 2"), "{refused}");
    assert!(piped("port;id\r\nOslo;007\r\n").status.success());
    write(&net, "s.json", r#"[{"kg": 1.50, "id": 8}]"#);
    check(&place, &net.json(&words("kv import s.json --records --key-column id --prefix s/")));
    net.json(&["kv", "put", "s/9", "=1+1\nb"]);
    net.json(&words("topic append log -5"));

    let list = net.json(&words("kv list"));
    let revision = |at: usize| list["entries"][at]["revision"].as_str().unwrap();
    let rows = [
        "KEY,REVISION,VALUE".to_owned(),
        format!(r#"s/007,{},"{{""port"":""Oslo"",""id"":""007""}}""#, revision(0)),
        format!(r#"s/8,{},"{{""kg"":1.50,""id"":8}}""#, revision(1)),
        format!("s/9,{},\"'=1+1\nb\"\r\n", revision(2)),
    ];
    assert_eq!(printed(&net, "-o csv kv list"), rows.join("\r\n"));
    write(&net, "list.csv", rows.join("\r\n"));
    let refused = net.fail(&words("kv import list.csv --records --key-column key --dry-run"), 1);
    assert!(refused["why"].to_string().contains("apostrophe"), "{refused}");
    assert_eq!(printed(&net, "-o csv kv list none"), "KEY,REVISION,VALUE\r\n");
    assert_eq!(printed(&net, "-o csv history none"), "WRITE,TIME,HOW,NAME,KEY,VALUE\r\n");
    for (line, field, end) in [
        ("kv list --keys-only", "entries", revision(2)),
        ("topic list", "topics", "log,1"),
        ("topic read log", "entries", ",-5,client"),
        ("history s/9", "writes", ",\"'=1+1\nb\""),
        ("topic history log", "writes", ",-5"),
        ("app list", "applications", "coord,added"),
        ("block list --from 1 --limit 2", "blocks", ",node0"),
        ("client list", "clients", ""),
    ] {
        let records = printed(&net, &format!("-o records {line}"));
        let records =
            Vec::from_iter(records.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
        assert_eq!(json!(records), net.json(&words(line))[field], "{line}");
        let table = printed(&net, &format!("-o csv {line}"));
        assert!(table.ends_with(&format!("{end}\r\n")), "{line}: {table}");
        assert_eq!(table.matches("\r\n").count(), records.len() + 1, "{line}: {table}");
    }
    for line in ["-o csv kv put new 1", "-o csv topic read log --raw", "-o csv status --links"] {
        let output = net.run(&words(line));
        assert!(output.status.code() == Some(2) && output.stdout.is_empty(), "{line}");
    }
    net.fail(&words("kv get new"), 3);
    assert_eq!(printed(&net, "-o records kv put new 1").lines().count(), 1);
}

#[test]
fn a_receipt_vouches_only_for_a_file_whose_hash_was_written() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    let content = "deed ".repeat(30_000);
    write(&net, "deed", &content);
    write(&net, "changed", content.clone() + ".");
    let hash = hex::encode(Sha256::digest(&content));
    let verify = words("receipt verify proof.json --file deed");
    let refused = |line: &[&str], why: &str| {
        let error = net.fail(line, 6);
        assert!(error["why"].as_str().unwrap().contains(why), "{error}");
    };
    let submit_all = |operations: &[Value]| {
        let _ = std::fs::remove_file(net.dir().join("proof.json"));
        write(&net, "tx.json", json!({ "operations": operations }).to_string());
        net.run(&words("--timeout 60s tx submit --file tx.json --receipt proof.json"));
    };
    let submit = |operation: &Value| submit_all(&[json!({ "get": { "key": "k" } }), operation.clone()]);
    for (operation, part) in [
        (json!({ "put": { "key": "k", "value": { "hex": hash } } }), Some("value")),
        (json!({ "put": { "key": "whole", "value": content } }), Some("value")),
        (json!({ "append": { "topic": "t", "entry": format!("{hash}  deed\n") } }), Some("entry")),
        (json!({ "put-if-absent": { "key": format!("deed/{hash}"), "value": "" } }), Some("key")),
        (json!({ "delete": { "key": format!("deed/{hash}") } }), None),
        (json!({ "cas": { "key": "k", "expect": { "hex": hash }, "value": format!("{hash}0") } }), None),
        (
            json!({ "cas": { "key": "j", "value": json!({ "sha": hash.to_uppercase() }).to_string() } }),
            Some("value"),
        ),
    ] {
        submit(&operation);
        let Some(part) = part else {
            refused(&verify, &hash);
            continue;
        };
        let verified = net.json(&verify);
        check(&place, &verified);
        let file = &verified["file"];
        assert_eq!(json!([file["sha256"], file["operation"], file["part"]]), json!([hash, 1, part]));
        assert!(operation.get(file["kind"].as_str().unwrap()).is_some(), "{file}");
    }
    refused(&words("receipt verify proof.json --file changed"), "holds the file's SHA-256");
    submit(&json!({ "put-if-absent": { "key": "k", "value": hash } }));
    refused(&verify, "not committed");
    submit(&json!({ "put": { "key": hash, "value": "" } }));
    write(&net, "empty", "");
    refused(&words("receipt verify proof.json --file empty"), "holds the file's SHA-256");
    let put = |value: &str| json!({ "put": { "key": "doc", "value": value } });
    for later in [put("other"), json!({ "delete": { "key": "doc" } })] {
        submit_all(&[put(&hash), later]);
        refused(&verify, "overwritten");
    }

    let prove =
        |key: &str| net.run(&["kv", "get", key, "--consistency", "current", "--receipt", "proof.json"]);
    prove("j");
    let verified = net.json(&verify);
    check(&place, &verified);
    assert_eq!(verified["file"]["kind"], "state");
    prove(&format!("none/{hash}"));
    refused(&verify, "absent");
}
