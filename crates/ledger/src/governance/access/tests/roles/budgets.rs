use super::*;
use crate::Account;
use quorate_types::roles::DAY_MS;

fn budget(role: &str, bytes: u64) -> LedgerChange {
    LedgerChange::SetBudget { role: role.to_owned(), budget: Budget(bytes) }
}

/// The client's budget and use, on which the state and a gateway must agree.
fn used(council: &Council, client: u8) -> Option<(u64, u64)> {
    let state = council.machine().state();
    let allowance = state.allowance(&key(client), state.time());
    assert_eq!(state.admission_control().allowance(&key(client), Account::Data, Wall(0)), allowance);
    allowance.map(|allowance| (allowance.budget.0, allowance.usage.bytes()))
}

#[test]
fn a_client_has_its_largest_budget() {
    let mut council = Council::with_rules(1, 4);
    council.make([budget("a", 5), budget("b", 900), give("a", 1), give("a", 2), give("b", 2)]);
    council.make([budget("all", u64::MAX), give("all", 3), give("all", 12)]);
    assert_eq!(used(&council, 1), None);
    council.make([budget(DEFAULT, 100)]);
    let budgets =
        |council: &Council| [1, 2, 3, 11, 12].map(|client| used(council, client).map(|(budget, _)| budget));
    assert_eq!(budgets(&council), [Some(100), Some(900), None, Some(64 << 20), None]);
    outputs(&council.kv(3, [put("k", "v")]));
    assert_eq!(council.machine().state().of_kind(&RoleKey::USAGES, &[]).count(), 0);
    council.make([AccessChange::SetRegistry(RegistryMode::Open).into()]);
    assert_eq!(budgets(&council), [None; 5]);
}

#[test]
fn everything_that_uses_a_number_is_charged() {
    let mut council = Council::with_rules(1, 4);
    council.make([budget(DEFAULT, 1 << 20)]);
    // With a lease in the state, each write also stores the cursor of the clean-up.
    outputs(&council.kv(2, [acquire("of another client")]));
    let kv = |operations: &[Operation]| ("kv", Operations(operations.to_vec()).to_payload());
    let lost = Operation::Guard { name: Vec::new(), fence: 0 };
    let mut total = 0;
    for ((app, payload), beyond_size) in [
        (kv(&[put("key", "value")]), 6 + (1 + 3) + (16 + 5) + 128),
        (kv(&[get("key")]), 4 + 17 + 5),
        (kv(&[append("t", "entry")]), 13 + 2 + 40 + 128),
        (kv(&[put("key", "discarded"), lost]), 5),
        (("unknown", vec![1]), 0),
    ] {
        let signed = council.transaction(1, app, payload);
        total += (signed.size() + beyond_size) as u64;
        // The second copy is void.
        council.ledger.block(council.ledger.time(), vec![signed.clone(), signed]);
        assert_eq!(used(&council, 1), Some((1 << 20, total)), "{app}");
    }
}

#[test]
fn an_exhausted_client_runs_nothing_until_its_sum_drains() {
    let mut council = Council::with_rules(1, 4);
    council.make([budget(DEFAULT, 10_000)]);
    council.rotate(1, 21, false).unwrap();
    let large = Operations(vec![put("k", &"v".repeat(6_000))]).to_payload();
    let block = vec![
        council.transaction(1, "kv", large.clone()),
        council.transaction(21, "kv", Operations(vec![put("k", "second")]).to_payload()),
        council.transaction(21, "unknown", Vec::new()),
        council.transaction(2, "kv", Operations(vec![get("other")]).to_payload()),
    ];
    let results = council.ledger.block(council.ledger.time(), block).results.clone();
    assert_eq!((outputs(&results[0]).len(), outputs(&results[3]).len()), (1, 1));
    assert_eq!(results[1], failure(FailReason::LimitExceeded, 0, &[0; 4]));
    assert_eq!(results[2], failure(FailReason::LimitExceeded, 0, roles::OVER_BUDGET_OUTPUT));
    let (_, bytes) = used(&council, 21).unwrap();
    let drained = council.ledger.time() + (bytes - 10_000) * DAY_MS / 10_000;
    let gateway = council.machine().state().admission_control();
    let exhausted = |time| gateway.allowance(&key(21), Account::Data, Wall(time)).unwrap().is_exhausted();
    assert_eq!((exhausted(drained), exhausted(drained + 1)), (true, false));
    // The session has been evicted meanwhile.
    council.numbers.clear();
    assert!(council.writes_at(21, drained + 1));
}

#[test]
fn data_keeps_nobody_from_replacing_a_key_or_raising_a_budget() {
    let mut council = Council::with_rules(1, 4);
    council.make([budget(DEFAULT, 0), budget("bulk", 1 << 30), give("bulk", 10)]);
    for _ in 0..140 {
        outputs(&council.kv(10, [put("k", &"v".repeat(250_000))]));
    }
    council.make([take("bulk", 10)]);
    let exhausted = failure(FailReason::LimitExceeded, 0, &[0; 4]);
    assert_eq!([1, 10].map(|sender| council.kv(sender, [])), [exhausted.clone(), exhausted]);
    assert_eq!(council.rotate(1, 21, true), Ok(()));
    council.make([give("bulk", 10)]);
    assert!(council.writes(10));
}

#[test]
fn transactions_for_members_have_a_budget_of_their_own() {
    let mut council = Council::with_rules(1, 4);
    council.make([budget(DEFAULT, 1 << 30)]);
    let exhausted = failure(FailReason::LimitExceeded, 0, roles::OVER_BUDGET_OUTPUT);
    for (sender, kib, fitting) in [(1, 16, 4), (11, 256, 256)] {
        let junk = std::iter::repeat_with(|| council.call(sender, governance::APP, vec![0xff; kib << 10]));
        assert_eq!(junk.take(300).position(|result| result == exhausted), Some(fitting));
        assert_eq!(used(&council, sender), Some((1 << 30, 0)));
    }
}
