//! A lying gateway changes no row of a copy.

use super::{Liar, Lie};
use quorate::DevLedger;
use std::process::{Command, Output};
use std::sync::atomic::Ordering;
use support::postgres::Postgres;

#[test]
fn a_liar_changes_no_row() {
    let Some(postgres) = Postgres::start(&[]) else { return };
    let (runtime, home) = (tokio::runtime::Runtime::new().unwrap(), tempfile::tempdir().unwrap());
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    runtime.block_on(async {
        let client = ledger.client().await.unwrap();
        client.kv().put("price", "truth").await.unwrap().committed().unwrap();
        client.kv().put("other", "1").await.unwrap().committed().unwrap();
    });
    let lie: Box<Lie> = Box::new(|path, encoded, _| {
        let at = encoded
            .windows(5)
            .position(|bytes| bytes == b"truth")
            .filter(|_| path.ends_with("/Subscribe"))?;
        Some([&encoded[..at], b"false", &encoded[at + 5..]].concat())
    });
    let (liar, address) = runtime.block_on(Liar::start(&ledger.endpoints()[0], lie, "nothing"));
    let sql = |gateways: &str, db: &str, arguments: &[&str]| -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.arg("sql").args(arguments).args([
            "--db",
            db,
            "-e",
            gateways,
            "--timeout",
            "60s",
            "--follow-members",
            "never",
        ]);
        command.arg("--genesis").arg(ledger.genesis()).env_clear().env("HOME", home.path()).output().unwrap()
    };
    let among = format!("{address},{}", ledger.endpoints()[1..].join(","));
    for db in [home.path().join("copy").display().to_string(), postgres.create("copy", "")] {
        // Alone, the liar can only keep a follower waiting.
        let mut follower = Command::new(env!("CARGO_BIN_EXE_quorate"));
        follower.args([
            "sql",
            "follow",
            "-q",
            "--db",
            &db,
            "-e",
            &address,
            "--follow-members",
            "never",
            "--genesis",
        ]);
        let (before, begun) = (liar.lies.load(Ordering::Relaxed), std::time::Instant::now());
        let mut follower =
            follower.arg(ledger.genesis()).env_clear().env("HOME", home.path()).spawn().unwrap();
        while liar.lies.load(Ordering::Relaxed) < before + 2 && begun.elapsed() < super::LONG {
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
        follower.kill().and_then(|()| follower.wait()).unwrap();
        assert!(liar.lies.load(Ordering::Relaxed) >= before + 2);
        let query = "select value from history where key = 'price'";
        assert_eq!(sql(&address, &db, &["query", "--offline", query]).stdout, b"value\n");
        let answer = sql(&among, &db, &["query", query]);
        assert_eq!(answer.stdout, b"value\ntruth\n", "{answer:?}");
        assert!(sql(&among, &db, &["check", "--replay"]).status.success());
    }
}
