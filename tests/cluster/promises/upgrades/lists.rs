//! Default reads beside members of release 0.4, which sign no pages.
// Until 0.6: this file.

use super::{Mixed, OLD, THIS};
use support::harness::{Place, until, words};

#[test]
#[ignore = "needs the program of an older version: see the top of upgrades.rs"]
fn a_default_list_is_right_or_names_the_nodes_to_upgrade() {
    let place = Place::new();
    let mut mixed = Mixed::start(&place, [THIS, OLD, OLD, OLD]);
    mixed.net.succeed(&words("topic append log first"));
    for upgraded in 1..4 {
        let net = &mixed.net;
        net.succeed(&words(&format!("kv put ship/{upgraded} loaded")));
        let behind = |node| format!("--timeout 3s --follow-members never --endpoint {}", net.api(node));
        for gateways in ["--timeout 3s".to_owned(), behind(0), behind(3)] {
            let read = |line: &str| net.run(&words(&format!("{gateways} {line}")));
            let list = read("kv list ship/");
            let (rows, said) = (String::from_utf8_lossy(&list.stdout), String::from_utf8_lossy(&list.stderr));
            if upgraded > 1 && gateways != behind(3) {
                assert_eq!(rows.matches("loaded").count(), upgraded, "{said}");
            } else {
                let node3 = if gateways == behind(3) { net.api(3) } else { "node3".to_owned() };
                assert!(!list.status.success() && rows.is_empty(), "{rows}");
                assert!(said.contains("upgrade") && said.contains(&node3), "{gateways}: {said}");
            }
            // Receipts prove these entries.
            assert!(String::from_utf8_lossy(&read("topic read log").stdout).contains("first"), "{gateways}");
        }
        mixed.upgrade(upgraded, THIS);
        let list = format!("--follow-members never --endpoint {} kv list", mixed.net.api(0));
        until("node0 knows of the upgrade", || mixed.net.run(&words(&list)).status.success());
    }
}
