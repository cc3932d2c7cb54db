//! Runs the pages on SQL as they are printed.

use super::answers::submit;
use super::{Db, ONE_MEMBER, postgres};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use support::console::{Console, steps};
use support::harness::Place;
use support::{needs, pages};

/// Stops the page's testnet even if a step fails.
struct Testnet<'p>(&'p Place);

impl Drop for Testnet<'_> {
    fn drop(&mut self) {
        self.0.run(&["testnet", "down", "freight"]);
    }
}

#[test]
fn the_tracker_is_built_as_printed() {
    if needs::lacks(&["curl", "python3"]) {
        return;
    }
    let place = Place::new();
    let page = include_str!("../../../../docs/develop/tracker.md").replace("127.0.0.1", &place.address);
    // Midnight may fall between a write and its query.
    let page = page.replace("current_date", "date('now', '-1 day')");
    let (_testnet, mut console) = (Testnet(&place), Console::new(&place).installed());
    for step in steps(&page) {
        console.run(&step);
        if step.command == "cd freight" {
            for (language, file) in [("csv", "shipments.csv"), ("python", "claims.py")] {
                std::fs::write(place.path("freight").join(file), pages::blocks_in(&page, language)[0])
                    .unwrap();
            }
        }
    }
}

/// The queries in all pages at `path`: blocks of SQL, and what stands between quotes in a line.
fn queries(path: &Path) -> Vec<String> {
    if path.is_dir() {
        return path.read_dir().unwrap().flat_map(|entry| queries(&entry.unwrap().path())).collect();
    }
    if path.extension().is_none_or(|extension| extension != "md") {
        return Vec::new();
    }
    let page = std::fs::read_to_string(path).unwrap();
    let mut found = pages::blocks_in(&page, "sql");
    for quote in ['"', '\'', '`'] {
        let starts = page.match_indices(quote).map(|(at, _)| &page[at + 1..]);
        found.extend(starts.filter_map(|rest| Some(rest.split_once(quote)?.0)));
    }
    let asks_copy = |query: &&str| {
        let names = [
            "state",
            "changes",
            "appends",
            "activity",
            "history",
            "entries",
            "transactions",
            "blocks",
            "head",
        ];
        ["select ", "with "].iter().any(|start| query.starts_with(start))
            && names.iter().any(|name| query.contains(&format!("from {name}")))
    };
    found.into_iter().filter(asks_copy).map(str::to_owned).collect()
}

/// A cell without what depends on the database: the spelling of times and JSON, and whether a field is text.
fn neutral(column: &str, cell: &Value) -> Value {
    match cell.as_str() {
        Some(time) if column == "time" => {
            let time: jiff::civil::DateTime = time.trim_end_matches("+00").parse().unwrap();
            json!(time.to_string())
        }
        Some(text) => serde_json::from_str(text).unwrap_or_else(|_| json!(text)),
        None => cell.clone(),
    }
}

/// The rows, sorted, each as an array of JSON, without any column `time` unless `with_times`.
fn answer(db: &Db<'_>, arguments: &[&str], with_times: bool) -> Vec<String> {
    let output =
        db.net.run(&db.arguments(&[&["query", "--offline", "-q", "-o", "json"], arguments].concat()));
    assert!(output.status.success() && output.stderr.is_empty(), "{arguments:?}: {output:?}");
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    let columns = document["columns"].as_array().unwrap().iter().map(|name| name.as_str().unwrap());
    let columns = Vec::from_iter(columns.filter(|name| with_times || *name != "time"));
    let line =
        |row: &Value| Value::from_iter(columns.iter().map(|name| neutral(name, &row[*name]))).to_string();
    let mut rows = Vec::from_iter(document["rows"].as_array().unwrap().iter().map(line));
    rows.sort();
    rows
}

#[test]
fn both_databases_give_the_true_answer_to_each_query_of_the_manual() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    let port = net.text("-q key new --out port.pem");
    net.json(&["client", "add", "port", port.trim()]);
    let put = |key: &str, value: &str| json!({ "put": { "key": key, "value": value } });
    let records = [
        r#"{"kg":9.25,"to":"Oslo","status":"damaged","goods":"Pumps, \"12\""}"#,
        r#" { "to" : "Oslo", "kg" : 35.5 }"#,
        r#"{"kg":-5E-1,"to":"Åre","status":"Damaged"}"#,
        r#"{"kg":"heavy","to":null}"#,
        r#"{"kg":"120"}"#,
        r#"{"kg":""}"#,
        r#"{"kg":null}"#,
        r#"{"kg":true}"#,
        r#"{"kg":[500]}"#,
        r#"{"kg":{"kg":500}}"#,
        r#"{"kg":500,"kg":600,"status":"damaged"}"#,
        r#"["kg",500]"#,
        "500",
        "no JSON",
        "",
    ];
    let mut operations =
        Vec::from_iter(records.iter().enumerate().map(|(at, record)| put(&format!("r/{at}"), record)));
    operations.extend(["hello", "price", "shipment/0072", "gone"].map(|key| put(key, "first")));
    operations.push(json!({ "put": { "key": { "hex": "ff00" }, "value": { "hex": "00fe" } } }));
    let then = submit(&net, "keys/client.pem", &operations).to_string();
    let later = [
        put("price", "second"),
        json!({ "delete": { "key": "gone" } }),
        json!({ "expire": { "key": "shipment/0072", "lasts-ms": 86_400_000 } }),
        json!({ "append": { "topic": "documents", "entry": "00  report.txt" } }),
    ];
    submit(&net, "port.pem", &later);
    let both = Db::both(&net, &postgres, "manual");
    both.iter().for_each(|db| assert!(db.catch_up() > 0));

    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let printed =
        BTreeSet::from_iter(["README.md", "docs"].iter().flat_map(|name| queries(&root.join(name))));
    assert!(printed.len() >= 18, "{printed:#?}");
    let mut all = Vec::new();
    for query in printed {
        let query = query.replace("$(cat alice.pub)", port.trim()).replace("812", &then);
        let ask = || both.each_ref().map(|db| answer(db, &[query.as_str()], true));
        // Midnight may fall between two queries.
        let [in_file, on_server] = Some(ask()).filter(|[one, other]| one == other).unwrap_or_else(ask);
        assert_eq!(in_file, on_server, "{query}");
        all.push(query);
    }
    let find = |part: &str| all.iter().find(|query| query.contains(part)).expect(part).as_str();
    for db in &both {
        for (part, expected) in [
            ("as heaviest", "[3,35.5,44.25]"),
            ("as lasts_ms", r#"["port",86400000]"#),
            ("json is null", r#"["kv","r/10"]"#),
            ("as port, count", r#"["Oslo",2] ["Åre",1] [null,16]"#),
            ("as writes", r#"["gone",1] ["price",1]"#),
        ] {
            assert_eq!(answer(db, &[find(part)], false).join(" "), expected, "{part}");
        }
        let past = answer(db, &["--at", &then, "select app, key, value from state"], false);
        assert_eq!(answer(db, &[find("until is null or until >")], false), past);
        assert_eq!(past.len(), operations.len());
    }
}
