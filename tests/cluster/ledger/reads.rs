//! Tests of the reads that a node answers without committing a transaction.

use support::harness::{Place, all_equal, until};

#[test]
fn a_proven_read_needs_no_transaction() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let put = net.json(&["kv", "put", "a", "1"]);
    let height = put["height"].as_u64().unwrap();
    let read = ["kv", "get", "a", "--consistency", "proven"];
    let found = net.json(&[&read[..], &["--at-least", &height.to_string()]].concat());
    assert_eq!((found["value"].as_str(), found["consistency"].as_str()), (Some("1"), Some("proven")));
    assert_eq!(found["height"], put["height"], "the read must not commit a transaction");
    assert!(found["proof"]["signers"].as_u64().unwrap() >= 3);
    let absent = net.command(&["kv", "get", "b", "--consistency", "proven"]).output().unwrap();
    assert_eq!(absent.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&absent.stderr).contains("proven absent"));
    // A client can save the proof of a read and verify it later against the genesis. This also
    // works for the proof that a key is absent.
    net.succeed(&[&read[..], &["--receipt", "state.json"]].concat());
    let verified = net.json(&["receipt", "verify", "state.json"]);
    assert_eq!((&verified["key"], &verified["value"]), (&"a".into(), &"1".into()));
    net.run(&["kv", "get", "b", "--consistency", "current", "--receipt", "absent.json"]);
    assert!(net.json(&["receipt", "verify", "absent.json"])["value"].is_null());
    let forged = std::fs::read_to_string(net.dir().join("state.json")).unwrap();
    std::fs::write(net.dir().join("state.json"), forged.replacen("\"key\": \"", "\"key\": \"00", 1)).unwrap();
    assert_eq!(net.run(&["receipt", "verify", "state.json"]).status.code(), Some(6));
    // This key imitates the text that `receipt verify` prints for a lease. The command must quote
    // and escape the key, so that nobody mistakes the output for the proof of a lease.
    let posing = r#"job" fence 99"#;
    net.succeed(&["kv", "put", posing, "x"]);
    net.succeed(&["kv", "get", posing, "--consistency", "current", "--receipt", "posing.json"]);
    let shown = String::from_utf8(net.run(&["receipt", "verify", "posing.json"]).stdout).unwrap();
    assert!(shown.starts_with(r#"valid  key "job\" fence 99" = "x"  at block"#), "{shown}");
    let put = net.json(&["kv", "put", "a", "1"]);
    let height = put["height"].as_u64().unwrap();
    // An idle ledger makes no blocks, so a read that asks for a later block fails.
    let next = (height + 1).to_string();
    let refused = net.command(&[&read[..], &["--at-least", &next]].concat()).output().unwrap();
    assert_eq!(refused.status.code(), Some(75), "{}", String::from_utf8_lossy(&refused.stderr));
    // Once the last block is older than `--max-age`, the client falls back to a `current` read
    // (X2). Nothing has been written meanwhile, so the value and the block must stay the same.
    let block = put["block_time"].as_str().unwrap();
    until("the read needs a confirmation by the members", || {
        let young = net.json(&[&read[..], &["--max-age", "300ms"]].concat());
        assert_eq!((&young["value"], &young["block_time"]), (&"1".into(), &block.into()));
        young["consistency"] == "current"
    });
    net.succeed(&["kv", "put", "a", "2"]);
    let newer = net.json(&[&read[..], &["--at-least", &next, "--max-age", "60s"]].concat());
    assert_eq!(newer["value"].as_str(), Some("2"));
}

/// A partition cuts off the primary, so it does not learn that the other members have replaced it
/// and written a new value. The old primary still answers a read with `--consistency proven` from
/// its stale state. It must not answer a read with `--consistency current`.
#[test]
fn x1_a_current_read_has_what_was_acknowledged_across_a_partition() {
    let place = Place::new();
    let net = place.testnet_with_links();
    net.json(&["kv", "put", "a", "old"]);
    until("all replicas have the same blocks", || all_equal(&net));
    let old = net.primary();
    let others: Vec<String> =
        (0..4).filter(|member| *member != old).map(|member| member.to_string()).collect();
    net.succeed(&["testnet", "partition", &format!("{old}|{}", others.join(","))]);
    let put = net.json(&["kv", "put", "a", "new"]);
    let (cut_off, genesis) =
        (net.api(old), ["--genesis", "genesis.toml", "--timeout", "3s", "-q", "-o", "json"]);
    let ask_alone = |consistency: &str| {
        let read = ["-e", &cut_off, "kv", "get", "a", "--consistency", consistency];
        net.run(&[&genesis[..], &read].concat())
    };
    let proven: serde_json::Value = serde_json::from_slice(&ask_alone("proven").stdout).unwrap();
    assert_eq!(proven["value"], "old", "the key had this value at the named block");
    assert_eq!(ask_alone("current").status.code(), Some(75));
    let current = net.json(&["kv", "get", "a", "--consistency", "current"]);
    assert_eq!((&current["value"], &current["consistency"]), (&"new".into(), &"current".into()));
    assert_eq!(current["height"], put["height"], "the read must not make a block");
}

/// Once the TTL of a key has passed, no kind of read finds the key, even if nothing else is written
/// to the ledger.
#[test]
fn a_key_with_a_ttl_is_gone_after_it() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.succeed(&["kv", "put", "seen", "now", "--ttl", "2s"]);
    let modes = ["ordered", "current", "proven", "local"];
    let sees = |mode| net.run(&["kv", "get", "seen", "--consistency", mode]).status.code();
    assert_eq!(sees("proven"), Some(0));
    until("the TTL has passed", || sees("proven") == Some(3));
    for mode in modes {
        assert_eq!(sees(mode), Some(3), "{mode}");
    }
    net.succeed(&["kv", "put", "seen", "again", "--if-absent"]);

    // The default read neither gives a key that the next tick will remove, nor takes this machine's word for its end.
    net.succeed(&["kv", "put", "brief", "now", "--ttl", "1ms"]);
    let absent = net.fail(&["--timeout", "60s", "kv", "get", "brief", "--receipt", "absent.json"], 3);
    assert_eq!(net.json(&["receipt", "verify", "absent.json"])["value"], serde_json::Value::Null, "{absent}");
}

/// A private ledger refuses reads by unregistered clients, in every read mode. Registered clients
/// authenticate each request with their key.
#[test]
fn a_private_ledger_is_read_by_registered_keys_only() {
    let place = Place::new();
    let net = place.testnet(&["--private"]);
    let height = net.json(&["kv", "put", "a", "1"])["height"].as_u64().unwrap().to_string();
    net.succeed(&["key", "new", "--out", "stranger.pem"]);
    let operator = net.dir().join("keys/operator.pem").display().to_string();
    for consistency in ["local", "proven", "current"] {
        let read = ["kv", "get", "a", "--consistency", consistency];
        assert_eq!(net.json(&read)["value"], "1", "{consistency}");
        assert_eq!(net.json(&[&["-k", &operator], &read[..]].concat())["value"], "1", "{consistency}");
        let refused = net.run(&[&["-k", "stranger.pem", "--timeout", "3s"], &read[..]].concat());
        let error = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert_eq!((refused.status.code(), refused.stdout.len()), (Some(8), 0), "{consistency}: {error}");
        assert!(error.contains("Q0304"), "{consistency}: {error}");
    }
    // Anybody may learn who the members are, and whether they run.
    net.succeed(&["-k", "stranger.pem", "member", "list"]);
    let why = net.run(&["-k", "stranger.pem", "why"]);
    let said = String::from_utf8_lossy(&[why.stdout, why.stderr].concat()).into_owned();
    assert!(said.contains("not seen") && !said.contains("down"), "{said}");
    net.succeed(&["block", "show", &height]);
    assert!(!net.run(&["-k", "stranger.pem", "--timeout", "3s", "block", "show", &height]).status.success());
    let wrote = net.run(&["-k", "stranger.pem", "kv", "put", "a", "2"]);
    assert!(
        String::from_utf8_lossy(&wrote.stderr).contains("Q0402"),
        "the ledger refuses a transaction of an unregistered key"
    );
}
