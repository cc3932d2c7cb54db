//! A node on a network, without TLS.

use crate::operate::organisations::machine;
use support::harness::Place;
use support::machines::{Network, lacks_machines};

const SET_UP: &str = "
quorate setup keys alice --host alice.example.com
quorate genesis new --name one --allow-crash-only --registry closed cards/*
sed -i s/https:/http:/ genesis.toml; cp genesis.toml alice
sed -i /pem/d alice/quorate.toml
quorate node init --dir alice
export QUORATE_GENESIS=genesis.toml QUORATE_KEY=client.pem";

#[test]
fn a_node_is_plain_only_on_request_and_answers_only_to_its_names() {
    if lacks_machines() {
        return;
    }
    let place = Place::new();
    let network = Network::new(&place);
    let alice = machine(&network, 0);
    alice.run(SET_UP);
    for command in ["check", "run"] {
        let (succeeded, said) = alice.tries(&format!("timeout 60 quorate node {command} --dir alice"));
        let parts = ["error[Q0102]", "without TLS", "beyond loopback", "api.tls-cert", "api.plain = true"];
        assert!(!succeeded && parts.iter().all(|part| said.contains(part)), "{command}: {said}");
    }
    alice.run(
        "export QUORATE_API__PLAIN=true; quorate node check --dir alice; quorate node run --dir alice &",
    );
    alice.until("quorate kv put hello world");

    let answers = |host: &str, path: &str, status: u16| {
        for version in ["--http1.1", "--http2-prior-knowledge"] {
            let curl = format!("curl -s -o /dev/null -w '%{{http_code}}' {version} -H 'Host: {host}'");
            assert_eq!(
                alice.run(&format!("{curl} http://10.0.0.1:7238{path}")).trim(),
                status.to_string(),
                "{host} {version}"
            );
        }
    };
    for host in ["10.0.0.1:7238", "localhost", "alice.example.com:7238"] {
        answers(host, "/v1/kv/hello", 200);
    }
    for (path, status) in [("/v1/kv/hello", 403), ("/v1/status", 403), ("/metrics", 200), ("/livez", 200)] {
        answers("ledger.example", path, status);
    }

    // Clients with the first genesis go on using the first name.
    alice.run(
        "quorate member address alice --peer 10.0.0.1:7238 --api http://ledger.example --key operator.pem",
    );
    alice.until("curl -sf -H 'Host: ledger.example' http://10.0.0.1:7238/v1/kv/hello");
    answers("alice.example.com", "/v1/kv/hello", 200);
    answers("ledger.example.org", "/v1/kv/hello", 403);
}
