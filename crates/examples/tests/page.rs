//! Compiles and runs the example code from `docs/develop/applications.md`. The last test checks that the
//! page and this file have the same code.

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

#[test]
fn the_page_has_the_same_code() {
    let blocks = include_str!("../../../docs/develop/applications.md").split("```rust\n").skip(1);
    let blocks: Vec<&str> = blocks.map(|rest| rest.split_once("```").unwrap().0).collect();
    for block in &blocks[..3] {
        assert!(include_str!("page.rs").contains(block), "{block}");
    }
}
