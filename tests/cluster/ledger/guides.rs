//! Runs the commands of the pages in docs/develop, and compares their output with the pages.

use support::harness::{Net, Place, until};
use support::{needs, pages, shown};

/// Runs the shell code `block` of `page` in the testnet's directory, after the code `setup`. Fails
/// with a description if the output differs from the page.
fn try_block(net: &Net<'_>, page: &str, setup: &str, block: &str) -> Result<(), String> {
    let script = format!("{setup}{block}");
    pages::run(&script, env!("CARGO_BIN_EXE_quorate"), &net.dir(), &net.place.path("home"));
    let printed = std::fs::read_to_string(net.dir().join("output")).unwrap();
    // The pages call their testnet `mynet`.
    let shown = shown::output_of(page, block).replace("mynet", "net");
    match shown::first_missing(&shown, &printed) {
        None => Ok(()),
        Some(line) => Err(format!("{block}\nprinted\n{printed}\nand not\n{line}")),
    }
}

/// Runs all shell blocks of `page`, which must have `count` of them.
pub(super) fn run_page(net: &Net<'_>, page: &str, count: usize) {
    let blocks = pages::blocks(page);
    assert_eq!(blocks.len(), count);
    for block in blocks {
        try_block(net, page, "", block).unwrap_or_else(|why| panic!("{why}"));
    }
}

#[test]
fn the_examples_of_the_http_guide_run() {
    if needs::lacks(&["curl", "jq", "node"]) {
        return;
    }
    let page = include_str!("../../../docs/develop/http.md");
    let place = Place::new();
    let net = place.testnet(&[]);
    for module in pages::blocks_in(page, "js") {
        let name = module.lines().next().unwrap().strip_prefix("// ").unwrap();
        std::fs::write(net.dir().join(name), module).unwrap();
    }
    let blocks = pages::blocks(page);
    assert_eq!(blocks.len(), 22);
    let setup = blocks[0].replace("127.0.0.1:7238", &net.api(0));
    assert_ne!(setup, blocks[0]);
    for block in &blocks[1..] {
        try_block(&net, page, &setup, block).unwrap_or_else(|why| panic!("{why}"));
    }
}

#[test]
fn the_retried_payments_take_effect_once() {
    let place = Place::new();
    let net = place.testnet_with_links();
    run_page(&net, include_str!("../../../docs/develop/retries.md"), 5);
    let mut entries = Vec::new();
    until("the gateway has the last payment", || {
        let read = net.json(&["topic", "read", "payments"]);
        entries = read["entries"].as_array().unwrap().iter().map(|one| one["entry"].clone()).collect();
        entries.last().is_some_and(|last| last == "invoice 19: 70 EUR")
    });
    assert_eq!(entries, ["invoice 16: 40 EUR", "invoice 17: 90 EUR", "invoice 19: 70 EUR"]);
}

#[test]
fn the_examples_of_locks_run() {
    let place = Place::new();
    run_page(&place.testnet(&[]), include_str!("../../../docs/develop/coordination.md"), 3);
}

#[test]
fn the_examples_of_test_ledgers_and_faults_run() {
    let place = Place::new();
    run_page(&place.testnet_with_links(), include_str!("../../../docs/develop/testing.md"), 4);
}
