//! A query changes nothing, and a bad database gets a clear error.

use super::{Db, ONE_MEMBER, postgres};
use crate::operate::proposals::has;
use std::io::Write;
use std::process::Command;
use support::harness::{Place, until};
use support::postgres::url;

#[test]
fn a_query_changes_neither_the_copy_nor_any_file() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    net.json(&["kv", "put", "a", "=1+1"]);
    let [file, database] = Db::both(&net, &postgres, "asked");
    let superuser = Db { url: url(postgres.dir.path(), "admin", "asked"), ..Db::file(&net, "") };
    let outside = place.path("outside");
    std::fs::create_dir(&outside).unwrap();
    let target = outside.join("written").display().to_string();
    let object = postgres.sql("admin", "asked", "select lo_from_bytea(0, 'x')");
    let export = format!("select lo_export({}, '{target}')", object.trim());
    let statements = [
        "delete from history",
        "delete from history returning seq",
        "with gone as (delete from history returning 1) select * from gone",
        "select 1; delete from history",
        "commit; delete from history",
        "explain analyze delete from history",
        "drop view state",
        "create table mine as select 1",
        "select 1 as one into mine",
        "vacuum",
        "pragma journal_mode = delete",
        "pragma wal_checkpoint",
        "select * from pragma_optimize",
        "do 'begin delete from history; end'",
        "select set_config('transaction_read_only', 'off', true)",
        "alter system set fsync = on",
        &format!("attach '{target}' as other"),
        &format!("vacuum into '{target}'"),
        &format!("select writefile('{target}', 'x')"),
        &format!("select load_extension('{target}')"),
        &format!("copy history to '{target}'"),
        &format!("copy history to program 'touch {target}'"),
        &export,
        &format!("select set_config('role', 'none', true), query_to_xml($${export}$$, true, true, '')"),
        "selec 1",
        "select nothing from state",
        "select 1 from state where \"nothing\" <> ''",
        "select value->>'a', 1 / 0 from state where json(value) = 1",
        "",
    ];
    for (db, judge) in [(&file, &file), (&database, &database), (&superuser, &database)] {
        db.catch_up();
        let before = judge.dump();
        for statement in statements {
            has(&db.fail(&["query", "--offline", statement], 1), &["Q0106", "SQL"]);
        }
        assert!(judge.dump() == before && outside.read_dir().unwrap().count() == 0, "{}", db.url);
        has(&db.fail(&["query", "select nothing from state"], 1), &["nothing"]);
        db.json(&["check"]);
        let printed = |format: &str, query: &str| {
            String::from_utf8(net.run(&db.arguments(&["query", "-o", format, query])).stdout).unwrap()
        };
        let query = "select key, value, -1.5 as n, null as none from state; -- a comment";
        assert_eq!(printed("csv", query).replace('\r', ""), "key,value,n,none\na,'=1+1,-1.5,\n");
        assert_eq!(
            printed("records", query),
            "{\"key\":\"a\",\"n\":-1.5,\"none\":null,\"value\":\"=1+1\"}\n"
        );
        let many =
            "with recursive n(i) as (select 1 union all select i + 1 from n where i < 2500) select i from n";
        assert_eq!(
            printed("plain", many)
                .lines()
                .skip(1)
                .map(|line| line.parse::<u32>().unwrap())
                .collect::<Vec<_>>(),
            Vec::from_iter(1..=2_500)
        );
    }
}

#[test]
fn an_analyst_needs_only_the_right_to_read() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    let first = net.json(&["kv", "put", "a", "1"])["height"].to_string();
    let db = Db::database(&net, &postgres, "shared", "");
    db.catch_up();
    postgres.sql(
        "admin",
        "shared",
        "create role analyst login; alter role analyst set default_transaction_read_only = on",
    );
    db.sql(
        "grant usage on schema quorate to analyst; grant select on all tables in schema quorate to analyst",
    );
    let analyst = Db { url: url(postgres.dir.path(), "analyst", "shared"), ..Db::file(&net, "") };
    net.json(&["kv", "put", "a", "2"]);
    has(&analyst.fail(&["query", "select 1"], 1), &["needs a running `quorate sql follow`, or --offline"]);
    let _follower = db.follow(&[]).says("following from");
    assert_eq!(analyst.rows("select value from state")[0]["value"], "2");
    analyst.json(&["check", "--replay"]);
    // Outside the testnet's directory, no genesis is known.
    assert_eq!(
        place.succeed(&analyst.arguments(&["query", "--offline", "--at", &first, "select value from state"])),
        "value\n1\n"
    );
}

#[test]
fn a_foreign_database_stays_as_it_is() {
    let place = Place::new();
    place.succeed(&["tls", "new", "--host", &place.address]);
    let options = [
        format!("listen-addresses={}", place.address),
        format!("ssl-cert-file={}", place.path("tls.pem").display()),
        format!("ssl-key-file={}", place.path("tls-key.pem").display()),
        "ssl=on".to_owned(),
    ];
    let Some(mut postgres) = postgres(&options.each_ref().map(String::as_str)) else { return };
    let net = place.testnet(&ONE_MEMBER);
    let commands: [&[&str]; 4] = [&["query", "select 1"], &["follow"], &["check"], &["receipt", "1.0"]];
    for db in Db::both(&net, &postgres, "theirs") {
        has(&db.fail(&["check"], 3), &["there is no copy"]);
        db.sql(if db.is_file() {
            "create table head (mine text)"
        } else {
            "create schema quorate; create table head (mine text)"
        });
        let before = std::fs::read(&db.url).ok();
        commands
            .iter()
            .for_each(|command| has(&db.fail(command, 1), &["is no copy of this ledger", "another --db"]));
        assert_eq!(std::fs::read(&db.url).ok(), before);
        // It fails if any other table was made.
        db.sql(if db.is_file() {
            "create table history (mine text)"
        } else {
            "drop table head; drop schema quorate"
        });
    }
    let text = Db::file(&net, "text");
    std::fs::write(&text.url, "key,value\n".repeat(50)).unwrap();
    commands.iter().for_each(|command| has(&text.fail(command, 1), &["no database of SQLite"]));
    assert_eq!(std::fs::read_to_string(&text.url).unwrap(), "key,value\n".repeat(50));
    assert!(!std::path::Path::new(&format!("{}-lock", text.url)).exists());
    let latin = Db::database(&net, &postgres, "latin", "encoding 'LATIN1' template template0");
    has(&latin.fail(&["follow"], 1), &["not UTF-8", "createdb"]);
    let files = || net.dir().read_dir().unwrap().count();
    let before = files();
    for db in [
        "mysql://ann:hunter2@localhost/a",
        "Host=localhost;Port=1;Database=shop;Username=ann;Password=hunter2",
        "host=localhost;port=1;password=hunter2",
        "dbname=shop;password=hunter2",
        "Driver={PostgreSQL};Pwd=hunter2;Url=http://localhost",
        "jdbc:postgresql://localhost:1/shop?user=ann&password=hunter2",
        "jdbc:postgresql:shop?password=hunter2",
        "postgresql+psycopg://ann:hunter2@localhost:1/shop",
        "postgres:/ann:hunter2@localhost:1/shop",
        "postgres//ann:hunter2@localhost:1",
        "postgres://localhost:1/shop;password=hunter2",
        "ann:hunter2@localhost:1",
        "//ann:hunter2@localhost:1",
        "localhost:1:shop:ann:hunter2",
    ] {
        let said = net.fail(&["sql", "query", "--db", db, "select 1"], 1).to_string();
        assert!(said.contains("--db cannot be used") && !said.contains("hunter2"), "{db}: {said}");
    }
    assert_eq!(files(), before);
    net.json(&["sql", "query", "--db", "./year=2027@12:00", "select 1"]);

    // A server elsewhere needs TLS and a password.
    postgres.create("guarded", "");
    postgres.sql("admin", "postgres", "alter role app password 'secret'");
    postgres.crash();
    std::fs::write(
        postgres.dir.path().join("data/pg_hba.conf"),
        "local all all trust\nhostssl all all all scram-sha-256\n",
    )
    .unwrap();
    postgres.run();
    std::fs::create_dir(place.path("other")).unwrap();
    assert!(
        place
            .command(&["tls", "new", "--host", &place.address])
            .current_dir(place.path("other"))
            .output()
            .unwrap()
            .status
            .success()
    );
    for (password, parameters, error) in [
        ("secret", "sslrootcert=../ca.pem", ""),
        ("guessed", "sslrootcert=../ca.pem", "password authentication failed"),
        ("secret", "sslrootcert=../other/ca.pem", "invalid peer certificate"),
        ("secret", "sslmode=verify-full", "sslrootcert=FILE"),
    ] {
        let db = format!("postgres://app@{}/guarded?{parameters}", place.address);
        let output = net
            .command(&["sql", "query", "--timeout", "60s", "--db", &db, "select 1"])
            .env("PGPASSWORD", password)
            .output()
            .unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(
            output.status.success() == error.is_empty() && said.contains(error) && !said.contains(password),
            "{said}"
        );
    }
}

#[test]
fn a_full_disk_leaves_a_copy_that_passes_its_check() {
    let place = Place::new();
    let Some(postgres) = postgres(&[]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    let noise: Vec<u8> =
        (0..3_000_u32).flat_map(|number| quorate_crypto::sha256(&number.to_be_bytes()).0).collect();
    std::fs::write(net.dir().join("large"), noise).unwrap();

    // The script runs in a mount namespace, with a small disk of its own.
    let script = r#"mkdir small && mount -t tmpfs -o size=4m small small && export QUORATE_DB=small/copy
        quorate() { "$0" --timeout 60s "$@"; }
        quorate sql query 'select 1' && quorate kv put large --file large
        ! cat /dev/zero > small/filler 2> /dev/null
        quorate sql query 'select 1' && exit 9
        quorate sql check --replay
        truncate -s -100K small/filler
        quorate sql query 'select 1' && exit 9
        quorate sql check --replay
        rm small/filler
        quorate sql query 'select count(*) as keys from state' && quorate sql check"#;
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-ec", script, env!("CARGO_BIN_EXE_quorate")]);
    let output = command.current_dir(net.dir()).env("HOME", place.path("home")).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success() && said.matches("the disk of small/copy is full").count() == 2, "{said}");
    has(&said, &["keys\n1\n", "and 1 after it"]);

    let small = postgres.small_disk();
    std::fs::create_dir(small.join("tables")).unwrap();
    let location = postgres.dir.path().join("small/tables");
    postgres.sql(
        "admin",
        "postgres",
        &format!("create tablespace small owner app location '{}'", location.display()),
    );
    let db = Db::database(&net, &postgres, "tight", "");
    db.sql("alter database tight set default_tablespace = small");
    let height = db.catch_up();
    let mut filler = std::fs::File::create(small.join("filler")).unwrap();
    while filler.write_all(&[0; 4_096]).is_ok() {}
    net.json(&["kv", "put", "again", "--file", "large"]);
    has(&db.fail(&["query", "select 1"], 1), &["is full", "No space left", "free space"]);
    let _follower = db.follow(&[]).says("No space left");
    assert_eq!(db.json(&["check", "--replay"])["height"], height);
    filler.set_len(0).unwrap();
    until("the follower goes on", || db.number("height from head") > height);
    assert_eq!(db.rows("select key from state").len(), 2);
    db.json(&["check", "--replay"]);
}
