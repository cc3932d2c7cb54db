//! What the probes, the metrics and the log say when the proxy cannot do its work.

use super::{ONE_REPLICA, Proxy};
use crate::operate::proposals::text;
use crate::tools::agent;
use serde_json::json;
use std::fs::{File, read_to_string, rename};
use support::harness::{Place, until, words};

#[test]
fn a_lost_agent_a_frozen_key_and_a_reopening_are_named() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    let [socket, away, log] = ["agent.sock", "away.sock", "proxy.log"].map(|name| place.path(name));
    let reference = agent::serve(&net.dir().join("keys/client.pem"), &socket);
    std::fs::write(net.dir().join("agent.pem"), reference).unwrap();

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
