mod costs;
mod frozen;

use super::*;
use crate::testing::{Ledger, append, get, outputs, put};
use quorate_types::{StateKey, TransactionResult};

const DONE_NEW: OperationOutput = OperationOutput::Done { existed: false };
const DONE_OLD: OperationOutput = OperationOutput::Done { existed: true };

fn delete(key: &str) -> Operation {
    Operation::Delete { key: key.into() }
}

fn cas(key: &str, expected: Option<&str>, value: &str) -> Operation {
    Operation::Cas { key: key.into(), expected: expected.map(Into::into), value: value.into() }
}

fn put_if_absent(key: &str, value: &str) -> Operation {
    Operation::PutIfAbsent { key: key.into(), value: value.into() }
}

fn value(value: &str, height: u64, index: u32) -> OperationOutput {
    OperationOutput::Value(Some(StoredValue { value: value.into(), height, index, expires: None }))
}

fn failed(reason: FailReason, operation: u32, outputs: &[OperationOutput]) -> TransactionResult {
    TransactionResult::Failed { reason, operation, output: OperationOutput::list_to_bytes(outputs) }
}

#[test]
fn put_get_and_delete_return_the_value_before() {
    let mut ledger = Ledger::new();
    assert_eq!(outputs(&ledger.run((1, 0, 0), vec![put("k", "a")])), [DONE_NEW]);
    assert_eq!(outputs(&ledger.run((1, 0, 1), vec![put("k", "b")])), [DONE_OLD]);
    assert_eq!(outputs(&ledger.run((1, 0, 2), vec![get("k")])), [value("b", 2, 0)]);
    assert_eq!(
        outputs(&ledger.run((1, 0, 3), vec![delete("k"), get("k")])),
        [DONE_OLD, OperationOutput::Value(None)]
    );
    assert_eq!(outputs(&ledger.run((1, 0, 4), vec![delete("k")])), [DONE_NEW]);
    assert_eq!(ledger.snapshot().kv_get(b"k").unwrap(), None);
}

#[test]
fn a_value_carries_the_height_and_index_of_its_writer() {
    let mut ledger = Ledger::new();
    let first = ledger.transaction((1, 0, 0), vec![put("other", "x")]);
    let second = ledger.transaction((2, 0, 0), vec![put("k", "v"), get("k")]);
    let block = ledger.block(ledger.time(), vec![first, second]);
    assert_eq!(outputs(&block.results[1]), [DONE_NEW, value("v", 1, 1)]);
}

#[test]
fn cas_compares_with_a_value_or_with_absence() {
    let mut ledger = Ledger::new();
    assert_eq!(outputs(&ledger.run((1, 0, 0), vec![cas("k", None, "a")])), [DONE_NEW]);
    assert_eq!(outputs(&ledger.run((1, 0, 1), vec![cas("k", Some("a"), "b")])), [DONE_OLD]);
    let mismatch = ledger.run((1, 0, 2), vec![cas("k", Some("a"), "c")]);
    assert_eq!(mismatch, failed(FailReason::CasMismatch, 0, &[value("b", 2, 0)]));
    let present = ledger.run((1, 0, 3), vec![cas("k", None, "c")]);
    assert_eq!(present, failed(FailReason::CasMismatch, 0, &[value("b", 2, 0)]));
    let absent = ledger.run((1, 0, 4), vec![cas("none", Some(""), "c")]);
    assert_eq!(absent, failed(FailReason::CasMismatch, 0, &[OperationOutput::Value(None)]));
    assert_eq!(ledger.snapshot().kv_get(b"k").unwrap().unwrap().value, b"b");
}

#[test]
fn put_if_absent_returns_the_present_value() {
    let mut ledger = Ledger::new();
    assert_eq!(outputs(&ledger.run((1, 0, 0), vec![put_if_absent("k", "a")])), [DONE_NEW]);
    let exists = ledger.run((1, 0, 1), vec![get("k"), put_if_absent("k", "b")]);
    assert_eq!(exists, failed(FailReason::KeyExists, 1, &[value("a", 1, 0)]));
}

#[test]
fn appends_count_up_and_run_a_hash_over_the_entries() {
    let mut ledger = Ledger::new();
    let index = |index| OperationOutput::Appended { index };
    assert_eq!(
        outputs(&ledger.run((1, 0, 0), vec![append("t", "a"), append("t", "b")])),
        [index(0), index(1)]
    );
    assert_eq!(
        outputs(&ledger.run((1, 0, 1), vec![append("t", "c"), append("u", "a")])),
        [index(2), index(0)]
    );
    let mut expected = quorate_types::Digest::ZERO;
    for (at, entry) in [b"a", b"b", b"c"].into_iter().enumerate() {
        let index = (at as u64).to_be_bytes();
        let bytes = [b"quorate/topic/v1\0", &expected.0[..], &index, &sha256(entry).0].concat();
        expected = sha256(&bytes);
    }
    let topic = ledger.snapshot().topic(b"t").unwrap().unwrap();
    assert_eq!((topic.length, topic.running_hash), (3, expected));
}

#[test]
fn all_operations_take_effect_or_none() {
    let mut ledger = Ledger::new();
    ledger.run((1, 0, 0), vec![put("k", "old"), append("t", "a")]);
    let held = |ledger: &Ledger| {
        let state = ledger.snapshot();
        (state.kv_get(b"k").unwrap(), state.topic(b"t").unwrap())
    };
    let before = held(&ledger);
    let all = vec![put("k", "new"), put("l", "new"), delete("k"), append("t", "b"), cas("l", Some("x"), "y")];
    let result = ledger.run((1, 0, 1), all);
    assert_eq!(result, failed(FailReason::CasMismatch, 4, &[value("new", 2, 0)]));
    assert_eq!(held(&ledger), before);
    assert_eq!(ledger.snapshot().kv_get(b"l").unwrap(), None);
}

#[test]
fn a_later_transaction_of_the_block_sees_the_earlier_ones_writes() {
    let mut ledger = Ledger::new();
    let first = ledger.transaction((1, 0, 0), vec![put("k", "a")]);
    let second = ledger.transaction((2, 0, 0), vec![cas("k", Some("a"), "b"), delete("none")]);
    let third = ledger.transaction((3, 0, 0), vec![get("k")]);
    let block = ledger.block(ledger.time(), vec![first, second, third]);
    assert_eq!(outputs(&block.results[2]), [value("b", 1, 1)]);
}

#[test]
fn c3_a_transaction_without_operations_commits() {
    let mut ledger = Ledger::new();
    assert_eq!(outputs(&ledger.run((1, 0, 0), vec![])), []);
}

#[test]
fn keys_and_topics_may_be_as_long_as_their_limits_and_no_longer() {
    let mut ledger = Ledger::new();
    let key = |len| Operation::Put { key: vec![b'k'; len], value: vec![] };
    let topic = |len| Operation::Append { topic: vec![b't'; len], entry: vec![] };
    assert_eq!(outputs(&ledger.run((1, 0, 0), vec![key(1_024), topic(255)])).len(), 2);
    assert_eq!(ledger.run((1, 0, 1), vec![key(1), key(1_025)]), failed(FailReason::LimitExceeded, 1, &[]));
    assert_eq!(ledger.run((1, 0, 2), vec![topic(256)]), failed(FailReason::LimitExceeded, 0, &[]));
}

#[test]
fn a_malformed_payload_fails_and_uses_its_number() {
    let mut ledger = Ledger::new();
    for (number, payload) in
        [vec![], vec![0, 0, 0, 1], vec![0, 0, 0, 0, 0], vec![0xff; 9]].into_iter().enumerate()
    {
        let mut signed = ledger.transaction((1, 0, number as u64), vec![]);
        signed.transaction.payload = payload;
        let block = ledger.block(ledger.time(), vec![signed]);
        assert_eq!(block.results[0], failed(FailReason::Malformed, 0, &[]));
        assert_eq!(block.consumed.len(), 1);
    }
}

#[test]
fn short_gets_of_a_long_value_cannot_make_a_huge_output() {
    let mut ledger = Ledger::new();
    let long = "x".repeat(200_000);
    ledger.run((1, 0, 0), vec![put("long", &long)]);
    let once = ledger.run((1, 0, 1), vec![get("long")]);
    assert_eq!(outputs(&once), [value(&long, 1, 0)]);
    assert_eq!(ledger.run((1, 0, 2), vec![get("long"); 2]), failed(FailReason::LimitExceeded, 1, &[]));
}

const SECOND: u64 = 1_000;

fn acquire(name: &str, holder: u8, seconds: u64) -> Operation {
    let about = format!("holder {holder}").into_bytes();
    Operation::Acquire { name: name.into(), holder: [holder; 16], lasts_ms: seconds * SECOND, about }
}

fn release(name: &str, holder: u8) -> Operation {
    Operation::Release { name: name.into(), holder: [holder; 16] }
}

fn guard(name: &str, fence: u64) -> Operation {
    Operation::Guard { name: name.into(), fence }
}

fn holds(name: &str) -> Operation {
    Operation::Holds { name: name.into() }
}

/// Executes the operation `what` in a new block, `after` milliseconds later than the last block.
fn later(
    ledger: &mut Ledger,
    after: u64,
    place: crate::testing::Nonce,
    what: Operation,
) -> TransactionResult {
    let time = ledger.time() + after;
    let transaction = ledger.valid_until(place, time, vec![what]);
    ledger.block(time, vec![transaction]).results[0].clone()
}

fn leased(result: &TransactionResult) -> Lease {
    let (TransactionResult::Committed { output } | TransactionResult::Failed { output, .. }) = result else {
        panic!("{result:?}");
    };
    match OperationOutput::list_from_bytes(output).unwrap().as_slice() {
        [OperationOutput::Lease(Some(lease))] => lease.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_lease_has_one_holder_until_it_ends() {
    let mut ledger = Ledger::new();
    let start = ledger.time();
    let first = leased(&later(&mut ledger, 0, (1, 0, 0), acquire("job", 1, 3)));
    assert_eq!((first.fence, first.expires.0), (1 << 20, start + 3 * SECOND));
    let refused = later(&mut ledger, 2_999, (2, 0, 0), acquire("job", 2, 3));
    assert_eq!(refused, failed(FailReason::LeaseHeld, 0, &[OperationOutput::Lease(Some(first.clone()))]));
    let second = leased(&later(&mut ledger, 1, (2, 0, 1), acquire("job", 2, 3)));
    assert!(second.fence > first.fence, "each grant has a higher token");
    assert_eq!(leased(&later(&mut ledger, 0, (1, 0, 1), holds("job"))), second);
    assert_eq!(outputs(&later(&mut ledger, 3_000, (1, 0, 2), holds("job"))), [OperationOutput::Lease(None)]);
}

#[test]
fn a_renewal_keeps_the_token_and_a_late_one_does_not() {
    let mut ledger = Ledger::new();
    let first = leased(&later(&mut ledger, 0, (1, 0, 0), acquire("job", 1, 3)));
    let renewed = leased(&later(&mut ledger, 2_000, (1, 0, 1), acquire("job", 1, 3)));
    assert_eq!(renewed, Lease { expires: LedgerTime(first.expires.0 + 2_000), ..first.clone() });
    let shorter = leased(&later(&mut ledger, 0, (1, 0, 2), acquire("job", 1, 1)));
    assert_eq!(shorter, renewed, "a renewal never shortens a lease");
    let late = leased(&later(&mut ledger, 3_000, (1, 0, 3), acquire("job", 1, 3)));
    assert!(late.fence > first.fence, "a lease that has ended must not get its old token again");
}

#[test]
fn a_holder_is_a_key_with_a_random_id() {
    let mut ledger = Ledger::new();
    let first = leased(&later(&mut ledger, 0, (1, 0, 0), acquire("job", 1, 3)));
    for (place, holder) in [((1, 0, 1), 2), ((2, 0, 0), 1)] {
        let refused = later(&mut ledger, 0, place, acquire("job", holder, 3));
        assert_eq!(refused, failed(FailReason::LeaseHeld, 0, &[OperationOutput::Lease(Some(first.clone()))]));
    }
}

#[test]
fn only_the_holder_can_release_a_lease() {
    let mut ledger = Ledger::new();
    let first = leased(&later(&mut ledger, 0, (1, 0, 0), acquire("job", 1, 3)));
    assert_eq!(outputs(&later(&mut ledger, 0, (2, 0, 0), release("job", 1))), [DONE_NEW]);
    assert_eq!(outputs(&later(&mut ledger, 0, (1, 0, 1), release("job", 2))), [DONE_NEW]);
    assert_eq!(leased(&later(&mut ledger, 0, (1, 0, 2), holds("job"))), first);
    assert_eq!(outputs(&later(&mut ledger, 0, (1, 0, 3), release("job", 1))), [DONE_OLD]);
    assert_eq!(outputs(&later(&mut ledger, 0, (1, 0, 4), release("job", 1))), [DONE_NEW]);
    assert!(leased(&later(&mut ledger, 0, (2, 0, 1), acquire("job", 2, 3))).fence > first.fence);
}

#[test]
fn a_guard_fails_after_the_lease_has_ended() {
    let mut ledger = Ledger::new();
    let first = leased(&later(&mut ledger, 0, (1, 0, 0), acquire("job", 1, 3)));
    let write = |fence| vec![guard("job", fence), put("k", "v")];
    assert_eq!(outputs(&ledger.run((1, 0, 1), write(first.fence))), [DONE_OLD, DONE_NEW]);
    let second = leased(&later(&mut ledger, 3_000, (2, 0, 0), acquire("job", 2, 3)));
    let refused = ledger.run((1, 0, 2), write(first.fence));
    assert_eq!(refused, failed(FailReason::LeaseLost, 0, &[OperationOutput::Lease(Some(second.clone()))]));
    assert_eq!(outputs(&ledger.run((2, 0, 1), write(second.fence))), [DONE_OLD, DONE_OLD]);
    let over = later(&mut ledger, 3_000, (2, 0, 2), guard("job", second.fence));
    assert_eq!(over, failed(FailReason::LeaseLost, 0, &[OperationOutput::Lease(None)]));
}

#[test]
fn a_lease_lasts_a_second_to_a_day() {
    let mut ledger = Ledger::new();
    let mut number = 0;
    let mut lasts = |lasts_ms| {
        number += 1;
        let operation =
            Operation::Acquire { name: b"n".to_vec(), holder: [1; 16], lasts_ms, about: Vec::new() };
        matches!(ledger.run((1, 0, number - 1), vec![operation]), TransactionResult::Committed { .. })
    };
    assert_eq!(
        [999, 1_000, 86_400_000, 86_400_001, u64::MAX].map(&mut lasts),
        [false, true, true, false, false]
    );
}

#[test]
fn a_key_is_absent_from_its_expiry_on() {
    let expire = |key: &str, lasts_ms| Operation::Expire { key: key.into(), lasts_ms };
    let mut ledger = Ledger::new();
    let start = ledger.time();
    let at = |ledger: &mut Ledger, millis, number, operations| {
        let transaction = ledger.transaction((1, 0, number), operations);
        ledger.block(start + millis, vec![transaction]).results[0].clone()
    };
    let all = ["a", "b", "c", "d"].map(|key| [put(key, "x"), expire(key, 10)]).concat();
    assert_eq!(outputs(&at(&mut ledger, 0, 0, all))[1], DONE_OLD);
    let owes = |ledger: &Ledger| ledger.machine.pending_work().obligation;
    assert_eq!(owes(&ledger), Some(LedgerTime(start + 10)), "K6: an idle ledger makes a block at this time");
    assert_eq!(outputs(&at(&mut ledger, 9, 1, vec![get("a"), put("b", "for good")]))[0], value("x", 1, 0));
    let gone = at(&mut ledger, 10, 2, vec![get("a"), delete("a"), put_if_absent("c", "new"), get("d")]);
    assert_eq!(
        outputs(&gone),
        [OperationOutput::Value(None), DONE_NEW, DONE_NEW, OperationOutput::Value(None)]
    );
    assert_eq!((owes(&ledger), ledger.snapshot().kv_get(b"d").unwrap()), (None, None));
    let listed = ledger.snapshot().kv_page(b"", None, 2, true).unwrap().entries;
    assert_eq!(listed.into_iter().map(|(key, _)| key).collect::<Vec<_>>(), [b"b", b"c"]);
    // The ledger removes expired keys lazily: each write or `expire` operation cleans up at most
    // one. So `d` is still stored, until the three operations below trigger its removal. `b` and
    // `c` must stay, because they were set again.
    let leaf = |ledger: &Ledger| ledger.snapshot().get(&StateKey::Kv(b"d")).unwrap().is_some();
    assert!(leaf(&ledger));
    assert_eq!(outputs(&at(&mut ledger, 20, 3, vec![expire("none", 1); 3])), [DONE_NEW; 3]);
    assert!(!leaf(&ledger));
    assert!(
        ledger.snapshot().kv_get(b"b").unwrap().is_some()
            && ledger.snapshot().kv_get(b"c").unwrap().is_some()
    );
    let never = at(&mut ledger, 21, 4, vec![expire("b", 0)]);
    assert_eq!(never, failed(FailReason::LimitExceeded, 0, &[]));
}

/// An application may postpone a key's expiry on every request. The state must not keep an expiry
/// record for each of these requests.
#[test]
fn postponed_expiries_leave_few_leaves() {
    let mut ledger = Ledger::new();
    let start = ledger.time();
    for number in 0..200 {
        let operations = vec![put("k", "x"), Operation::Expire { key: b"k".to_vec(), lasts_ms: 1_000 }];
        let transaction = ledger.transaction((1, 0, number), operations);
        ledger.block(start + 20 * number, vec![transaction]);
        let state = ledger.snapshot();
        let expiries =
            state.tree.keys(&[2, b'k', b'v', KV_EXPIRY], &[]).collect::<Result<Vec<_>, _>>().unwrap();
        assert!((1..=12).contains(&expiries.len()));
        assert!(state.kv_get(b"k").unwrap().is_some());
    }
}

#[test]
fn a_page_skips_thousands_of_expired_keys() {
    let mut ledger = Ledger::new();
    let start = ledger.time();
    let transactions = (0..10).map(|number| {
        let pairs = (0..500).map(|key| [put(&format!("a{number}{key}"), "x"), expire_at_once(number, key)]);
        ledger.transaction((1, 0, number), pairs.flatten().collect())
    });
    let transactions = transactions.collect();
    ledger.block(start, transactions);
    ledger.run((1, 0, 10), vec![put("z", "x")]);
    let last = ledger.transaction((1, 0, 11), vec![get("z")]);
    ledger.block(start + 1_000, vec![last]);
    let state = ledger.snapshot();
    let page = state.kv_page(b"", None, 1, true).unwrap();
    assert!(!page.more);
    assert_eq!(page.entries.into_iter().map(|(key, _)| key).collect::<Vec<_>>(), [b"z"]);
}

fn expire_at_once(number: u64, key: u64) -> Operation {
    Operation::Expire { key: format!("a{number}{key}").into_bytes(), lasts_ms: 1 }
}

fn leases(ledger: &Ledger) -> usize {
    let prefix = StateKey::Lease(b"").to_bytes();
    ledger.snapshot().tree.keys(&prefix, &[]).collect::<Result<Vec<_>, _>>().unwrap().len()
}

/// A client may name each lease after a job, and so never reuse a lease name. The ledger must
/// remove expired leases, or the state would grow forever.
#[test]
fn ended_leases_leave_the_state_from_version_2_on() {
    for (mut ledger, expected) in
        [(Ledger::new(), 300), (Ledger::with_rules_2(crate::testing::genesis()), 12)]
    {
        for job in 0..300 {
            let (session, number) = (job / 16, job % 16);
            let sender = u8::try_from(1 + session / 3).unwrap();
            let name = format!("job {}", job * 7 % 1_000);
            leased(&later(&mut ledger, 200, (sender, session, number), acquire(&name, 1, 1)));
        }
        let left = leases(&ledger);
        // Under version 2 of the rules, about five leases should be left: those that have not
        // expired. Allow a few more, because the cleanup lags: each transaction adds one lease and
        // checks only two for expiry.
        assert!((expected - 7..=expected).contains(&left), "{left} leases are left");
    }
}

#[test]
fn any_write_removes_only_ended_leases() {
    let mut ledger = Ledger::with_rules_2(crate::testing::genesis());
    leased(&later(&mut ledger, 0, (1, 0, 0), acquire("", 1, 1)));
    leased(&later(&mut ledger, 0, (1, 0, 1), acquire("a", 1, 1)));
    let held = leased(&later(&mut ledger, 0, (1, 0, 2), acquire("b", 1, 60)));
    leased(&later(&mut ledger, 0, (1, 0, 3), acquire("c", 1, 1)));
    assert_eq!(leases(&ledger), 4);
    for number in 4..10 {
        later(&mut ledger, 500, (1, 0, number), put("k", "v"));
    }
    assert_eq!(leases(&ledger), 1);
    assert_eq!(leased(&later(&mut ledger, 0, (1, 0, 10), holds("b"))), held);
}

/// As a side effect, each write examines some leases and removes the expired ones. Once the writes
/// of a block have examined all leases, later writes in that block must not start over.
#[test]
fn a_block_examines_each_lease_once() {
    let mut ledger = Ledger::with_rules_2(crate::testing::genesis());
    leased(&later(&mut ledger, 0, (1, 0, 0), acquire("a", 1, 1)));
    leased(&later(&mut ledger, 0, (1, 0, 1), acquire("b", 1, 1)));
    let all =
        (2..6).map(|number| ledger.valid_until((1, 0, number), ledger.time() + 1_000, vec![put("k", "v")]));
    let all = all.collect();
    let block = ledger.block(ledger.time() + 1_000, all);
    let place = ledger.snapshot().get(&StateKey::Of(operation::APP, &[KV_LEASE_REVIEW])).unwrap();
    assert_eq!(place.map(|place| Review::from_bytes(&place)), Some(Review::Ended(block.header.height.get())));
    assert_eq!(leases(&ledger), 0);
}
