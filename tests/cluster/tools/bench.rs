//! Tests `quorate tx bench --writer`.

use support::harness::Place;

#[test]
fn a_benchmark_with_a_writer_counts_writes_and_their_transactions() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let bench =
        |more: &[&'static str]| [&["tx", "bench", "--writer", "--warmup", "0s", "-d", "2s"], more].concat();

    let joined = net.json(&bench(&["-c", "64"]));
    super::commands::check(&place, &joined);
    assert_eq!((joined["unit"].as_str(), joined["others"].as_u64()), (Some("writes"), Some(0)), "{joined}");
    let writes = joined["committed"].as_u64().unwrap();
    let transactions = joined["writer"]["transactions"].as_u64().unwrap();
    assert!(writes > 2 * transactions, "{joined}");
    assert!(joined["operations_per_tx"].as_u64().unwrap() >= 2, "{joined}");
    assert_eq!(net.json(&["kv", "get", "bench/63/0"])["value"], "x".repeat(128));

    // A single client has nobody to share with.
    let text =
        String::from_utf8(net.run(&[&["-o", "table"], &bench(&["-c", "1"])[..]].concat()).stdout).unwrap();
    for part in [" writes/s (", "joined      1.0 writes in each of ", "per 1,000 writes"] {
        assert!(text.contains(part), "{text}");
    }

    for other in [["--keys", "2"], ["--appends", "2"], ["--reads", "local"], ["--payload", "x"]] {
        let output = net.run(&bench(&other));
        let failure = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{failure}");
        assert!(failure.contains("--writer") && failure.contains(other[0]), "{failure}");
    }
}
