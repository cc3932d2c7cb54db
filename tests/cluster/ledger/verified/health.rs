//! What the probes, the metrics and the log say when the proxy cannot do its work.

use super::{ONE_REPLICA, Proxy};
use crate::operate::proposals::text;
use quorate_client::{Ed25519Signer, Reference, Signer};
use quorate_types::layout::{Reader, Writer};
use serde_json::json;
use std::fs::{File, read_to_string, rename};
use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use support::harness::{Place, until, words};

/// Answers one request for a signature, as an SSH agent does.
fn sign_once(key: &Ed25519Signer, mut stream: UnixStream) -> std::io::Result<()> {
    const SIGNATURE: u8 = 14;
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut request = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut request)?;
    let mut fields = Reader::new(&request[1..]);
    let (_key, message) = (fields.long().unwrap(), fields.long().unwrap());
    let signature = Writer::untagged().long(b"ssh-ed25519").long(&key.sign(message).0).finish();
    let answer = Writer::untagged().u8(SIGNATURE).long(&signature).finish();
    stream.write_all(&Writer::untagged().long(&answer).finish())
}

#[test]
fn a_lost_agent_a_frozen_key_and_a_reopening_are_named() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    let [socket, away, log] = ["agent.sock", "away.sock", "proxy.log"].map(|name| place.path(name));
    let key = Ed25519Signer::read_file(&net.dir().join("keys/client.pem"), None).unwrap();
    let reference = Reference::new(socket.clone(), Reference::DEFAULT_MAX_BYTES, key.public_key()).unwrap();
    std::fs::write(net.dir().join("agent.pem"), reference.to_string()).unwrap();
    let agent = UnixListener::bind(&socket).unwrap();
    std::thread::spawn(move || agent.incoming().flatten().for_each(|stream| drop(sign_once(&key, stream))));

    let mut command = net.command(&words("-o json --timeout 60s"));
    command.stderr(File::create(&log).unwrap());
    let proxy = Proxy::of(command, "--key agent.pem");
    let get = |path: &str| {
        proxy.connect().exchange(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes())
    };
    let fails_for = |cause: &str| {
        for path in ["/readyz", "/health"] {
            until(&format!("{path} says: {cause}"), || {
                let answer = get(path);
                answer.status == 503 && answer.body.contains(cause)
            });
        }
        assert_eq!((proxy.metric("healthy"), get("/livez").status), (0, 200));
        let said = read_to_string(&log).unwrap();
        assert!(said.lines().any(|line| line.contains("unhealthy") && line.contains(cause)), "{said}");
    };
    let recovers = || until("the proxy is healthy", || proxy.metric("healthy") == 1);
    proxy.connect().put("a", "1");
    recovers();

    rename(&socket, &away).unwrap();
    proxy.connect().answers(503, "sign", &json!({ "operations": [{ "op": "delete", "key": "a" }] }));
    fails_for("agent.sock");
    until("the signer is no matter of the quorum", || proxy.metric("quorum") == 1);
    rename(&away, &socket).unwrap();
    recovers();

    text(&net, 1, "client freeze client");
    fails_for("frozen");
    text(&net, 1, "client unfreeze client");
    recovers();

    net.succeed(&words("testnet reopen --yes --allow-crash-only --wait 60s"));
    fails_for("the new genesis");
}
