//! Holds the ports of a node, a proxy, a console and a follower to one table of hosts and of silent clients.

use crate::ledger::http::{Answer, send};
use crate::ledger::proxy::start_and_read;
use serde_json::Value;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use support::harness::{Place, TIME_LIMIT, words};

/// Each `Host`, and whether the four ports answer to it. A node has clients elsewhere, and a follower only probes.
const HOSTS: [(&str, [bool; 4]); 9] = [
    ("localhost", [true; 4]),
    ("LOCALHOST:1", [true; 4]),
    ("127.0.0.1", [true; 4]),
    ("127.3.2.1:80", [true; 4]),
    ("[::1]:7000", [true; 4]),
    ("192.0.2.1:80", [true, false, false, true]),
    ("other.example", [false, false, false, true]),
    ("localhost.example", [false, false, false, true]),
    ("127.0.0.1.example:80", [false, false, false, true]),
];

/// What a client sends before it falls silent.
const SILENCES: [&str; 5] = [
    "",
    "PRI * HTTP",
    "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0",
    "GET / HTTP/1.1\r\nHost:",
    "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n",
];

#[test]
fn all_four_ports_judge_a_host_alike_and_drop_silent_clients() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    let start = |line: &str, field: &str| {
        let (process, line) = start_and_read(net.command(&words("-o jsonl --timeout 60s")).args(words(line)));
        let document: Value = serde_json::from_str(&line).unwrap();
        let address = document[field].as_str().unwrap().trim_start_matches("http://");
        (process, address.split('/').next().unwrap().to_owned())
    };
    let (_proxy, proxy) = start("proxy --http 127.0.0.1:0", "http");
    let (_console, console) = start("console --port 0", "url");
    let (_follower, follower) = start("sql follow --db copy.sqlite --metrics 127.0.0.1:0", "metrics");
    let ports = [(net.api(0), "/v1/status"), (proxy, "/metrics"), (console, "/"), (follower, "/livez")];

    let mut silent = Vec::new();
    for ((address, _), begun) in ports.iter().flat_map(|port| SILENCES.map(|begun| (port, begun))) {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(begun.as_bytes()).unwrap();
        stream.set_read_timeout(Some(4 * TIME_LIMIT)).unwrap();
        silent.push((address, begun, stream));
    }
    for (host, expected) in HOSTS {
        let statuses = ports.each_ref().map(|(address, path)| {
            Answer::of(send(address, &format!("GET {path}"), &format!("Host: {host}\r\n"), "")).status
        });
        assert_eq!(statuses, expected.map(|answers| if answers { 200 } else { 403 }), "{host}");
    }
    for (address, begun, mut stream) in silent {
        let ended = stream.read_to_end(&mut Vec::new()).err().map(|error| error.kind());
        assert!(
            matches!(ended, None | Some(ErrorKind::ConnectionReset)),
            "{address} keeps {begun:?}: {ended:?}"
        );
    }
}
