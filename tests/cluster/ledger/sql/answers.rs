//! An answer is true and whole, or the query fails.

use super::{Db, ONE_MEMBER, postgres};
use crate::operate::proposals::has;
use serde_json::{Value, json};
use support::harness::{Net, Place};

/// Commits `operations` with the key in the file `key`. Returns the block.
pub(super) fn submit(net: &Net<'_>, key: &str, operations: &[Value]) -> u64 {
    std::fs::write(net.dir().join("tx.json"), json!({ "operations": operations }).to_string()).unwrap();
    net.json(&["tx", "submit", "--file", "tx.json", "--key", key])["height"].as_u64().unwrap()
}

#[test]
fn a_new_copy_shows_who_gave_a_lifetime_and_an_old_one_keeps_its_layout() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    let (short, long, odd) = (json!("short"), json!("a \"long\" one"), json!({ "hex": "ff00" }));
    let put = |key: &Value| json!({ "put": { "key": key, "value": "1" } });
    let expire = |key: &Value, ms: u64| json!({ "expire": { "key": key, "lasts-ms": ms } });
    submit(&net, "keys/client.pem", &[&short, &long, &odd].map(put));
    let old = Db::both(&net, &postgres, "old");
    for db in &old {
        // Until a key gets a lifetime, the layouts differ only in their number.
        db.catch_up();
        db.sql("update head set layout = 1");
        assert!(!db.rows("select * from activity").is_empty());
    }
    let (absent, again) = (json!("absent"), json!("again"));
    let standing = [expire(&short, 1), expire(&long, 90_000), expire(&odd, 80_000)];
    let idle = [expire(&long, 5), expire(&absent, 5), put(&again), expire(&again, 5), put(&again)];
    submit(&net, "keys/client.pem", &[&idle[..], &standing[..]].concat());

    let query = "select sender_name, request_text from activity where app = 'kv' and request is not null";
    for db in &old {
        for query in [query, "select * from activity"] {
            has(&db.fail(&["query", query], 3), &["does not show who gave a key its lifetime"]);
        }
        assert!(!db.rows("select sender_name, outcome from activity").is_empty());
        assert!(db.rows("select request from activity where app = 'count'").is_empty());
        db.json(&["check"]);
        db.sql("update head set layout = 2");
        has(&db.fail(&["check"], 6), &["request_text"]);
    }
    let request = r#"{"expire":{"a \"long\" one":90000,"short":1},"expire_hex":{"ff00":80000}}"#;
    for db in Db::both(&net, &postgres, "new") {
        assert_eq!(db.rows(query), [json!({ "sender_name": "client", "request_text": request })]);
        db.json(&["check", "--replay"]);
        for edit in [
            "update head set layout = 1",
            "update head set layout = 2; update transactions set request_text = replace(request_text, 'short', 'other')",
            "update transactions set request_text = null, request_is_json = 0",
        ] {
            db.sql(edit);
            has(&db.fail(&["check"], 6), &["request_text"]);
        }
    }
}

#[test]
fn a_query_that_would_mislead_is_refused() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    let then = net.json(&["kv", "put", "a", r#"{"state":"packed","kg":47.5}"#])["height"].to_string();
    net.json(&["kv", "put", "a", r#"{"state":"lost","kg":47.5}"#]);
    for db in Db::both(&net, &postgres, "asked") {
        db.catch_up();
        let view = "select json->>'state' as state, floor(cast(json->>'kg' as numeric)) as kg from state";
        let (ours, mine) = if db.is_file() { ("main", "main") } else { ("quorate", "mine") };
        let mut refused = vec![
            format!("select state from {mine}.shipments"),
            format!("select count(*) from state, {mine}.nested"),
            format!("select 1 from {ours} . \"state\""),
        ];
        if !db.is_file() {
            db.sql(
                "create schema mine; create function mine.keys() returns bigint language plpgsql
                 as 'begin return (select count(*) from quorate.state); end'",
            );
            refused.push("select mine.keys()".to_owned());
        }
        db.sql(&format!("create view {mine}.shipments as {view}; create view {mine}.nested as select 1 as one from {mine}.shipments"));
        for query in &refused {
            has(&db.fail(&["query", "--offline", "--at", &then, query], 1), &["--at does not fit the SQL"]);
            db.json(&["query", "--offline", query]);
        }
        let inline = format!("with shipments as ({view}) select state from shipments where kg = 47");
        assert_eq!(db.json(&["query", "--at", &then, &inline])["rows"], json!([{ "state": "packed" }]));
        db.json(&["query", "--at", &then, "select count(*) from STATE"]);
        has(&db.fail(&["query", "--at", &then, "select key as state from changes"], 1), &["does not read"]);
        has(&db.fail(&["query", "--at", "2001-01-01", "select * from state"], 3), &["begins with block 1"]);
        has(
            &db.fail(&["query", "--offline", "--at", "2999-01-01", "select * from state"], 3),
            &["may lack later blocks"],
        );
    }
}

#[test]
fn a_large_number_is_exact_or_the_query_fails() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    let largest = u64::MAX.to_string();
    let record = json!({ "n": u64::MAX, "less": u64::MAX - 1, "fits": i64::MAX, "kg": 2.5 }).to_string();
    let put = |key: &str, value: &str| json!({ "put": { "key": key, "value": value } });
    submit(
        &net,
        "keys/client.pem",
        &[put("record", &record), put("plain", &largest), put("text", "1.5e+19")],
    );
    let [file, server] = Db::both(&net, &postgres, "large");
    let query = |what: &str, key: &str| format!("select {what} as n from state where key = '{key}'");
    assert_eq!(server.rows(&query("cast(json->>'n' as numeric)", "record"))[0]["n"], largest);
    for (what, key, expected) in [
        ("json->'n'", "record", json!(largest)),
        ("value", "plain", json!(largest)),
        ("value", "text", json!("1.5e+19")),
        ("json->>'fits'", "record", json!(i64::MAX)),
        ("json->>'fits' - 1", "record", json!(i64::MAX - 1)),
        ("json->>'kg' - 1", "record", json!(1.5)),
        ("json->>'n' > 5", "record", json!(1)),
    ] {
        assert_eq!(file.rows(&query(what, key))[0]["n"], expected, "{what}");
    }
    for (what, key) in [
        ("json->>'n'", "record"),
        ("json_extract(json, '$.n')", "record"),
        ("sum(json->>'n')", "record"),
        ("json->>'fits' + 1", "record"),
        ("cast(json->>'n' as text)", "record"),
        ("json_object('n', json->>'n')", "record"),
        ("(json->>'n') - (json->>'less')", "record"),
        ("json->>'n' % 10", "record"),
        ("json->>'n' = 18446744073709551614", "record"),
        ("cast(value as integer)", "plain"),
        ("printf('%d', value)", "plain"),
        ("value + 0", "plain"),
    ] {
        has(&file.fail(&["query", "--offline", &query(what, key)], 1), &["would give a rounded number"]);
    }
}
