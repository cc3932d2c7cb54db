//! Checks that this program works in an installation that was set up for an older version, commit
//! 244d9de. The folder `installed` holds that commit's systemd unit file, alerts and operator
//! documentation. The test takes the configuration and the scripts from that documentation.

use crate::operate::operating::{ALL_VOTE, NAMES};
use std::os::unix::net::UnixDatagram;
use support::harness::{Place, TIME_LIMIT};
use support::machines::{Machine, Network, lacks_machines};
use support::pages;

const UNIT: &str = include_str!("installed/quorate@.service");
const OPERATING: &str = include_str!("installed/operating.txt");
const RECIPES: &str = include_str!("installed/recipes.txt");
const ALERTS: &str = include_str!("installed/alerts.yml");

/// Starts a node with the command line from the unit file.
fn start(machine: &Machine, name: &str, environment: &str) {
    let key = |key: &str| UNIT.lines().find_map(|line| line.strip_prefix(key)).unwrap();
    let command = key("ExecStart=").replace("%S", "/var/lib").replace("%i", name);
    machine.run(&format!("umask {}; {environment} {command} &", key("UMask=")));
}

#[test]
fn files_and_scripts_of_an_old_installation_work_unchanged() {
    if lacks_machines() {
        return;
    }
    let place = Place::new();
    let network = Network::new(&place);
    let machines =
        [0, 1, 2, 3].map(|number| network.machine(NAMES[number], &format!("10.0.0.{}", number + 1)));
    let alice = &machines[0];
    let [keys, genesis, use_it, ..] = pages::blocks(OPERATING)[..] else { panic!("three blocks") };
    for (machine, name) in machines.iter().zip(NAMES) {
        machine.run(&keys.replace("alice", name));
        std::fs::create_dir_all(alice.home.join(name)).unwrap();
        let member = format!("{name}/member.toml");
        if name != "alice" {
            std::fs::copy(machine.home.join(&member), alice.home.join(&member)).unwrap();
        }
    }
    // The documented command has the placeholder `qpk1...` where the user pastes a public key. Fill
    // in the real keys.
    let genesis = genesis.replace("--client qpk1...", "--client $(quorate key show client.pem)");
    alice.run(&genesis.replace("--operator qpk1...", "--operator $(quorate key show operator.pem)"));
    for (machine, name) in machines.iter().zip(NAMES) {
        let dir = machine.home.join(name);
        std::fs::copy(alice.home.join("genesis.toml"), dir.join("genesis.toml")).unwrap();
        std::fs::write(dir.join("quorate.toml"), pages::blocks_in(OPERATING, "toml")[0]).unwrap();
        machine.run(&format!(
            "mkdir /var/lib/quorate; cp -R {name} /var/lib/quorate; quorate node init --dir /var/lib/quorate/{name}"
        ));
        start(machine, name, "");
    }
    // Also test what today's unit file needs. It has `Type=notify`, so systemd waits for the node
    // to report that it is ready. This socket stands in for systemd and receives the report.
    let systemd = UnixDatagram::bind(alice.home.join("notify")).unwrap();
    systemd.set_read_timeout(Some(TIME_LIMIT)).unwrap();
    alice.until(&format!("QUORATE_GENESIS=genesis.toml {ALL_VOTE}"));
    alice.run(use_it);
    alice.stop_node();
    let environment = "NOTIFY_SOCKET=/root/notify QUORATE_API__LISTEN=0.0.0.0:7238 QUORATE_PEER__ADDRESSES='{ bob = \"10.0.0.2:7238\" }'";
    start(alice, "alice", environment);
    let mut message = [0; 7];
    systemd.recv(&mut message).unwrap();
    assert_eq!(&message, b"READY=1");
    alice.until(ALL_VOTE);

    alice.run("ln -s /var/lib/quorate/alice node0");
    for recipe in pages::blocks(RECIPES) {
        alice.run(recipe);
    }
    let metrics = alice.run("curl -sf http://10.0.0.1:7238/metrics");
    let expressions = ALERTS.lines().filter_map(|line| line.trim_start().strip_prefix("expr: "));
    let words =
        expressions.flat_map(|text| text.split(|letter: char| !letter.is_alphanumeric() && letter != '_'));
    for metric in words.filter(|word| word.starts_with("quorate_")) {
        assert!(metrics.contains(&format!("\n{metric}")), "{metric} is missing: {metrics}");
    }
}
