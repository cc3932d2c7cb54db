//! Every command that makes a data directory writes the present store format, so no start has to convert it.

use crate::operate::reopening::json;
use support::harness::Place;

#[test]
fn new_recovered_restored_and_reopened_directories_have_format_5() {
    let place = Place::new();
    let net = place.unpacked("backups", "242e14db");
    let check = |node: &str, line: &str| {
        let data = net.dir().join(node).join("data");
        let meta = std::fs::read_to_string(data.join("META.toml")).unwrap();
        assert!(meta.starts_with("format = 5\n") && !data.join("state.redb").exists(), "{line}: {meta}");
    };
    let line = format!("reopen all backup --clone c --out c --member solo@{}:7238", place.address);
    json(&net, &line);
    check("c/solo", &line);
    for line in ["node init", "node recover", "backup restore backup"] {
        std::fs::remove_dir_all(net.dir().join("node0/data")).unwrap();
        json(&net, &format!("{line} --dir node0"));
        check("node0", line);
    }
}
