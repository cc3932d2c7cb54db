//! A reopening gives up no protection of the old ledger, and does not begin beside nodes that it cannot ask.

use super::{ALONE, json, printed, refused};
use crate::operate::reopened::start;
use quorate_crypto::{Ed25519Signer, KeyError};
use std::fs::{Permissions, read_to_string, remove_file, set_permissions, write};
use std::os::unix::fs::PermissionsExt;
use support::harness::{Place, until, words};

#[test]
fn encrypted_keys_get_encrypted_successors() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    json(&net, "kv put a 1");
    net.succeed(&words("testnet down"));
    let (file, key) = (net.dir().join("words"), net.dir().join("node0/vote.pem"));
    let vote = Ed25519Signer::read_file(&key, None).unwrap();
    remove_file(&key).unwrap();
    vote.write_file(&key, Some("forgotten")).unwrap();
    refused(&net, "reopen all node0 --out new --yes", "Q0106", "--passphrase-file FILE");
    assert!(!net.dir().join("node0/data/SEALED").exists() && !net.dir().join("new").exists());

    write(&file, "another\n").unwrap();
    set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    json(&net, "reopen all node0 --out new --yes --passphrase-file words");
    let read = Ed25519Signer::read_file(&net.dir().join("new/node0/vote.pem"), None);
    assert!(matches!(read, Err(KeyError::Encrypted(_))));
}

#[test]
fn a_node_that_cannot_be_asked_counts_as_running() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    json(&net, "kv put a 1");
    json(&net, "backup create backup --dir node0");
    net.succeed(&words("testnet down"));
    net.succeed(&["tls", "new", "--host", &place.address, "--out", "node0"]);
    for (file, old, new) in [
        ("node0/quorate.toml", "[api]", "[api]\ntls-cert = \"tls.pem\"\ntls-key = \"tls-key.pem\""),
        ("genesis.toml", "http://", "https://"),
    ] {
        let file = net.dir().join(file);
        write(&file, read_to_string(&file).unwrap().replace(old, new)).unwrap();
    }
    let node = start(&net, "node0", &[]);
    let status = format!("status -e https://{} --tls-trust ca.pem", net.api(0));
    until("the node votes", || printed(&net, &status).0 == Some(0));

    let reopen =
        |rest: &str| format!("reopen all backup --genesis genesis.toml --accept-loss --yes --again {rest}");
    refused(&net, &reopen("--out new"), "Q0804", "--assume-stopped");
    for options in ["--tls-trust ca.pem", "--tls-trust ca.pem --assume-stopped"] {
        refused(&net, &reopen(&format!("--out new {options}")), "Q0804", "still votes");
    }
    json(&net, &reopen("--out assumed --assume-stopped"));
    drop(node);
    // Where nothing listens, no certificate is needed.
    json(&net, &reopen("--out new"));
}
