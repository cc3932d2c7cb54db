//! Tests that the check of a stopped testnet's ledgers finds faults.

use quorate_client::TransactionResult;
use support::harness::{Place, all_equal, until};
use support::ledgers::{execute_again, nothing_lost, nothing_twice, read, trust, verify_all};
use support::load::Load;

/// Damages a correct ledger or its receipts in several ways, one after the other. The check must
/// report each fault.
#[test]
fn the_check_detects_lost_repeated_and_different_blocks() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let load = Load::start(&net, 2);
    load.progress(20);
    let receipts = load.stop();
    until("all replicas have the same blocks", || all_equal(&net));
    assert!(place.run(&["testnet", "down", "net"]).status.success());
    let (dir, trust) = (net.dir(), trust(&net.dir()));
    verify_all(&dir, 4, &receipts).unwrap();
    let blocks = read(&dir, 0, &trust).unwrap();
    assert!(nothing_lost(&trust, &blocks[..blocks.len() - 1], &receipts).unwrap_err().contains("is lost"));
    let mut forged = receipts.clone();
    forged[3].result = TransactionResult::Committed { output: vec![9] };
    assert!(nothing_lost(&trust, &blocks, &forged).unwrap_err().contains("a receipt"));
    let mut other = blocks.clone();
    let height = receipts[3].header.height;
    let altered = &mut other[usize::try_from(height.get() - 1).unwrap()];
    altered.results = vec![TransactionResult::Committed { output: vec![9] }; altered.results.len()];
    assert!(nothing_lost(&trust, &other, &receipts).unwrap_err().contains("result"));
    assert!(execute_again(&trust, &other).unwrap_err().contains(&format!("block {height}")));
    let doubled = [&blocks[..], &blocks[4..5]].concat();
    assert!(nothing_twice(&doubled).unwrap_err().contains("twice"));
    let file = dir.join("node2/data/blocks/0000000000000001.blk");
    let bytes = std::fs::read(&file).unwrap();
    std::fs::write(&file, &bytes[..bytes.len() / 2]).unwrap();
    assert!(verify_all(&dir, 4, &receipts).unwrap_err().contains("member 2"));
}
