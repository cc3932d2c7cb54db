//! A peer of a release before the previous one is refused, and operators learn its version.

use quorate_crypto::Ed25519Signer;
use quorate_network::{Config, Network};
use quorate_types::ReplicaId;
use std::sync::Arc;
use support::harness::{Place, until};
use support::ledgers::trust;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_and_why_name_the_version_of_a_refused_peer() {
    const NAMED: &str = "it runs version 0.3.0, but members must run 0.4.0 or later";
    let place = Place::new();
    let net = place.testnet(&[]);
    net.succeed(&["testnet", "kill", "3"]);

    // A mock takes the place of node3. It knows the ledger's rules, so only its release is too old.
    let trust = trust(&net.dir());
    let peers = Vec::from_iter(trust.genesis().members.iter().map(|member| member.peer.clone()));
    let config = Config {
        listen: peers[3].parse().unwrap(),
        me: ReplicaId::new(3),
        members: Arc::new(trust.members().clone()),
        transport: Ed25519Signer::read_file(&net.dir().join("node3/transport.pem"), None).unwrap(),
        addresses: Arc::new(move |peer| vec![peers[peer.index()].clone()]),
        caps: [1 << 20; 3],
        version: format!("0.3.0+marks+history rules/{}", quorate_types::rules::NEWEST),
        refuses: Arc::new(|_| None),
    };
    let mut mock = None;
    until("the port of node3 is free", || {
        mock = Network::start(config.clone()).ok();
        mock.is_some()
    });
    let (mock, mut events) = mock.unwrap();
    tokio::spawn(async move { while events.recv().await.is_some() {} });

    until("the log names the version", || {
        let log = std::fs::read_to_string(net.dir().join("node0/node.log")).unwrap();
        log.lines().any(|line| line.contains("refused") && line.contains(NAMED))
    });
    // Beside the testnet's files, `why` would only say that the supervisor has killed node3.
    std::fs::copy(net.dir().join("genesis.toml"), place.path("genesis.toml")).unwrap();
    let why = || place.run(&["why", "--genesis", "genesis.toml"]).stdout;
    until("`why` names the version", || String::from_utf8_lossy(&why()).contains(NAMED));
    assert!((0..3).all(|peer| !mock.stats(ReplicaId::new(peer)).connected));
    net.succeed(&["kv", "put", "after", "1"]);
    mock.close().await;
}
