//! An answer is true and whole, or comes with a warning.

use super::{Db, ONE_MEMBER, postgres};
use crate::operate::proposals::has;
use serde_json::{Value, json};
use support::harness::{Net, Place};

/// Commits `operations` with the key in the file `key`. Returns the block.
pub(super) fn submit(net: &Net<'_>, key: &str, operations: &[Value]) -> u64 {
    std::fs::write(net.dir().join("tx.json"), json!({ "operations": operations }).to_string()).unwrap();
    net.json(&["tx", "submit", "--file", "tx.json", "--key", key])["height"].as_u64().unwrap()
}

/// What a query says on stderr in spite of `-q`. It must succeed.
pub(super) fn warnings(db: &Db<'_>, arguments: &[&str]) -> String {
    let output = db.net.run(&db.arguments(&[&["query", "--offline", "-q"], arguments].concat()));
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stderr).unwrap()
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
    }
    let (absent, again) = (json!("absent"), json!("again"));
    let standing = [expire(&short, 1), expire(&long, 90_000), expire(&odd, 80_000)];
    let idle = [expire(&long, 5), expire(&absent, 5), put(&again), expire(&again, 5), put(&again)];
    submit(&net, "keys/client.pem", &[&idle[..], &standing[..]].concat());

    let query = "select sender_name, request_text from activity where app = 'kv' and request is not null";
    for db in &old {
        assert!(db.rows(query).is_empty());
        has(&warnings(db, &[query]), &["does not show who gave a key its lifetime"]);
        assert_eq!(warnings(db, &["select * from state"]), "");
        db.json(&["check", "--replay"]);
        db.sql("update head set layout = 2");
        has(&db.fail(&["check"], 6), &["request_text"]);
    }
    let request = r#"{"expire":{"a \"long\" one":90000,"short":1},"expire_hex":{"ff00":80000}}"#;
    for db in Db::both(&net, &postgres, "new") {
        assert_eq!(db.rows(query), [json!({ "sender_name": "client", "request_text": request })]);
        assert_eq!(warnings(&db, &[query]), "");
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
fn a_query_that_would_mislead_is_refused_or_gets_a_warning() {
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
            assert_eq!(warnings(&db, &[query.as_str()]), "");
        }
        let inline = format!("with shipments as ({view}) select state from shipments where kg = 47");
        assert_eq!(db.json(&["query", "--at", &then, &inline])["rows"], json!([{ "state": "packed" }]));
        assert_eq!(warnings(&db, &["--at", &then, "select count(*) from STATE"]), "");
        has(&warnings(&db, &["--at", &then, "select key as state from changes"]), &["does not read"]);

        for (query, warning) in [
            ("select 1 from changes where time < '2027-01-02 22:00+01:00'", "compares times as text"),
            ("select cast('10000000000000000001' as numeric)", "may have rounded"),
        ] {
            assert_eq!(warnings(&db, &[query]).contains(warning), db.is_file(), "{query}");
        }
    }
}
