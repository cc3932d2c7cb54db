//! Opens the backups in tests/ledgers, which released programs have made, and adds to them.

use crate::operate::reopened::start;
use crate::operate::reopening::json;
use support::harness::{Net, Place, copy, until};
use support::scrape::get;

/// Restores node0 from `backup`, and checks that it has the blocks up to `height` and serves `entries`.
fn restores(net: &Net<'_>, backup: &str, height: u64, entries: &[&str]) {
    json(net, "node set-aside --dir node0");
    assert_eq!(json(net, &format!("backup restore {backup} --dir node0"))["height"], height);
    let verified = json(net, "verify node0 --replay");
    assert_eq!((&verified["pruned"], &verified["certified"]), (&0.into(), &height.into()));
    let _node = start(net, "node0", &[]);
    until("the node serves every entry", || {
        let page = get(&net.api(0), "/v1/topics/journal?read=local");
        entries.iter().all(|entry| page.contains(entry))
    });
}

/// The backup in the archive `name` has the blocks up to `height`, and its node has one more entry.
fn opens_whole_and_grows(name: &str, height: u64) {
    let place = Place::new();
    let net = place.unpacked("backups", name);
    let verified = json(&net, "backup verify backup --replay");
    assert_eq!((&verified["pruned"], &verified["certified"]), (&0.into(), &height.into()));
    assert_eq!(verified["warnings"], serde_json::json!([]));
    let clone =
        json(&net, &format!("reopen all backup --clone c --out c --member solo@{}:7238", place.address));
    assert_eq!((&clone["end_height"], &clone["incomplete_topics"]), (&height.into(), &serde_json::json!([])));

    copy(&net.dir().join("backup"), &net.dir().join("grown"));
    let newest = json(&net, "verify node0")["certified"].as_u64().unwrap();
    let made = json(&net, "backup create grown --dir node0");
    assert_eq!((&made["had"], &made["height"]), (&height.into(), &newest.into()));
    assert_eq!(json(&net, "backup verify grown --replay")["certified"], newest);
    restores(&net, "backup", height, &["first-entry", "second-entry"]);
    restores(&net, "grown", newest, &["first-entry", "second-entry", "third-entry"]);
}

#[test]
fn the_backups_of_version_0_1_open_whole_and_grow() {
    for (commit, height) in [("244d9de", 48), ("58b0eafc", 48), ("00811324", 22)] {
        opens_whole_and_grows(commit, height);
    }
}

#[test]
fn the_backups_of_versions_0_2_to_0_4_open_whole_and_grow() {
    for commit in ["242e14db", "06e040b4", "5399887c"] {
        opens_whole_and_grows(commit, 22);
    }
}

#[test]
fn a_backup_with_a_record_opens_whole_and_knows_its_end() {
    opens_whole_and_grows("recorded", 22);
    let place = Place::new();
    let net = place.unpacked("backups", "recorded");
    std::fs::remove_file(net.dir().join("backup/blocks/0000000000000001.places")).unwrap();
    let file = net.dir().join("backup/blocks/0000000000000001.blk");
    let file = std::fs::File::options().write(true).open(file).unwrap();
    file.set_len(file.metadata().unwrap().len() - 1).unwrap();
    let refused = net.fail(&["backup", "verify", "backup"], 6);
    assert!(refused["why"].to_string().contains("it had the blocks up to 22"), "{refused}");
}
