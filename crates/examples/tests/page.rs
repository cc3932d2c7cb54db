//! Compiles and runs the example code from `docs/develop/applications.md` and
//! `docs/develop/testing.md`. The last test checks that the pages and this file have the same code.

use quorate::{Application, Execution, Namespace, TransactionContext};
use std::sync::Arc;

struct Counter;

impl Application for Counter {
    fn name(&self) -> &str {
        "counter"
    }

    fn execute(&self, context: &TransactionContext, _payload: &[u8], state: &mut Namespace<'_>) -> Execution {
        let count = state.get(&context.sender.0).map_or(0, |value| value[0]).wrapping_add(1);
        state.put(&context.sender.0, vec![count]);
        Execution::committed([count])
    }
}

fn main() -> std::process::ExitCode {
    quorate::main_with(vec![Arc::new(Counter)])
}

#[test]
fn it_counts_to_255() {
    let mut ledger = quorate::TestLedger::new(Counter);
    ledger.context.sender = quorate::PublicKey([7; 32]);
    ledger.put(&[7; 32], [255]);
    assert_eq!(ledger.execute(b""), Execution::committed([0]));
}

#[tokio::test]
async fn it_counts() {
    let ledger = quorate::DevLedger::start("counter", vec![Arc::new(Counter)]).unwrap();
    let client = ledger.client().await.unwrap();
    for count in 1..=3 {
        let proven = client.execute_payload("counter", b"").await.unwrap().committed().unwrap();
        assert_eq!(proven.output(), [count]);
    }
}

struct CounterWithNewRules;

impl Application for CounterWithNewRules {
    fn name(&self) -> &str {
        "counter"
    }

    fn newest_rules(&self) -> u32 {
        2
    }

    fn execute(&self, context: &TransactionContext, _payload: &[u8], state: &mut Namespace<'_>) -> Execution {
        let step = if state.rules_version() >= 2 { 10 } else { 1 };
        let count = state.get(&context.sender.0).map_or(0, |value| value[0]).wrapping_add(step);
        state.put(&context.sender.0, vec![count]);
        Execution::committed([count])
    }
}

#[test]
fn new_rules_change_the_step_and_old_rules_keep_it() {
    let mut ledger = quorate::TestLedger::new(CounterWithNewRules);
    ledger.rules_version = 1;
    assert_eq!(ledger.execute(b""), Execution::committed([1]));
    ledger.rules_version = 2;
    assert_eq!(ledger.execute(b""), Execution::committed([11]));
}

struct Offers;

impl Application for Offers {
    fn name(&self) -> &str {
        "offers"
    }

    fn execute(&self, _: &TransactionContext, payload: &[u8], state: &mut Namespace<'_>) -> Execution {
        if !state.has_role("supplier") {
            return Execution::failed("only suppliers may make offers");
        }
        state.put(&state.client().0, payload.to_vec());
        Execution::committed([])
    }
}

#[test]
fn an_offer_needs_a_role_and_belongs_to_the_first_key() {
    let mut ledger = quorate::TestLedger::new(Offers);
    assert_eq!(ledger.execute(b"17"), Execution::failed("only suppliers may make offers"));
    (ledger.roles, ledger.client) = (vec!["supplier".into()], Some(quorate::PublicKey([9; 32])));
    assert_eq!(ledger.execute(b"17"), Execution::committed([]));
    assert_eq!(ledger.get(&[9; 32]).as_deref(), Some(&b"17"[..]));
}

#[test]
fn the_pages_have_the_same_code() {
    let words = |code: &str| code.split_whitespace().collect::<String>();
    let applications = include_str!("../../../docs/develop/applications.md");
    for (page, count) in [(applications, 3), (include_str!("../../../docs/develop/testing.md"), 2)] {
        let blocks = page.split("```rust\n").skip(1);
        let blocks: Vec<&str> = blocks.map(|rest| rest.split_once("```").unwrap().0).collect();
        assert_eq!(blocks.len(), count);
        for block in blocks {
            assert!(words(include_str!("page.rs")).contains(&words(block)), "{block}");
        }
    }
}
