//! Tests that primaries take turns, and that the rotation at the end of a term is no alarm.

use crate::operate::recording::recordings;
use std::time::{Duration, Instant};
use support::harness::{Net, Place, same_in_all, until, words};
use support::load::Load;
use support::{scrape, views};

/// Longer than any term with the default timeouts.
const TERM_LIMIT: Duration = Duration::from_secs(150);
const ALL: [usize; 4] = [0, 1, 2, 3];

fn replace(net: &Net<'_>, file: &str, old: &str, new: &str) {
    let path = net.dir().join(file);
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(text.contains(old), "{file} lacks {old}");
    std::fs::write(path, text.replace(old, new)).unwrap();
}

fn decline(net: &Net<'_>, node: usize) {
    replace(net, &format!("node{node}/quorate.toml"), "[peer]\n", "[peer]\ndecline-to-lead = true\n");
}

/// Gives a testnet that has not run yet terms of 50 to 60 s. No command can change `max-clock-skew`.
fn shorten_terms(net: &Net<'_>) {
    let id = || net.text("genesis hash genesis.toml").trim().to_owned();
    let old = id();
    for (key, usual, short) in [
        ("view-timeout", "1s", "500ms"),
        ("view-timeout-max", "8s", "3s"),
        ("max-clock-skew", "500ms", "250ms"),
    ] {
        replace(net, "genesis.toml", &format!("{key} = \"{usual}\""), &format!("{key} = \"{short}\""));
    }
    let new = id();
    replace(net, "testnet.toml", &old, &new);
    for node in ALL {
        replace(net, &format!("node{node}/data/META.toml"), &old, &new);
    }
}

fn log(net: &Net<'_>, node: usize) -> String {
    std::fs::read_to_string(net.dir().join(format!("node{node}/node.log"))).unwrap()
}

/// Watches the `running` nodes until a second after the next view change. Returns all that would alarm an operator.
/// Nodes are asked each second, and without a pause during the change.
fn alarms_of_a_term(net: &Net<'_>, running: &[usize]) -> Vec<String> {
    let changes = || running.iter().map(|node| views::changes(&log(net, *node)).count()).sum::<usize>();
    let read = Vec::from_iter(running.iter().map(|node| log(net, *node).len()));
    let apis = Vec::from_iter(running.iter().map(|node| net.api(*node)));
    let unready = || {
        let answers = apis.iter().map(|api| scrape::get(api, "/readyz"));
        Vec::from_iter(answers.filter(|answer| !answer.starts_with("HTTP/1.1 200")))
    };
    let commands: &[&str] = if running == ALL { &["health", "status", "why"] } else { &["health"] };
    let failure = |command: &str| {
        let output = net.run(&[command]);
        (!output.status.success()).then(|| format!("{command}: {output:?}"))
    };
    let (before, unplanned, start) = (changes(), views::unplanned(&net.dir()), Instant::now());
    let (mut alarms, mut seconds) = (Vec::new(), 0);
    while changes() == before {
        assert!(start.elapsed() < TERM_LIMIT, "the term does not end");
        if start.elapsed().as_secs() >= seconds {
            alarms.extend(unready());
            alarms.extend((seconds % 10 == 0).then(|| failure("health")).flatten());
            seconds += 1;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    std::thread::scope(|scope| {
        let asked = Vec::from_iter(commands.iter().map(|command| scope.spawn(|| failure(command))));
        let change = Instant::now();
        while change.elapsed() < Duration::from_secs(1) {
            alarms.extend(unready());
            std::thread::sleep(Duration::from_millis(10));
        }
        alarms.extend(asked.into_iter().filter_map(|command| command.join().unwrap()));
    });
    for (node, read) in running.iter().zip(read) {
        let is_warning = |line: &&str| line.contains(" WARN ") || line.contains(" ERROR ");
        // That a member is down deserves a warning, and so does the test machine's disk.
        let is_due = |line: &&str| {
            line.contains("event=\"disk_") || (running != ALL && line.contains("event=\"peer_"))
        };
        let log = log(net, *node);
        alarms.extend(log[read..].lines().filter(is_warning).filter(|line| !is_due(line)).map(str::to_owned));
    }
    alarms.extend((views::unplanned(&net.dir()) > unplanned).then(|| "the view has ended early".to_owned()));
    alarms
}

#[test]
fn a_rotation_past_a_member_that_declines_is_no_alarm() {
    let place = Place::new();
    // A view change repeats the blocks since the last checkpoint, and a busy machine has time for only a few.
    let net = place.new_testnet(&words("--checkpoint-every 8"));
    shorten_terms(&net);
    decline(&net, 1);
    // Slow syncs make the change long enough to be seen.
    for node in ALL {
        replace(
            &net,
            &format!("node{node}/quorate.toml"),
            "[testnet]\n",
            "[testnet]\nslow-log-sync-ms = 30\n",
        );
    }
    net.up();
    let load = Load::light(&net, Duration::from_millis(600));
    // A busy machine can starve a node for a view timeout, and alarms are then right.
    let is_quiet = |_| {
        let alarms = alarms_of_a_term(&net, &ALL);
        eprintln!("{alarms:#?}");
        alarms.is_empty()
    };
    assert!((0..3).any(is_quiet), "every rotation has raised an alarm");
    load.progress(1);
    load.stop();
    assert!(!log(&net, 1).contains("primary is node1"));
    assert!(scrape::total(&net.dir(), "quorate_consensus_view_changes_total", "term") >= 3.0);
    assert!(scrape::total(&net.dir(), "quorate_api_write_duration_seconds_count", "node0") >= 1.0);
}

#[test]
fn a_first_primary_that_declines_gives_way_and_its_recording_replays() {
    let place = Place::new();
    let net = place.new_testnet(&[]);
    decline(&net, 0);
    replace(&net, "node0/quorate.toml", "[node]\n", "[node]\nrecord = \"../../recordings\"\n");
    net.up();
    until("all vote in a later view", || same_in_all(&net, "view") > Some(0));
    net.succeed(&words("kv put a b"));
    assert_eq!(views::changes(&log(&net, 0)).next(), Some((1, "skipped")));
    net.succeed(&words("testnet down"));
    let replayed = net.json(&["debug", "replay", &recordings(&place)[0].to_string_lossy()]);
    assert!(replayed["view"].as_u64() > Some(0), "{replayed}");
}

#[test]
#[ignore = "takes ten minutes; `.ci/full terms` runs it"]
fn five_rotations_under_load_are_no_alarm() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let load = Load::light(&net, Duration::from_millis(20));
    for term in 0..5 {
        assert_eq!(alarms_of_a_term(&net, &ALL), [""; 0], "term {term}");
        assert_eq!(net.primary(), (term + 1) % 4);
    }
    load.progress(1);
    load.stop();
    assert_eq!(scrape::total(&net.dir(), "quorate_consensus_slow_primary", ""), 0.0);
}

#[test]
#[ignore = "takes two minutes; `.ci/full terms` runs it"]
fn the_turn_of_a_member_that_is_down_is_no_alarm() {
    let place = Place::new();
    let net = place.testnet(&[]);
    net.succeed(&words("testnet kill 1"));
    let load = Load::light(&net, Duration::from_millis(50));
    assert_eq!(alarms_of_a_term(&net, &[0, 2, 3]), [""; 0]);
    assert_eq!(net.primary(), 2);
    load.progress(1);
    load.stop();
}
