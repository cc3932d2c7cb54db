//! Checks that errors carry their causes as data.

use super::architecture::sources;
use std::path::Path;

/// The sources in `folder`, without their tests, for which `is_bad` holds.
fn offenders(folder: &str, is_bad: impl Fn(&str) -> bool) -> Vec<String> {
    let (folder, mut files) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(folder), Vec::new());
    sources(&folder, &mut files);
    let names = files.iter().map(|path| path.strip_prefix(&folder).unwrap().display().to_string());
    let is_bad = |name: &String| {
        let text = std::fs::read_to_string(folder.join(name)).unwrap();
        !name.contains("tests") && is_bad(text.split("\nmod tests {").next().unwrap())
    };
    let mut found: Vec<String> = names.filter(is_bad).collect();
    found.sort();
    found
}

#[test]
fn the_node_builds_its_grpc_errors_in_one_file() {
    let builds = |text: &str| {
        let calls =
            text.match_indices("Status::").filter(|(at, _)| !text[..*at].ends_with(char::is_alphabetic));
        let mut calls = calls.map(|(at, word)| &text[at + word.len()..]);
        let is_harmless =
            |call: &str| ["ok(", "from(", "from_header_map("].iter().any(|name| call.starts_with(name));
        text.contains(".into_status(") || calls.any(|call| !is_harmless(call))
    };
    assert_eq!(offenders("crates/node/src", builds), ["api/errors.rs"]);
}

/// The message alone lacks the cause, which `GatewayError::of_status` adds.
#[test]
fn the_client_keeps_the_cause_of_a_status() {
    let found = offenders("crates/client/src", |text| text.contains("status.message()"));
    assert_eq!(found, ["failures.rs", "link.rs", "relay.rs"]);
}
