use crate::testing::{Ledger, append, genesis, get, outputs, program_of, put};
use crate::{Application, Execution, Namespace, TransactionContext, kv::Kv};
use proptest::prelude::*;
use quorate_types::{Operation, OperationOutput};

/// Generates operations on a few keys. The operations produce every kind of output, and some fail.
fn any_operation() -> impl Strategy<Value = Operation> {
    (0..12, prop::sample::select(&["a", "b", "c", "d"][..]), 1..4_u64).prop_map(|(kind, name, ms)| {
        let (key, value) = (Vec::from(name), Vec::from("1"));
        match kind {
            0 => get(name),
            1 => append(name, "entry"),
            2 => Operation::Delete { key },
            3 => Operation::PutIfAbsent { key, value },
            4 => Operation::Cas { key, expected: Some(value.clone()), value },
            5 => Operation::Holds { name: key },
            6 => Operation::Acquire { name: key, holder: [1; 16], lasts_ms: 5_000, about: value },
            7 | 8 => Operation::Expire { key, lasts_ms: ms },
            _ => put(name, "1"),
        }
    })
}

proptest! {
    #[test]
    fn blind_puts_give_the_same_blocks_as_puts_that_read(
        blocks in prop::collection::vec(prop::collection::vec(prop::collection::vec(any_operation(), 1..5), 1..4), 1..10),
    ) {
        let (mut blind, mut reading) = (Ledger::new(), Ledger::of(genesis(), program_of(Kv)));
        let mut numbers = 0..;
        for block in blocks {
            let sign = |(operations, number)| blind.transaction((1, 0, number), operations);
            let transactions: Vec<_> = block.into_iter().zip(&mut numbers).map(sign).collect();
            let time = blind.time() + 1;
            let (one, other) = (blind.block(time, transactions.clone()), reading.block(time, transactions));
            prop_assert_eq!(&one.results, &other.results);
            prop_assert_eq!(&one.header, &other.header);
        }
    }
}

#[test]
fn an_application_that_wraps_kv_sees_final_outputs() {
    /// An application that calls `Kv` and checks its output. The test puts the same key in every
    /// block, so the output must report a new key in block 1 and an existing key after that.
    struct Wrapper;

    impl Application for Wrapper {
        fn name(&self) -> &str {
            Kv.name()
        }

        fn execute(
            &self,
            context: &TransactionContext,
            payload: &[u8],
            state: &mut Namespace<'_>,
        ) -> Execution {
            let execution = Kv.execute(context, payload, state);
            let seen = OperationOutput::Done { existed: context.height.get() > 1 };
            assert_eq!(execution, Execution::committed(OperationOutput::list_to_bytes(&[seen])));
            execution
        }
    }

    let mut ledger = Ledger::of(genesis(), program_of(Wrapper));
    for (number, existed) in [(0, false), (1, true)] {
        assert_eq!(
            outputs(&ledger.run((1, 0, number), vec![put("a", "1")])),
            [OperationOutput::Done { existed }]
        );
    }
}
