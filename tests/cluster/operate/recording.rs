//! Records the inputs of a node's protocol core, replays them in another process, and checks that
//! the outcomes are the same, byte for byte.

use serde_json::Value;
use std::collections::BTreeSet;
use std::path::PathBuf;
use support::harness::Place;

/// The recordings in the QUORATE_NODE__RECORD directory, sorted by the nodes' start times.
pub(crate) fn recordings(place: &Place) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(place.path("recordings")).unwrap();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

/// The offset of each frame in a recording. A frame is a 4-byte length followed by that many bytes
/// of content.
fn frames(bytes: &[u8]) -> Vec<usize> {
    let mut starts = Vec::new();
    let mut at = 0;
    while let Some(head) = bytes.get(at..at + 4) {
        starts.push(at);
        at += 4 + u32::from_be_bytes(head.try_into().unwrap()) as usize;
    }
    starts
}

#[test]
fn recordings_under_load_and_a_kill_replay_byte_for_byte() {
    let place = Place::new();
    let net = place.new_testnet(&[]);
    let up = place
        .command(&["testnet", "up", "net", "--detach"])
        .env("QUORATE_NODE__RECORD", place.path("recordings"))
        .output()
        .unwrap();
    assert!(up.status.success(), "{}", String::from_utf8_lossy(&up.stderr));
    let mut load =
        net.command(&["tx", "bench", "-c", "16", "-d", "4s", "--warmup", "100ms"]).spawn().unwrap();
    support::harness::until("blocks are executed", || {
        net.status().1["nodes"][0]["executed"].as_u64() > Some(20)
    });
    let primary = net.primary().to_string();
    net.succeed(&["testnet", "kill", &primary]);
    net.succeed(&["kv", "put", "after", "the kill"]);
    net.succeed(&["testnet", "start", &primary]);
    load.wait().unwrap();
    // The load may have ended before the restart, and the new recording needs votes too.
    support::harness::until("the restarted replica has caught up", || support::harness::all_equal(&net));
    for _ in 0..20 {
        net.succeed(&["kv", "put", "after", "the restart"]);
    }
    support::harness::until("all have executed the writes", || support::harness::all_equal(&net));
    net.succeed(&["testnet", "down"]);

    let recorded = recordings(&place);
    assert_eq!(recorded.len(), 5, "each start must have its own recording");
    let mut executed = Vec::new();
    for path in &recorded {
        let mode = std::os::unix::fs::PermissionsExt::mode(&path.metadata().unwrap().permissions());
        assert_eq!(mode & 0o077, 0, "only its owner may read a recording");
        let replayed = net.json(&["debug", "replay", &path.to_string_lossy()]);
        assert!(replayed["inputs"].as_u64() > Some(100), "{replayed}");
        assert!(replayed["signatures"].as_u64() > Some(10), "{replayed}");
        executed.push(replayed["executed"].as_u64().unwrap());
        let shown = net.json(&["debug", "show", &path.to_string_lossy()]);
        let inputs = shown["inputs"].as_array().unwrap();
        assert_eq!(inputs.len() as u64, replayed["inputs"].as_u64().unwrap());
        let signed = |from: &[Value]| from.iter().filter_map(|input| input["signed"].as_u64()).sum::<u64>();
        assert!(Some(signed(inputs)) <= replayed["signatures"].as_u64(), "a replay repeats all signatures");
        assert!(inputs.iter().all(|input| input["what"] != ""), "{shown}");
        let others = inputs.iter().filter_map(|input| input["statement"]["signer"].as_u64());
        assert!(others.collect::<BTreeSet<_>>().len() >= 2, "statements of other members are missing");
    }
    assert!(executed.iter().max() > Some(&20), "{executed:?}");

    // Replay detects a recording with a missing or changed input.
    let bytes = std::fs::read(&recorded[0]).unwrap();
    let starts = frames(&bytes);
    // The indexes into `starts` rely on the layout of a recording. Its frames come in pairs: an
    // event, then the outcome of that event. The first event is the startup of the protocol core,
    // and each later event is an input. A truncated last frame does not count as damage: replay
    // accepts it.
    let refused = |name: &str, damaged: &[u8]| {
        let path = place.path(name);
        std::fs::write(&path, damaged).unwrap();
        let refused = place.fail(&["debug", "replay", &path.to_string_lossy()], 6);
        assert_eq!(refused["code"], "Q0604", "{name}: {refused}");
    };
    let next = starts[104];
    let mut outcome = bytes.clone();
    outcome[next - 1] ^= 1;
    refused("outcome", &outcome);
    // Any number of PINGs and idle timers can be missing without a trace. So remove only inputs that
    // later ones depend on: all messages, or 20 inputs that end with a block whose successor follows.
    let shown = net.json(&["debug", "show", &recorded[0].to_string_lossy()]);
    let inputs = shown["inputs"].as_array().unwrap();
    let without = |is_removed: &dyn Fn(usize) -> bool| {
        let ends = starts[1..].iter().copied().chain([bytes.len()]);
        let frames = starts.iter().zip(ends).take(2 + 2 * inputs.len()).enumerate();
        let kept = frames.filter(|(frame, _)| *frame < 2 || !is_removed(frame / 2 - 1));
        Vec::from_iter(kept.flat_map(|(_, (&start, end))| &bytes[start..end]).copied())
    };
    refused("without-messages", &without(&|input| inputs[input]["from"].is_u64()));
    let execution =
        |block: u64| inputs.iter().position(|input| input["what"] == format!("block {block} is executed"));
    let followed = Vec::from_iter((1..=20).filter_map(|block| execution(block + 1).and(execution(block))));
    assert!(!followed.is_empty(), "{shown}");
    for last in followed {
        refused("without-a-block", &without(&|input| (last.saturating_sub(19)..=last).contains(&input)));
    }
    let path = place.path("cut");
    std::fs::write(&path, &bytes[..next - 3]).unwrap();
    let replayed = net.json(&["debug", "replay", &path.to_string_lossy()]);
    assert!(replayed["cut_bytes"].as_u64() > Some(0), "{replayed}");
    place.fail(&["debug", "replay", "no-such-file"], 1);
    place.fail(&["debug", "show", "no-such-file"], 1);
    // A member that starts late is missing from the first inputs, so cut this copy at its end.
    std::fs::write(&path, &bytes[..bytes.len() - 3]).unwrap();
    let other = inputs.iter().find_map(|input| input["from"].as_u64()).unwrap();
    let of_one = net.json(&["debug", "show", &path.to_string_lossy(), "--from", &other.to_string()]);
    let of_one = of_one["inputs"].as_array().unwrap();
    assert!(!of_one.is_empty() && of_one.iter().all(|input| input["from"] == other), "{of_one:?}");
}
