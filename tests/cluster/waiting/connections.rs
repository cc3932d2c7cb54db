//! Tests that long-running clients outlive their connections, their gateway's address and their
//! certificates, and that they say why if they cannot.

use crate::operate::by_hand::Nodes;
use quorate_client::Client;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::{Duration, Instant};
use support::harness::{Place, TIME_LIMIT, until};
use support::machines::lacks_machines;
use support::relay::{Mode, Relay};
use support::timing::within;

/// How long a client may take to recover. It needs about 4 s; the rest is for a busy machine.
const RECOVERY: Duration = Duration::from_secs(15);
const ONE_REPLICA: [&str; 3] = ["-n", "1", "--allow-crash-only"];

/// Creates a ledger of one replica with TLS, whose certificate also covers `hosts`, and points all
/// commands to it. Returns the replica's address.
fn set_up(place: &mut Place, hosts: &str) -> String {
    let api = place.new_testnet(&ONE_REPLICA).api(0);
    let hosts = format!("{},{hosts}", api.split(':').next().unwrap());
    place.succeed(&["tls", "new", "--host", &hosts, "--out", "node"]);
    for (name, file) in [
        ("QUORATE_API__TLS_CERT", "node/tls.pem"),
        ("QUORATE_API__TLS_KEY", "node/tls-key.pem"),
        ("QUORATE_TLS_TRUST", "ca.pem"),
        ("QUORATE_GENESIS", "net/genesis.toml"),
        ("QUORATE_KEY", "net/keys/client.pem"),
    ] {
        place.environment.push((name, place.path(file)));
    }
    place.environment.push(("QUORATE_ENDPOINTS", format!("https://{api}").into()));
    api
}

/// Starts `command`, whose output goes to the file `name`.
fn start(place: &Place, name: &str, mut command: Command) -> Nodes {
    let file = File::create(place.path(name)).unwrap();
    Nodes(vec![command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap()])
}

fn start_node(place: &Place) -> Nodes {
    let node = start(place, "node.log", place.command(&["node", "run", "--dir", "net/node0"]));
    until("the ledger commits", || place.run(&["kv", "put", "up", "1"]).status.success());
    node
}

fn says(place: &Place, name: &str, text: &str) {
    let said = || std::fs::read_to_string(place.path(name)).unwrap();
    let start = Instant::now();
    while !said().contains(text) {
        assert!(start.elapsed() < TIME_LIMIT, "{name} does not say {text:?}: {}", said());
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn writes_a_watch_and_a_lease_outlive_lost_connections_and_an_outage() {
    let mut place = Place::new();
    let host = place.host(2);
    let api = set_up(&mut place, &host);
    let _node = start_node(&place);
    let relay = Relay::start(&format!("{host}:0"), &api);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (client, mut lease) = runtime.block_on(async {
        let builder = Client::builder().endpoints([format!("https://{}", relay.address)]).timeout(TIME_LIMIT);
        let builder = builder.genesis_file(place.path("net/genesis.toml")).unwrap();
        let builder = builder.key_file(place.path("net/keys/client.pem")).unwrap();
        let client = builder.tls_trust_file(place.path("ca.pem")).unwrap().connect().await.unwrap();
        let lease = client.lock("job", Duration::from_secs(36), "test").await.unwrap();
        (client, lease)
    });
    let mut changes = runtime.block_on(async { client.kv().watch("k", 1) });
    let mut recovers = |from: &str| {
        let before = lease.until().unwrap();
        let all = async {
            client.kv().put("k", from).await.unwrap().committed().unwrap();
            // The watch reports that its connection was lost, and then goes on.
            let (_, change) = loop {
                if let Ok(found) = changes.next().await {
                    break found;
                }
            };
            assert_eq!(change.value.unwrap(), from.as_bytes());
            while from != "nothing" && lease.until().expect("the lease is held") <= before {
                lease.changed().await;
            }
        };
        let start = Instant::now();
        runtime.block_on(async { tokio::time::timeout(TIME_LIMIT, all).await }).expect(from);
        within(RECOVERY, start.elapsed(), &format!("the recovery from {from}"));
    };
    recovers("nothing");
    relay.cut(Mode::Forward);
    recovers("a lost connection");
    // The outage lasts until the client has tried to renew its lease in vain. The last attempt is
    // lost in the middle of its TLS handshake.
    for mode in [Mode::Close, Mode::Swallow] {
        relay.cut(mode);
        let before = relay.accepted();
        until("the client connects again", || relay.accepted() > before);
    }
    relay.cut(Mode::Forward);
    recovers("an outage");
}

#[test]
fn a_command_gives_a_connection_its_whole_timeout_to_open_and_names_the_step() {
    let mut place = Place::new();
    let host = place.host(2);
    let api = set_up(&mut place, &host);
    let _node = start_node(&place);
    let relay = Relay::start(&format!("{host}:0"), &api);
    let endpoint = format!("https://{}", relay.address);
    let put = |timeout| ["kv", "put", "k", "v", "--endpoint", &endpoint, "--timeout", timeout];
    relay.cut(Mode::Swallow);
    let why = place.fail(&put("1s"), 7)["why"].to_string();
    assert!(why.contains("the TLS handshake got no answer"), "{why}");

    let before = relay.accepted();
    let _put = start(&place, "put", place.command(&put("60s")));
    until("the command connects", || relay.accepted() > before);
    relay.cut(Mode::Forward);
    says(&place, "put", "committed");
}

#[test]
fn commands_follow_a_name_to_its_new_address() {
    if lacks_machines() {
        return;
    }
    let mut place = Place::new();
    let api = set_up(&mut place, "gateway.test");
    let _node = start_node(&place);
    let old = Relay::start(&format!("{}:0", place.host(2)), &api);
    let new = Relay::start(&format!("{}:{}", place.host(3), old.address.port()), &api);
    // The file is never empty, so that no question goes to a name server.
    let hosts = File::create(place.path("hosts")).unwrap();
    let point_to = |relay: &Relay| {
        hosts.write_all_at(format!("{} gateway.test\n", relay.address.ip()).as_bytes(), 0).unwrap()
    };
    point_to(&old);
    let by_name = |name: &str, arguments: &[&str]| {
        let plain = place.command(arguments);
        let mut command = Command::new("unshare");
        command.args(["--user", "--map-root-user", "--mount", "sh", "-euc"]);
        command
            .args(["mount --bind hosts /etc/hosts; exec \"$@\"", "sh"])
            .arg(plain.get_program())
            .args(arguments);
        command.current_dir(place.dir.path()).env_clear();
        command.envs(plain.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.env("QUORATE_ENDPOINTS", format!("https://gateway.test:{}", old.address.port()));
        start(&place, name, command)
    };
    let _watch = by_name("watch", &["kv", "watch", "k", "--from", "1"]);
    let _lock = by_name("lock", &["lock", "job", "--ttl", "36s", "--", "sleep", "600"]);
    place.succeed(&["kv", "put", "k", "before"]);
    says(&place, "watch", "before");
    says(&place, "lock", "held");

    point_to(&new);
    old.cut(Mode::Swallow);
    let (moved, lease) = (Instant::now(), place.succeed(&["lease", "show", "job"]));
    place.succeed(&["kv", "put", "k", "after"]);
    says(&place, "watch", "after");
    until("the lease is renewed", || place.succeed(&["lease", "show", "job"]) != lease);
    within(RECOVERY, moved.elapsed(), "the move to the new address");
}

#[test]
fn commands_name_a_refused_certificate_and_take_a_renewed_one() {
    let mut place = Place::new();
    let api = set_up(&mut place, "localhost");
    let text = |place: &Place, name: &str| std::fs::read_to_string(place.path(name)).unwrap();
    for name in ["old", "new"] {
        place.succeed(&["tls", "new", "--host", name, "--ca", name, "--out", name]);
        let both = text(&place, &format!("{name}/tls.pem")) + &text(&place, &format!("{name}/tls-key.pem"));
        std::fs::write(place.path(&format!("{name}.pem")), both).unwrap();
    }
    std::fs::write(place.path("clients.pem"), text(&place, "old/ca.pem") + &text(&place, "new/ca.pem"))
        .unwrap();
    place.environment.push(("QUORATE_API__TLS_CLIENTS", place.path("clients.pem")));
    place.environment.push(("QUORATE_TLS_IDENTITY", place.path("new.pem")));
    let _node = start_node(&place);
    let with_old = |name: &str, arguments: &[&str]| {
        start(
            &place,
            name,
            place.command(&[&["-q", "--tls-identity", "old.pem", "--timeout", "2s"], arguments].concat()),
        )
    };
    let _watch = with_old("watch", &["kv", "watch", "k", "--from", "1"]);
    let leads = "echo leads with $(head -c 99 round); exec sleep 600";
    std::fs::write(place.path("round"), "old").unwrap();
    let _elect = with_old("elect", &["elect", "job", "--restart", "--ttl", "6s", "--", "sh", "-c", leads]);
    place.succeed(&["kv", "put", "k", "before"]);
    says(&place, "watch", "before");
    says(&place, "elect", "leads with old");
    std::fs::copy(place.path("new/ca.pem"), place.path("clients.pem")).unwrap();

    // While the node has not read that file yet, check the advice for mistakes with TLS.
    let advice = |without: &str, arguments: &[&str]| {
        let output = place.command(&[arguments, &["status"]].concat()).env_remove(without).output().unwrap();
        String::from_utf8(output.stderr).unwrap()
    };
    for _ in 0..10 {
        for (said, expected) in [
            (advice("QUORATE_TLS_TRUST", &[]), "--tls-trust FILE"),
            (advice("QUORATE_TLS_IDENTITY", &[]), "demands a client certificate"),
            (
                advice("QUORATE_ENDPOINTS", &["-e", &format!("http://{api}")]),
                "fix: put https:// before the address",
            ),
        ] {
            assert!(said.contains(expected), "{expected}: {said}");
        }
    }

    for name in ["watch", "elect"] {
        says(&place, name, "the gateway refuses the client certificate");
    }
    std::fs::write(place.path("round"), "new").unwrap();
    place.succeed(&["kv", "put", "k", "after"]);
    std::fs::copy(place.path("new.pem"), place.path("old.pem")).unwrap();
    says(&place, "watch", "after");
    says(&place, "elect", "leads with new");
}

#[test]
fn a_running_command_leaves_a_gateway_whose_certificate_is_revoked() {
    let mut place = Place::new();
    let api = set_up(&mut place, "localhost");
    let _node = start_node(&place);
    // With trusted certificates, this address means TLS.
    let _watch = start(&place, "watch", place.command(&["-e", &api, "kv", "watch", "up", "--from", "1"]));
    says(&place, "watch", "up");
    place.succeed(&["tls", "revoke", "node/tls.pem"]);
    let both = ["ca.pem", "crl.pem"].map(|name| std::fs::read(place.path(name)).unwrap());
    std::fs::write(place.path("ca.pem"), both.concat()).unwrap();
    let refused = place.fail(&["--timeout", "2s", "kv", "get", "up"], 7).to_string();
    assert!(refused.contains("Revoked") && refused.contains("new key"), "{refused}");
    says(&place, "watch", "Revoked");
}

#[test]
fn commands_end_and_say_why_once_their_key_is_revoked() {
    let place = Place::new();
    let net = place.testnet(&[&ONE_REPLICA[..], &["--private"]].concat());
    let mut commands = [
        start(&place, "watch", net.command(&["kv", "watch", "k", "--from", "1"])),
        start(&place, "lock", net.command(&["lock", "job", "--ttl", "8s", "--", "sleep", "600"])),
        start(
            &place,
            "elect",
            net.command(&["elect", "seat", "--restart", "--ttl", "8s", "--", "sleep", "600"]),
        ),
    ];
    net.succeed(&["kv", "put", "k", "before"]);
    for (name, text) in [("watch", "before"), ("lock", "held"), ("elect", "held")] {
        says(&place, name, text);
    }
    net.succeed(&["key", "new", "--out", "next.pem"]);
    net.succeed(&["client", "rotate", "--to", "next.pem", "--at-once"]);
    for command in &mut commands {
        until("the command ends", || {
            command.0[0].try_wait().unwrap().is_some_and(|status| !status.success())
        });
    }
    says(&place, "watch", "key");
    for name in ["lock", "elect"] {
        says(&place, name, quorate_client::ErrorCode::Unregistered.code());
    }
}
