//! Tests the commands that read the keys and the data directory of a stopped node.

use quorate_crypto::Ed25519Signer;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use support::harness::{Place, words};

#[test]
fn d5_a_member_that_may_have_voted_gets_no_first_data_directory() {
    let place = Place::new();
    let net = place.new_testnet(&["-n", "1", "--allow-crash-only"]);
    let data = net.dir().join("node0/data");
    net.succeed(&words("node set-aside --dir node0"));
    let refused = net.fail(&words("node init --dir node0"), 9);
    assert!(refused["fix"][0].as_str().unwrap().contains("node recover"), "{refused}");
    let refused = net.fail(&words("member request --dir node0 --peer 127.0.0.9:7238"), 1);
    assert!(refused["fix"][0].as_str().unwrap().contains("--join"), "{refused}");

    std::fs::rename(data.join("set-aside-1"), data.join("restore.unfinished")).unwrap();
    let fix = net.fail(&words("node init --dir node0"), 9)["fix"].to_string();
    assert!(fix.contains("backup restore") && !fix.contains("set-aside"), "{fix}");
    net.succeed(&words("node recover --dir node0"));
}

#[test]
fn the_passphrase_option_unlocks_the_keys_of_a_node() {
    let place = Place::new();
    let net = place.new_testnet(&["-n", "1", "--allow-crash-only"]);
    let (file, key) = (net.dir().join("words"), net.dir().join("node0/vote.pem"));
    std::fs::write(&file, "secret\n").unwrap();
    std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    net.succeed(&words("backup create copy --dir node0"));
    let vote = Ed25519Signer::read_file(&key, None).unwrap();
    std::fs::remove_file(&key).unwrap();
    vote.write_file(&key, Some("secret")).unwrap();

    net.succeed(&words("node set-aside --dir node0"));
    net.fail(&words("backup restore copy --dir node0"), 8);
    net.succeed(&words("backup restore copy --dir node0 --passphrase-file words"));
    net.succeed(&words("member request --dir node0 --peer 127.0.0.9:7238 --passphrase-file words"));
}
