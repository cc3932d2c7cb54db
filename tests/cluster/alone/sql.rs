//! Measures copies of 100,000 and of a million writes, with the optimised program in `QUORATE_FAST`.

use crate::ledger::sql::{Db, postgres};
use serde_json::Value;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::process::{Command, Stdio};
use std::time::Instant;
use support::harness::{Net, Place};
use support::process::{Process, peak_kib};

const RUNS: usize = 3;

pub(super) fn fast(net: &Net<'_>, line: &str) -> Command {
    let mut command = Command::new(std::env::var("QUORATE_FAST").unwrap());
    command.args(["-q", "-o", "jsonl", "--timeout", "120s"]).args(line.split(' '));
    command.current_dir(net.dir()).env("HOME", net.place.path("home"));
    command
}

pub(super) fn run(net: &Net<'_>, line: &str) -> Value {
    let output = fast(net, line).output().unwrap();
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

fn testnet(place: &Place) -> Net<'_> {
    let net = place.new_testnet(&[]);
    run(&net, "testnet up --detach");
    net
}

/// The seconds until a follower is current, and its peak memory in MiB.
fn follow(net: &Net<'_>, db: &Db<'_>) -> (f64, f64) {
    let begun = Instant::now();
    let mut follower =
        Process(fast(net, &format!("sql follow --db {}", db.url)).stdout(Stdio::piped()).spawn().unwrap());
    assert!(BufReader::new(follower.0.stdout.take().unwrap()).read_line(&mut String::new()).unwrap() > 0);
    let seconds = begun.elapsed().as_secs_f64();
    (seconds, peak_kib(follower.0.id()) as f64 / 1024.0)
}

/// The median, and the text for it with the lowest and the highest value.
pub(super) fn spread(mut values: Vec<f64>) -> (f64, String) {
    values.sort_by(f64::total_cmp);
    let median = values[values.len() / 2];
    (median, format!("{median:.2} ({:.2} to {:.2})", values[0], values[values.len() - 1]))
}

fn name(db: &Db<'_>) -> &'static str {
    if db.is_file() { "SQLite" } else { "PostgreSQL" }
}

#[test]
#[ignore = "takes minutes: `.ci/full sql` runs it"]
fn a_million_writes_need_level_memory_and_use_an_index() {
    let place = Place::new().with_huge_pages();
    let Some(postgres) = postgres(&["fsync=on", "shared-buffers=128MB"]) else { return };
    let net = testnet(&place);
    let (mut measured, mut written) = (Vec::new(), 0);
    for keys in [100_000_u32, 1_000_000] {
        let mut file = BufWriter::new(std::fs::File::create(net.dir().join("keys.csv")).unwrap());
        writeln!(file, "key,value").unwrap();
        for number in written..keys {
            writeln!(file, r#"ship/{number},"{{""n"":{number},""note"":""{}""}}""#, "x".repeat(100)).unwrap();
        }
        drop(file);
        let begun = Instant::now();
        run(&net, "kv import keys.csv");
        println!(
            "{keys} keys: the ledger imports {:.0} keys/s",
            f64::from(keys - written) / begun.elapsed().as_secs_f64()
        );
        written = keys;
        let past = run(&net, &format!("kv put ship/7 after-{keys}"))["height"].as_u64().unwrap() - 1;
        for db in Db::both(&net, &postgres, &format!("keys{keys}")) {
            let (seconds, memory) = follow(&net, &db);
            let starts: Vec<_> = (0..RUNS).map(|_| follow(&net, &db)).collect();
            let (start, text) = spread(starts.iter().map(|start| start.0).collect());
            let memory = starts.iter().map(|start| start.1).fold(memory, f64::max);
            let begun = Instant::now();
            assert_eq!(run(&net, &format!("sql check --db {}", db.url))["keys"], keys);
            let (rate, checked) = (f64::from(keys) / seconds, begun.elapsed().as_secs_f64());
            println!(
                "{keys} keys, {}: {rate:.0} rows/s, {memory:.0} MiB, a start in {text} s, a check in {checked:.0} s",
                name(&db)
            );
            measured.push((start, memory));

            let explain = if db.is_file() { "explain query plan" } else { "explain" };
            for (query, at) in [
                ("select * from changes where app = 'kv' and key = 'ship/7' order by seq desc", None),
                ("select * from state where app = 'kv' and key = 'ship/7'", Some(past)),
            ] {
                let ask = |query: &str| {
                    let mut command = fast(&net, &format!("sql query --db {}", db.url));
                    let output = command.args(at.map(|at| format!("--at={at}"))).arg(query).output().unwrap();
                    serde_json::from_slice::<Value>(&output.stdout).unwrap()["rows"].clone()
                };
                let plan = ask(&format!("{explain} {query}")).to_string();
                assert!(
                    plan.contains("history_by_key")
                        && !plan.contains("SCAN r")
                        && !plan.contains("Seq Scan on history"),
                    "{plan}"
                );
                assert_eq!(ask(query)[0]["value"] == format!("after-{keys}"), at.is_none());
            }
        }
    }
    for (small, large) in measured.iter().zip(&measured[2..]) {
        assert!(
            large.0 <= 12.0 * small.0 && large.1 <= 1.5 * small.1,
            "start and memory: {small:?}, then {large:?}"
        );
    }
}

#[test]
#[ignore = "takes minutes: `.ci/full sql` runs it"]
fn a_follower_catches_up_faster_than_the_ledger_commits() {
    let Some(postgres) = postgres(&["fsync=on", "shared-buffers=128MB"]) else { return };
    let mut ratios = [Vec::new(), Vec::new()];
    for round in 0..RUNS {
        let place = Place::new().with_huge_pages();
        let net = testnet(&place);
        let begun = Instant::now();
        run(&net, "tx bench --clients 1000 --duration 15s");
        let committing = begun.elapsed().as_secs_f64();
        for (db, ratios) in Db::both(&net, &postgres, &format!("round{round}")).iter().zip(&mut ratios) {
            let (seconds, _) = follow(&net, db);
            let count: f64 = db.sql("select count(*) from transactions").parse().unwrap();
            println!(
                "{}: {:.0} transactions/s against the ledger's {:.0}",
                name(db),
                count / seconds,
                count / committing
            );
            ratios.push(committing / seconds);
        }
    }
    let [file, server] = ratios.map(spread);
    println!("times the ledger's rate: SQLite {}, PostgreSQL {}", file.1, server.1);
    assert!(file.0 > 1.0 && server.0 > 1.0);
}
