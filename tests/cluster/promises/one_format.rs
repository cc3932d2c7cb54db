//! Every command that makes a data directory writes the present store format, so no start has to convert it.

use crate::operate::reopening::json;
use support::harness::Place;

#[test]
fn new_recovered_restored_and_reopened_directories_have_format_5() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    for line in ["kv put a 1", "backup create backup --dir node0"] {
        json(&net, line);
    }
    net.succeed(&["testnet", "down"]);
    let check = |node: &str, line: &str| {
        json(&net, line);
        let data = net.dir().join(node).join("data");
        let meta = std::fs::read_to_string(data.join("META.toml")).unwrap();
        assert!(meta.starts_with("format = 5\n") && !data.join("state.redb").exists(), "{line}: {meta}");
    };
    check("new/node0", "reopen all node0 --out new --yes");
    for line in ["node init", "node recover", "backup restore backup"] {
        std::fs::remove_dir_all(net.dir().join("node0/data")).unwrap();
        check("node0", &format!("{line} --dir node0"));
    }
}
