//! A follower lives through what administrators do to PostgreSQL, and shares a pooler with other programs.

use super::{Db, Follower, ONE_MEMBER, postgres};
use crate::operate::proposals::has;
use std::io::Read;
use std::process::Stdio;
use support::harness::{Net, Place, until};
use support::postgres::{POOLER_PORT, Postgres, url};
use support::process::Process;
use support::scrape::get;

/// The keys of the copy in `shop`, as one word.
fn keys(server: &Postgres) -> String {
    server.sql("admin", "shop", "select string_agg(key, '' order by key) from state").trim().to_owned()
}

/// Waits until the follower has copied the `expected` keys.
#[track_caller]
fn copies(follower: &mut Follower, server: &Postgres, expected: &str) {
    until(expected, || {
        assert!(follower.process.0.try_wait().unwrap().is_none(), "{}", follower.said());
        keys(server) == expected
    });
}

fn put(net: &Net<'_>, key: &str) {
    net.json(&["kv", "put", key, "1"]);
}

/// A session of `psql` that has run `sql`, and stays open.
fn session(server: &Postgres, user: &str, sql: &str) -> Process {
    let mut command = server.psql(user, "shop", sql);
    command.args(["-c", "select 'done'", "-f", "-"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = Process(command.spawn().unwrap());
    let mut printed = [0; 5];
    process.0.stdout.as_mut().unwrap().read_exact(&mut printed).unwrap();
    assert_eq!(&printed, b"done\n");
    process
}

#[test]
fn a_follower_lives_through_the_promotion_of_a_standby_that_lags() {
    let place = Place::new();
    let Some(mut primary) = postgres(&[]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    put(&net, "a");
    Db::database(&net, &primary, "shop", "").catch_up();
    let standby = primary.standby(&[]);
    let both = format!("{},{}", url(primary.dir.path(), "app", "shop"), standby.dir.path().display());
    let db = Db { url: both, ..Db::file(&net, "") };
    let mut follower = db.follow(&[]).says("current at block");
    put(&net, "b");
    copies(&mut follower, &standby, "ab");

    standby.sql("admin", "shop", "alter system set primary_conninfo = ''");
    standby.sql("admin", "shop", "select pg_reload_conf()");
    until("the standby is cut off", || {
        standby.sql("admin", "shop", "select 1 from pg_stat_wal_receiver").is_empty()
    });
    put(&net, "c");
    net.json(&["kv", "put", "a", "2"]);
    db.catch_up();
    assert_eq!([keys(&primary), keys(&standby)], ["abc", "ab"]);
    primary.crash();
    put(&net, "d");
    let mut follower = follower.says("read-only transaction");
    standby.sql("admin", "shop", "select pg_promote()");
    copies(&mut follower, &standby, "abcd");
    assert_eq!(
        standby.sql("admin", "shop", "select value from changes where key = 'a' order by seq"),
        "1\n2\n"
    );
    assert_eq!(db.json(&["check", "--replay"])["keys"], 4);
    follower.stop();
}

#[test]
fn a_follower_outlasts_each_refusal_and_says_why() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    put(&net, "a");
    let db = Db::database(&net, &postgres, "shop", "");
    let admin = |sql: &str| postgres.sql("admin", "shop", sql);
    admin("create user guest; alter database shop set lock_timeout = '100ms'");
    // A right that is missing from the start is a mistake in the set-up.
    let guest = Db { url: url(postgres.dir.path(), "guest", "shop"), ..Db::file(&net, "") };
    has(&guest.follow(&[]).ends(1), &["lacks a right"]);

    db.catch_up();
    assert_eq!(db.sql("select relreplident from pg_class where oid = 'head'::regclass"), "f");
    // The copy becomes one of version 0.3.0. A role that cannot write takes the follower's lock.
    admin("alter table head replica identity default; create publication everything for all tables");
    let _squatter =
        session(&postgres, "guest", "do 'begin perform pg_advisory_lock(x''71756f72617465''::bigint); end'");
    let metrics = format!("{}:9238", place.address);
    let mut follower = db.follow(&["--metrics", &metrics]).says("current at block");

    let builder = session(&postgres, "admin", "begin; lock table history in share mode");
    put(&net, "b");
    follower = follower.says("lock timeout");
    drop(builder);
    copies(&mut follower, &postgres, "ab");

    admin("set lock_timeout = 0; create index numbers on history (cast(value as bigint))");
    net.json(&["kv", "put", "c", "no number"]);
    follower = follower.says("invalid input syntax");
    // The reason stays while the follower begins again.
    let starts = follower.said().matches("following from").count();
    until("it begins again", || follower.said().matches("following from").count() > starts);
    has(&get(&metrics, "/readyz"), &["503", "invalid input syntax"]);
    admin("set lock_timeout = 0; drop index numbers");
    copies(&mut follower, &postgres, "abc");
    until("it is ready", || get(&metrics, "/readyz").contains("200 OK"));

    admin("alter user app nologin");
    admin("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'app'");
    put(&net, "d");
    follower = follower.says("not permitted to log in");
    admin("alter user app login");
    copies(&mut follower, &postgres, "abcd");
    follower.stop();
    db.json(&["check", "--replay"]);
}

#[test]
fn behind_a_pooler_all_commands_work_and_leave_nothing() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let Some(_pooler) = postgres.pooler() else { return };
    let net = place.testnet(&ONE_MEMBER);
    let pooled = format!("{}&port={POOLER_PORT}", postgres.create("shop", ""));
    let db = Db { url: pooled, ..Db::file(&net, "") };
    // The pool has one session, so this other program gets the one that we have used.
    let traces = || {
        let query = "select name from pg_settings where source = 'session' and name <> 'application_name'
            union all select name from pg_prepared_statements
            union all select locktype from pg_locks where locktype = 'advisory'
            union all select relname from pg_class where relnamespace = pg_my_temp_schema()";
        let output =
            postgres.psql("app", "shop", query).args(["-p", POOLER_PORT]).env_clear().output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    put(&net, "a");
    let first = db.catch_up().to_string();
    put(&net, "b");
    assert_eq!(db.rows("select key from state").len(), 2);
    assert_eq!(traces(), "");

    // The fence chooses one of two followers, and the other waits for its end.
    let followers = [db.follow(&[]).says("current at block"), db.follow(&[])];
    let waits = |follower: &Follower| follower.said().contains("takes over when it ends");
    until("one follower waits", || {
        put(&net, "c");
        followers.iter().any(waits)
    });
    assert_eq!(traces(), "");
    put(&net, "d");
    assert_eq!(db.rows("select key from state").len(), 4);
    assert_eq!(
        db.json(&["query", "--at", &first, "select key from state"])["rows"].as_array().unwrap().len(),
        1
    );
    db.json(&["check", "--replay"]);
    assert_eq!(traces(), "");

    let [one, other] = followers;
    let (mut waiting, writing) = if waits(&one) { (one, other) } else { (other, one) };
    writing.stop();
    put(&net, "e");
    copies(&mut waiting, &postgres, "abcde");
    waiting.stop();
    assert_eq!(traces(), "");
}
