//! Sets up a ledger with encrypted keys, as four operators do when they follow docs/operate/production.md.

use serde_json::Value;
use std::net::{TcpListener, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Stdio};
use support::harness::{Place, until};

const NAMES: [&str; 4] = ["alice", "bob", "carol", "dave"];

/// Replica processes, which are killed when the test ends.
pub(crate) struct Nodes(pub(crate) Vec<Child>);

impl Drop for Nodes {
    fn drop(&mut self) {
        for child in &mut self.0 {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Finds a port on `address` that is free for both TCP and UDP.
pub(crate) fn free_port(address: &str) -> u16 {
    loop {
        let port = TcpListener::bind((address, 0)).unwrap().local_addr().unwrap().port();
        if UdpSocket::bind((address, port)).is_ok() {
            return port;
        }
    }
}

/// The command-line options that decrypt the keys created by [`set_up`].
pub(crate) const SECRET: [&str; 2] = ["--passphrase-file", "words"];

/// Sets up and starts a ledger of four members as docs/operate/production.md describes, with encrypted keys.
/// `options` are passed to `genesis new`. `api` maps a member's name to extra lines for the `[api]`
/// section of that member's configuration. The replicas listen on the hosts 1 to 4
/// of `place`. Returns the replicas and their addresses.
pub(crate) fn set_up(place: &Place, options: &[&str], api: impl Fn(&str) -> String) -> (Nodes, Vec<String>) {
    let words = place.path("words");
    std::fs::write(&words, "open sesame\n").unwrap();
    std::fs::set_permissions(&words, std::fs::Permissions::from_mode(0o600)).unwrap();
    let with_secret = |arguments: &[&str]| place.succeed(&[arguments, &SECRET].concat());
    let client = with_secret(&["key", "new", "--out", "client.pem"]);
    let operator = with_secret(&["key", "new", "--role", "operator", "--out", "operator.pem"]);
    let addresses: Vec<String> = (1..=4u8)
        .map(|host| {
            let address = place.host(host);
            format!("{address}:{}", free_port(&address))
        })
        .collect();
    let mut genesis = vec!["genesis", "new", "--name", "trade", "--client", client.trim()];
    genesis.extend(["--operator", operator.trim()]);
    genesis.extend(options);
    let mut members = Vec::new();
    for (name, address) in NAMES.iter().zip(&addresses) {
        with_secret(&["key", "new", "--role", "replica", "--name", name, "--out", name]);
        members.push(format!("{name}/member.toml@{address}"));
    }
    for member in &members {
        genesis.extend(["--member", member.as_str()]);
    }
    place.succeed(&genesis);
    place.succeed(&["genesis", "check", "genesis.toml"]);
    for (name, address) in NAMES.iter().zip(&addresses) {
        let config = format!(
            "[node]\ngenesis = \"../genesis.toml\"\nkey-passphrase-file = \"../words\"\n\n\
             [api]\nlisten = \"{address}\"\n{}\n[peer]\nlisten = \"{address}\"\n",
            api(name)
        );
        std::fs::write(place.path(name).join("quorate.toml"), config).unwrap();
        place.succeed(&["node", "init", "--dir", name]);
    }
    let run = |name: &&str| {
        let log = std::fs::File::create(place.path(name).join("log")).unwrap();
        place.command(&["node", "run", "--dir", name]).stderr(log).stdout(Stdio::null()).spawn().unwrap()
    };
    (Nodes(NAMES.iter().map(run).collect()), addresses)
}

#[test]
fn four_operators_set_up_a_ledger() {
    let place = Place::new();
    let (mut nodes, addresses) = set_up(&place, &["--plain", "--registry", "closed"], |_| String::new());
    let endpoints = addresses.join(",");
    let on_ledger = ["--genesis", "genesis.toml", "-e", &endpoints];
    let signing = [&on_ledger[..], &["-k", "client.pem"]].concat();
    let status = [&["-q", "status"][..], &on_ledger].concat();
    until("all four vote", || place.run(&status).status.success());
    let put = [&["-o", "json", "kv", "put", "deal", "sealed"][..], &signing, &SECRET].concat();
    let done: Value = serde_json::from_str(&place.succeed(&put)).unwrap();
    assert_eq!(done["outcome"], "committed", "{done}");
    let locked = place.fail(&[&["kv", "put", "deal", "broken"][..], &signing].concat(), 8);
    assert!(locked["what"].as_str().unwrap().contains("encrypted"), "{locked}");
    place.succeed(&["node", "status", "--dir", "alice"]);
    // Simulate the loss of Dave's disk. His node may vote again only after a RECOVER transaction
    // has admitted its new data directory. `node recover` cannot submit that transaction through
    // Dave's own node, so it also contacts the members listed in the genesis.
    let dave = &mut nodes.0[3];
    dave.kill().unwrap();
    dave.wait().unwrap();
    std::fs::remove_dir_all(place.path("dave").join("data")).unwrap();
    let recover = [&["-q", "node", "recover", "--dir", "dave", "--key", "client.pem"][..], &SECRET].concat();
    place.succeed(&recover);
    let run = &mut place.command(&["node", "run", "--dir", "dave"]);
    *dave = run.stderr(Stdio::null()).stdout(Stdio::null()).spawn().unwrap();
    until("the members admit dave's new data directory", || place.run(&recover).status.success());
}
