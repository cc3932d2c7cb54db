use super::*;
use crate::block::PANIC_OUTPUT;
use crate::testing::{Ledger, genesis, program_of};
use crate::{Application, Execution, Namespace, TransactionContext};
use quorate_types::{FailReason, LedgerTime, SignedTransaction, StateKey, TransactionResult};

/// An application whose `execute` panics on an empty payload. Its `obligation` panics if the last
/// committed payload began with the byte 13.
struct Careless;

impl Application for Careless {
    fn name(&self) -> &str {
        "careless"
    }

    fn execute(&self, _: &TransactionContext, payload: &[u8], state: &mut Namespace<'_>) -> Execution {
        state.put(b"length", vec![u8::try_from(payload.len()).unwrap()]);
        state.put(b"first", vec![payload[0]]);
        Execution::Committed { output: vec![payload[0]] }
    }

    fn obligation(&self, _: LedgerTime, state: &Namespace<'_>) -> Option<LedgerTime> {
        assert_ne!(state.get(b"first").as_deref(), Some(&[13][..]), "unlucky");
        Some(LedgerTime(7))
    }
}

fn careless() -> Ledger {
    let mut genesis = genesis();
    genesis.app = "careless".to_owned();
    Ledger::of(genesis, program_of(Careless))
}

fn payload(ledger: &Ledger, number: u64, payload: &[u8]) -> SignedTransaction {
    let mut signed = ledger.transaction((1, 0, number), vec![]);
    signed.transaction.app = "careless".to_owned();
    signed.transaction.payload = payload.to_vec();
    signed
}

#[test]
fn a_transaction_fails_if_the_application_panics_and_the_others_do_not() {
    let mut ledger = careless();
    let all = [&b"a"[..], b"", b"bc"];
    let all = (0..).zip(all).map(|(number, bytes)| payload(&ledger, number, bytes)).collect();
    let block = ledger.block(ledger.time(), all);
    let panicked = TransactionResult::Failed {
        reason: FailReason::Application,
        operation: 0,
        output: PANIC_OUTPUT.to_vec(),
    };
    let committed = |byte: u8| TransactionResult::Committed { output: vec![byte] };
    assert_eq!(block.results, [committed(b'a'), panicked, committed(b'b')]);
    let (id, ..) = block.transactions().nth(1).unwrap();
    assert_eq!(block.panics.len(), 1);
    assert_eq!(block.panics[0].transaction, id);
    assert!(block.panics[0].message.contains("index out of bounds"), "{:?}", block.panics);
    assert!(!is_caught());
}

#[test]
fn what_a_transaction_wrote_before_the_panic_is_undone() {
    let mut ledger = careless();
    for (number, bytes) in (0..).zip([&b"abc"[..], b""]) {
        let signed = payload(&ledger, number, bytes);
        ledger.block(ledger.time(), vec![signed]);
    }
    let state = ledger.snapshot();
    assert_eq!(state.get(&StateKey::Of("careless", b"length")).unwrap().as_deref(), Some(&[3][..]));
}

#[test]
fn a_panic_in_obligation_counts_as_no_obligation() {
    let mut ledger = careless();
    assert_eq!(ledger.machine.pending_work().obligation, Some(LedgerTime(7)));
    let signed = payload(&ledger, 0, &[13]);
    assert!(ledger.block(ledger.time(), vec![signed]).results[0].is_outcome());
    assert_eq!(ledger.machine.pending_work().obligation, None);
}
