//! A command leaves a session of PostgreSQL that has gone silent, but not one whose statement is only long.
//! Each case takes over half a minute, so they run side by side.

use super::{Db, ONE_MEMBER, postgres};
use crate::operate::proposals::has;
use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use support::harness::{Net, Place, until};
use support::postgres::{POOLER_PORT, Postgres, url};
use support::scrape::get;

const SOCKET: &str = ".s.PGSQL.5432";
/// The first connection that sends this goes silent.
const CUE: &str = "hush";
const LONG: &str = "select 'slept' as word from pg_sleep(35)";

/// Passes connections on to a server. A silent one passes nothing, not even its end, so the server keeps its session.
struct Tunnel {
    dir: tempfile::TempDir,
    opened: Arc<AtomicUsize>,
    /// The connections below this number are silent.
    silent: Arc<AtomicUsize>,
}

impl Tunnel {
    fn to(server: &Postgres) -> Self {
        let tunnel =
            Self { dir: tempfile::tempdir().unwrap(), opened: Arc::default(), silent: Arc::default() };
        let listener = UnixListener::bind(tunnel.dir.path().join(SOCKET)).unwrap();
        let (to, opened, silent) =
            (server.dir.path().join(SOCKET), tunnel.opened.clone(), tunnel.silent.clone());
        std::thread::spawn(move || {
            let mut kept = Vec::new();
            for client in listener.incoming() {
                let (ends, number) =
                    ([client.unwrap(), UnixStream::connect(&to).unwrap()], opened.fetch_add(1, SeqCst));
                for at in [0, 1] {
                    let [from, to] = [at, 1 - at].map(|end| ends[end].try_clone().unwrap());
                    let silent = silent.clone();
                    std::thread::spawn(move || Self::pass(from, to, number, &silent));
                }
                kept.push(ends);
            }
        });
        tunnel
    }

    fn pass(mut from: UnixStream, mut to: UnixStream, number: usize, silent: &AtomicUsize) {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            if buffer[..length].windows(CUE.len()).any(|bytes| bytes == CUE.as_bytes()) {
                let _ = silent.compare_exchange(0, number + 1, SeqCst, SeqCst);
            }
            if number >= silent.load(SeqCst) {
                let _ = to.write_all(&buffer[..length]);
            }
        }
        if number >= silent.load(SeqCst) {
            let _ = to.shutdown(Shutdown::Both);
        }
    }
}

fn at<'a>(net: &'a Net<'a>, url: String) -> Db<'a> {
    Db { url, ..Db::file(net, "") }
}

#[test]
fn a_follower_leaves_a_silent_session_and_a_silent_server() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    net.json(&["kv", "put", "a", "1"]);
    let [session, server] = ["session", "server"].map(|name| Db::database(&net, &postgres, name, ""));
    let (forgetful, hung) = (Tunnel::to(&postgres), Tunnel::to(&postgres));
    let metrics = format!("{}:9238", place.address);
    // A login at the hung server would outlast the test.
    let both = format!(
        "{},{}&connect_timeout=3600",
        url(hung.dir.path(), "app", "server"),
        postgres.dir.path().display()
    );
    let followers = [
        at(&net, url(forgetful.dir.path(), "app", "session")).follow(&["--metrics", &metrics]),
        at(&net, both).follow(&[]),
    ]
    .map(|follower| follower.says("current at block"));
    let holders =
        || postgres.sql("admin", "postgres", "select pid from pg_locks where locktype = 'advisory'");
    let old = holders();

    forgetful.silent.store(forgetful.opened.load(SeqCst), SeqCst);
    hung.silent.store(usize::MAX, SeqCst);
    net.json(&["kv", "put", "b", "1"]);
    until("the metrics show what the copy lacks", || {
        !get(&metrics, "/metrics").contains("quorate_sql_blocks_behind 0")
    });
    assert!(!followers[0].said().contains("silent"));
    for (follower, db) in followers.into_iter().zip([&session, &server]) {
        let follower = follower.says("the session has been silent for 30 s; trying again");
        until("the copy has the write", || db.number("count(*) from state") == 2);
        assert!(!follower.said().contains("another follower"), "{}", follower.said());
        follower.stop();
    }
    assert!(old.lines().count() == 2 && old.lines().all(|pid| !holders().lines().any(|held| held == pid)));
}

#[test]
fn a_query_outlasts_a_silent_session_and_may_take_long() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let Some(_pooler) = postgres.pooler() else { return };
    let net = place.testnet(&ONE_MEMBER);
    let db = Db::database(&net, &postgres, "shop", "");
    db.catch_up();
    postgres.sql("admin", "shop", "create user single connection limit 1 in role pg_read_all_data");
    let tunnel = Tunnel::to(&postgres);
    let ask = |url: &str, sql: &str| {
        let output = net.run(&["sql", "query", "--offline", "--db", url, sql]);
        assert!(output.status.success(), "{url}: {output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    std::thread::scope(|scope| {
        // In the last two, no second connection can learn what the first does.
        for url in [
            db.url.clone(),
            url(postgres.dir.path(), "single", "shop"),
            format!("{}&port={POOLER_PORT}", db.url),
        ] {
            scope.spawn(move || {
                let said = ask(&url, LONG);
                assert!(said.contains("slept") && !said.contains("silent"), "{url}: {said}");
            });
        }
        let said = ask(&url(tunnel.dir.path(), "app", "shop"), &format!("select upper('{CUE}') as word"));
        has(&said, &["HUSH", "the session has been silent for 30 s; trying again"]);
    });
}
