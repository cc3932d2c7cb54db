//! Tests what commands show to a person: colour, advice, and the check of a node's files.

use crate::tools::commands::check;
use serde_json::Value;
use std::process::{Command, Output};
use support::harness::{Place, end, until};

/// Everything that a command has printed.
pub(crate) fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

/// `text` without the sequences that set a colour.
fn without_colour(text: &str) -> String {
    let mut pieces = text.split('\u{1b}');
    let first = pieces.next().unwrap().to_owned();
    first + &pieces.map(|piece| piece.split_once('m').unwrap().1).collect::<String>()
}

#[test]
fn a_terminal_gets_colour_in_the_same_columns() {
    if support::needs::lacks(&["script"]) {
        return;
    }
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    let on_terminal = |variable: &str, line: &str| {
        let line = format!("{variable} '{}' {line}", env!("CARGO_BIN_EXE_quorate"));
        let mut script = Command::new("script");
        script.args(["-qc", &line, "/dev/null"]).current_dir(net.dir()).env_clear().env("TERM", "xterm");
        script.env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", place.path("home"));
        printed(&script.stdin(std::process::Stdio::null()).output().unwrap())
    };
    let has_colour = |text: &str| text.contains("\u{1b}[");
    for line in ["status", "health", "node check --dir node0", "explain nonsense", "kv --help", "nonsense"] {
        assert!(has_colour(&on_terminal("", line)), "{line}");
        assert!(!has_colour(&on_terminal("NO_COLOR=1", line)), "{line}");
        assert!(!has_colour(&on_terminal("", &format!("{line} --color never"))), "{line}");
        let piped = |more: &[&str]| printed(&net.run(&[more, &Vec::from_iter(line.split(' '))].concat()));
        assert!(!has_colour(&piped(&[])) && has_colour(&piped(&["--color", "always"])), "{line}");
        assert!(!has_colour(&piped(&["--color", "always", "-o", "json"])), "{line}");
    }
    assert!(has_colour(&on_terminal("", "why")) && !has_colour(&on_terminal("TERM=dumb", "status")));
    until("two tables of the same moment differ only in colour", || {
        without_colour(&on_terminal("", "status")) == on_terminal("NO_COLOR=1", "status")
    });
    net.succeed(&["kv", "put", "a", "warning: PASS"]);
    assert_eq!(net.run(&["--color", "always", "kv", "get", "a"]).stdout, b"warning: PASS");
}

#[test]
fn testnet_commands_take_their_directory_in_both_forms_and_say_what_to_do() {
    let place = Place::new();
    let net = place.new_testnet(&["-n", "1", "--allow-crash-only"]);
    assert!(printed(&net.run(&["status"])).contains("quorate testnet up"));
    let stopped = place.fail(&["node", "status", "--dir", "net/node0"], 7);
    assert_eq!(stopped["fix"][0], "start it: quorate node run --dir net/node0", "{stopped}");
    let up = place.run(&["testnet", "up", "--dir", "net", "--detach"]);
    assert!(up.stdout.is_empty() && printed(&up).contains(&net.api(0)), "{}", printed(&up));
    place.succeed(&["testnet", "status", "--dir", "net"]);
    let running = place.fail(&["testnet", "start", "0", "net"], 2);
    assert_eq!(running["fix"][0], "to stop it and start it again: quorate testnet restart 0 --dir net");

    let followed = place.path("followed");
    let mut follow = place.command(&["testnet", "logs", "net", "0", "-f", "-l", "1"]);
    let follow = follow.stdout(std::fs::File::create(&followed).unwrap()).spawn().unwrap();
    let has = |text: &str| std::fs::read_to_string(&followed).unwrap().contains(text);
    until("the end of the log is printed", || has("node0  "));
    place.succeed(&["testnet", "restart", "0", "net"]);
    until("a new line is printed", || has("stopping"));
    end(follow);

    // Inside the testnet's directory, a chosen gateway needs no genesis.
    until("the replica votes", || net.status().0);
    net.succeed(&["-e", &net.api(0), "status"]);
    let elsewhere = net.command(&["status"]).env("QUORATE_ENDPOINT", "127.0.0.9:1").output().unwrap();
    assert!(printed(&elsewhere).contains("127.0.0.9:1:"), "{}", printed(&elsewhere));
    let elsewhere = net.fail(&["node", "status", "--dir", "node0", "-e", "127.0.0.9:1"], 7);
    assert!(elsewhere["why"].as_str().unwrap().contains("127.0.0.9:1:"), "{elsewhere}");

    // A ledger that the user names wins over one that is merely found, and gets none of its keys.
    let new = "testnet new other --base-port 0 -n 1 --allow-crash-only";
    place.succeed(&Vec::from_iter(new.split(' ')));
    let named = |command: &[&str]| {
        let mut command = place.command(command);
        printed(
            &command
                .current_dir(place.path("other"))
                .env("QUORATE_GENESIS", "../net/genesis.toml")
                .output()
                .unwrap(),
        )
    };
    assert!(named(&["status"]).contains("1 of 1 replicas vote"), "{}", named(&["status"]));
    assert!(named(&["kv", "put", "a", "1"]).contains("there is no key to sign with"));
}

#[test]
fn node_check_finds_what_would_stop_a_start_and_a_testnet_may_use_tls() {
    let place = Place::new();
    let net = place.new_testnet(&["-n", "1", "--allow-crash-only"]);
    let path = net.dir().join("node0/quorate.toml");
    let good = std::fs::read_to_string(&path).unwrap();
    let checked = |old: &str, new: &str| {
        std::fs::write(&path, good.replace(old, new)).unwrap();
        let output = net.run(&["-o", "json", "node", "check", "--dir", "node0"]);
        let document: Value = serde_json::from_slice(&output.stdout).expect(new);
        let checks = document["checks"].as_array().unwrap().iter().filter(|one| one["result"] != "pass");
        let found = checks.map(|one| format!("{} {}", one["result"], one["check"]).replace('"', ""));
        (output.status.code().unwrap(), found.collect::<Vec<_>>().join(", "))
    };
    let tls = "[api]\ntls-cert = \"tls.pem\"\ntls-key = \"tls-key.pem\"";
    for (old, new, exit, found) in [
        ("[node]", "[node]", 0, ""),
        ("[peer]", "[peer]\naddresses = { eve = \"127.0.0.1:1\" }", 0, "warn configuration"),
        ("[node]", "[node]\ngenesis = \"none\"", 1, "fail genesis, skip keys"),
        ("[node]", "[node]\nkeys = \"none\"", 8, "fail keys, skip data directory"),
        ("[node]", "[node]\ndir = \"none\"", 9, "fail data directory"),
        ("[log]", "[log]\nlevel = \"loud\"", 1, "fail configuration"),
        ("[api]", tls, 1, "fail certificates"),
    ] {
        assert_eq!(checked(old, new), (exit, found.to_owned()), "{new}");
    }
    assert!(!net.dir().join("node0/none").exists() && !net.dir().join("node0/data/LOCK").exists());

    net.succeed(&["tls", "new", "--host", &place.address, "--out", "node0"]);
    assert_eq!(checked("[api]", tls), (0, "warn certificates".to_owned()), "the genesis has http://");
    net.up();
    net.succeed(&["kv", "put", "a", "1"]);
    check(&place, &net.json(&["node", "check", "--dir", "node0"]));
    // A client that lacks TLS is refused, which is no sign of a lost quorum.
    for command in ["status", "why", "health"] {
        let refused = net.fail(&["-e", &net.api(0), command], 7);
        assert!(refused["code"] == "Q0505" && !refused["fix"].to_string().contains("start"), "{refused}");
    }
}
