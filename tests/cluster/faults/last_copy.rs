//! A replica lacks old blocks that its peers cannot supply. It never calls them removed, their last holder
//! cannot leave unnoticed, and an operator can bring them back or give them up (D8).

use super::old_blocks::{count_logged, flip, has_no_gap, last_advised, ledger_with_entries, metric, serves};
use crate::ledger::http::send;
use crate::operate::operating::{Blocks, TROUBLESHOOTING};
use std::io::read_to_string;
use support::harness::{Net, Place, all_equal, has_first_block, until, words};
use support::scrape::get;

const PRUNING: &str = "retain-blocks = 8\n";

/// Changes the configuration of `node`, whose last section is `[storage]`, while the node is stopped.
fn restart_with(net: &Net<'_>, node: usize, change: impl FnOnce(String) -> String) {
    net.succeed(&["testnet", "kill", &node.to_string()]);
    let config = net.dir().join(format!("node{node}/quorate.toml"));
    std::fs::write(&config, change(std::fs::read_to_string(&config).unwrap())).unwrap();
    net.succeed(&["testnet", "start", &node.to_string()]);
}

/// Runs the manual's command that starts with `begin` for `node`, with `value` in place of `example`.
fn as_printed(net: &Net<'_>, begin: &str, node: &str, (example, value): (&str, &str)) {
    let command = Blocks::all().take(TROUBLESHOOTING, begin).replace("$NODE", node).replace(example, value);
    net.succeed(&words(&command)[1..]);
}

fn is_ready(net: &Net<'_>, node: usize) -> bool {
    net.status().1["nodes"][node]["state"] == "normal"
}

/// What `node` answers about block 1 and the first topic entry on each route.
fn answers(net: &Net<'_>, node: usize, txid: &str) -> [String; 4] {
    let paths = [
        "/v1/blocks/1",
        "/v1/events?from=1",
        "/v1/topics/log?read=local",
        &format!("/v1/tx/{txid}?expect=any"),
    ];
    paths.map(|path| get(&net.api(node), path))
}

fn all_say(answers: &[String], (code, other): (&str, &str)) -> bool {
    answers.iter().all(|answer| answer.contains(code) && !answer.contains(other))
}

#[test]
fn d8_the_last_copy_leaves_only_on_request_and_can_be_brought_back() {
    const AWAITED: (&str, &str) = ("Q0503", "Q0509");
    const FINAL: (&str, &str) = ("Q0509", "Q0503");
    let place = Place::new();
    let (net, written) = ledger_with_entries(&place);
    let txid = &written[0].txid;
    for node in 1..4 {
        restart_with(&net, node, |text| text + PRUNING);
        until("all replicas vote", || all_equal(&net));
    }
    until("only node0 has the first block", || {
        net.json(&["kv", "put", "small", "1"]);
        (1..4).all(|node| !has_first_block(&net.dir().join(format!("node{node}"))))
    });
    until("pruning is final", || all_say(&answers(&net, 2, txid), FINAL));
    net.succeed(&["testnet", "kill", "0"]);
    restart_with(&net, 1, |text| text.replace(PRUNING, ""));
    until("node1 votes", || is_ready(&net, 1));
    let awaited = answers(&net, 1, txid);
    assert!(all_say(&awaited, AWAITED), "{awaited:#?}");
    let headers = format!("Host: {}\r\nAccept: text/event-stream\r\n", net.api(1));
    let events = read_to_string(send(&net.api(1), "GET /v1/events?from=1", &headers, "")).unwrap();
    assert!(events.starts_with("HTTP/1.1 200") && events.contains("event: end"), "{events}");

    let remove = "--timeout 60s member remove node0 --faults 0 --key keys/operator.pem";
    for command in [remove.to_owned(), format!("{remove} --allow-no-quorum")] {
        let refusal = net.fail(&words(&command), 7).to_string();
        assert!(refusal.contains("node0 may have the last copy of block"), "{refusal}");
    }
    net.succeed(&words(&format!("{remove} --accept-loss --wait")));
    let last = last_advised(&net, "node1");
    assert_eq!(net.run(&["why"]).status.code(), Some(10));
    assert_eq!(metric(&net, 1, "quorate_history_missing_blocks").to_string(), last);
    let awaited = answers(&net, 1, txid);
    assert!(all_say(&awaited, AWAITED), "{awaited:#?}");

    let too_many = net.fail(&words(&format!("node give-up --dir node1 --up-to {last}0")), 1).to_string();
    assert!(too_many.contains(&format!("lacks no block above {last}")), "{too_many}");
    as_printed(&net, "quorate node give-up", "node1", ("4096", &last));
    restart_with(&net, 1, |text| text);
    until("nothing is wrong", || net.run(&["why"]).status.success());
    assert!(has_no_gap(&net, 1));
    until("the loss is final", || all_say(&answers(&net, 1, txid), FINAL));

    let useless = net.fail(&words("node supply node2 --dir node1"), 1).to_string();
    assert!(useless.contains(&format!("the node needs block {last} next")), "{useless}");
    net.succeed(&words("node supply node0 --dir node1"));
    let blocks = net.dir().join("node1/data/blocks");
    until("node1 has the blocks", || {
        has_first_block(&net.dir().join("node1")) && !blocks.join("supplied").exists()
    });
    serves(&net, 1, &written);
    restart_with(&net, 2, |text| text.replace(PRUNING, ""));
    until("node2 gets them from node1", || count_logged(&net, 2, "the blocks from 1 on") > 0);
    net.succeed(&["testnet", "down"]);
    assert!(net.verify("node1") && net.verify("node2"));
}

#[test]
fn d8_a_backup_mends_a_block_that_every_member_has_lost() {
    let place = Place::new();
    let (net, written) = ledger_with_entries(&place);
    net.succeed(&words("backup create saved --dir node0"));
    let needless = net.fail(&words("node supply saved --dir node0"), 1).to_string();
    assert!(needless.contains("lacks no block"), "{needless}");
    (0..4).for_each(|node| flip(&net, node, &written[1].entry));
    let is_unreadable =
        |node| get(&net.api(node), "/v1/topics/log?read=local&from=1").starts_with("HTTP/1.1 503");
    assert!((0..4).all(is_unreadable));
    last_advised(&net, "node0");
    as_printed(&net, "quorate node supply", "node0", ("/backups/trade", "saved"));
    until("node0 mends its file", || count_logged(&net, 0, "blocks_mended") > 0);
    serves(&net, 0, &written);
}

#[test]
fn d9_a_warning_about_the_disk_pauses_only_the_blocks_that_would_take_room() {
    const LIMIT: &str = "max-disk-mib = 1\n";
    let place = Place::new();
    let (net, written) = ledger_with_entries(&place);
    let data = net.dir().join("node2/data");
    restart_with(&net, 2, |text| {
        std::fs::remove_dir_all(data.join("state")).unwrap();
        text + LIMIT
    });
    until("the replica has its own blocks back", || {
        count_logged(&net, 2, "disk_alarm") > 0
            && count_logged(&net, 2, "the blocks from 1 on") > 0
            && all_equal(&net)
            && has_no_gap(&net, 2)
    });
    serves(&net, 2, &written);

    restart_with(&net, 3, |text| text + PRUNING);
    until("node3 prunes", || {
        net.json(&["kv", "put", "small", "1"]);
        !has_first_block(&net.dir().join("node3"))
    });
    restart_with(&net, 3, |text| text.replace(PRUNING, LIMIT));
    until("why says that the repair has paused", || {
        let why = String::from_utf8(net.run(&["-o", "json", "why"]).stdout).unwrap();
        why.contains("the repair has paused") && why.contains("then goes on by itself")
    });
    restart_with(&net, 3, |text| text.replace(LIMIT, ""));
    until("the repair goes on", || has_first_block(&net.dir().join("node3")));
}
