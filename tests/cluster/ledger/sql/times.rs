//! SQLite selects the same rows by time as PostgreSQL, or the query fails.

use super::{Db, ONE_MEMBER, postgres};
use crate::operate::proposals::has;
use serde_json::json;
use support::harness::Place;

/// Each is the time of the second write.
const FORMS: [&str; 9] = [
    "2027-01-15",
    "2027-01-15 00:00",
    "2027-01-15 00:00:00",
    "2027-01-15 00:00:00.000",
    "2027-01-15T00:00:00.000Z",
    "2027-01-15t00:00:00z",
    "2027-01-14T19:00-05:00",
    "2027-01-15 01:00:00.000000+01",
    "2027-01-15 00:00 UTC",
];

/// `@` stands for a form. Each query gives one number.
const COUNTS: [&str; 20] = [
    "select count(*) from changes where time < @",
    "select count(*) from changes where time <= @",
    "select count(*) from state where time = @",
    "select count(*) from state where time <> @",
    "select count(*) from appends a where @ < a.\"time\"",
    "select count(*) from activity where (time) >= @ and app = 'kv'",
    "select count(*) from blocks where time between @ and '2027-01-15T02:00+01:00'",
    "select count(*) from changes where time not between '2027-01-14T23:30Z' and (select max(time) from blocks where time <= @)",
    "select count(*) from changes where time in ('2027-01-15T09:00+08:00', @, '2027-01-14T01:00Z', '2027-01-16')",
    "select count(*) from changes where time is not distinct from @",
    "select count(*) from changes where case time when @ then true end",
    "select count(*) from changes where (time, 1) > (@, 1)",
    "select count(*) from (select time as at from changes) c where at > @",
    "select count(*) from (select key from changes group by key having max(time) > @) c",
    "select count(*) from (select max(time) as last from changes group by key) c where last <= @",
    "select count(*) from changes where coalesce(time, '2000-01-01') >= @",
    "select count(*) from changes c where (select max(time) from blocks where height = c.height) = @",
    "select count(*) from changes where time > '2027-01-14T23:59:59.9995Z' and time < '2027-01-15T00:00:00.0005Z'",
    "select count(*) from changes where time < @ and time >= '2027-01-14'",
    "select count(*) from shipped where day < @",
];

#[test]
fn a_time_in_any_form_selects_the_right_rows_or_fails() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    let write = |key: &str| {
        let value = json!({ "time": key, "due": "soon" }).to_string();
        let operations = [
            json!({ "put": { "key": key, "value": value } }),
            json!({ "append": { "topic": "log", "entry": "1" } }),
        ];
        super::answers::submit(&net, "keys/client.pem", &operations)
    };
    let [_, second, _] = ["2027-01-15T00:00Z", "2027-01-15T01:00+01:00", "2027-01-15T02:00Z"].map(write);
    let [file, server] = Db::both(&net, &postgres, "timed");
    for db in [&file, &server] {
        db.catch_up();
        // Whole hours, at which equality counts.
        db.sql(&format!(
            "update blocks set time_ms = 1799971200000
                + case when height < {second} then -3600000 when height > {second} then 3600000 else 0 end;
             create view shipped as select time as day from changes"
        ));
    }
    let ask = |db: &Db<'_>, query: &str| db.json(&["query", "--offline", query])["rows"].clone();
    for form in FORMS {
        let counts = COUNTS.iter().enumerate().map(|(at, count)| format!("({count}) as c{at}"));
        let counts = Vec::from_iter(counts.map(|count| count.replace('@', &format!("'{form}'"))));
        // With the user's view in it, a query has no constant replaced.
        for counts in [&counts[..], &counts[..COUNTS.len() - 1]] {
            let query = format!("select {}", counts.join(", "));
            let expected = ask(&server, &query);
            assert!(expected[0]["c1"] == 2 && expected[0]["c2"] == 1, "{expected}");
            assert_eq!(ask(&file, &query), expected, "{form}");
        }
    }
    for (query, expected) in [
        ("from changes where time <= datetime('2027-01-15T01:00+01:00')", 2),
        ("from changes where time >= strftime('%Y-%m-%dT%H:%M:%fZ', '2027-01-15')", 2),
        ("from changes where time between '2027-01' and '2027-01-15' and time > ''", 2),
        ("from changes where date(time) = '2027-01-15T00:00Z' and strftime('%H', time) = '01'", 1),
        ("from changes, (select '2027-01-15T00:00Z' as since) where time > since", 1),
        ("from changes where time >= json->>'time' and time like '2027-01-15 %'", 1),
        // What a client has written stays text.
        ("from changes where key = '2027-01-15T00:00Z' and json->>'time' < '2027-01-15T01'", 1),
        ("from (select json->>'due' as time from changes) where time = 'soon'", 3),
    ] {
        assert_eq!(
            ask(&file, &format!("select count(*) as n {query}")),
            json!([{ "n": expected }]),
            "{query}"
        );
    }
    let plan = ask(&file, "explain query plan select * from blocks where time > '2027-01-15T00:00Z'");
    has(&plan.to_string(), &["blocks_by_time"]);
    assert_eq!(
        ask(&file, "select max(time) from changes"),
        json!([{ "max(time)": "2027-01-15 01:00:00.000" }])
    );

    file.sql("create view recent as select key from changes where time > '2027-01-15T00:00Z'");
    for condition in [
        "time > 'today'",
        "time > '01/15/2027'",
        "time > '2027-1-5'",
        "time > 2027-01-15",
        "time > 1800000000",
        "time > current_date - 1",
        "time > datetime('2027-01-15 22:00+01')",
        "time > json->>'due'",
        "time > expires_ms",
        "time in ('yesterday', 'today')",
        "time like '2027-01-15T%'",
        "expires_ms < datetime('now')",
        "key in (select key from recent)",
    ] {
        let query = format!("select count(*) from changes where {condition}");
        has(&file.fail(&["query", "--offline", &query], 1), &["would select the wrong rows"]);
    }
}
