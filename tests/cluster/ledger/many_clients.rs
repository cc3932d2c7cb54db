//! Tests a ledger whose genesis names many clients.

use quorate_crypto::{Ed25519Signer, Signer, public_key_to_text};
use std::fmt::Write as _;
use support::harness::Place;

const CLIENTS: u32 = 2_000;
/// The length in bytes of a comment that the test appends to the genesis file. The comment makes
/// the file as large as a genesis with 50,000 clients, which is larger than gRPC libraries allow
/// for a message by default.
const COMMENT: usize = 5 << 20;

#[test]
fn a_client_fetches_a_large_genesis_and_writes() {
    let place = Place::new();
    let net = place.new_testnet(&["-n", "1", "--allow-crash-only"]);
    let path = net.dir().join("genesis.toml");
    let mut genesis = std::fs::read_to_string(&path).unwrap();
    for number in 0..CLIENTS {
        let mut seed = [1; 32];
        seed[..4].copy_from_slice(&number.to_be_bytes());
        let key = public_key_to_text(&Ed25519Signer::from_seed(&seed).public_key());
        write!(genesis, "\n[[client]]\nname = \"client {number}\"\nkey = \"{key}\"\n").unwrap();
    }
    std::fs::write(&path, format!("{genesis}\n# {}\n", "x".repeat(COMMENT))).unwrap();
    std::fs::remove_dir_all(net.dir().join("node0/data")).unwrap();
    net.succeed(&["node", "init", "--dir", "node0"]);
    net.up();
    let hash = net.json(&["genesis", "hash", "genesis.toml"])["ledger"].as_str().unwrap().to_owned();
    let fetched = ["--genesis", &hash, "--endpoint", &net.api(0), "--key", "keys/client.pem"];
    let put = net.json(&[&fetched[..], &["kv", "put", "many", "clients"]].concat());
    assert!(put["height"].as_u64() > Some(0), "{put}");
}
