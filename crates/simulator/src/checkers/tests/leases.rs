//! Tests the lease checker.

use super::*;

/// The first client acquires a 10-second lease, and considers itself the holder for the first 8
/// seconds. A second client then asks for the same lease. The block with that request has a
/// timestamp in the future, so the ledger treats the lease as expired and grants it again. If this
/// happens within the 8 seconds, the lease has two holders, and the checker must report a violation
/// of S15.
#[test]
fn s15_two_holders_at_once() {
    let cluster = cluster();
    let acquire = |client: usize| {
        let holder = [u8::try_from(client).unwrap(); 16];
        let (name, about) = (b"job".to_vec(), Vec::new());
        let acquire = Operation::Acquire { name, holder, lasts_ms: 10_000, about };
        cluster.transaction(client, (1, 0), 60_000, &Operations(vec![acquire]))
    };
    for (now, expected) in [(7_999, 1), (8_000, 0)] {
        let (mut checkers, mut machine) = (checkers(&cluster), machine(&cluster));
        for (client, at, block_time) in [(0, 0, 1_000), (1, now, 11_000)] {
            let (transaction, now) = (acquire(client), Duration::from_millis(at));
            checkers.submitted(&transaction, now);
            let block = execute_at(&mut machine, block_time, vec![transaction]);
            checkers.executed(ONE, &block, &machine.state(), now);
        }
        assert_eq!(flagged(&checkers), vec!["S15 one holder"; expected], "{now} ms");
    }
}
