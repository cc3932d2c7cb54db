//! Tests how execution handles disk failures.

use super::*;
use std::sync::atomic::{AtomicBool, Ordering};

/// An application that writes a key in block 1 and reads the key in every transaction.
struct Reader {
    catches_unwinds: bool,
    saw_absence: Arc<AtomicBool>,
}

impl Reader {
    fn read(&self, state: &Namespace<'_>) {
        let read = || {
            if state.get(b"k").is_none() || state.next(b"").is_none() {
                self.saw_absence.store(true, Ordering::Relaxed);
            }
        };
        if self.catches_unwinds {
            drop(panics::catch(read));
        } else {
            read();
        }
    }
}

impl Application for Reader {
    fn name(&self) -> &str {
        "reader"
    }

    fn execute(&self, context: &TransactionContext, _: &[u8], state: &mut Namespace<'_>) -> Execution {
        if context.height == Seq::new(1) {
            state.put(b"k", vec![1]);
        }
        self.read(state);
        Execution::committed([])
    }

    fn obligation(&self, time: LedgerTime, state: &Namespace<'_>) -> Option<LedgerTime> {
        if time.0 > CREATED {
            self.read(state);
        }
        None
    }
}

/// Each run injects only one read error. With several errors, the test would pass even if the
/// machine ignored the first and reported a later one.
#[test]
fn d3_a_failed_read_is_neither_an_absent_key_nor_a_panic_of_the_application() {
    for catches_unwinds in [false, true] {
        let run = |failing_reads| {
            let (log, saw_absence) = (MemoryLog::default(), Arc::new(AtomicBool::new(false)));
            let program = program_of(Reader { catches_unwinds, saw_absence: saw_absence.clone() });
            let genesis = Genesis { app: "reader".to_owned(), ..genesis() };
            let uncached = log.tree(TreeSizes { cache_bytes: 0, ..TreeSizes::TINY });
            let mut ledger =
                Ledger { machine: Machine::genesis_in(&genesis, program, &uncached).unwrap(), genesis };
            let [first, second] = [0, 1].map(|number| {
                let mut signed = ledger.transaction((1, 0, number), vec![]);
                signed.transaction.app = "reader".to_owned();
                Some(batch(CREATED + 1, vec![signed]))
            });
            ledger.machine.execute(Seq::new(1), first);
            log.disk().reads = 0;
            log.disk().failing_reads = failing_reads;
            let block = ledger.machine.try_execute(Seq::new(2), second);
            assert!(!saw_absence.load(Ordering::Relaxed));
            (block, log.disk().reads, ledger.machine.height())
        };
        let (block, reads, _) = run(0..0);
        assert_eq!(block.unwrap().results, [TransactionResult::Committed { output: vec![] }]);
        assert_eq!(run(0..1).2, Seq::new(1), "a failed read in a transaction makes no block");
        for at in 0..reads {
            assert_eq!(run(at..at + 1).0.unwrap_err().kind(), io::ErrorKind::TimedOut, "read {at}");
        }
    }
}
