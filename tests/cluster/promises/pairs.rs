//! Checks that programs before 0.2.0 refuse a pair, whose signatures they would count wrongly.
//! `.ci/full upgrades` builds these programs and runs the test.

use crate::promises::released_clients::old_command;
use crate::promises::upgrades::{OLD, old_is_0_2_or_later, program};
use std::process::{Command, Stdio};
use support::harness::Place;

#[test]
#[ignore = "needs QUORATE_OLD"]
fn released_programs_use_a_pair_or_refuse_its_genesis() {
    let place = Place::new();
    let net = place.testnet(&["--standby"]);
    if old_is_0_2_or_later() {
        let put = old_command(&net, &["--timeout", "60s", "kv", "put", "a", "1"]).output().unwrap();
        return assert!(put.status.success(), "{put:?}");
    }
    let refuses = |arguments: &[&str], code: &str| {
        let mut old = Command::new(program(OLD));
        old.args(arguments).current_dir(net.dir()).env_clear().env("HOME", place.path("old-home"));
        let output = old.stdin(Stdio::null()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && text.contains(code), "{arguments:?}: {text}");
    };
    refuses(&["genesis", "check", "genesis.toml"], "Q0103");
    refuses(&["kv", "put", "a", "1"], "Q0103");
    net.succeed(&["testnet", "kill", "1"]);
    refuses(&["node", "run", "--dir", "node1"], "Q0103");

    // Without the new key, the file describes another ledger.
    let genesis = std::fs::read_to_string(net.dir().join("genesis.toml")).unwrap();
    let edited = genesis.replace("standby = true\n", "").replace("format = 2", "format = 1");
    std::fs::write(net.dir().join("edited.toml"), edited).unwrap();
    let on_edited = ["--genesis", "edited.toml", "-e", &net.api(0), "-k", "keys/client.pem"];
    refuses(&[&on_edited[..], &["kv", "put", "a", "1"]].concat(), "Q0303");
}
