//! The settings that connect `psql` give us the same session, or are refused by name.

use super::{Db, ONE_MEMBER, postgres};
use std::process::{Command, Output};
use support::harness::Place;
use support::needs::lacks;

const LOGINS: &str = "
    local replication all trust
    local all all trust
    host all app all trust
    host all guarded all scram-sha-256
    hostssl all holder all cert
    hostnossl all plain all trust
";
const ROLES: &str = "create user guarded password 'se:c/ret' in role app; create user holder in role app;
    create user plain in role app";

/// All that tells two sessions apart. Each program has its own default name.
const SESSION: &str = "
    select concat_ws(' ', current_setting('port'), inet_server_addr(), current_user, current_database(), ssl, version,
        client_dn, current_setting('work_mem'), nullif(nullif(current_setting('application_name'), 'psql'), 'quorate'))
    from pg_stat_ssl where pid = pg_backend_pid()";

fn session(output: &Output) -> Option<String> {
    let printed = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| printed.lines().next_back().unwrap().to_owned())
}

#[test]
fn psql_judges_the_settings() {
    if lacks(&["openssl"]) {
        return;
    }
    let place = Place::new();
    let mut files = Command::new("sh");
    files.args(["-c", include_str!("settings/files.sh"), "sh", &place.address]).current_dir(place.dir.path());
    let made = files.output().unwrap();
    assert!(made.status.success(), "{made:?}");
    let install = |name: &str| {
        let key = Some(place.path(name).with_extension("key")).filter(|key| key.exists());
        std::fs::copy(key.unwrap_or_else(|| place.path("server.key")), place.path("installed.key")).unwrap();
        std::fs::copy(place.path(name), place.path("server.crt")).unwrap();
    };
    install("modern.crt");
    let listen = format!("listen-addresses={}", place.address);
    let [certificate, key, roots] = [("cert", "server.crt"), ("key", "installed.key"), ("ca", "root.crt")]
        .map(|(kind, name)| format!("ssl-{kind}-file={}", place.path(name).display()));
    let Some(mut primary) = postgres(&[&listen, &certificate, &key, &roots, "ssl=on"]) else { return };
    let net = place.testnet(&ONE_MEMBER);
    Db::database(&net, &primary, "shop", "").catch_up();
    drop(net);
    primary.sql("admin", "postgres", ROLES);
    std::fs::write(primary.dir.path().join("data/pg_hba.conf"), LOGINS).unwrap();
    let standby = primary.standby(&[&listen, "port=5433"]);
    let psql = primary.psql("", "", "");
    let [first, second] = [&primary, &standby].map(|server| server.dir.path().display().to_string());

    let cases = include_str!("settings/cases.txt").lines();
    for case in cases.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let case =
            case.replace("ADDRESS", &place.address).replace("FIRST", &first).replace("SECOND", &second);
        let columns = Vec::from_iter(case.split('|').map(str::trim));
        let &[who, variables, db, ref reason @ ..] = columns.as_slice() else {
            primary.crash();
            install(&case);
            primary.run();
            continue;
        };
        let run = |mut command: Command| {
            command
                .envs(variables.split_whitespace().map(|pair| pair.split_once('=').unwrap()))
                .output()
                .unwrap()
        };
        let theirs = (who != "not us")
            .then(|| run(place.command_of(psql.get_program().as_ref(), &["-XAtw", "-d", db, "-c", SESSION])));
        let ours = run(place.command(&["sql", "query", "--offline", "--db", db, SESSION]));
        let is_as_expected = match (who, theirs.as_ref().and_then(session), session(&ours)) {
            ("both", Some(theirs), Some(ours)) => theirs == ours,
            ("ours", _, Some(_)) => true,
            ("psql", Some(_), None) | ("neither" | "not us", None, None) => {
                // The fix names many parameters, so only what precedes it counts.
                String::from_utf8_lossy(&ours.stderr).split("fix:").next().unwrap().contains(reason[0])
            }
            _ => false,
        };
        assert!(is_as_expected, "{case}\npsql: {theirs:?}\nours: {ours:?}");
    }
}
