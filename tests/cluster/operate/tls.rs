//! Tests nodes that serve the client API over TLS. Clients can verify answers without TLS, so its
//! only purpose here is to keep the traffic private.

use crate::operate::by_hand::{SECRET, set_up};
use rcgen::{CertificateParams, KeyPair};
use support::harness::{Place, until};

/// A self-signed certificate for `hosts`, and its key.
fn certificate(hosts: &[&str]) -> (String, String) {
    let key = KeyPair::generate().unwrap();
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    (CertificateParams::new(hosts).unwrap().self_signed(&key).unwrap().pem(), key.serialize_pem())
}

#[test]
fn a_ledger_behind_tls() {
    let place = Place::new();
    let hosts = [1, 2, 3, 4].map(|number| place.host(number));
    let hosts = hosts.each_ref().map(String::as_str);
    let (nodes_pem, nodes_key) = certificate(&hosts);
    let (client_pem, client_key) = certificate(&["client"]);
    for (name, text) in [
        ("tls.pem", &nodes_pem),
        ("tls-key.pem", &nodes_key),
        ("clients.pem", &client_pem),
        ("identity.pem", &format!("{client_pem}{client_key}")),
        ("stranger.pem", &certificate(&hosts).0),
    ] {
        std::fs::write(place.path(name), text).unwrap();
    }
    let with_tls = "tls-cert = \"../tls.pem\"\ntls-key = \"../tls-key.pem\"\n";
    // Dave's replica requires a client certificate.
    let (_nodes, addresses) = set_up(&place, &["--https"], |name| {
        let clients = if name == "dave" { "tls-clients = \"../clients.pem\"\n" } else { "" };
        format!("{with_tls}{clients}")
    });
    let put = ["--genesis", "genesis.toml", "-k", "client.pem", "kv", "put", "deal"];
    let put = |value: &str, more: &[&str]| place.run(&[&put[..], &[value], &SECRET, more].concat());
    // The command names no endpoint, so the client takes the gateways' addresses from the genesis.
    until("the ledger commits", || put("sealed", &["--tls-trust", "tls.pem"]).status.success());

    let says = |more: &[&str], what: &str| {
        let refused = put("broken", more);
        let error = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert!(!refused.status.success() && error.contains(what), "{more:?}: {error}");
    };
    says(&[], "no certificate is trusted");
    says(&["--tls-trust", "stranger.pem"], "invalid peer certificate");
    says(&["-e", &addresses[0]], "no replica can be reached");
    let wary = format!("https://{}", addresses[3]);
    says(&["--tls-trust", "tls.pem", "-e", &wary], "no replica can be reached");
    let known = ["--tls-trust", "tls.pem", "--tls-identity", "identity.pem", "-e", &wary];
    until("a client with a certificate is served", || put("sealed again", &known).status.success());

    // Renew the nodes' certificate. The command creates a certificate authority (`ca.pem`) and
    // writes a new certificate to the directory `renewed`.
    place.succeed(&["tls", "new", "--host", &hosts.join(","), "--out", "renewed"]);
    for name in ["tls.pem", "tls-key.pem"] {
        std::fs::copy(place.path("renewed").join(name), place.path(name)).unwrap();
    }
    // Another organisation has its own certificate authority. Put the certificates of both
    // authorities into one file, and let the client trust that file.
    place.succeed(&["tls", "new", "--host", "other.example", "--ca", "other", "--out", "other"]);
    let authorities =
        ["other/ca.pem", "ca.pem"].map(|name| std::fs::read_to_string(place.path(name)).unwrap());
    std::fs::write(place.path("trust.pem"), authorities.concat()).unwrap();
    until("running nodes serve the renewed certificate", || {
        put("renewed", &["--tls-trust", "trust.pem"]).status.success()
    });
    // Each node reads its files at its own time.
    until("alice serves it too", || place.run(&["node", "status", "--dir", "alice"]).status.success());
}
