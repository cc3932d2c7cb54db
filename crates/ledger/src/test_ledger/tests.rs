use super::*;
use crate::testing::{Ledger, genesis, key, program_of};
use quorate_types::{Genesis, StateKey, TransactionResult};

/// An application whose payloads are text: `set KEY`, `refuse KEY` or `output LENGTH`. The
/// application writes a key for every payload. For `refuse`, it then fails the call.
#[derive(Clone)]
struct Echo;

impl Application for Echo {
    fn name(&self) -> &str {
        "echo"
    }

    fn newest_rules(&self) -> u32 {
        2
    }

    fn execute(&self, context: &TransactionContext, payload: &[u8], state: &mut Namespace<'_>) -> Execution {
        let text = std::str::from_utf8(payload).unwrap();
        let (verb, rest) = text.split_once(' ').unwrap();
        state.put(rest.as_bytes(), vec![context.sender.0[0], u8::try_from(state.rules_version()).unwrap()]);
        match verb {
            "set" => Execution::committed(context.time.0.to_string()),
            "refuse" => Execution::failed("refused"),
            _ => Execution::committed(vec![0; rest.parse().unwrap()]),
        }
    }

    fn obligation(&self, time: LedgerTime, state: &Namespace<'_>) -> Option<LedgerTime> {
        state.get(b"alarm").map(|_| LedgerTime(time.0 + 1))
    }
}

#[test]
fn a_payload_gives_the_same_result_as_on_a_ledger() {
    let mut real = Ledger::of(Genesis { app: "echo".to_owned(), ..genesis() }, program_of(Echo));
    let mut test = TestLedger::new(Echo);
    test.rules_version = 1;
    test.context.sender = key(3);
    for (number, payload) in ["set a", "refuse b", "output 9999999", "output 5"].into_iter().enumerate() {
        let mut signed = real.transaction((3, 0, u64::try_from(number).unwrap()), vec![]);
        signed.transaction.app = "echo".to_owned();
        signed.transaction.payload = payload.into();
        let time = real.time() + 10;
        test.context.time = LedgerTime(time);
        let result = match test.execute(payload.as_bytes()) {
            Execution::Committed { output } => TransactionResult::Committed { output },
            Execution::Failed { reason, operation, output } => {
                TransactionResult::Failed { reason, operation, output }
            }
        };
        assert_eq!(real.block(time, vec![signed]).results, [result], "{payload}");
    }
    for key in ["a", "b", "9999999", "5"] {
        let held = real.snapshot().get(&StateKey::Of("echo", key.as_bytes())).unwrap();
        assert_eq!(test.get(key.as_bytes()), held, "{key}");
        assert_eq!(held.is_some(), key == "a" || key == "5", "only committed payloads change the state");
    }
}

#[test]
fn a_test_sets_state_time_sender_and_rules() {
    let mut ledger = TestLedger::new(Echo);
    let first = ledger.context;
    assert_eq!(ledger.execute(b"set a"), Execution::committed("0"));
    assert_eq!(ledger.get(b"a").as_deref(), Some(&[0, 2][..]), "the newest rules apply");
    assert_eq!(ledger.context.height, first.height.next());
    assert_ne!(ledger.context.id, first.id);
    assert_eq!(ledger.obligation(), None);
    ledger.put(b"alarm", "");
    ledger.context.time = LedgerTime(70);
    assert_eq!(ledger.obligation(), Some(LedgerTime(71)));
}

/// Appends each payload to one value.
struct Diary;

impl Application for Diary {
    fn name(&self) -> &str {
        "diary"
    }

    fn execute(&self, _: &TransactionContext, payload: &[u8], state: &mut Namespace<'_>) -> Execution {
        state.put(b"pages", [&state.get(b"pages").unwrap_or_default(), payload].concat());
        Execution::committed("")
    }
}

#[test]
#[should_panic(expected = "1600011 bytes under the key \"pages\"")]
fn a_value_that_no_replica_could_fetch_fails_the_test() {
    let mut ledger = TestLedger::new(Diary);
    for _ in 0..8 {
        ledger.execute(&vec![0; 200_000]);
    }
}

#[test]
fn a_ledger_commits_an_oversized_value_and_reports_it() {
    let mut ledger = Ledger::of(Genesis { app: "diary".to_owned(), ..genesis() }, program_of(Diary));
    for (number, reported) in [(0, None), (1, Some(400_011))] {
        let mut signed = ledger.transaction((1, 0, number), vec![]);
        (signed.transaction.app, signed.transaction.payload) = ("diary".to_owned(), vec![0; 200_000]);
        let block = ledger.block(ledger.time(), vec![signed]);
        assert_eq!(block.results, [TransactionResult::Committed { output: vec![] }]);
        assert_eq!(block.oversized_leaf.as_ref().map(|leaf| leaf.bytes), reported);
    }
}
